//! The identity of holders and waiters, for diagnostics and deadlock detection.

use std::fmt;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::LockOptions;
use crate::sys::{Timestamp, wall_time};

/// An explicit identity that all locks of one unit of work share.
///
/// Reentrancy and deadlock detection use only this identity, never the thread, the task or an
/// inherited context.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Owner(u128);

impl Owner {
    /// Creates an owner from its numeric id.
    #[must_use]
    pub const fn from_id(id: u128) -> Self {
        Self(id)
    }

    /// Returns the numeric id. It is not a secret.
    #[must_use]
    pub const fn id(self) -> u128 {
        self.0
    }
}

impl fmt::Debug for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "owner {:08x}", self.0 >> 96)
    }
}

/// Diagnostic information about a holder or waiter, stored with its lease or queue entry.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClientInfo {
    /// The host name.
    pub host: String,
    /// The process id.
    pub pid: u32,
    /// The caller's language, such as `rust`, `python` or `cli`.
    pub language: String,
    /// When the attempt started, by the caller's wall clock, or `None` if another library
    /// did not record that. It is used for display and to break ties between deadlock victims.
    #[serde(rename = "since_us", with = "wall_time::optional")]
    pub since: Option<SystemTime>,
    /// The caller's free-text note, at most 256 bytes.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub note: String,
    /// The wait's [`deadlock_priority`](LockOptions::deadlock_priority), or `None` to use its queue
    /// priority. It is stored so that all clients that detect a deadlock choose the same victim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deadlock_priority: Option<i32>,
    /// The W3C `traceparent` of the span in which the lock was requested, if the call was traced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
}

/// The fields of [`ClientInfo`] that are the same for all attempts of a client.
#[derive(Default)]
pub(crate) struct ProcessInfo {
    pub(crate) host: String,
    pub(crate) pid: u32,
    pub(crate) language: String,
}

impl ProcessInfo {
    /// Returns the information to store for an attempt that starts at `now`.
    pub(crate) fn client_info(&self, now: Timestamp, options: &LockOptions) -> ClientInfo {
        ClientInfo {
            host: self.host.clone(),
            pid: self.pid,
            language: self.language.clone(),
            since: Some(now.wall()),
            note: options.note.clone(),
            deadlock_priority: options.deadlock_priority,
            traceparent: None,
        }
    }
}

impl ClientInfo {
    /// The maximum length of a note, in bytes.
    pub const MAX_NOTE: usize = 256;
}
