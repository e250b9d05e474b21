internal import LeaseholdNative

/// An asynchronous sequence of events from a store. It contacts the store only while it is iterated.
///
/// If the consumer's task is cancelled, the iterator throws `CancellationError`, and no event is lost.
/// The iterator can be used again after any error.
public struct EventStream<Element: Sendable>: AsyncSequence, Sendable {
    private let lock: String?
    private let subscribe: @Sendable () throws -> Subscription
    private let decode: @Sendable (Payload) throws -> Element

    init(lock: String?, subscribe: @escaping @Sendable () throws -> Subscription) where Element: Response {
        self.lock = lock
        self.subscribe = subscribe
        decode = { try Element(parsing: $0.json, bytes: $0.bytes) }
    }

    /// Creates an iterator, which subscribes when it is first advanced.
    public func makeAsyncIterator() -> AsyncIterator {
        AsyncIterator(stream: self)
    }

    /// The iterator of an ``EventStream``.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate let stream: EventStream
        fileprivate var subscription: Subscription?

        /// Waits for the next event. Returns nil at the end of the stream.
        public mutating func next() async throws -> Element? {
            try Task.checkCancellation()
            let subscription = try subscription ?? stream.subscribe()
            self.subscription = subscription
            while try await subscription.ready().value(lock: stream.lock) {
                // Taking the event removes it, so a cancellation must not be checked after this point.
                if let event = subscription.tryNext() { return try stream.decode(event) }
            }
            return nil
        }
    }
}

extension Handle {
    func subscribe<Event>(_ topic: Topic<Event>, lock: String? = nil) throws -> Subscription {
        try mapFailure(lock: lock) { try subscribe(name: topic.name, json: topic.json) }
    }
}
