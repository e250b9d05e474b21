// Sends messages to native handles. In all functions, `lock` is the name that an error reports.

import Foundation
internal import LeaseholdNative

/// A message that opens a handle.
struct Spec {
    let name: String
    let json: String
}

/// A message that returns a lease.
struct Acquisition {
    let name: String
    let json: String
    var bytes: Data?
}

/// A message that returns a value.
struct Request<Value: Response> {
    let name: String
    let json: String
    var bytes: Data?

    fileprivate var payload: Payload { Payload(json: json, bytes: bytes ?? Data()) }
}

/// A message that opens a subscription.
struct Topic<Event: Response> {
    let name: String
    let json: String
}

/// Runs a native call, and converts its failure to a ``LockError``.
func mapFailure<Value>(lock: String? = nil, _ call: () throws -> Value) throws -> Value {
    do {
        return try call()
    } catch Failure.Json(let json) {
        throw try LockError(parsing: json).forLock(lock)
    }
}

extension Handle {
    /// Accepts the messages that need no client.
    static let root = Handle()

    func open(_ spec: Spec, lock: String? = nil) throws -> Handle {
        try mapFailure(lock: lock) { try open(name: spec.name, json: spec.json) }
    }

    /// Sends a request, and suspends until its response arrives.
    @discardableResult
    func call<Value>(_ request: Request<Value>, lock: String? = nil, cancellable: Bool = true) async throws -> Value {
        try await start(name: request.name, message: request.payload).value(lock: lock, cancellable: cancellable)
    }

    /// Sends a request that needs no store, and therefore finishes immediately.
    @discardableResult
    func callLocal<Value>(_ request: Request<Value>, lock: String? = nil) throws -> Value {
        try start(name: request.name, message: request.payload).take(lock: lock)
    }

    /// Sends a local request that has no input to reject, so that only a bug can make it fail.
    @discardableResult
    func callInfallible<Value>(_ request: Request<Value>) -> Value {
        try! callLocal(request)
    }
}

extension LeaseholdNative.Operation {
    /// Suspends until the operation has finished, and returns its result.
    func value<Value: Response>(lock: String?, cancellable: Bool = true) async throws -> Value {
        do {
            try await Dispatcher.shared().wait(for: self, cancellable: cancellable)
        } catch {
            cancel()
            throw error
        }
        return try take(lock: lock)
    }

    /// Blocks the thread until the operation has finished, and returns its result.
    func blockingValue<Value: Response>() throws -> Value {
        while !waitTimeout(millis: 60_000) {}
        return try take(lock: nil)
    }

    /// Suspends until the release has finished, even if the task is cancelled, and returns its status.
    func releaseStatus() async throws -> ReleaseStatus {
        try await Dispatcher.shared().wait(for: self, cancellable: false)
        return try ReleaseStatus.allCases[Int(waitForStatus(millis: 0))]
    }

    fileprivate func take<Value: Response>(lock: String?) throws -> Value {
        let response = try mapFailure(lock: lock, takeResponse)
        return try Value(parsing: response.json, bytes: response.bytes)
    }
}
