//! The sagas that this process is running.
//!
//! A function can outlast the lease of its saga, for example in an outage. The store would then let
//! the same process recover the saga, and compensate a step whose action is still running.

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use crate::Name;
use crate::client::KvClient;
use crate::sys::fork::ForkLocal;
use crate::sys::{ForkSafeOnce, lock};

/// The table of all clients that have a URL. Each of the others has its own.
static SHARED: ForkSafeOnce<Table> = ForkSafeOnce::new();

/// A store's URL, and a saga's name in that store.
type Key = (Option<Arc<str>>, Name);

#[derive(Default)]
struct Table {
    sagas: Mutex<HashSet<Key>>,
    left: Notify,
}

/// Keeps the process from running a saga again until it is dropped.
pub(super) struct Active {
    table: Arc<Table>,
    key: Key,
}

impl Active {
    pub(super) fn exists(kv_client: &KvClient, name: &Name) -> bool {
        let (table, key) = locate(kv_client, name);
        lock(&table.sagas).contains(&key)
    }

    /// Waits until the earlier run of the saga has ended.
    pub(super) async fn enter(kv_client: &KvClient, name: &Name) -> ForkLocal<Self> {
        let (table, key) = locate(kv_client, name);
        loop {
            let left = table.left.notified();
            if lock(&table.sagas).insert(key.clone()) {
                return ForkLocal::new(Self { table: Arc::clone(&table), key });
            }
            left.await;
        }
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        lock(&self.table.sagas).remove(&self.key);
        self.table.left.notify_waiters();
    }
}

fn locate(kv_client: &KvClient, name: &Name) -> (Arc<Table>, Key) {
    let Ok(shared) = SHARED.get_or_try_init(|| Ok::<_, Infallible>(Table::default()));
    let url = kv_client.store_url.clone();
    let table = if url.is_some() { shared } else { kv_client.extension() };
    (table, (url, name.clone()))
}
