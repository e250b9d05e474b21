// Stores, helper programs and assertions that the tests share.

import Foundation
import XCTest

@testable import Leasehold

/// A wait that takes longer than this has hung. No test asserts a shorter upper bound.
let hangTimeout = Duration.seconds(60)

/// A ttl or a sleep that never ends during a test.
let oneHour = Duration.seconds(3600)

let repository = URL(fileURLWithPath: #filePath + "/../../../../..").standardized
let cargoTarget = ProcessInfo.processInfo.environment["CARGO_TARGET_DIR"] ?? "\(repository.path)/target"

struct TestFailure: Error, Equatable, CustomStringConvertible {
    let description: String

    init(_ description: String) {
        self.description = description
    }
}

/// Throws unless the values are equal. Unlike `XCTAssertEqual`, it accepts `await` and ends the test.
func expect<Value: Equatable>(_ found: Value, _ expected: Value, file: String = #fileID, line: Int = #line) throws {
    if found != expected { throw TestFailure("\(file):\(line): expected \(expected), found \(found)") }
}

/// Returns the error that `body` must throw.
func failure<Failure: Error, Value>(
    _: Failure.Type = LockError.self, file: String = #fileID, line: Int = #line, _ body: () async throws -> Value
) async throws -> Failure {
    do {
        _ = try await body()
    } catch let error as Failure {
        return error
    }
    throw TestFailure("\(file):\(line): expected a \(Failure.self), but the call succeeded")
}

/// Polls a condition for which there is no event.
func eventually(_ what: String, _ condition: () async throws -> Bool) async throws {
    let start = ContinuousClock.now
    while try await !condition() {
        guard ContinuousClock.now - start < hangTimeout else { throw TestFailure("timed out waiting for \(what)") }
        try await Task.sleep(for: .milliseconds(2))
    }
}

/// Cancels `body` if it hangs.
func withHangTimeout(_ body: @escaping @Sendable () async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask(operation: body)
        group.addTask {
            try await Task.sleep(for: hangTimeout * 2)
            throw TestFailure("timed out")
        }
        defer { group.cancelAll() }
        try await group.next()
    }
}

extension AsyncSequence {
    func firstElement() async throws -> Element? {
        try await first { _ in true }
    }
}

extension Client {
    func waitUntilUnused(_ name: String) async throws {
        try await eventually("lock \(name) to have no holders and no waiters") {
            let info = try await inspect(name)
            return info.holderCount == 0 && info.waiterCount == 0
        }
    }

    func waitUntilQueued(_ name: String, count: Int = 1) async throws {
        try await eventually("\(count) waiters for lock \(name)") { try await inspect(name).waiterCount == count }
    }
}

/// A testkit program. It exits when its standard input is closed, and therefore with this process.
final class Helper: Sendable {
    /// Foundation lists the descriptors to close before it starts a process, so starts must not overlap.
    private static let starting = Mutex(())

    private let process = Process()
    private let input = Pipe()
    private let output = Pipe()

    init(_ name: String, _ arguments: String...) throws {
        process.executableURL = URL(fileURLWithPath: "\(cargoTarget)/debug/\(name)")
        process.arguments = arguments
        process.standardInput = input
        process.standardOutput = output
        try Self.starting.withLock { _ in try process.run() }
    }

    func writeLine(_ line: String) throws {
        try input.fileHandleForWriting.write(contentsOf: Data("\(line)\n".utf8))
    }

    /// Reads on a thread of its own, because blocking the cooperative pool would delay other scenarios.
    func readLine() async throws -> String {
        let line: String? = await withCheckedContinuation { continuation in
            Thread.detachNewThread { [output] in
                var (line, byte) = ([UInt8](), UInt8(0))
                while true {
                    let count = read(output.fileHandleForReading.fileDescriptor, &byte, 1)
                    if count < 0 && errno == EINTR { continue }
                    guard count == 1 else { return continuation.resume(returning: nil) }
                    if byte == 10 { return continuation.resume(returning: String(decoding: line, as: UTF8.self)) }
                    line.append(byte)
                }
            }
        }
        guard let line else { throw TestFailure("\(process.executableURL!.path) has exited") }
        return line
    }

    func kill() async throws {
        if process.isRunning { Foundation.kill(process.processIdentifier, SIGKILL) }
        try await eventually("the process to exit") { !process.isRunning }
    }
}

/// A Redis server, and a fault proxy in front of it: testkit/src/bin/deployment.rs.
struct Redis: Sendable {
    let proxyURL: String
    let directURL: String
    private let helper: Helper

    private static let started = Task {
        let helper = try Helper("deployment", "redis")
        let line = try await helper.readLine()
        let words = line.split(separator: " ").map(String.init)
        guard words.first == "ready" else { throw TestFailure(line) }
        return Redis(proxyURL: words[1], directURL: words[2], helper: helper)
    }

    /// Returns the server that all tests share. If it cannot start, the test is skipped, or fails if `REQUIRE` lists it.
    static func shared() async throws -> Redis {
        do {
            return try await started.value
        } catch {
            let required = ProcessInfo.processInfo.environment["REQUIRE", default: ""].split { " ,".contains($0) }
            throw required.contains("redis") ? error : XCTSkip("no Redis: \(error)")
        }
    }

    func send(_ command: String) async throws {
        try helper.writeLine(command)
        let response = try await helper.readLine()
        if response.hasPrefix("error ") { throw TestFailure(response) }
    }
}

enum Store: String {
    case memory, sqlite, redis

    /// Returns the URL of an empty namespace.
    func newURL(in directory: URL) async throws -> String {
        switch self {
        case .memory: "memory://\(UUID())"
        case .sqlite: "sqlite://\(directory.path)/\(UUID()).db"
        case .redis: "\(try await Redis.shared().directURL)?prefix=\(UUID()):"
        }
    }
}

extension XCTestCase {
    /// Creates a directory that is removed after the test.
    func temporaryDirectory() throws -> URL {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent("leasehold-swift-\(UUID())")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        addTeardownBlock { try? FileManager.default.removeItem(at: directory) }
        return directory
    }
}
