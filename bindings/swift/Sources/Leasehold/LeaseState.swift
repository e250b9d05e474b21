internal import LeaseholdNative

/// The implementation of ``Lease`` and ``MultiLease``. It reports the end of a lease to its listeners.
final class LeaseState: Sendable {
    private struct Progress {
        var end: LeaseEvent?
        var lossListener: Int64?
        var lossHandler: (@Sendable () -> Void)?
        var streams: [Int: AsyncStream<LeaseEvent>.Continuation] = [:]
        var lastStreamID = 0
        var parts: [LeaseState] = []
        weak var parent: LeaseState?
        var releaseRequests: Subscription?
    }

    let name: String
    let native: LeaseHandle
    private let dispatcher: Dispatcher
    private let leakCheck: LeakCheck
    private let progress = Mutex(Progress())

    init(name: String, native: LeaseHandle, dispatcher: Dispatcher, parent: LeaseState? = nil) {
        self.name = name
        self.native = native
        self.dispatcher = dispatcher
        leakCheck = parent?.leakCheck ?? LeakCheck(name: name, native: native)
        progress.withLock { $0.parent = parent }
    }

    deinit {
        if let id = progress.withLock({ $0.lossListener }) { dispatcher.removeListener(id) }
    }

    var handle: Handle { native.toHandle() }

    var lostReason: LostReason? { native.lostReason().flatMap(LostReason.init) }

    /// Creates the individual leases of a multi-lock. Call it once.
    func split() -> [Lease] {
        let parts = native.parts().map { LeaseState(name: $0.name(), native: $0, dispatcher: dispatcher, parent: self) }
        progress.withLock { $0.parts = parts }
        return parts.map(Lease.init)
    }

    func events() -> AsyncStream<LeaseEvent> {
        let (stream, continuation) = AsyncStream<LeaseEvent>.makeStream()
        progress.withLock { progress in
            if let end = progress.end {
                continuation.yield(end)
                return continuation.finish()
            }
            progress.lastStreamID += 1
            let id = progress.lastStreamID
            progress.streams[id] = continuation
            // The strong reference keeps the lease reachable for as long as the stream is.
            continuation.onTermination = { _ in self.progress.withLock { $0.streams[id] = nil } }
            listenForLoss(&progress)
        }
        return stream
    }

    /// Sets the function that a later loss calls, without waiting for the cooperative pool.
    func setLossHandler(_ handler: @escaping @Sendable () -> Void) {
        progress.withLock { progress in
            progress.lossHandler = handler
            listenForLoss(&progress)
        }
    }

    /// Returns the subscription that all consumers share, because each request is delivered only once.
    func releaseRequests() throws -> Subscription {
        try progress.withLock { progress in
            let subscription = try progress.releaseRequests ?? handle.subscribe(Messages.releaseRequests(), lock: name)
            progress.releaseRequests = subscription
            return subscription
        }
    }

    func release() async -> ReleaseStatus {
        let status = (try? await native.release().releaseStatus()) ?? .pending
        if status != .alreadyReleased { finish(status) }
        return status
    }

    func lostError() -> LockError {
        let error = handle.callInfallible(Messages.lostError())
        return (error ?? LockError(.lockLost, "the lease of lock \(name.debugDescription) was lost")).forLock(name)
    }

    /// Reports the end of this lease and of its parts.
    func finish(_ status: ReleaseStatus) {
        if status != .released { reportLoss() }
        end(with: .released(status))
        for part in progress.withLock({ $0.parts }) {
            part.finish(part.lostReason != nil ? .lost : status == .lost ? .released : status)
        }
        if let parent = progress.withLock({ $0.parent }), !parent.hasEnded,
            parent.progress.withLock({ $0.parts }).allSatisfy(\.hasEnded)
        {
            parent.finish(parent.lostReason == nil ? status : .lost)
        }
    }

    /// Publishes the event, unless the lease has already ended.
    func end(with event: LeaseEvent) {
        let streams: [AsyncStream<LeaseEvent>.Continuation] = progress.withLock { progress in
            guard progress.end == nil else { return [] }
            progress.end = event
            if let id = progress.lossListener { dispatcher.removeListener(id) }
            return Array(progress.streams.values)
        }
        for stream in streams {
            stream.yield(event)
            stream.finish()
        }
    }

    var summary: String {
        if native.isHeld() { return "held" }
        return progress.withLock { $0.end } == .detached ? "detached" : lostReason?.rawValue ?? "released"
    }

    private var hasEnded: Bool { progress.withLock { $0.end != nil } }

    private func listenForLoss(_ progress: inout Progress) {
        guard progress.lossListener == nil else { return }
        progress.lossListener = dispatcher.onLoss(of: native) { [weak self] in self?.reportLoss() }
    }

    private func reportLoss() {
        guard let lostReason else { return }
        end(with: .lost(lostReason))
        let handler = progress.withLock { progress in
            defer { progress.lossHandler = nil }
            return progress.lossHandler
        }
        handler?()
    }
}

/// Logs a warning if a grant becomes unreachable while it is held. The leases of a multi-lock share one.
private final class LeakCheck: Sendable {
    private let name: String
    private let native: LeaseHandle

    init(name: String, native: LeaseHandle) {
        self.name = name
        self.native = native
    }

    deinit {
        guard native.anyHeld() else { return }
        LeaseholdLog.warn(
            "the lease of lock \(name.debugDescription) is unreachable but was never released; "
                + "the lock stays held until maxHold or the end of the process")
    }
}
