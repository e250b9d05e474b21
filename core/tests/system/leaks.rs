//! Tests with many lock names. Names that were used once must not leak memory, and names that are
//! held at the same time must not collide.
#![allow(clippy::disallowed_methods, reason = "real stores in real time")]

mod common;

use std::collections::BTreeSet;
use std::time::Instant;

use common::{eventually, seconds, seed};
use leasehold::internal::redis::{Dialect, LockKeys};
use leasehold::{Client, Lease, Name, ReleaseStatus, Result, block_on};
use leasehold_testkit::server::{RedisServer, RedisSetup, Reply, ServerKind, on_redis};
use leasehold_testkit::{SeededRandom, scaled, tempdir};
use libtest_mimic::{Arguments, Completion, Trial};
use rusqlite::Connection;

fn main() {
    let mut arguments = Arguments::from_args();
    // Run serially, because the tests measure the memory of the whole process.
    arguments.test_threads = Some(1);
    let trials = vec![
        Trial::ignorable_test("memory::used_names_do_not_leak", || {
            Ok(check_used_names_do_not_leak("memory://used-once", |_| {}))
        }),
        Trial::ignorable_test("sqlite::used_names_do_not_leak", || {
            Ok(on_sqlite(|url| check_used_names_do_not_leak(url, |_| assert_no_lock_rows(url))))
        }),
        Trial::ignorable_test("redis::used_names_do_not_leak", || {
            on_redis(&RedisSetup::new(ServerKind::Redis), |server| {
                // The server's keys are checked even if the process's memory cannot be measured.
                check_used_names_do_not_leak(&server.url(), |names| {
                    assert_keys_expire(server, names)
                });
            })
        }),
        Trial::test("memory::held_names_do_not_collide", || {
            check_held_names_do_not_collide("memory://collisions");
            Ok(())
        }),
        Trial::test("sqlite::held_names_do_not_collide", || {
            on_sqlite(check_held_names_do_not_collide);
            Ok(())
        }),
        Trial::ignorable_test("redis::held_names_do_not_collide", || {
            on_redis(&RedisSetup::new(ServerKind::Redis), |server| {
                check_held_names_do_not_collide(&server.url())
            })
        }),
        Trial::ignorable_test("redis::token_ahead_of_clock_is_kept", || {
            on_redis(&RedisSetup::new(ServerKind::Redis), check_token_ahead_of_clock_is_kept)
        }),
        Trial::ignorable_test("redis::waiters_share_two_connections", || {
            on_redis(&RedisSetup::new(ServerKind::Redis), check_waiters_share_connections)
        }),
    ];
    libtest_mimic::run(&arguments, trials).exit();
}

fn on_sqlite<T>(test: impl FnOnce(&str) -> T) -> T {
    let dir = tempdir("names").expect("temp dir is created");
    test(&format!("sqlite://{}", dir.path().join("locks.db").display()))
}

/// Returns the resident memory of this process in bytes, or `None` if it is unavailable.
fn resident() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(resident.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}

/// Uses each name once: mostly uncontended, sometimes with an owner or a second client.
/// `check_store` is then called with the number of names.
fn check_used_names_do_not_leak(url: &str, check_store: impl FnOnce(usize)) -> Completion {
    // Long names make a leak easy to measure.
    let name = |number: usize| format!("{number:0400}");
    let [client, other] = [0; 2].map(|_| Client::connect(url).expect("client is created"));
    let use_once = |number: usize| {
        block_on(async {
            let (client, other) = (client.lock(name(number)), other.lock(name(number)));
            let (client, other) = (client.ttl(seconds(2)), other.ttl(seconds(2)));
            match number % 16 {
                3 => {
                    acquire_and_release(client.owner(leasehold::Owner::from_id(number as u128)))
                        .await
                }
                7 => {
                    let (one, two) =
                        tokio::join!(acquire_and_release(client), acquire_and_release(other));
                    one.and(two)
                }
                11 => client.try_acquire().await.map(drop),
                _ => acquire_and_release(client).await,
            }
        })
        .expect("granted");
    };
    let (warm_up, all) = (scaled(3_000, 50_000), scaled(12_000, 1_000_000));
    (0..warm_up).for_each(use_once);
    let (before, start) = (resident(), Instant::now());
    (warm_up..warm_up + all).for_each(use_once);
    let elapsed = start.elapsed();
    let after = resident();
    check_store(warm_up + all);
    let (Some(before), Some(after)) = (before, after) else {
        return Completion::ignored_with("this system does not report process memory");
    };
    let growth = after.saturating_sub(before);
    println!(
        "{all} names in {elapsed:.1?}: memory grew by {} kB to {} kB",
        growth >> 10,
        after >> 10
    );
    // Allow 8 bytes per name, which is far less than a leaked name of 400 bytes.
    let bound = (2 << 20) + 8 * all as u64;
    assert!(growth < bound, "memory grew by {growth} bytes after {all} names");
    Completion::Completed
}

async fn acquire_and_release(lock: leasehold::Lock) -> Result<()> {
    let lease = lock.acquire().await?;
    lease.release().await;
    Ok(())
}

/// Asserts that only two rows remain: those that store the last fencing token and the last version.
fn assert_no_lock_rows(url: &str) {
    let path = url.strip_prefix("sqlite://").expect("SQLite URL");
    let rows = || {
        let database = Connection::open(path).expect("database opens");
        let count = "SELECT (SELECT count(*) FROM lease) + (SELECT count(*) FROM waiter)
            + (SELECT count(*) FROM tombstone) + (SELECT count(*) FROM kv)
            + (SELECT count(*) FROM watch)";
        database.query_row(count, [], |row| row.get::<_, i64>(0)).expect("query succeeds")
    };
    // Dropped leases are released in the background.
    eventually("two rows are left", || rows() == 2);
    let size = std::fs::metadata(path).expect("file exists").len();
    println!("the database has {} kB", size >> 10);
    assert!(size < 1 << 20, "the database has {size} bytes");
}

/// Asserts that the server keeps at most one state key per name, which expires within an hour.
fn assert_keys_expire(server: &RedisServer, names: usize) {
    const COUNT_KEYS: &str = "
        local cursor, state_keys, other_keys, max_ttl = '0', 0, 0, 0
        repeat
          local found = redis.call('SCAN', cursor, 'COUNT', 1000)
          cursor = found[1]
          for _, key in ipairs(found[2]) do
            if string.find(key, '^leasehold:{[^}]*}:state:') then state_keys = state_keys + 1
            else other_keys = other_keys + 1 end
            local ttl = redis.call('PTTL', key)
            max_ttl = ttl < 0 and math.huge or math.max(max_ttl, ttl)
          end
        until cursor == '0'
        return { state_keys, other_keys, max_ttl == math.huge and -1 or max_ttl }";
    let count_keys = || {
        let reply = server.admin(&["EVAL", COUNT_KEYS, "0"]);
        let numbers: Vec<i64> = reply.list().iter().map(Reply::integer).collect();
        let [state_keys, other_keys, max_ttl] = numbers[..] else { panic!("{numbers:?}") };
        assert!(state_keys <= names as i64 && max_ttl > 0, "{numbers:?} (-1 means no expiry)");
        (state_keys, other_keys, max_ttl)
    };
    eventually("only state keys are left", || count_keys().1 == 0);
    let (state_keys, _, max_ttl) = count_keys();
    let info = server.admin(&["INFO", "memory"]).text();
    let used = info
        .lines()
        .find_map(|line| line.strip_prefix("used_memory:"))
        .expect("INFO has used_memory");
    println!(
        "the server has {state_keys} state keys in {used} bytes; the longest ttl is {max_ttl} ms"
    );
    assert!(max_ttl <= 3_603_000, "a ttl of {max_ttl} ms outlasts the lease by more than an hour");
}

/// After a name's state has expired, its next fencing token comes from the server's clock. The
/// state must therefore be kept while its last token is ahead of the clock. That happens if the
/// clock is set back, or if there is more than one grant per microsecond.
fn check_token_ahead_of_clock_is_kept(server: &RedisServer) {
    const AHEAD_MS: i64 = 3 * 3_600_000;
    let state =
        |name: &str| LockKeys::new("", Dialect::Plain, &Name::new(name).expect("valid name")).state;
    // Sets the last token ahead of the clock, and returns it.
    let set_ahead = |name: &str| {
        let (key, time) = (state(name), server.admin(&["TIME"]));
        let now: i64 = time.list()[0].text().parse().expect("seconds");
        let token = (now * 1000 + AHEAD_MS) * 1000;
        server.admin(&["HSET", &key, "last_token", &token.to_string()]);
        u64::try_from(token).expect("token is positive")
    };
    let [client, other] =
        [0; 2].map(|_| Client::connect(&server.url()).expect("client is created"));
    block_on(async {
        let acquire = async |name: &str| client.lock(name).await.expect("granted");
        let release =
            async |lease: Lease| assert_eq!(lease.release().await, ReleaseStatus::Released);
        for name in ["uncontended", "handed off", "one", "two"] {
            release(acquire(name).await).await;
        }
        let last = set_ahead("uncontended");
        let lease = acquire("uncontended").await;
        assert!(lease.fencing_token().unwrap() > last);
        release(lease).await;

        let lease = acquire("handed off").await;
        let last = set_ahead("handed off");
        let (next, ()) = tokio::join!(other.lock("handed off").acquire(), async {
            while client.inspect("handed off").await.expect("inspect succeeds").waiters.is_empty() {
            }
            release(lease).await;
        });
        let next = next.expect("handed off");
        assert!(next.fencing_token().unwrap() > last);
        release(next).await;

        let last = set_ahead("two");
        let both = client.multi_lock([client.lock("one"), client.lock("two")]);
        let leases = both.acquire().await.expect("both locks are free");
        assert!(leases[1].fencing_token().unwrap() > last);
        leases.release().await;
    });
    for name in ["uncontended", "handed off", "two"] {
        let key_ttl = server.admin(&["PTTL", &state(name)]).integer();
        assert!(key_ttl > AHEAD_MS, "the last token of {name} expires after {key_ttl} ms");
    }
}

/// Returns names that differ only slightly: in case, whitespace, leading zeros, a NUL, Unicode
/// normalization, length, or characters that are special to a store.
fn similar_name(number: usize) -> String {
    let base = number / 20;
    match number % 20 {
        0 => format!("name {base}"),
        1 => format!("NAME {base}"),
        2 => format!(" name {base}"),
        3 => format!("name {base} "),
        4 => format!("name {base}\0"),
        5 => format!("name 0{base}"),
        6 => format!("n\u{e4}me {base}"),
        7 => format!("na\u{308}me {base}"),
        8 => format!("{{name}} {base}"),
        9 => format!("{{name {base}}}"),
        10 => format!("name:{base}"),
        11 => format!("name/{base}/"),
        12 => format!("name/{base}"),
        13 => format!("leasehold{{0}}:s:name {base}"),
        14 => format!("{}{base}", "long ".repeat(200)),
        15 => format!("{base}{}", "long ".repeat(200)),
        16 => format!("name % {base}"),
        17 => format!("name * {base}"),
        18 => format!("name ' {base}"),
        _ => format!("name \u{1F512}{base}"),
    }
}

/// Returns the names of all held locks.
fn held_names(client: &Client) -> BTreeSet<String> {
    let (mut all, mut after) = (BTreeSet::new(), None);
    loop {
        let page = block_on(client.list("", after.as_ref(), 2_000)).expect("list succeeds");
        let Some(last) = page.last() else { return all };
        after = Some(last.name.clone());
        all.extend(page.into_iter().map(|info| info.name.as_str().to_owned()));
    }
}

fn check_held_names_do_not_collide(url: &str) {
    const NAMES: usize = 10_000;
    let [client, other] = [0; 2].map(|_| Client::connect(url).expect("client is created"));
    let names: Vec<String> = (0..NAMES).map(similar_name).collect();
    assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), NAMES);
    let (owner, random) =
        (client.new_owner().expect("owner is created"), SeededRandom::new(seed()));
    let start = Instant::now();
    let leases: Vec<Lease> = block_on(async {
        let mut leases = Vec::new();
        for (index, name) in names.iter().enumerate() {
            let lock = client.lock(name).ttl(seconds(300));
            // A collision causes re-entry if the lock has an owner, and a busy result otherwise.
            let lock = if index % 2 == 0 { lock.owner(owner) } else { lock };
            leases.push(
                lock.try_acquire().await.expect("store responds").expect("no name collision"),
            );
        }
        leases
    });
    let acquire_time = start.elapsed();
    assert_eq!(held_names(&other), names.iter().cloned().collect(), "each name is a separate lock");
    block_on(async {
        let free: Vec<bool> = (0..NAMES).map(|_| random.below(2) == 0).collect();
        for (lease, _) in leases.iter().zip(&free).filter(|(_, free)| **free) {
            assert_eq!(lease.release().await, ReleaseStatus::Released);
        }
        for ((name, lease), free) in names.iter().zip(&leases).zip(free) {
            let other_lease =
                other.lock(name).ttl(seconds(300)).try_acquire().await.expect("store responds");
            assert_eq!(other_lease.is_some(), free, "{name:?}");
            assert_eq!(lease.is_held(), !free, "{name:?}");
        }
    });
    println!("{NAMES} names acquired in {acquire_time:.1?} and checked in {:.1?}", start.elapsed());
}

/// One client waits for many locks and is notified of each grant over a single channel. Each waiter
/// sends one heartbeat per second, so twice as many would saturate a slow server.
fn check_waiters_share_connections(server: &RedisServer) {
    let names: Vec<String> = (0..scaled(1_000, 10_000)).map(|it| format!("name {it}")).collect();
    let [client, other] =
        [0; 2].map(|_| Client::connect(&server.url()).expect("client is created"));
    let runtime =
        tokio::runtime::Builder::new_current_thread().build().expect("runtime is created");
    runtime.block_on(async {
        client.ping().await.expect("store responds");
        let mut leases = Vec::new();
        for name in &names {
            leases.push(other.lock(name).ttl(seconds(300)).acquire().await.expect("lock is free"));
        }
        let connected = || server.admin(&["CLIENT", "LIST"]).text().lines().count();
        let before = connected();
        let waits = names.iter().map(|name| {
            let lock = client.lock(name).ttl(seconds(300));
            tokio::spawn(async move { lock.await.expect("granted").release().await })
        });
        let waits: Vec<_> = waits.collect();
        for (name, wait) in names.iter().zip(&waits) {
            while other.inspect(name).await.expect("inspect succeeds").waiter_count == 0 {
                assert!(!wait.is_finished(), "the wait for {name} ended early");
                tokio::task::yield_now().await;
            }
        }
        let channels = server.admin(&["PUBSUB", "CHANNELS", "leasehold:*"]).list().len();
        let new_connections = connected() - before;
        println!("{} waiters: {channels} channels, {new_connections} new connections", names.len());
        assert!(
            channels <= 2 && new_connections <= 1,
            "expected one channel per client and at most one new connection"
        );
        for lease in leases {
            lease.release().await;
        }
        for wait in waits {
            assert_eq!(wait.await.expect("no panic"), ReleaseStatus::Released);
        }
    });
}
