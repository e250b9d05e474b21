// The leases under which the caller runs.
//
// A closing client lets the work under a lease take further locks, and does not wait for the leases of the code that
// closes it. A recipe's body must not wait for its own lock. The core decides both, from the leases that a message's
// handle has.

internal import LeaseholdNative

enum Enclosing {
    /// The leases of the enclosing `withLock` calls and their like.
    @TaskLocal static var leases: [LeaseHandle] = []

    /// Returns the leases for the work that `lease` protects. A task may have inherited some that have ended since.
    static func entering(_ lease: LeaseHandle) -> [LeaseHandle] {
        lease.setScoped()
        return leases.filter { $0.anyHeld() } + [lease]
    }
}

extension Handle {
    /// Adds the enclosing leases.
    func withEnclosingLeases() -> Handle {
        let leases = Enclosing.leases
        return leases.isEmpty ? self : under(enclosing: leases)
    }
}
