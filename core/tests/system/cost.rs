//! What an uncontended cycle costs the client and Redis. Counts do not depend on the machine's load.
//!
//! Each test runs in a process of its own, because it counts the allocations of all threads.

use std::alloc::System;
use std::process::Command;
use std::time::Duration;

use leasehold::{Client, block_on};
use leasehold_testkit::backend::queued_together;
use leasehold_testkit::cases;
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind, bin_dir};
use leasehold_testkit::suite::{Case, Outcome, Test, completion};
use leasehold_testkit::tier::Tier;
use libtest_mimic::Completion;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const CHILD_ENV: &str = "LEASEHOLD_TEST_COST";
const CYCLES: usize = 1000;

const CASES: &[Case<fn()>] =
    cases![a_cycle_in_memory, a_cycle_on_redis, a_renewal_on_redis, concurrent_cycles_on_redis];

/// Runs one case and returns true if this process is a test's child.
pub(crate) fn run_as_child() -> bool {
    let name = std::env::var(CHILD_ENV).unwrap_or_default();
    CASES.iter().find(|case| case.name == name).map(|case| (case.run)()).is_some()
}

pub(crate) fn tests() -> Vec<Test> {
    let test = |case: &'static Case<fn()>| {
        Test::new(Tier::Basic, case.name_after(1), || run_in_child(case.name))
    };
    CASES.iter().map(test).collect()
}

fn run_in_child(name: &str) -> Outcome {
    if name.ends_with("redis")
        && let Err(reason) = bin_dir("redis")
    {
        return completion("redis", Err(reason));
    }
    let status = Command::new(std::env::current_exe()?).env(CHILD_ENV, name).status()?;
    if status.success() { Ok(Completion::Completed) } else { Err(status.into()) }
}

/// Runs cycles on names that are all new, and returns the allocations per cycle.
fn run_cycles(client: &Client, prefix: &str) -> usize {
    let names: Vec<_> = (0..CYCLES).map(|index| format!("{prefix}:{index:05}")).collect();
    let region = Region::new(ALLOCATOR);
    block_on(async {
        for name in &names {
            client.lock(name).await.expect("granted").release().await;
        }
    });
    let stats = region.change();
    (stats.allocations + stats.reallocations) / CYCLES
}

fn a_cycle_in_memory() {
    let client = leasehold::connect("memory://").expect("a client");
    run_cycles(&client, "first");
    let allocations = run_cycles(&client, "order");
    assert!(allocations <= 21, "{allocations} allocations");
}

fn a_cycle_on_redis() {
    let server = RedisServer::start(&RedisSetup::new(ServerKind::Redis)).expect("a server");
    let client = leasehold::connect(&server.url()).expect("a client");
    run_cycles(&client, "first");
    server.reset_stats();
    let allocations = run_cycles(&client, "order");

    let stats = server.admin(&["INFO", "stats"]).text();
    let per_cycle = |field| statistic(&stats, field) / CYCLES;
    assert_eq!(per_cycle("total_commands_processed"), 9, "with the two script calls");
    // The holder's record contains the host's name.
    let bytes =
        per_cycle("total_net_input_bytes") - rustix::system::uname().nodename().count_bytes();
    assert!(bytes <= 880 && allocations <= 52, "{bytes} bytes and {allocations} allocations");
}

fn statistic(info: &str, field: &str) -> usize {
    let value = info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    value.and_then(|text| text.parse().ok()).expect("a number")
}

/// Returns by how much `work` raises one of the server's counters of requests.
fn count<T>(server: &RedisServer, field: &str, work: impl FnOnce() -> T) -> usize {
    let mut admin = server.connect(Duration::from_secs(20)).expect("a connection");
    let mut read = || statistic(&admin.query(&["INFO", "stats"]).expect("a reply").text(), field);
    let before = read();
    work();
    // One INFO is counted too.
    read() - before - 1
}

fn a_renewal_on_redis() {
    const TTL: Duration = Duration::from_secs(3600);
    let server = RedisServer::start(&RedisSetup::new(ServerKind::Redis)).expect("a server");
    let client = leasehold::connect(&server.url()).expect("a client");
    let commands = || {
        let lease = client.lock("order").ttl(TTL).acquire_blocking().expect("granted");
        let renewal = count(&server, "total_commands_processed", || block_on(lease.extend(TTL)));
        let release = count(&server, "total_commands_processed", || block_on(lease.release()));
        [renewal, release]
    };
    // The first rounds connect, and load the scripts.
    assert_eq!((0..5).map(|_| commands()).min(), Some([5, 3]));
}

/// 16 tasks, each on a lock of its own, share one write for their acquires and one for their releases.
fn concurrent_cycles_on_redis() {
    let server = RedisServer::start(&RedisSetup::new(ServerKind::Redis)).expect("a server");
    let client = leasehold::connect(&server.url()).expect("a client");
    let cycles = || {
        let locks: Vec<_> = (0..16).map(|index| client.lock(format!("order:{index}"))).collect();
        let leases = queued_together(locks.into_iter().map(|lock| lock.acquire()));
        queued_together(leases.iter().map(|lease| lease.as_ref().expect("granted").release()));
    };
    cycles();
    // The `redis` crate writes as soon as it has 8 KiB.
    let reads = count(&server, "total_reads_processed", cycles);
    assert!(reads <= 3, "{reads} reads");
    assert_eq!(count(&server, "total_commands_processed", cycles), 16 * 9);
}
