// `test-contender URL NAME COUNT DIRECTORY ID` acquires a lock COUNT times. Under each lease it runs
// the program $STEP, which records a critical section for the oracle.
//
// It prints `ready`, waits for a line on stdin, and prints `done` at the end.

import Foundation
import Leasehold

struct StepFailed: Error {
    let status: Int32
}

let arguments = CommandLine.arguments
let client = try Client(url: arguments[1])
let program = ProcessInfo.processInfo.environment["STEP"]!

FileHandle.standardOutput.write(Data("ready\n".utf8))
_ = readLine()
for _ in 0..<Int(arguments[3])! {
    try await client.withLock(arguments[2], ttl: .seconds(30)) { lease in
        let command = ["LEASEHOLD_FENCING_TOKEN=\(try lease.fencingToken)", program, arguments[4], arguments[5]]
        let step = Process()
        step.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        step.arguments = command
        let status = try await withCheckedThrowingContinuation { continuation in
            step.terminationHandler = { continuation.resume(returning: $0.terminationStatus) }
            do { try step.run() } catch { continuation.resume(throwing: error) }
        }
        if status != 0 { throw StepFailed(status: status) }
    }
}
print("done")
