//! The JSON that is stored for a lock or a key-value entry. Its times are microseconds since the epoch, by
//! the store's clock.

use std::time::Duration;

use leasehold_engine::raw::{ClientRecord, LeaseRef};
use leasehold_engine::{ClientInfo, Error, ErrorKind, Name, Result};
use serde::{Deserialize, Serialize};

use crate::{ForeignHolder, Key};

const FORMAT: u32 = 1;
/// Kubernetes and DynamoDB store less than this. Parsing can take many times the size of the text.
const MAX_BYTES: usize = 1 << 20;

/// The stored state of one lock or entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    format: u32,
    name: String,
    /// Random, and new in each write. S3's version is a hash of the content, and must never recur.
    pub(crate) write_id: String,
    pub(crate) written_at: u64,
    /// The last fencing token of a lock, or the version of an entry.
    pub(crate) last_token: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) leases: Vec<Lease>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) revoked: Vec<Revocation>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) capacity: Option<Capacity>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) entry: Option<Entry>,
    /// Another library's holder, which the backend found beside the JSON. If it is still set in a write,
    /// the backend leaves that holder in place.
    #[serde(skip)]
    pub foreign: Option<ForeignHolder>,
    /// Whether the backend found that another library has replaced or removed the record's holders. They
    /// have lost their leases, which block others until they expire.
    #[serde(skip)]
    pub is_overruled: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) attempt: String,
    pub(crate) mode: String,
    pub(crate) token: u64,
    /// When others may take the lock.
    pub(crate) until: u64,
    /// When the ttl ends, without the margins.
    pub(crate) deadline: u64,
    #[serde(default)]
    pub(crate) renewal: Renewal,
    pub(crate) client: ClientRecord,
}

/// A lease's latest grant or renewal, in terms that depend on no host's clock.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Renewal {
    count: u64,
    /// The ttl and the lock-delay, in microseconds.
    duration: u64,
}

impl Renewal {
    pub(crate) fn duration(self) -> Duration {
        Duration::from_micros(self.duration)
    }
}

impl std::fmt::Debug for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Lease({} until {})", self.token, self.until)
    }
}

/// A lease that was force-released. It tells the holder why its lease is gone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Revocation {
    pub(crate) attempt: String,
    pub(crate) until: u64,
}

/// The capacity of a semaphore that has been resized.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Capacity {
    pub(crate) permits: u32,
    pub(crate) previous: Vec<u32>,
    pub(crate) version: u64,
    pub(crate) until: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// Base64.
    pub(crate) value: String,
    /// When the entry expires, unless it is permanent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) until: Option<u64>,
    /// When its ttl ends, for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deadline: Option<u64>,
}

/// One lease of a record, for a backend that shows holders in the store's own fields.
#[derive(Debug)]
pub struct Holder<'a> {
    /// The attempt id, in hexadecimal.
    pub attempt: &'a str,
    /// The holder's client.
    pub client_info: std::sync::Arc<ClientInfo>,
    /// How long after the write the lease lasts at most.
    pub remaining: Duration,
}

impl Record {
    /// Returns the state of a lock or entry that has never been written.
    #[must_use]
    pub fn empty(name: &Name) -> Self {
        Self {
            format: FORMAT,
            name: name.as_str().to_owned(),
            write_id: String::new(),
            written_at: 0,
            last_token: 0,
            leases: Vec::new(),
            revoked: Vec::new(),
            capacity: None,
            entry: None,
            foreign: None,
            is_overruled: false,
        }
    }

    /// Parses the JSON that is stored at `location`.
    ///
    /// # Errors
    /// `StoreFailed` if it is not a record of this format. It is then never overwritten.
    pub fn decode(json: &[u8], location: &str) -> Result<Self> {
        #[derive(Deserialize)]
        struct Header {
            format: u32,
            #[serde(rename = "write_id")]
            _write_id: String,
        }
        let problem = match serde_json::from_slice(json) {
            Ok(_) if json.len() > MAX_BYTES => format!("is larger than {MAX_BYTES} bytes"),
            Ok(Header { format: FORMAT, .. }) => match serde_json::from_slice(json) {
                Ok(record) => return Ok(record),
                Err(_) => "is damaged: delete it while no client holds the lock".to_owned(),
            },
            Ok(Header { format, .. }) => {
                format!("has format {format}, but this version reads {FORMAT}: upgrade leasehold")
            }
            Err(_) => "was not written by leasehold: use another name or prefix".to_owned(),
        };
        Err(Error::new(ErrorKind::StoreFailed, format!("{location} {problem}")))
    }

    /// Returns the JSON to store, in which the name starts with the store's `prefix`.
    #[must_use]
    pub fn encode(&self, prefix: &str) -> String {
        let prefixed = Self { name: format!("{prefix}{}", self.name), ..self.clone() };
        serde_json::to_string(&prefixed).expect("a record has only strings as keys")
    }

    /// Removes the store's `prefix` from the name, and returns whether the name had it.
    pub fn strip_prefix(&mut self, prefix: &str) -> bool {
        let name = self.name.strip_prefix(prefix).filter(|name| !name.is_empty());
        name.map(str::to_owned).map(|name| self.name = name).is_some()
    }

    /// Returns the name of the lock or entry.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the id of the write that produced this state.
    #[must_use]
    pub fn write_id(&self) -> &str {
        &self.write_id
    }

    /// Returns the store's time of that write, in microseconds since the epoch.
    #[must_use]
    pub fn written_at(&self) -> u64 {
        self.written_at
    }

    /// Returns the leases, including those that have expired since the write.
    pub fn holders(&self) -> impl Iterator<Item = Holder<'_>> {
        self.leases.iter().map(|lease| Holder {
            attempt: &lease.attempt,
            client_info: lease.client.clone().into_parts().0,
            remaining: Duration::from_micros(lease.until.saturating_sub(self.written_at)),
        })
    }

    /// Records that this write grants or renews `renewed`.
    pub(crate) fn count_renewal(&mut self, renewed: &LeaseRef) {
        let attempt = renewed.attempt_id.to_hex();
        let duration = (renewed.ttl + renewed.lock_delay).as_micros() as u64;
        if let Some(lease) = self.leases.iter_mut().find(|lease| lease.attempt == attempt) {
            lease.renewal = Renewal { count: lease.renewal.count.wrapping_add(1), duration };
        }
    }

    /// Returns how long after the write the first lease's ttl ends, or `None` if there is no lease.
    pub(crate) fn shortest_ttl(&self) -> Option<Duration> {
        let deadline = self.leases.iter().map(|lease| lease.deadline).min()?;
        Some(Duration::from_micros(deadline.saturating_sub(self.written_at)))
    }

    /// Returns from when the record may be deleted, in microseconds since the epoch, or `None` if it must
    /// be kept.
    #[must_use]
    pub fn deletable_at(&self, retention: Duration) -> Option<u64> {
        if self.foreign.is_some() || self.entry.as_ref().is_some_and(|it| it.until.is_none()) {
            return None;
        }
        let expiries = (self.leases.iter().map(|lease| lease.until))
            .chain(self.revoked.iter().map(|revocation| revocation.until))
            .chain(self.capacity.as_ref().map(|capacity| capacity.until))
            .chain(self.entry.as_ref().and_then(|entry| entry.until));
        // Blocks of tokens can run ahead of the clock, from which a new record would continue.
        let last_use = expiries.fold(self.written_at.max(self.last_token), u64::max);
        Some(last_use.saturating_add(u64::try_from(retention.as_micros()).unwrap_or(u64::MAX)))
    }

    /// Checks that this is the record of `key`. A store may ignore case, and long names are hashed.
    pub(crate) fn ensure_belongs_to(&self, key: &Key) -> Result<()> {
        if self.name == key.name.as_str() {
            return Ok(());
        }
        let message = format!(
            "the store returned the record of {:?} for {key}: use another name or prefix",
            self.name
        );
        Err(Error::new(ErrorKind::StoreFailed, message))
    }

    pub(crate) fn damaged(&self) -> Error {
        let message =
            format!("the record of {:?} is damaged: delete it while it is unused", self.name);
        Error::new(ErrorKind::StoreFailed, message)
    }
}
