// Rejects the result of a lock's body if it stands for work that would run after the release.

private protocol AnyTask {}

extension Task: AnyTask {}

/// Throws if `value` is lazy or may still be running. Waiting for it instead could deadlock, as it may need the lock.
func requireFinished<Value>(_ value: Value, lock: String) throws {
    guard Value.self != Void.self else { return }
    let kind: String
    switch value {
    case is any AnyTask: kind = "a Task"
    case is any AsyncSequence: kind = "an AsyncSequence"
    case is any LazySequenceProtocol: kind = "a lazy sequence"
    default: return
    }
    throw LockError(
        .invalidInput,
        "the body of lock \(lock.debugDescription) returned \(kind), whose work would run after the release: "
            + "get its result inside the body, or return something else if that work needs no lock")
}
