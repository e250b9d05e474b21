/// The options of a lock other than its ttl and wait: `LockOptions(owner: owner, priority: 1)`.
///
/// An option that is nil has its default, or the value from a ``Manager``'s configuration. The values
/// are validated when the lock is acquired.
public struct LockOptions: Sendable, Hashable {
    /// Whether the lease is renewed in the background. The default is true.
    public var renew: Bool?
    /// The longest time for which the lease is renewed. ``Lease/touch()`` restarts it. The default is unlimited.
    public var maxHold: Duration?
    /// The shortest time for which the lock stays held, at most the ttl. The default is zero.
    ///
    /// An earlier release returns immediately, and the store frees the lock when this time has passed.
    public var minHold: Duration?
    /// An acquire throws ``LockError/Code/queueFull`` if the lock already has this many waiters.
    public var maxQueue: Int?
    /// An identity for reentrancy and deadlock detection, from ``Client/newOwner()``.
    public var owner: Owner?
    /// Waiters with a higher priority are served first. The default is 0.
    public var priority: Int?
    /// In a deadlock, the wait with the lowest value fails. The default is ``priority``.
    public var deadlockPriority: Int?
    /// Whether waiters are served in arrival order across processes. The default is true.
    ///
    /// If false, the lock is handed between up to 1,024 waiters of this process for up to 50 ms, without
    /// contacting the store. That requires an exclusive lock without an owner.
    public var fair: Bool?
    /// Free text that ``Client/inspect(_:)`` shows, at most 256 bytes.
    public var note: String?
    /// What an acquire does during a store outage. The default is to wait.
    public var onUnavailable: OnUnavailable?

    /// Creates options. See the properties for their meaning.
    public init(
        renew: Bool? = nil, maxHold: Duration? = nil, minHold: Duration? = nil, maxQueue: Int? = nil,
        owner: Owner? = nil, priority: Int? = nil, deadlockPriority: Int? = nil, fair: Bool? = nil,
        note: String? = nil, onUnavailable: OnUnavailable? = nil
    ) {
        self.renew = renew
        self.maxHold = maxHold
        self.minHold = minHold
        self.maxQueue = maxQueue
        self.owner = owner
        self.priority = priority
        self.deadlockPriority = deadlockPriority
        self.fair = fair
        self.note = note
        self.onUnavailable = onUnavailable
    }

    func spec(_ name: String, ttl: Duration?, wait: Duration?) -> LockSpec {
        let options = OptionsSpec(
            deadlockPriority: deadlockPriority, fair: fair, maxHold: maxHold?.text, maxQueue: maxQueue,
            minHold: minHold?.text, note: note, onUnavailable: onUnavailable?.rawValue, priority: priority,
            renew: renew, ttl: ttl?.text, wait: wait?.text)
        return LockSpec(name: name, options: options, owner: owner?.description)
    }
}
