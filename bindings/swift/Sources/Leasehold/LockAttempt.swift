internal import LeaseholdNative

/// The acquisition of a ``Lock``, which needs no message.
///
/// Most programs use many names and few sets of options, so the core parses each set once.
struct LockAttempt: Acquirable {
    /// The cache is emptied when it has this many sets.
    private static let maxSets = 256
    private static let parsed = Mutex<[OptionsSpec: Handle]>([:])

    let lock: LockSpec
    let tryOnly: Bool

    func start(on handle: Handle) throws -> LeaseholdNative.Operation {
        let call = LockCall(name: lock.name, options: try parsedOptions(), owner: lock.owner, wait: nil, tryOnly: tryOnly)
        return handle.lock(call: call)
    }

    func parsedOptions() throws -> Handle {
        if let handle = Self.parsed.withLock({ $0[lock.options] }) { return handle }
        let handle = try Handle.root.open(Messages.parseOptions(options: lock.options), lock: lock.name)
        Self.parsed.withLock { parsed in
            if parsed.count >= Self.maxSets { parsed.removeAll() }
            parsed[lock.options] = handle
        }
        return handle
    }
}
