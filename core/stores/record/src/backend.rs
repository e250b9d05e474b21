//! The interface between the record protocol and a store.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::BootTime;
use leasehold_engine::{BoxFuture, Finding, Name, Result};

use crate::Record;

/// A store with a consistent read and a conditional write.
///
/// A backend sends each write **once**, because a second copy would conflict with the first. After any
/// error, the protocol assumes that the write may still take effect.
pub trait RecordBackend: Send + Sync {
    /// Returns the latest state of a record, or `None` if there is none.
    fn read<'a>(
        &'a self,
        key: &'a Key,
        traffic: Traffic,
    ) -> BoxFuture<'a, Result<Dated<Option<Stored>>>>;

    /// Replaces the record if it is at `expected`, or creates it if it is missing and `expected` is `None`.
    /// Returns its new version, or `None` after a conflict.
    fn write<'a>(
        &'a self,
        key: &'a Key,
        expected: Option<&'a Version>,
        record: &'a Record,
        traffic: Traffic,
    ) -> BoxFuture<'a, Result<Dated<Option<Version>>>>;

    /// Deletes the record if it is at `expected`. A conflict is not an error.
    fn delete<'a>(&'a self, key: &'a Key, expected: &'a Version) -> BoxFuture<'a, Result<()>>;

    /// Returns the page of records that `cursor` refers to, or the first. It may include records of the
    /// query's kind that do not match its other fields.
    fn list<'a>(
        &'a self,
        query: &'a ListQuery<'a>,
        cursor: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Dated<Page>>>;

    /// Returns whether the store enforces the condition of a deletion, and of a write to a deleted record.
    /// Otherwise a sweep could delete a new lease, or a delayed write could bring back an old token.
    fn can_sweep(&self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(std::future::ready(Ok(true)))
    }

    /// Returns how long the first request may have to wait for its credentials.
    fn login_timeout(&self) -> Duration {
        Duration::ZERO
    }

    /// Adds the problems of the store's configuration to `findings`.
    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>>;

    /// Closes all connections. Later requests fail.
    fn close(&self);
}

/// What a record holds. A lock is unrelated to the entry of the same name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Kind {
    /// The leases of one lock.
    Lock,
    /// One key-value entry.
    Entry,
}

impl Kind {
    /// Returns `lock` or `entry`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lock => "lock",
            Self::Entry => "entry",
        }
    }
}

/// Identifies a record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Key {
    /// What the record holds.
    pub kind: Kind,
    /// The name of the lock or the entry.
    pub name: Name,
}

impl Key {
    /// Returns the key of a lock.
    #[must_use]
    pub fn lock(name: &Name) -> Self {
        Self { kind: Kind::Lock, name: name.clone() }
    }

    /// Returns the key of a key-value entry.
    #[must_use]
    pub fn entry(name: &Name) -> Self {
        Self { kind: Kind::Entry, name: name.clone() }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.name(), self.name)
    }
}

/// Identifies one state of a record. It never recurs, even after a deletion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Version(pub Arc<str>);

/// A record as it was read.
#[derive(Clone, Debug)]
pub struct Stored {
    /// Its content.
    pub record: Record,
    /// The condition for the next write.
    pub version: Version,
}

/// The holder of a lock that another library has written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForeignHolder {
    /// What the holder calls itself.
    pub identity: String,
    /// How long its lease lasts after a renewal.
    pub duration: Duration,
    /// A text that changes with each renewal.
    pub renewal: String,
}

/// Whether a request is a renewal. Renewals have their own connections, which nothing else can delay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traffic {
    /// Everything but renewals.
    Requests,
    /// The watchdog's requests.
    Renewals,
}

/// A response, with the store's time.
#[derive(Clone, Debug)]
pub struct Dated<T> {
    /// The response.
    pub value: T,
    /// The store's clock at some moment between `sent` and `received`, in whole seconds since the epoch.
    pub date: u64,
    /// A time before the request was sent.
    pub sent: BootTime,
    /// A time after the response was received.
    pub received: BootTime,
}

impl<T> Dated<T> {
    /// Returns `value` with this response's times.
    pub fn with<U>(&self, value: U) -> Dated<U> {
        Dated { value, date: self.date, sent: self.sent, received: self.received }
    }
}

/// Selects the records to list.
#[derive(Clone, Copy, Debug)]
pub struct ListQuery<'a> {
    /// Their kind.
    pub kind: Kind,
    /// The start of their names.
    pub prefix: &'a str,
    /// How long ago they were last written, at least.
    pub min_age: Duration,
}

/// A part of a listing.
#[derive(Default, Debug)]
pub struct Page {
    /// The records, in any order.
    pub records: Vec<Stored>,
    /// The cursor of the next page, unless this is the last.
    pub next: Option<String>,
}
