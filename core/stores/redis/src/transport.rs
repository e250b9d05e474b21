//! The command-level interface between the Redis store and a client library.

use std::sync::Arc;

use leasehold_engine::raw::BootTime;
use leasehold_engine::{BoxFuture, ErrorKind, Result};
use redis::{Cmd, Value};

use super::RedisUrl;

/// Sends commands to a Redis deployment. It connects and reconnects by itself.
pub trait Transport: Send + Sync {
    /// Sends `commands` as a pipeline, and returns one reply for each. Error replies are values.
    ///
    /// The keys of each command are in one cluster slot, except for an atomic multi-lock, `dual=` and
    /// some dialects. Different commands may be for different slots. A final `WAIT` must be sent on the
    /// same connection as the commands before it.
    ///
    /// # Errors
    /// [`StoreUnavailable`](ErrorKind::StoreUnavailable) if the connection failed, in which case the
    /// commands may have been executed. Any other error means that none was sent.
    fn send(&self, role: ConnectionRole, commands: Vec<Cmd>) -> BoxFuture<'_, Result<Vec<Value>>>;

    /// Subscribes to `channel` before the first command and after each reconnect, and returns how
    /// well that works. Called at most once, before `send`.
    fn subscribe(&self, _channel: &str, _subscriber: Arc<dyn Subscriber>) -> PubSub {
        PubSub::Unsupported
    }

    /// Returns whether each request counts against a quota, as an edge worker's HTTP calls do. A waiter
    /// then polls less often the longer it has waited, down to once a second.
    fn is_metered(&self) -> bool {
        false
    }

    /// Calls `listener` whenever later commands may reach a server that has lost data, as after a
    /// failover or restart. Called at most once, before `send`.
    fn on_failover(&self, _listener: FailoverListener) {}

    /// Returns whether the server turned out to lack pub/sub, connecting first if necessary. Such a
    /// server may be a proxy that shards by each command's first key. The result never changes.
    ///
    /// # Errors
    /// If connecting fails.
    fn is_restricted(&self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// Returns when a reply to a [`Requests`](ConnectionRole::Requests) command last arrived.
    fn last_response_at(&self) -> BootTime {
        BootTime::default()
    }

    /// Closes all connections. Later commands fail.
    fn close(&self);
}

/// The callback of [`Transport::on_failover`]. It does not block.
pub type FailoverListener = Arc<dyn Fn() + Send + Sync>;

/// Creates the transport of each client that uses a Redis URL.
pub trait TransportFactory: std::fmt::Debug + Send + Sync {
    /// Creates a transport to the server of `url`.
    ///
    /// # Errors
    /// An error fails the client's current call. The next call tries again.
    fn create(&self, url: &RedisUrl) -> Result<Arc<dyn Transport>>;
}

/// Separates renewals from other traffic, which must not delay them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ConnectionRole {
    /// Everything but renewals.
    Requests,
    /// Renewals, which are sent from the watchdog thread.
    Renewal,
}

/// A transport's support for pub/sub.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PubSub {
    /// `PUBLISH` counts this client's subscription, so a hand-off can skip it while it is offline.
    Counted,
    /// Messages are delivered, but may not be counted, as on another node of a cluster.
    Uncounted,
    /// Waiters must poll.
    Unsupported,
}

/// Receives the messages of a subscription.
pub trait Subscriber: Send + Sync {
    /// A message has arrived.
    fn on_message(&self, payload: &[u8]);

    /// The subscription was interrupted, so messages may have been lost.
    fn on_disconnect(&self);
}

/// Sends commands that are safe to repeat, and sends them once more if the connection fails. Also
/// returns whether that happened.
pub(super) async fn send_idempotent(
    transport: &dyn Transport,
    role: ConnectionRole,
    commands: impl Fn() -> Vec<Cmd>,
) -> Result<(Vec<Value>, bool)> {
    match transport.send(role, commands()).await {
        Err(error) if error.kind() == ErrorKind::StoreUnavailable => {
            Ok((transport.send(role, commands()).await?, true))
        }
        replies => Ok((replies?, false)),
    }
}

/// Sends one command, and turns an error reply into an error.
pub(crate) async fn query(transport: &dyn Transport, command: Cmd) -> Result<Value> {
    let mut replies = transport.send(ConnectionRole::Requests, vec![command]).await?;
    super::error::check(replies.pop().unwrap_or_default())
}
