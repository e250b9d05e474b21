//! Checks for false deadlocks on a real store.
//!
//! Owners that acquire locks in a fixed order cannot deadlock. The detector must not report a
//! cycle, even though the wait-for graph changes while it is being read.

use std::time::Duration;

use leasehold::{Client, Lease, Owner, block_on};
use leasehold_testkit::deployments::Target;
use leasehold_testkit::{SeededRandom, scaled};

const OWNERS: u64 = 16;
const LEVELS: u64 = 10;

/// Runs many deadlock checks and asserts that none finds a cycle.
pub(super) fn ordered_locking_causes_no_false_deadlock(target: &Target<'_>) {
    let url = target.url();
    let seed = leasehold_testkit::seed();
    let min_checks = scaled(100, 10_000) as u64;
    let clients = [0; 2].map(|_| leasehold::connect(url).expect("client is created"));
    let all_stats =
        || clients.each_ref().map(|client| client.deadlock_stats().expect("stats are available"));
    let is_done = || all_stats().iter().map(|stats| stats.checks).sum::<u64>() >= min_checks;
    std::thread::scope(|scope| {
        for owner in 0..OWNERS {
            let (client, is_done) = (&clients[owner as usize % 2], &is_done);
            scope.spawn(move || {
                let random = SeededRandom::new(seed ^ owner);
                while !is_done() {
                    lock_in_order(client, Owner::from_id(u128::from(owner)), &random);
                }
            });
        }
    });
    for stats in all_stats() {
        println!("    {stats:?}");
        assert_eq!((stats.cycles_found, stats.victims, stats.truncated_checks), (0, 0, 0));
        assert!(stats.max_chain_len > 1, "no wait chain was longer than one");
    }
}

/// Acquires some locks in ascending order. Releases them in random order, so that some waiters
/// proceed while others are checking for deadlocks.
#[allow(clippy::disallowed_methods, reason = "simulates work under the locks")]
fn lock_in_order(client: &Client, owner: Owner, random: &SeededRandom) {
    let work = || std::thread::sleep(Duration::from_millis(random.below(12)));
    let (mut held, mut level) = (Vec::<Lease>::new(), random.below(3));
    while level < LEVELS && (held.is_empty() || random.below(4) > 0) {
        let lock = client.lock(format!("level {level}")).owner(owner);
        held.push(lock.acquire_blocking().expect("no cycle"));
        level += 1 + random.below(3);
        work();
    }
    while !held.is_empty() {
        let lease = held.swap_remove(random.below(held.len() as u64) as usize);
        block_on(lease.release());
        work();
    }
}
