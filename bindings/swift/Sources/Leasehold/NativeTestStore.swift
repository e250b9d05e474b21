internal import LeaseholdNative

/// The implementation of `LeaseholdTesting.TestStore`. It is here because the messages are internal.
package final class NativeTestStore: Sendable {
    private let handle: Handle

    package init() throws {
        handle = try Handle.root.open(Messages.openTestStore())
    }

    package func client() throws -> Client {
        Client(handle: try handle.open(Messages.connectTestStore(client: .swift())))
    }

    package func advance(by duration: Duration) throws {
        try handle.callLocal(Messages.advance(duration: duration.text))
    }

    package func lose(_ name: String) throws -> Bool {
        try handle.callLocal(Messages.lose(name: name), lock: name)
    }

    package func setOutage(_ outage: Bool) {
        handle.callInfallible(Messages.setOutage(outage: outage))
    }
}
