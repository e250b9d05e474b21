//! Keys and their values.
//!
//! | key, after the prefix | value |
//! |---|---|
//! | `<name>/<client id>-<key id>` | a holder or waiter: a [`Record`] |
//! | `<name>/~reader-<client id>-<key id>` | the same, for one that has asked for a read lock |
//! | `leasehold:tombstone/<attempt id>` | empty; rejects a late request of an ended attempt |
//! | `leasehold:waits/<owner>/<attempt id>` | the name of a lock that the owner waited for |
//! | `leasehold:kv/<name>` | a key-value entry |

use etcd_client::{GetOptions, GetResponse, KeyValue, Txn, TxnOp, TxnOpResponse, TxnResponse};
use leasehold_engine::raw::session::holder_count;
use leasehold_engine::raw::{AcquireRequest, AttemptId, ClientRecord};
use leasehold_engine::{LockMode, Name, Owner};
use serde::{Deserialize, Serialize};

/// Starts the last part of a reader's key, so that a read can leave all readers out.
pub(super) const READER: &str = "~reader-";

/// Maps names to the keys of one client.
pub(super) struct KeyLayout {
    pub(super) prefix: String,
    /// Random, and as long as an etcd lease id, which is what `etcdctl` puts into its keys.
    pub(super) client_id: u64,
}

impl KeyLayout {
    /// Returns the prefix of the lock's keys. The keys of `<name>/…` also start with it.
    pub(super) fn lock(&self, name: &Name) -> String {
        format!("{}{}/", self.prefix, name.as_str())
    }

    pub(super) fn contender(&self, name: &Name, mode: LockMode, key_id: u64) -> String {
        let kind = if mode == LockMode::Shared { READER } else { "" };
        format!("{}{kind}{:x}-{key_id:x}", self.lock(name), self.client_id)
    }

    /// Returns the lock's name if leasehold or `etcdctl lock` may have written `key`.
    pub(super) fn name_of(&self, key: &str) -> Option<Name> {
        let (name, id) = key.strip_prefix(&self.prefix)?.rsplit_once('/')?;
        let id = id.strip_prefix(READER).unwrap_or(id);
        let client_id = id.split_once('-').map_or(id, |(client_id, _)| client_id);
        u64::from_str_radix(client_id, 16).ok().and_then(|_| Name::from_caller(name).ok())
    }

    pub(super) fn tombstone(&self, attempt: AttemptId) -> String {
        self.internal("tombstone", &attempt.to_hex())
    }

    /// Returns the prefix of an owner's waits.
    pub(super) fn waits(&self, owner: Owner) -> String {
        self.internal("waits", &format!("{:032x}/", owner.id()))
    }

    pub(super) fn kv(&self, name: &Name) -> String {
        self.internal("kv", name.as_str())
    }

    /// Returns the prefix of all key-value entries.
    pub(super) fn kv_prefix(&self) -> String {
        self.internal("kv", "")
    }

    /// Returns a cheap read that succeeds only on a member that is in contact with a quorum.
    pub(super) fn quorum_read(&self) -> Txn {
        let key = format!("{}{}", self.prefix, Name::RESERVED_PREFIX);
        Txn::new().and_then([TxnOp::get(key, Some(GetOptions::new().with_count_only()))])
    }

    fn internal(&self, kind: &str, rest: &str) -> String {
        format!("{}{}{kind}/{rest}", self.prefix, Name::RESERVED_PREFIX)
    }

    /// Returns the operation that reads a lock's contenders, up to a create revision if one is given.
    pub(super) fn read_lock(&self, name: &Name, up_to: Option<i64>) -> TxnOp {
        let options = GetOptions::new().with_prefix().with_max_create_revision(up_to.unwrap_or(0));
        TxnOp::get(self.lock(name), Some(options))
    }

    /// Parses the keys that [`read_lock`](Self::read_lock) returned.
    pub(super) fn contenders(&self, name: &Name, keys: &[KeyValue]) -> Contenders {
        let start = self.lock(name).len();
        let own_level = keys.iter().filter(|it| !it.key()[start..].contains(&b'/'));
        let mut contenders: Vec<_> = own_level.map(Contender::parse).collect();
        // Keys of one transaction share a revision. The sort is stable, so they stay in key order.
        contenders.sort_by_key(|it| it.create_revision);
        Contenders(contenders)
    }
}

/// The value of a contender's key, as JSON.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) mode: String,
    pub(super) lock_delay_ms: u64,
    pub(super) client: ClientRecord,
    pub(super) attempt: String,
    /// How many callers wait in a waiter's client without a key of their own.
    pub(super) backlog: u32,
}

impl Record {
    pub(super) fn of(request: &AcquireRequest) -> Self {
        let lock_delay_ms = u64::try_from(request.lock_delay.as_millis()).unwrap_or(u64::MAX);
        Self {
            mode: request.mode.encode(),
            lock_delay_ms,
            client: ClientRecord::of(request),
            attempt: request.attempt_id.to_hex(),
            backlog: 0,
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// A holder or waiter.
#[derive(Clone)]
pub(super) struct Contender {
    pub(super) key: Vec<u8>,
    pub(super) create_revision: i64,
    pub(super) mod_revision: i64,
    pub(super) lease_id: i64,
    pub(super) mode: LockMode,
    /// `None` for a key that leasehold did not write. Such a contender is exclusive.
    pub(super) record: Option<Record>,
}

impl Contender {
    pub(super) fn parse(key: &KeyValue) -> Self {
        let record: Option<Record> = serde_json::from_slice(key.value()).ok();
        Self {
            key: key.key().to_vec(),
            create_revision: key.create_revision(),
            mod_revision: key.mod_revision(),
            lease_id: key.lease(),
            mode: record.as_ref().and_then(|it| LockMode::decode(&it.mode)).unwrap_or_default(),
            record,
        }
    }

    pub(super) fn belongs_to(&self, attempt: AttemptId) -> bool {
        self.record.as_ref().is_some_and(|record| record.attempt == attempt.to_hex())
    }

    pub(super) fn fencing_token(&self) -> u64 {
        self.create_revision.cast_unsigned()
    }

    pub(super) fn client(&self) -> ClientRecord {
        self.record.as_ref().map(|record| record.client.clone()).unwrap_or_default()
    }
}

/// The contenders of one lock, oldest first.
pub(super) struct Contenders(pub(super) Vec<Contender>);

impl Contenders {
    pub(super) fn modes(&self) -> impl Iterator<Item = LockMode> {
        self.0.iter().map(|contender| contender.mode)
    }

    /// Returns the holders and the waiters.
    pub(super) fn split(&self) -> (&[Contender], &[Contender]) {
        self.0.split_at(holder_count(self.modes()))
    }

    pub(super) fn position(&self, key: &str) -> Option<usize> {
        self.0.iter().position(|contender| contender.key == key.as_bytes())
    }
}

/// Returns the responses to the reads of a transaction, in order.
pub(super) fn read_responses(response: &TxnResponse) -> impl Iterator<Item = GetResponse> + use<> {
    response.op_responses().into_iter().filter_map(|response| match response {
        TxnOpResponse::Get(response) => Some(response),
        _ => None,
    })
}

/// Returns the keys that each read of a transaction found, in order.
pub(super) fn reads(response: &TxnResponse) -> impl Iterator<Item = Vec<KeyValue>> + use<> {
    read_responses(response).map(|mut response| response.take_kvs())
}

/// Returns the store's revision after a transaction.
pub(super) fn revision(response: &TxnResponse) -> i64 {
    response.header().map_or(0, etcd_client::ResponseHeader::revision)
}
