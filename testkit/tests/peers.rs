//! Verifies the descriptions in `interop::LIBRARIES` by running each library against plain Redis
//! commands and against the other libraries. With a wrong description, an interoperability test
//! could pass only because leasehold locked a different key.
//!
//! A library's tests are ignored if it is unavailable, unless `REQUIRE` lists `peers`.

use std::path::Path;
use std::time::Duration;

use leasehold_testkit::interop::{
    AcquireArgs, AcquireOutcome, LIBRARIES, Layout, Library, Monitor, Peer, RawClient,
    ReleaseOutcome, WakeStrategy, on_peers,
};
use leasehold_testkit::oracle::{Log, boot_nanos, check_logs};
use leasehold_testkit::server::{RedisServer, RedisSetup, Reply, ServerKind, on_redis};
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tempdir;
use leasehold_testkit::tier::Tier;

/// A ttl that does not expire during a test.
const LONG_TTL: Duration = Duration::from_secs(60);
/// A ttl that tests wait out. Some libraries support only whole seconds, and a loaded machine needs
/// time for the steps between the grant and the expiry.
const SHORT_TTL: Duration = Duration::from_secs(2);
/// Allowance for scheduling delays on a loaded machine.
const SLACK: Duration = Duration::from_secs(2);
/// Allowance for millisecond rounding, and for the server's cached clock.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(20);
const NAME: &str = "contended";
/// How many times each client acquires the lock in a contention test.
const ROUNDS: usize = 8;
/// How long each critical section lasts, so that other clients try to acquire during it.
const HOLD_TIME: Duration = Duration::from_millis(30);

/// A test's name, a filter for the libraries that it applies to, and its body.
type Case = (&'static str, fn(&Library) -> bool, fn(&RedisServer, &'static Library));

const CASES: [Case; 9] = [
    ("uses_described_key", |_| true, uses_described_key),
    ("extends_only_own_lock", |library| library.supports_extend, extends_only_own_lock),
    ("zero_ttl_never_expires", |library| library.supports_no_ttl, zero_ttl_never_expires),
    ("waits_for_holder", |_| true, waits_for_holder),
    ("does_not_poll", |library| library.poll_interval().is_none(), does_not_poll),
    ("excludes_other_clients", |_| true, excludes_other_clients),
    ("lock_expires_after_crash", |_| true, lock_expires_after_crash),
    ("late_release_keeps_new_holder", |_| true, late_release_keeps_new_holder),
    ("renews_until_paused", |library| library.supports_renewal, renews_until_paused),
];

fn main() -> std::process::ExitCode {
    // These tests cover only pinned third-party code, so they run only in soak mode.
    // core/tests/system/interop tests leasehold against the same libraries.
    let mut trials = Vec::new();
    for library in LIBRARIES {
        for (case, applies, body) in CASES {
            if applies(library) {
                let run = move |server: &RedisServer| body(server, library);
                trials.push(trial(&format!("{}::{case}", library.name), vec![library], run));
            }
        }
    }
    // A library without a prefix can lock any key, so it takes part in every group.
    let mut prefixes: Vec<&str> = LIBRARIES.iter().map(|library| library.prefix).collect();
    prefixes.sort_unstable();
    prefixes.dedup();
    for prefix in prefixes {
        let group: Vec<_> = LIBRARIES
            .iter()
            .filter(|library| library.layout == Layout::String)
            .filter(|library| ["", prefix].contains(&library.prefix))
            .collect();
        let key = format!("{prefix}{NAME}");
        trials.push(trial(&format!("contention::{key}"), group.clone(), move |server| {
            check_mutual_exclusion(server, &group, &key);
        }));
    }
    let redisson = vec![Library::by_name("redisson"); 3];
    trials.push(trial("contention::redisson", redisson.clone(), move |server| {
        check_mutual_exclusion(server, &redisson, NAME);
    }));
    let layouts = vec![Library::by_name("redis-py"), Library::by_name("redisson")];
    trials.push(trial("layouts_exclude_each_other", layouts, layouts_exclude_each_other));
    suite::run(6, trials)
}

fn trial(
    name: &str,
    libraries: Vec<&'static Library>,
    body: impl FnOnce(&RedisServer) + Send + 'static,
) -> Test {
    Test::new(Tier::Soak, name, move || {
        on_peers(&libraries, || on_redis(&RedisSetup::new(ServerKind::Redis), body))
    })
}

fn start_peer(server: &RedisServer, library: &'static Library) -> Peer {
    library.start(&server.url()).expect("on_peers checked that the library is available")
}

fn start_holder(server: &RedisServer, library: &'static Library, ttl: Duration) -> Peer {
    let mut peer = start_peer(server, library);
    assert_eq!(peer.acquire(AcquireArgs::new(NAME, ttl)), AcquireOutcome::Held);
    peer
}

/// Returns the expected outcome of releasing a held lock.
fn released(library: &Library) -> ReleaseOutcome {
    if library.reports_release { ReleaseOutcome::Done } else { ReleaseOutcome::Unknown }
}

/// Returns the expected outcome of releasing a lost lock.
fn not_held(library: &Library) -> ReleaseOutcome {
    if library.reports_release { ReleaseOutcome::NotHeld } else { ReleaseOutcome::Unknown }
}

fn remaining_ttl(server: &RedisServer, key: &str) -> Duration {
    let millis = server.admin(&["PTTL", key]).integer();
    Duration::from_millis(u64::try_from(millis).unwrap_or_else(|_| panic!("PTTL {millis}")))
}

fn uses_described_key(server: &RedisServer, library: &'static Library) {
    let mut peer = start_holder(server, library, LONG_TTL);
    let key = library.key(NAME);
    let keys: Vec<String> =
        server.admin(&["KEYS", "*"]).list().iter().map(|key| key.text()).collect();
    assert_eq!(keys, std::slice::from_ref(&key));
    assert_eq!(library.name_for_key(&key), Some(NAME));
    let key_type = match library.layout {
        Layout::String => "string",
        Layout::Hash => "hash",
    };
    assert_eq!(server.admin(&["TYPE", &key]).text(), key_type);
    let remaining = remaining_ttl(server, &key);
    assert!(remaining <= LONG_TTL && remaining > LONG_TTL / 2, "{remaining:?}");
    assert_eq!(peer.release(), released(library));
    assert_eq!(server.admin(&["EXISTS", &key]).integer(), 0);
}

fn extends_only_own_lock(server: &RedisServer, library: &'static Library) {
    let mut peer = start_holder(server, library, LONG_TTL);
    let key = library.key(NAME);
    assert_eq!(peer.extend(LONG_TTL * 2), ReleaseOutcome::Done);
    let remaining = remaining_ttl(server, &key);
    assert!(remaining > LONG_TTL && remaining <= LONG_TTL * 2, "{remaining:?}");
    assert_eq!(server.admin(&["DEL", &key]).integer(), 1);
    let other = RawClient::new(server, library, NAME, "other");
    assert!(other.try_acquire(LONG_TTL));
    assert_eq!(peer.extend(LONG_TTL * 2), ReleaseOutcome::NotHeld);
    assert!(other.is_held() && remaining_ttl(server, &key) <= LONG_TTL);
}

fn zero_ttl_never_expires(server: &RedisServer, library: &'static Library) {
    let mut peer = start_holder(server, library, Duration::ZERO);
    let key = library.key(NAME);
    assert_eq!(server.admin(&["PTTL", &key]).integer(), -1);
    assert_eq!(peer.release(), released(library));
    assert_eq!(server.admin(&["EXISTS", &key]).integer(), 0);
}

fn waits_for_holder(server: &RedisServer, library: &'static Library) {
    let other = RawClient::new(server, library, NAME, "other");
    let mut peer = start_peer(server, library);
    assert!(other.try_acquire(LONG_TTL));
    assert_eq!(peer.acquire(AcquireArgs::new(NAME, LONG_TTL)), AcquireOutcome::Busy);
    let mut monitor = Monitor::commands(server);
    peer.start_acquire(AcquireArgs::new(NAME, LONG_TTL).wait(LONG_TTL / 2));
    monitor.wait_for_waiter(library, NAME);
    assert!(other.is_held());
    let released_at = boot_nanos();
    assert!(other.release());
    other.notify_waiters();
    assert_eq!(peer.finish_acquire(), AcquireOutcome::Held);
    let elapsed = Duration::from_nanos(boot_nanos() - released_at);
    println!("{} acquired the lock {elapsed:.1?} after the release", library.name);
    let bound = library.poll_interval().unwrap_or_default() + SLACK;
    assert!(elapsed <= bound, "{elapsed:?}");
    assert!(!other.try_acquire(LONG_TTL));
}

/// A library that relies on notifications misses a silent release, so leasehold must notify it.
fn does_not_poll(server: &RedisServer, library: &'static Library) {
    let other = RawClient::new(server, library, NAME, "other");
    let mut peer = start_peer(server, library);
    assert!(other.try_acquire(LONG_TTL));
    let mut monitor = Monitor::commands(server);
    peer.start_acquire(AcquireArgs::new(NAME, LONG_TTL).wait(SHORT_TTL));
    monitor.wait_for_waiter(library, NAME);
    let released_at = boot_nanos();
    assert!(other.release());
    let outcome = peer.finish_acquire();
    let elapsed = Duration::from_nanos(boot_nanos() - released_at);
    println!("{} without a notification: {outcome:?} after {elapsed:.1?}", library.name);
    assert!(elapsed > SHORT_TTL / 2, "the peer woke after {elapsed:?} without a notification");
}

fn excludes_other_clients(server: &RedisServer, library: &'static Library) {
    let mut peer = start_holder(server, library, LONG_TTL);
    let other = RawClient::new(server, library, NAME, "other");
    assert!(!other.try_acquire(LONG_TTL) && !other.is_held() && !other.release());
    assert_eq!(peer.release(), released(library));
    assert!(other.try_acquire(LONG_TTL) && other.is_held());
}

fn lock_expires_after_crash(server: &RedisServer, library: &'static Library) {
    let mut expiries = Monitor::expiries(server);
    let started_at = boot_nanos();
    let mut peer = start_holder(server, library, SHORT_TTL);
    peer.kill();
    let other = RawClient::new(server, library, NAME, "other");
    assert!(!other.try_acquire(LONG_TTL), "the lock was freed before its ttl");
    expiries.wait_for_expiry(&library.key(NAME));
    let elapsed = Duration::from_nanos(boot_nanos() - started_at);
    assert!(elapsed + CLOCK_TOLERANCE >= SHORT_TTL, "expired after {elapsed:?}");

    // A killed waiter does not block later waiters.
    let mut waiter = start_peer(server, library);
    assert!(other.try_acquire(SHORT_TTL));
    let acquired_at = boot_nanos();
    let mut monitor = Monitor::commands(server);
    let args = AcquireArgs::new(NAME, LONG_TTL).wait(LONG_TTL);
    waiter.start_acquire(args);
    monitor.wait_for_waiter(library, NAME);
    waiter.kill();
    let mut next = start_peer(server, library);
    assert_eq!(next.acquire(args), AcquireOutcome::Held);
    let elapsed = Duration::from_nanos(boot_nanos() - acquired_at);
    assert!(elapsed + CLOCK_TOLERANCE >= SHORT_TTL, "acquired after only {elapsed:?}");
}

fn late_release_keeps_new_holder(server: &RedisServer, library: &'static Library) {
    let mut expiries = Monitor::expiries(server);
    let mut peer = start_holder(server, library, SHORT_TTL);
    expiries.wait_for_expiry(&library.key(NAME));
    let other = RawClient::new(server, library, NAME, "other");
    assert!(other.try_acquire(LONG_TTL));
    assert_eq!(peer.release(), not_held(library));
    assert!(other.is_held());
}

fn renews_until_paused(server: &RedisServer, library: &'static Library) {
    let key = library.key(NAME);
    let mut expiries = Monitor::expiries(server);
    let mut peer = start_peer(server, library);
    let mut monitor = Monitor::commands(server);
    assert_eq!(peer.acquire(AcquireArgs::new(NAME, SHORT_TTL).renewed()), AcquireOutcome::Held);
    // MONITOR shows the commands that a script runs with "lua" in place of the client address.
    for _ in 0..3 {
        monitor.wait_for_command(|line| {
            let lower = line.to_ascii_lowercase();
            lower.contains(" lua] ") && lower.contains("expire\"") && line.contains(&key)
        });
    }
    peer.pause();
    expiries.wait_for_expiry(&key);
    let other = RawClient::new(server, library, NAME, "other");
    assert!(other.try_acquire(LONG_TTL));
    peer.resume();
    let outcome = peer.release();
    assert!([not_held(library), ReleaseOutcome::NotHeld].contains(&outcome), "{outcome:?}");
    assert!(other.is_held());
}

/// Makes all `libraries` contend for `key`, and checks with the oracle that no two holders overlap.
fn check_mutual_exclusion(server: &RedisServer, libraries: &[&'static Library], key: &str) {
    let dir = tempdir("contention").expect("create a temporary directory");
    let mut peers: Vec<Peer> =
        libraries.iter().map(|library| start_peer(server, library)).collect();
    std::thread::scope(|scope| {
        for (index, peer) in peers.iter_mut().enumerate() {
            let label = format!("{}-{index}", peer.library().name);
            #[allow(clippy::disallowed_methods, reason = "one thread controls each peer")]
            scope.spawn({
                let dir = dir.path();
                move || contend(server, peer, key, dir, &label)
            });
        }
    });
    let result = check_logs(dir.path()).expect("read the oracle's logs");
    println!("{key}: {result}; {:?}", result.counts_by_contender());
    assert!(result.is_clean(), "{:?} {:?}", result.overlaps, result.token_regressions);
    assert_eq!(result.ended, (ROUNDS * libraries.len()) as u64);
}

fn contend(server: &RedisServer, peer: &mut Peer, key: &str, dir: &Path, label: &str) {
    let library = peer.library();
    let name = library.name_for_key(key).expect("the key has the library's prefix");
    // Other libraries do not notify a waiter that blocks on a list, so it retries after its ttl.
    let blocks_on_list = matches!(library.wake_strategy, WakeStrategy::List(_));
    let ttl = if blocks_on_list { SHORT_TTL * 2 } else { LONG_TTL };
    let args = AcquireArgs::new(name, ttl).wait(LONG_TTL * 2);
    let mut log = Log::open(dir, label).expect("open the oracle log");
    for _ in 0..ROUNDS {
        assert_eq!(peer.acquire(args), AcquireOutcome::Held, "{label}");
        // These libraries have no fencing tokens, so log the time instead.
        let section = log.enter(boot_nanos()).expect("write the oracle log");
        let token = holder_token(server, library, key);
        let end = boot_nanos() + HOLD_TIME.as_nanos() as u64;
        while boot_nanos() < end {
            assert_eq!(holder_token(server, library, key), token, "{label} lost the lock");
        }
        section.leave().expect("write the oracle log");
        assert_eq!(peer.release(), released(library), "{label}");
    }
}

/// Reads the current holder's token from the server.
fn holder_token(server: &RedisServer, library: &Library, key: &str) -> Reply {
    let command = match library.layout {
        Layout::String => "GET",
        Layout::Hash => "HKEYS",
    };
    let token = server.admin(&[command, key]);
    assert!(token != Reply::Nil && !token.is_error(), "{token:?}");
    token
}

/// A library never treats a key of the other data type as a free lock.
fn layouts_exclude_each_other(server: &RedisServer) {
    let (string, hash) = (Library::by_name("redis-py"), Library::by_name("redisson"));
    let mut holder = start_holder(server, string, LONG_TTL);
    let mut other = start_peer(server, hash);
    let outcome = other.acquire(AcquireArgs::new(NAME, LONG_TTL));
    println!("Redisson on a string key: {outcome:?}");
    assert!(
        matches!(&outcome, AcquireOutcome::Failed(error) if error.contains("WRONGTYPE")),
        "{outcome:?}"
    );
    assert_eq!(holder.release(), ReleaseOutcome::Done);
    let mut holder = start_holder(server, hash, LONG_TTL);
    let mut other = start_peer(server, string);
    assert_eq!(other.acquire(AcquireArgs::new(NAME, LONG_TTL)), AcquireOutcome::Busy);
    assert_eq!(holder.release(), ReleaseOutcome::Done);
}
