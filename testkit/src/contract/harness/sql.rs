//! The SQL store on a real server, with separate tables for each case. The store reads the time
//! from a table instead of the server's clock.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold::Name;
use leasehold::internal::{SqlStore, SqlUrl};
use leasehold::raw::KvStore;
use leasehold::raw::queue::{BackendListener, QueueBackend};

use crate::contract::{ClientId, RecordingListener, StoreHarness};
use crate::server::{SqlConnection, SqlServer};
use crate::suite::Need;

/// 2026-01-01 in microseconds since the Unix epoch.
const START_WALL_US: i64 = 1_767_225_600_000_000;

/// Two clients of one set of tables.
pub struct SqlHarness {
    url: SqlUrl,
    prefix: String,
    clock: &'static str,
    clients: [Client; 2],
    admin: Mutex<SqlConnection>,
}

struct Client {
    store: Option<SqlStore>,
    listener: Arc<RecordingListener>,
}

impl SqlHarness {
    /// Creates empty tables and two clients.
    ///
    /// # Panics
    /// If the server fails.
    #[must_use]
    pub fn new(server: &SqlServer) -> Self {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let prefix = format!("case{}_", NEXT.fetch_add(1, Ordering::Relaxed));
        let text = format!("{}?table_prefix={prefix}&sslmode=disable", server.url());
        let url = leasehold::parse_url(&text).expect("a URL");
        let url = url.downcast::<SqlUrl>().expect("a database URL").clone();
        let mut admin = server.connect();
        admin.run(&url.create_tables_sql());
        admin.run(&format!(
            "CREATE TABLE {prefix}clock (us BIGINT PRIMARY KEY); INSERT INTO {prefix}clock VALUES ({START_WALL_US})"
        ));
        let clock = &*format!("(SELECT us FROM {prefix}clock)").leak();
        Self { clients: open(&url, clock), url, prefix, clock, admin: Mutex::new(admin) }
    }

    fn run(&self, sql: &str) -> Vec<String> {
        self.admin.lock().unwrap_or_else(PoisonError::into_inner).run(sql)
    }
}

fn open(url: &SqlUrl, clock: &'static str) -> [Client; 2] {
    let env = leasehold::raw::default_env().expect("the runtime starts");
    [(); 2].map(|()| {
        let store = SqlStore::with_clock(url, &env, Some(clock)).expect("a store");
        let listener = Arc::<RecordingListener>::default();
        let subscriber: Arc<dyn BackendListener> = Arc::clone(&listener) as _;
        store.subscribe(Arc::downgrade(&subscriber));
        if store.capabilities().push {
            start_listening(&store);
        }
        Client { store: Some(store), listener }
    })
}

/// Waits until the client has switched from polling to notifications. A change during the switch
/// may be reported twice.
#[allow(clippy::disallowed_methods, reason = "the store has no event for this")]
fn start_listening(store: &SqlStore) {
    let name = Name::new("start listening").expect("a name");
    leasehold::block_on(store.watch(&name, 0, Duration::ZERO)).expect("a response");
    let is_listening = |_| {
        std::thread::sleep(Duration::from_millis(2));
        store.keep_listening(Duration::from_secs(3600))
    };
    assert!((0..10_000).any(is_listening), "the client did not subscribe");
}

impl StoreHarness for SqlHarness {
    fn store(&self, id: ClientId) -> &dyn QueueBackend {
        self.clients[id as usize].store.as_ref().expect("the client has not crashed")
    }

    fn listener(&self, id: ClientId) -> &RecordingListener {
        &self.clients[id as usize].listener
    }

    fn drive(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        leasehold::block_on(future);
    }

    fn advance(&self, duration: Duration) {
        self.run(&format!("UPDATE {}clock SET us = us + {}", self.prefix, duration.as_micros()));
    }

    fn tick(&self) -> Duration {
        Duration::from_micros(1)
    }

    /// A client that polls keeps its watches itself, on its own clock.
    fn offers(&self) -> &[Need] {
        &[Need::Clock]
    }

    fn crash(&mut self, id: ClientId) {
        self.clients[id as usize].store = None;
    }

    fn reopen(&mut self) -> bool {
        self.clients = open(&self.url, self.clock);
        true
    }

    /// Expired rows and key-value entries are not counted, because they are retained for an hour.
    fn record_count(&self) -> Option<usize> {
        let (prefix, now) = (&self.prefix, self.clock);
        let states = self.run(&format!(
            "SELECT state FROM {prefix}locks WHERE expires_at > {now} AND state IS NOT NULL"
        ));
        let tombstones = |state: &String| state.matches("tombstone").count();
        let live = [("locks", "held_until"), ("holders", "held_until"), ("waiters", "alive_until")]
            .map(|(table, end)| {
                self.run(&format!("SELECT 1 FROM {prefix}{table} WHERE {end} > {now}"))
            });
        Some(states.iter().map(tombstones).sum::<usize>() + live.concat().len())
    }
}
