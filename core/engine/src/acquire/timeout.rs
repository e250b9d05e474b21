//! Describes a timeout or a long wait: how long the caller waited, who holds the lock, and how many others wait.

use std::convert::Infallible;
use std::time::Duration;

use super::{Attempt, LockSpec};
use crate::options::WaitTimeout;
use crate::runtime::timeout_at;
use crate::store::{InspectQuery, LockInfo};
use crate::sys::BootTime;
use crate::{ClientInfo, Error, ErrorKind, Name};

/// How long a timed-out call may spend removing its queue entry and looking up the holder.
const CLEANUP_TIMEOUT: Duration = Duration::from_millis(50);
/// After this time, the warning about a long wait is written without the holder.
const WARNING_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the load that many simultaneous timeouts put on the store.
pub(super) const MAX_CONCURRENT_LOOKUPS: usize = 4;

impl Attempt {
    /// Returns the error for a lock that stayed busy for `wait`. It omits the holder if the store
    /// does not respond quickly.
    pub(crate) async fn timeout_error(&self, name: &Name, wait: WaitTimeout) -> Error {
        let deadline = self.runtime.env.now() + CLEANUP_TIMEOUT;
        // Other clients should not see the waiter once its caller has seen the timeout.
        self.await_cleanup(name, deadline).await;
        let lock = self.look_up(name, deadline).await;
        let details = lock.as_ref().map(|lock| describe_holder(lock, 0)).unwrap_or_default();
        let message = match wait {
            WaitTimeout::After(wait) => {
                // A multi-lock passes what is left of its wait.
                let wait = Duration::from_millis((wait.as_secs_f64() * 1e3).round() as u64);
                format!("timed out after {wait:?} waiting for lock {name}{details}")
            }
            _ => format!("lock {name} is busy{details}"),
        };
        Error::new(ErrorKind::Timeout, message)
    }

    /// Warns if a call without a limit stays queued for long.
    pub(super) async fn watch_wait(&self, spec: &LockSpec) -> Infallible {
        let is_watched = spec.options.wait == WaitTimeout::Unbounded && !spec.is_standby;
        let Some(call) = spec.call.as_ref().filter(|_| is_watched) else {
            return std::future::pending().await;
        };
        call.queued().await;
        Box::pin(self.warn_of_long_wait(&spec.name, self.describe_wait(&spec.name))).await
    }

    async fn describe_wait(&self, name: &Name) -> String {
        let lock = self.look_up(name, self.runtime.env.now() + WARNING_LOOKUP_TIMEOUT).await;
        let holder = lock.as_ref().map(|lock| describe_holder(lock, 1)).unwrap_or_default();
        format!("lock {name}{holder}")
    }

    /// Inspects a lock for diagnostics. Returns `None` if that fails or is not done at `deadline`.
    pub(super) async fn look_up(&self, name: &Name, deadline: BootTime) -> Option<LockInfo> {
        let lookup = async {
            let _permit = self.acquirer.lookups.acquire().await;
            self.store.inspect(&InspectQuery::Name(name.clone())).await.ok()?.pop()
        };
        timeout_at(&self.runtime.env, deadline, lookup).await.flatten()
    }
}

/// Returns a clause about the holder and the waiters, which starts with a comma, or an empty string.
/// `own_waiters` is 1 if the caller is still in the queue.
fn describe_holder(lock: &LockInfo, own_waiters: u64) -> String {
    let Some(client) = lock.holder.as_ref().map(|holder| &holder.client_info) else {
        return String::new();
    };
    let mut holder = describe_client(client);
    if lock.holder_count > 1 {
        holder += &format!(" and {} more", lock.holder_count - 1);
    }
    let others = lock.waiter_count.saturating_sub(own_waiters);
    let plural = if others == 1 { "" } else { "s" };
    format!(", held by {holder}; {others} other waiter{plural}")
}

/// The fields come from the store, and must not break the line.
fn describe_client(client: &ClientInfo) -> String {
    let ClientInfo { host, pid, language, since, note, .. } = client;
    if since.is_none() {
        // The note is the store's own, and says what it has found.
        return if note.is_empty() {
            "another library".to_owned()
        } else {
            note.replace(char::is_control, " ")
        };
    }
    // A browser or an edge runtime has neither a host name nor a process id.
    let mut holder = if host.is_empty() {
        format!("a {} client", language.escape_debug())
    } else {
        host.escape_debug().to_string()
    };
    if *pid != 0 {
        holder += &format!(" (pid {pid})");
    }
    if !note.is_empty() {
        holder += &format!(" for {note:?}");
    }
    holder
}
