package leasehold

import java.util.concurrent.Callable
import kotlinx.coroutines.cancelChildren
import kotlinx.coroutines.launch
import kotlinx.coroutines.runInterruptible
import leasehold.internal.Handle

/**
 * A user and password. [toString] hides both.
 *
 * @property username the user, or null for the one in the store's URL.
 * @property password the password or access token.
 */
public class Credentials(public val username: String?, public val password: String) {
    /** Creates credentials for the user in the store's URL. */
    public constructor(password: String) : this(null, password)

    override fun toString(): String = "Credentials(***)"
}

/**
 * Supplies the credentials of Redis or a SQL database, such as the tokens of a cloud identity. From Java, use [blocking].
 *
 * It is called for each new connection, on a daemon thread, and possibly concurrently. If it throws or takes more than 4 s,
 * the store counts as unavailable. Only the exception's class is reported, because its message may contain a secret.
 *
 *     val client = Leasehold.connect("rediss://locks@host") { Credentials(fetchToken()) }
 */
public fun interface CredentialsProvider {
    /** Returns the current credentials. It is cancelled when the client is closed. */
    public suspend fun credentials(): Credentials

    public companion object {
        /** Creates a provider from a function that may block. It is interrupted when the client is closed. */
        @JvmStatic
        public fun blocking(fetch: Callable<Credentials>): CredentialsProvider =
            CredentialsProvider { runInterruptible { fetch.call() } }
    }
}

/** Opens a client that gets its credentials from [provider], until it is closed or collected. */
internal fun openWithCredentials(spec: Spec, provider: CredentialsProvider): Handle {
    val channel = rootHandle.open(Protocol.openCredentialsChannel())
    val client = channel.open(spec)
    Dispatcher.scope.launch {
        EventStream(channel, Protocol.credentialsRequests()).use { requests ->
            requests.asFlow().collect { launch { respond(channel, provider, it.id) } }
        }
        coroutineContext.cancelChildren()
    }
    return client
}

private suspend fun respond(channel: Handle, provider: CredentialsProvider, id: Long) {
    try {
        val credentials = provider.credentials()
        channel.callLocal(Protocol.provideCredentials(id, credentials.password, credentials.username))
    } catch (error: Throwable) {
        // This includes a cancellation, which may come from the provider's own `withTimeout`.
        channel.callLocal(Protocol.failCredentials(id, error.javaClass.name))
    }
}
