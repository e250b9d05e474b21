//! Names that were used once must not leak memory, in the client or in the store.
//!
//! Each test runs in a process of its own, because it measures the memory of the whole process.

use std::process::Command;
use std::time::Instant;

use leasehold::manager::{Config, Manager};
use leasehold::{Client, Result, block_on};
use leasehold_testkit::server::{RedisServer, RedisSetup, Reply, ServerKind, bin_dir};
use leasehold_testkit::suite::{Case, Outcome, Test, completion};
use leasehold_testkit::tier::Tier;
use leasehold_testkit::{cases, scaled, tempdir};
use libtest_mimic::Completion;
use rusqlite::Connection;

use crate::common::{eventually, seconds};

const CHILD_ENV: &str = "LEASEHOLD_TEST_LEAKS";

const CASES: &[Case<fn()>] = cases![
    used_names_do_not_leak_in_memory,
    used_names_do_not_leak_on_sqlite,
    used_names_do_not_leak_on_redis,
    single_use_names_do_not_leak_in_the_manager,
];

/// Runs one case and returns true if this process is a test's child.
pub(crate) fn run_as_child() -> bool {
    let name = std::env::var(CHILD_ENV).unwrap_or_default();
    CASES.iter().find(|case| case.name == name).map(|case| (case.run)()).is_some()
}

pub(crate) fn tests() -> Vec<Test> {
    let test = |case: &'static Case<fn()>| {
        // The cases with a store take a quarter of a minute each.
        let tier = if case.name.contains("_on_") { Tier::Rest } else { Tier::Basic };
        Test::new(tier, case.name_after(1), || run_in_child(case.name))
    };
    CASES.iter().map(test).collect()
}

fn run_in_child(name: &str) -> Outcome {
    if resident().is_none() {
        return Ok(Completion::ignored_with("this system does not report process memory"));
    }
    if name.ends_with("redis")
        && let Err(reason) = bin_dir("redis")
    {
        return completion("redis", Err(reason));
    }
    let status = Command::new(std::env::current_exe()?).env(CHILD_ENV, name).status()?;
    if status.success() { Ok(Completion::Completed) } else { Err(status.into()) }
}

fn used_names_do_not_leak_in_memory() {
    use_names("memory://used-once");
}

fn used_names_do_not_leak_on_sqlite() {
    let dir = tempdir("names").expect("temp dir is created");
    let url = format!("sqlite://{}", dir.path().join("locks.db").display());
    let _clients = use_names(&url);
    assert_no_lock_rows(&url);
}

fn used_names_do_not_leak_on_redis() {
    let server = RedisServer::start(&RedisSetup::new(ServerKind::Redis)).expect("a server");
    let _clients = use_names(&server.url());
    assert_only_last_tokens_remain(&server);
}

fn single_use_names_do_not_leak_in_the_manager() {
    let config = Config::new().store("main", "memory://").expect("add to the config");
    let manager = Manager::new(config).expect("valid config");
    assert_no_growth(|number| {
        let lock = manager.lock(&name(number)).expect("create the lock");
        if number % 100 == 0 {
            block_on(acquire_and_release(lock)).expect("granted");
        }
    });
    assert_eq!(manager.list_usage(), []);
}

/// Long names make a leak easy to measure.
fn name(number: usize) -> String {
    format!("{number:0400}")
}

/// Returns the resident memory of this process in bytes, or `None` if it is unavailable.
fn resident() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(resident.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}

/// Uses each name once: mostly uncontended, sometimes with an owner or a second client.
/// Returns the clients.
fn use_names(url: &str) -> [Client; 2] {
    let [client, other] = [0; 2].map(|_| leasehold::connect(url).expect("client is created"));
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
    assert_no_growth(use_once);
    [client, other]
}

/// Calls `use_once` with many numbers, and asserts that memory does not grow with them.
fn assert_no_growth(use_once: impl Fn(usize)) {
    let warm_up = scaled(3_000, 50_000);
    let all = scaled(12_000, 1_000_000);
    (0..warm_up).for_each(&use_once);
    let before = resident().expect("the memory in use");
    let start = Instant::now();
    (warm_up..warm_up + all).for_each(use_once);
    let elapsed = start.elapsed();
    let after = resident().expect("the memory in use");
    let growth = after.saturating_sub(before);
    println!(
        "{all} names in {elapsed:.1?}: memory grew by {} kB to {} kB",
        growth >> 10,
        after >> 10
    );
    // Allow 8 bytes per name, which is far less than a leaked name of 400 bytes.
    let bound = (2 << 20) + 8 * all as u64;
    assert!(growth < bound, "memory grew by {growth} bytes after {all} names");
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

fn assert_only_last_tokens_remain(server: &RedisServer) {
    let is_last_token = |key: &Reply| key.text().ends_with("}:token");
    let keys = || server.admin(&["KEYS", "*"]);
    eventually("only the slots' last tokens are left", || keys().list().iter().all(is_last_token));
}
