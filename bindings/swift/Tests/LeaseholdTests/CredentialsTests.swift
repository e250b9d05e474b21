import XCTest

@testable import Leasehold

/// Credentials providers, against a Redis user whose password rotates.
final class CredentialsTests: XCTestCase {
    func testRotatedPasswordIsUsed() async throws {
        let redis = try await Redis.shared()
        try await redis.send("admin ACL SETUSER rotated on >first ~* &* +@all")
        let (password, provided) = (Mutex("first"), Mutex(Set<String>()))
        let client = try Client(url: "\(redis.directURL)?prefix=rotated:") {
            let current = password.withLock { $0 }
            provided.withLock { $0.insert(current) }
            return Credentials(username: "rotated", password: current)
        }
        try await client.withLock("kept", wait: hangTimeout) { _ in
            password.withLock { $0 = "second" }
            try await redis.send("admin ACL SETUSER rotated resetpass >second")
            try await redis.send("admin CLIENT KILL USER rotated")
            try await client.withLock("new", wait: hangTimeout) { _ in }
        }
        XCTAssertEqual(provided.withLock { $0 }, ["first", "second"])
        try await client.close()
    }

    func testFailureIsReportedWithoutSecretsAndClosingDropsTheProvider() async throws {
        let url = try await Redis.shared().directURL
        weak var captured: Mutex<String>?
        func connect() throws -> Client {
            let secret = Mutex("canary")
            captured = secret
            return try Client(url: url) { throw TestFailure(secret.withLock { $0 }) }
        }
        let client = try connect()
        let error = try await failure { try await client.ping() }
        XCTAssertEqual(error.code, .storeUnavailable)
        var text = "\(error) \(error.causes)"
        dump(Credentials(username: "canary", password: "canary"), to: &text)
        XCTAssert(text.contains("TestFailure") && !text.contains("canary"), text)
        XCTAssertNotNil(captured)
        try await client.close(timeout: hangTimeout)
        try await eventually("the provider to be dropped") { captured == nil }
        withExtendedLifetime(client) {}
    }
}
