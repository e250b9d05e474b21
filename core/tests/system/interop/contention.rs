//! Makes several peers and leasehold clients contend for one key, and checks with the oracle that
//! no two holders overlap.
//!
//! Fairness (Jain's index) is reported but not asserted. Without a shared queue, a client that
//! releases and immediately reacquires the lock wins before the others poll again. Polling
//! libraries behave the same way among themselves (index 1/n). With a pause after each release,
//! every group reaches 0.95.

use std::path::Path;
use std::time::Duration;

use leasehold::ReleaseStatus;
use leasehold_testkit::interop::{AcquireArgs, AcquireOutcome, LIBRARIES, Layout, Library, Peer};
use leasehold_testkit::oracle::{Log, boot_nanos, check_logs};
use leasehold_testkit::server::{RedisServer, Reply, ServerKind};
use leasehold_testkit::tempdir;

use super::fixture::{LONG_TTL, NAME, NEW_PREFIX, SHORT_TTL, holder_token};

/// How many times each client acquires the lock.
const ROUNDS: usize = 8;
/// How long each critical section lasts, so that other clients try to acquire during it.
const HOLD_TIME: Duration = Duration::from_millis(30);

/// The peers and leasehold clients that contend for one key.
#[derive(Clone)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) server_kind: ServerKind,
    key: String,
    layout: Layout,
    pub(super) libraries: Vec<&'static Library>,
    clients: Vec<ClientConfig>,
}

/// The URL query and lock name of a leasehold client.
#[derive(Clone)]
struct ClientConfig {
    query: String,
    lock_name: String,
}

impl ClientConfig {
    fn new(query: &str, lock_name: &str) -> Self {
        Self { query: query.to_owned(), lock_name: lock_name.to_owned() }
    }

    fn label(&self) -> &str {
        if self.query.is_empty() { "plain" } else { &self.query[1..] }
    }
}

pub(super) fn groups() -> Vec<Group> {
    use ServerKind::{Redis, Valkey};
    vec![
        shared_string_key("redis-py", Redis),
        shared_string_key("redis-py", Valkey),
        shared_string_key("python-redis-lock", Valkey),
        shared_string_key("pottery", Redis),
        shared_string_key("redis-semaphore", Valkey),
        single_dialect("redisson", Redis),
        early_migration("redisson", Valkey),
        early_migration("python-redis-lock", Redis),
        late_migration(Redis),
        late_migration(Valkey),
    ]
}

/// Every library that can lock the string key of the library `name`. This includes those without a
/// prefix, because they accept any key as the lock name.
fn shared_string_key(name: &str, server_kind: ServerKind) -> Group {
    let library = Library::by_name(name);
    let is_compatible = |other: &&Library| {
        other.layout == Layout::String && ["", library.prefix].contains(&other.prefix)
    };
    let (key, dialect) = (library.key(NAME), format!("?dialect={}", library.dialect));
    let clients = vec![ClientConfig::new("", &key), ClientConfig::new(&dialect, NAME)];
    let libraries = LIBRARIES.iter().filter(is_compatible).collect();
    Group { name: key.clone(), server_kind, key, layout: Layout::String, libraries, clients }
}

/// Two peers of one library, and two leasehold clients that use its dialect.
fn single_dialect(name: &str, server_kind: ServerKind) -> Group {
    let library = Library::by_name(name);
    let client = ClientConfig::new(&format!("?dialect={}", library.dialect), NAME);
    Group {
        name: name.to_owned(),
        server_kind,
        key: library.key(NAME),
        layout: library.layout,
        libraries: vec![library; 2],
        clients: vec![client; 2],
    }
}

/// The start of a migration: every client locks the old key, and some also lock the new key.
fn early_migration(name: &str, server_kind: ServerKind) -> Group {
    let group = single_dialect(name, server_kind);
    let query = format!("?prefix={NEW_PREFIX}&dual={}", Library::by_name(name).dialect);
    let dual = ClientConfig::new(&query, NAME);
    let clients = vec![dual.clone(), dual, group.clients[0].clone()];
    Group { name: format!("dual-{name}"), clients, ..group }
}

/// The end of a migration: every client locks the new key, and some still lock one of two old keys.
fn late_migration(server_kind: ServerKind) -> Group {
    let queries = [
        format!("?prefix={NEW_PREFIX}&dual=redisson"),
        format!("?prefix={NEW_PREFIX}&dual=redisson"),
        format!("?prefix={NEW_PREFIX}&dual=pottery"),
        format!("?prefix={NEW_PREFIX}"),
        format!("?prefix={NEW_PREFIX}"),
    ];
    Group {
        name: "dual-new".to_owned(),
        server_kind,
        key: format!("{NEW_PREFIX}{NAME}"),
        layout: Layout::String,
        libraries: Vec::new(),
        clients: queries.map(|query| ClientConfig::new(&query, NAME)).into(),
    }
}

pub(super) fn check_mutual_exclusion(server: &RedisServer, group: &Group) -> String {
    let dir = tempdir("interop").expect("create a temporary directory");
    let (path, name) = (dir.path(), &group.name);
    let mut peers: Vec<Peer> = group
        .libraries
        .iter()
        .map(|library| library.start(&server.url()).expect("the library is available"))
        .collect();
    let mut grants: Vec<(u64, u64)> = std::thread::scope(|scope| {
        for (index, peer) in peers.iter_mut().enumerate() {
            scope.spawn(move || run_peer(server, peer, index, group, path));
        }
        let spawn =
            |(index, config)| scope.spawn(move || run_client(server, config, index, group, path));
        let threads: Vec<_> = group.clients.iter().enumerate().map(spawn).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("join a client")).collect()
    });
    let result = check_logs(path).expect("read the oracle's logs");
    println!("{name}: {result}; {:?}", result.counts_by_contender());
    assert!(result.is_clean(), "{:?} {:?}", result.overlaps, result.token_regressions);
    assert_eq!(result.ended, (ROUNDS * (group.libraries.len() + group.clients.len())) as u64);
    grants.sort_unstable();
    let increasing = grants.is_sorted_by(|(_, before), (_, after)| before < after);
    assert!(increasing, "fencing tokens do not increase over time: {grants:?}");
    let join = |names: Vec<&str>| match &names[..] {
        [] => "no peers".to_owned(),
        names => names.join(", "),
    };
    format!(
        "`{}`: {} with leasehold {}: {} critical sections, {} overlaps, Jain's index {:.2}",
        group.key,
        join(group.libraries.iter().map(|library| library.name).collect()),
        join(group.clients.iter().map(ClientConfig::label).collect()),
        result.ended,
        result.overlaps.len(),
        result.fairness()
    )
}

fn run_peer(server: &RedisServer, peer: &mut Peer, index: usize, group: &Group, dir: &Path) {
    let library = peer.library();
    let name = library.name_for_key(&group.key).expect("the key has the library's prefix");
    // Other libraries do not notify a peer that does not poll, so it retries after its ttl.
    let ttl = if library.poll_interval().is_some() { LONG_TTL } else { SHORT_TTL * 2 };
    let args = AcquireArgs::new(name, ttl).wait(LONG_TTL * 2);
    let mut log =
        Log::open(dir, &format!("{}-{index}", library.name)).expect("open the oracle log");
    for _ in 0..ROUNDS {
        assert_eq!(peer.acquire(args), AcquireOutcome::Held, "{name}");
        critical_section(server, &mut log, group);
        peer.release();
    }
}

/// Returns the time and the fencing token of each grant.
fn run_client(
    server: &RedisServer,
    config: &ClientConfig,
    index: usize,
    group: &Group,
    dir: &Path,
) -> Vec<(u64, u64)> {
    let client = leasehold::connect(&(server.url() + &config.query)).expect("connect");
    let mut log = Log::open(dir, &format!("leasehold-{index}")).expect("open the oracle log");
    let mut grants = Vec::new();
    for _ in 0..ROUNDS {
        let lock = client.lock(&config.lock_name).ttl(LONG_TTL).wait(LONG_TTL * 2);
        let lease = lock.acquire_blocking().expect("acquire");
        grants.push((boot_nanos(), lease.fencing_token().unwrap()));
        critical_section(server, &mut log, group);
        assert_eq!(leasehold::block_on(lease.release()), ReleaseStatus::Released);
    }
    grants
}

fn critical_section(server: &RedisServer, log: &mut Log, group: &Group) {
    // Peers have no fencing tokens, so log the time instead.
    let section = log.enter(boot_nanos()).expect("write the oracle log");
    let current_token = || holder_token(server, group.layout, &group.key);
    let token = current_token();
    assert!(token != Reply::Nil && token != Reply::Array(Vec::new()), "the held lock has no key");
    let end = boot_nanos() + HOLD_TIME.as_nanos() as u64;
    while boot_nanos() < end {
        assert_eq!(current_token(), token, "the holder changed during a critical section");
        std::thread::sleep(Duration::from_millis(1));
    }
    section.leave().expect("write the oracle log");
}
