// Runs the body of a job, a cache or a saga, and reports its outcome. The core decides the rest.

import Foundation
internal import LeaseholdNative

/// A stored value that a saga's step asked for cannot be decoded.
struct Undecodable: Error {
    let cause: any Error
}

extension LeaseState {
    /// Runs `body` like ``run(isolation:_:)``, and reports how it ended. Throws its error, or that of `encode`.
    func runAndReport<Value>(
        isolation: isolated (any Actor)?, encode: (Value) throws -> Data?, _ body: () async throws -> Value
    ) async throws {
        try await run(isolation: isolation) {
            let value: Value
            do {
                value = try await body()
            } catch {
                try? await report(describe(error))
                throw error
            }
            let data: Data?
            do {
                data = try encode(value)
            } catch {
                try? await report(Messages.reportUnencodable(error: Thrown(error)))
                throw error
            }
            try await report(Messages.reportValue(value: data))
        }
    }

    private func describe(_ error: any Error) -> Request<Empty> {
        // Libraries report a cancellation with errors of their own, such as `URLError.cancelled`.
        if Task.isCancelled { return Messages.reportCancelled() }
        if let error = error as? Undecodable { return Messages.reportUndecodable(error: Thrown(error.cause)) }
        return Messages.reportError(error: Thrown(error), permanent: error is PermanentFailure)
    }

    private func report(_ request: Request<Empty>) async throws {
        try await handle.call(request, lock: name, cancellable: false)
    }
}

extension Thrown {
    init(_ error: any Error) {
        self.init(typeName: "\(type(of: error))", message: "\(error)")
    }
}
