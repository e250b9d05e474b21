import Foundation
import XCTest

@testable import Leasehold

/// Runs testkit/scenarios/*.json, which every language shares, on Redis. The package has no logic of its
/// own for a store, so the other stores run only one group, except in a soak run.
@available(macOS 15, iOS 18, *)
final class ScenariosTests: XCTestCase {
    private static let concurrency = 4
    private static let isSoak = ProcessInfo.processInfo.environment["LEASEHOLD_SOAK"]?.isEmpty == false

    func testMemory() async throws { try await runScenarios(on: .memory) }
    func testSQLite() async throws { try await runScenarios(on: .sqlite) }
    func testRedis() async throws { try await runScenarios(on: .redis) }

    private func runScenarios(on store: Store) async throws {
        let redis = store == .redis ? try await Redis.shared() : nil
        let directory = try temporaryDirectory()
        let scenarios = try Scenario.all().filter {
            let needs = $0.needs ?? []
            let isSupported = !needs.contains("proxy") && (store != .memory || !needs.contains("processes"))
            return store == .redis || (isSupported && (Self.isSoak || $0.file == "exclusion"))
        }
        XCTAssertFalse(scenarios.isEmpty)

        @Sendable func run(_ scenario: Scenario) async {
            do {
                let runner = try Runner(url: await store.newURL(in: directory), proxy: scenario.usesProxy ? redis : nil)
                try await runner.run(scenario.steps)
            } catch {
                XCTFail("\(scenario.file).json, \"\(scenario.name)\", on \(store): \(error)")
            }
        }

        let queue = Mutex(scenarios.filter { !$0.usesProxy }[...])
        await withTaskGroup(of: Void.self) { group in
            // There is only one proxy, so its scenarios run one after the other.
            group.addTask { for scenario in scenarios where scenario.usesProxy { await run(scenario) } }
            for _ in 0..<Self.concurrency {
                group.addTask { while let scenario = queue.withLock({ $0.popFirst() }) { await run(scenario) } }
            }
        }
    }
}

struct Scenario: Decodable {
    let name: String
    let needs: [String]?
    let steps: [Step]
    private var source: String?

    var file: String { source ?? "" }
    var usesProxy: Bool { steps.contains { $0.do == "partition" } }

    static func all() throws -> [Scenario] {
        struct File: Decodable { let scenarios: [Scenario] }
        let directory = repository.appendingPathComponent("testkit/scenarios")
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        let names = try FileManager.default.contentsOfDirectory(atPath: directory.path).sorted()
        return try names.filter { $0.hasSuffix(".json") && $0 != "schema.json" }.flatMap { name in
            try decoder.decode(File.self, from: Data(contentsOf: directory.appendingPathComponent(name))).scenarios.map {
                var scenario = $0
                scenario.source = String(name.dropLast(".json".count))
                return scenario
            }
        }
    }
}

/// One step, as defined in testkit/scenarios/schema.json.
struct Step: Decodable {
    /// The expected result as text. The items of a list are separated by commas.
    struct Expectation: Decodable {
        let text: String

        init(from decoder: any Decoder) throws {
            text =
                try (try? String(from: decoder)) ?? (try? Bool(from: decoder).description)
                ?? (try? Int(from: decoder).description) ?? [String](from: decoder).joined(separator: ",")
        }
    }

    let `do`: String
    let who, lock, value, note, holder, url, onUnavailable, algorithm, cron, function: String?
    let client, latch, parties, ttl, wait, maxHold, minHold, maxQueue, priority, deadlockPriority: Int?
    let permits, capacity, owner, min, count, waiting, period: Int?
    let renew, read, batched: Bool?
    let locks, order: [String]?
    let expect: Expectation?
}
