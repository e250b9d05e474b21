// The Swift worker. The protocol is in src/worker.rs.

import Foundation
import Leasehold

/// Writes a line without buffering it.
func report(_ line: String) {
    FileHandle.standardOutput.write(Data("\(line)\n".utf8))
}

/// Acquires and releases one lock per task until `duration` has passed. Returns the cycles per second.
func measure(_ client: Client, tasks: Int, duration: Duration) async throws -> Double {
    let start = ContinuousClock.now
    let cycles = try await withThrowingTaskGroup(of: Int.self) { group in
        for index in 0..<tasks {
            group.addTask {
                var cycles = 0
                while ContinuousClock.now - start < duration {
                    try await client.lock("bench:\(index)", ttl: .seconds(30)).acquire().release()
                    cycles += 1
                }
                return cycles
            }
        }
        return try await group.reduce(0, +)
    }
    return Double(cycles) / ((ContinuousClock.now - start) / .seconds(1))
}

var clients: [String: Client] = [:]
report("ready")
while let line = readLine() {
    let fields = line.split(separator: " ").map(String.init)
    guard fields.count == 4, fields[0] == "leasehold", let tasks = Int(fields[2]), let millis = Int(fields[3]) else {
        fatalError("expected `leasehold URL TASKS MILLISECONDS`, found `\(line)`")
    }
    let client = try clients[fields[1]] ?? Client(url: fields[1])
    clients[fields[1]] = client
    report(String(try await measure(client, tasks: tasks, duration: .milliseconds(millis))))
}
