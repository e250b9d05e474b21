//! The fixture and helpers for the manager and release request tests.

use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::internal::{MemoryStore, Shared};
use leasehold::raw::Runtime;
use leasehold::recipes::{ReleaseRequest, RequestReleaseOptions, RequestReleaseResult};
use leasehold::{Client, ClientOptions, Lease, Result};
use leasehold_testkit::server::RedisServer;
use leasehold_testkit::{Process, binary};
use rusqlite::Connection;
use tokio::task::JoinHandle;

/// A duration much longer than any test.
pub(crate) const LONG: Duration = Duration::from_secs(300);
/// A grace period that is short enough to wait out.
pub(crate) const SHORT: Duration = Duration::from_millis(400);
/// A short ttl, so that the holder's watches expire soon.
pub(crate) const TTL: Duration = Duration::from_secs(3);
/// The name prefix of the KV entries that store release requests.
const REQUEST_KEY_PREFIX: &str = "leasehold:release-request:";

pub(crate) struct Fixture {
    pub(crate) clients: [Client; 3],
    /// The store's URL. It is empty for the memory store, which the clients share directly.
    pub(crate) url: String,
    store: Store,
}

enum Store {
    Memory(Arc<Shared>),
    Sqlite(Mutex<Connection>),
    Redis(Mutex<leasehold_testkit::server::RedisConnection>),
}

impl Fixture {
    pub(crate) fn on_memory() -> Self {
        let shared = Arc::<Shared>::default();
        let clients = [(); 3].map(|()| {
            Client::from_queue_backend(memory_store(&shared), ClientOptions::default())
                .expect("create a client")
        });
        Self { clients, url: String::new(), store: Store::Memory(shared) }
    }

    pub(crate) fn on_sqlite(dir: &Path) -> Self {
        let path = dir.join("locks.db");
        let url = format!("sqlite://{}", path.display());
        // Create the database file.
        let client = Client::connect(&url).expect("create a client");
        leasehold::block_on(client.ping()).expect("open the database");
        Self::from_url(
            url,
            Store::Sqlite(Mutex::new(Connection::open(&path).expect("open the database"))),
        )
    }

    pub(crate) fn on_redis(server: &RedisServer) -> Self {
        let admin = server.connect(Duration::from_secs(30)).expect("connect");
        Self::from_url(server.url(), Store::Redis(Mutex::new(admin)))
    }

    fn from_url(url: String, store: Store) -> Self {
        let clients = [(); 3].map(|()| Client::connect(&url).expect("create a client"));
        Self { clients, url, store }
    }

    /// Creates a client with its own runtime, so that closing it does not wait for other tests'
    /// leases.
    pub(crate) fn isolated_client(&self) -> Client {
        self.client_with(ClientOptions::default().runtime(runtime()))
    }

    /// Creates another client of the same store.
    pub(crate) fn client_with(&self, options: ClientOptions) -> Client {
        match &self.store {
            Store::Memory(shared) => Client::from_queue_backend(memory_store(shared), options),
            _ => Client::with_options(&self.url, options),
        }
        .expect("create a client")
    }

    /// Starts testkit's `holder` process, which acquires the lock.
    pub(crate) fn spawn_holder(&self, name: &str) -> Process {
        self.spawn_holder_with_ttl(name, "60000")
    }

    /// Starts a `holder` process with a ttl in milliseconds.
    pub(crate) fn spawn_holder_with_ttl(&self, name: &str, ttl: &str) -> Process {
        let mut command = Command::new(binary("leasehold-testkit", "holder"));
        Process::start(command.args([&self.url, name, ttl]))
    }

    /// Acquires the lock with the first client.
    pub(crate) async fn acquire(&self, name: &str) -> Lease {
        self.clients[0].lock(name).ttl(TTL).await.expect("acquire")
    }

    /// Waits until all release requests and their watches have been removed or have expired. On
    /// Redis, an expired entry keeps a key without a value for an hour, so that its version keeps
    /// increasing.
    pub(crate) async fn await_cleanup(&self) {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            if let Store::Sqlite(_) = &self.store {
                // Any KV write deletes expired entries.
                let sweeper = self.clients[2].count_down_latch("sweeper", u64::MAX);
                sweeper.count_down(1).await.expect("count down");
            }
            let leftovers = self.leftovers();
            if leftovers.is_empty() {
                return;
            }
            assert!(Instant::now() < deadline, "not cleaned up: {leftovers:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    fn leftovers(&self) -> Vec<String> {
        match &self.store {
            Store::Memory(shared) => {
                let (entries, watches) = memory_store(shared).kv_counts();
                (0..entries + watches).map(|_| "a KV entry or a watch".to_owned()).collect()
            }
            Store::Sqlite(database) => {
                let database = database.lock().expect("lock the mutex");
                let query = "SELECT CAST(name AS TEXT) AS it FROM kv WHERE it LIKE ?1
                   UNION ALL SELECT CAST(name AS TEXT) AS it FROM watch WHERE it LIKE ?1";
                let mut rows = database.prepare(query).expect("prepare the query");
                let names = rows.query_map([format!("{REQUEST_KEY_PREFIX}%")], |row| row.get(0));
                names.expect("run the query").map(|row| row.expect("read a row")).collect()
            }
            Store::Redis(admin) => {
                let mut admin = admin.lock().expect("lock the mutex");
                let mut query = |command: &[&str]| admin.query(command).expect("send the command");
                let entries =
                    query(&["KEYS", &format!("leasehold:{{*}}:kv:{REQUEST_KEY_PREFIX}*")]);
                let watches =
                    query(&["KEYS", &format!("leasehold:{{*}}:watchers:{REQUEST_KEY_PREFIX}*")]);
                let entries = entries.list().iter().map(leasehold_testkit::server::Reply::text);
                let entries: Vec<String> = entries
                    .filter(|entry| {
                        assert!(query(&["PTTL", entry]).integer() > 0, "{entry} has no expiry");
                        let expires_at = query(&["HGET", entry, "expires_at"]).text();
                        let now = query(&["TIME"]).list()[0].text();
                        expires_at.parse::<u64>().expect("parse milliseconds") / 1000
                            > now.parse().expect("parse seconds")
                    })
                    .collect();
                let watches = watches.list().iter().map(leasehold_testkit::server::Reply::text);
                entries.into_iter().chain(watches).collect()
            }
        }
    }
}

/// Creates a runtime that is not shared with other tests.
pub(crate) fn runtime() -> Arc<Runtime> {
    Arc::new(Runtime::new(leasehold::raw::default_env().expect("create the default environment")))
}

fn memory_store(shared: &Arc<Shared>) -> Arc<MemoryStore> {
    let env = leasehold::raw::default_env().expect("create the default environment");
    Arc::new(MemoryStore::new(Arc::clone(shared), env.clock()))
}

pub(crate) fn request_options(grace_period: Duration) -> RequestReleaseOptions {
    RequestReleaseOptions::new("maintenance", grace_period)
}

/// Requests a release in a background task.
pub(crate) fn spawn_request(
    client: &Client,
    name: &str,
    grace_period: Duration,
) -> JoinHandle<Result<RequestReleaseResult>> {
    let (client, name) = (client.clone(), name.to_owned());
    tokio::spawn(async move { client.request_release(&name, &request_options(grace_period)).await })
}

/// Waits for the next release request for `lease`.
pub(crate) async fn next_request(lease: &Lease) -> ReleaseRequest {
    lease
        .release_requests()
        .await
        .expect("wait for a release request")
        .expect("the lease is still held")
}

/// Asserts that `lease` receives no release request. It waits longer than the holder's poll
/// interval, in case a notification was lost.
pub(crate) async fn assert_no_request(lease: &Lease) {
    let result = tokio::time::timeout(TTL / 2, lease.release_requests()).await;
    assert!(result.is_err(), "unexpected release request: {result:?}");
}

/// Waits on a blocking thread for an output line that starts with `prefix`. Returns the process and
/// the rest of the line.
pub(crate) async fn wait_for_line(process: Process, prefix: &'static str) -> (Process, String) {
    tokio::task::spawn_blocking(move || {
        let rest = process.wait_for(prefix);
        (process, rest)
    })
    .await
    .expect("wait for the output line")
}
