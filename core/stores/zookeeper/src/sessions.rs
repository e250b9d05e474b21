//! Chooses the session for a ttl.
//!
//! A session's timeout is fixed, and each session is a connection, of which a server allows a host only
//! 60 by default. Most applications have few ttls, and each gets exactly the timeout that it needs.
//! Further timeouts are rounded up to a power of two, which at most doubles the time until a crashed
//! holder's lock is freed. With the default `maxSessionTimeout`, a client has at most eight sessions.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use leasehold_engine::raw::session::Task;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::{Error, Result};

use super::session::Session;

const MAX_EXACT_SESSIONS: usize = 3;
/// The protocol has 31 bits for the timeout in milliseconds.
const MAX_TIMEOUT_SECONDS: u64 = i32::MAX as u64 / 1000;

/// A client's sessions, or `None` once its store is closed.
pub(super) struct Sessions(Mutex<Option<Vec<Entry>>>);

struct Entry {
    requested: u64,
    task: Task<Arc<Session>>,
}

impl Entry {
    /// Returns `None` while the session is being opened. That can end after its callers have given up.
    fn result(&self) -> Option<Result<Arc<Session>>> {
        self.task.clone().now_or_never()
    }

    /// Returns whether a request for `seconds` would result in this session's timeout.
    fn matches(&self, seconds: u64) -> bool {
        let Some(Ok(session)) = self.result() else { return seconds == self.requested };
        let granted = session.timeout();
        let wanted = Duration::from_secs(seconds);
        match granted.cmp(&Duration::from_secs(self.requested)) {
            std::cmp::Ordering::Less => wanted >= granted,
            std::cmp::Ordering::Equal => wanted == granted,
            std::cmp::Ordering::Greater => wanted <= granted,
        }
    }
}

impl Sessions {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Some(Vec::new())))
    }

    /// Returns a session whose timeout is at least `seconds`, as far as the servers allow that.
    pub(super) fn get_or_open(
        &self,
        seconds: u64,
        open: impl FnOnce(Duration) -> Task<Arc<Session>>,
    ) -> Result<Task<Arc<Session>>> {
        let mut entries = lock(&self.0);
        let entries = entries.as_mut().ok_or_else(Error::closed)?;
        entries.retain(|entry| entry.result().is_none_or(|it| it.is_ok_and(|it| it.is_open())));
        let exact = seconds.min(MAX_TIMEOUT_SECONDS);
        let rounded = seconds.next_power_of_two().min(MAX_TIMEOUT_SECONDS);
        let requested = if entries.len() < MAX_EXACT_SESSIONS { exact } else { rounded };
        let find = |seconds| entries.iter().find(|entry| entry.matches(seconds));
        if let Some(entry) = find(exact).or_else(|| find(requested)) {
            // This postpones its closing.
            let is_open =
                entry.result().is_none_or(|it| it.is_ok_and(|it| it.connection().is_some()));
            if is_open {
                return Ok(entry.task.clone());
            }
        }
        let task = open(Duration::from_secs(requested));
        entries.push(Entry { requested, task: task.clone() });
        Ok(task)
    }

    /// Rejects further requests, and returns the sessions that have been opened.
    pub(super) fn close(&self) -> Vec<Arc<Session>> {
        let entries = lock(&self.0).take().unwrap_or_default();
        entries.iter().filter_map(|entry| entry.result()?.ok()).collect()
    }
}
