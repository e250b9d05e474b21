internal import LeaseholdNative

/// A user and password. Printing or dumping the value shows neither.
public struct Credentials: Sendable, CustomStringConvertible, CustomReflectable {
    /// The user, or nil for the one in the store's URL.
    public var username: String?
    /// The password or access token.
    public var password: String

    /// Creates credentials. The default user is the one in the store's URL.
    public init(username: String? = nil, password: String) {
        self.username = username
        self.password = password
    }

    public var description: String { "Credentials(***)" }

    public var customMirror: Mirror { Mirror(self, children: [:]) }
}

/// Supplies the credentials of Redis or a SQL database, such as the tokens of a cloud identity.
///
/// It is called for each new connection, in a detached task, and possibly concurrently. If it throws or takes more than
/// 4 s, the store counts as unavailable. Only the error's type is reported, because its value may contain a secret.
///
/// ```swift
/// let client = try Client(url: "rediss://locks@host") { Credentials(password: try await fetchToken()) }
/// ```
public typealias CredentialsProvider = @Sendable () async throws -> Credentials

extension Handle {
    /// Opens a client that gets its credentials from `provider`, until it is closed or deinitialized.
    func open(_ spec: Spec, credentials provider: @escaping CredentialsProvider) throws -> Handle {
        _ = try Dispatcher.shared()
        let channel = try open(Messages.openCredentialsChannel())
        let client = try channel.open(spec)
        let requests = EventStream<CredentialsRequest>(lock: nil) { try channel.subscribe(Messages.credentialsRequests()) }
        Task.detached {
            for try await request in requests {
                Task { await channel.respond(to: request, with: provider) }
            }
        }
        return client
    }

    private func respond(to request: CredentialsRequest, with provider: CredentialsProvider) async {
        do {
            let value = try await provider()
            try callLocal(Messages.provideCredentials(id: request.id, password: value.password, username: value.username))
        } catch {
            callInfallible(Messages.failCredentials(id: request.id, errorType: "\(type(of: error))"))
        }
    }
}
