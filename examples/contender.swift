// The demo's Swift contender: `demo-contender LOCK URL DIRECTORY ID`, with `oracle-step` on PATH.
//
// It reads one command per line from stdin, and reports one event per line on stdout. `oracle-step`
// reads a counter and writes the next value a little later, so it is correct only under the lock.

import Foundation
import Leasehold

let arguments = CommandLine.arguments
let lock = try Client(url: arguments[2]).lock(arguments[1], ttl: .seconds(2))

/// Writes a line without buffering it.
func report(_ line: String) {
    FileHandle.standardOutput.write(Data("\(line)\n".utf8))
}

@MainActor func incrementCounter(fencingToken: Int) throws -> Bool {
    let command = ["LEASEHOLD_FENCING_TOKEN=\(fencingToken)", "oracle-step", arguments[3], arguments[4], "--hold-ms", "20"]
    let step = try Process.run(URL(fileURLWithPath: "/usr/bin/env"), arguments: command)
    step.waitUntilExit()
    return step.terminationStatus == 0
}

while readLine() == "take" {
    report("waits")
    let lease = try await lock.acquire()
    let token = try lease.fencingToken
    report("held \(token)")
    guard readLine() == "write" else {
        await lease.release()
        break
    }
    // The process may have been paused while it waited for the command, so check the lease first.
    if !lease.isHeld {
        report("refused \(token) \(lease.lostReason?.rawValue ?? "released")")
    } else if try incrementCounter(fencingToken: token) {
        report("wrote \(token)")
    } else {
        await lease.release()
        exit(1)
    }
    await lease.release()
}
