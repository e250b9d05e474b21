//! Row locks, the check in a user's transaction, and the removal of unused rows.

use std::process::Command;

use leasehold::internal::SqlStore;
use leasehold::{ReleaseStatus, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::proxy::{Action, Direction};
use leasehold_testkit::server::{SqlKind, SqlServer};
use leasehold_testkit::{Process, binary};

use super::{Case, parse};
use crate::support::{SHORT_TTL, TTL, acquire, connect, eventually, is_busy};

pub(super) const CASES: &[Case] = cases![
    check_in_a_transaction_delays_the_next_holder,
    client_that_stalls_in_a_transaction_does_not_block_the_lock,
    client_that_stops_reading_a_response_does_not_block_the_lock,
    unused_rows_are_deleted_without_reusing_tokens,
    overlapping_multi_locks_all_succeed,
];

fn check_in_a_transaction_delays_the_next_holder(server: &SqlServer) {
    let url = format!("{}?table_prefix=checked_", server.url());
    let (holder, other, check) = (connect(&url), connect(&url), super::check_lease_sql(&url));
    let (lease, mut user) = (acquire(&holder, "x", TTL), server.connect());
    user.run("BEGIN");
    assert!(user.has_row(&check, "x", lease.fencing_token().unwrap()));
    block_on(lease.extend(TTL * 2)).expect("the check does not block renewals");
    assert!(is_busy(&other, "x"));
    // Even an explicit release must wait, because it would let the next holder start.
    std::thread::scope(|scope| {
        scope.spawn(|| block_on(lease.release()));
        let early = other.lock("x").wait(SHORT_TTL).acquire_blocking();
        assert!(early.is_err(), "granted before the transaction ended");
        user.run("COMMIT");
    });
    let successor = acquire(&other, "x", TTL);
    assert!(!user.has_row(&check, "x", lease.fencing_token().unwrap()));
    assert!(user.has_row(&check, "x", successor.fencing_token().unwrap()));
}

fn client_that_stalls_in_a_transaction_does_not_block_the_lock(server: &SqlServer) {
    let query = "?table_prefix=stalled_&sslmode=disable";
    let other = connect(&format!("{}{query}", server.url()));
    block_on(acquire(&other, "creates the tables", TTL).release());
    let (url, proxies) = server.behind_proxies();
    let lock = connect(&format!("{url}{query}")).lock("x").ttl(TTL).renew(false);
    let lease = lock.acquire_blocking().expect("granted");
    // The first half of a transfer locks the row, and the second half never arrives.
    let trigger = proxies[0].add_trigger(Direction::ToServer, "; COMMIT", Action::BlackHole, 1);
    std::thread::scope(|scope| {
        scope.spawn(|| block_on(lease.detach()));
        proxies[0].wait_for(|stats| stats.fired(trigger) == 1);
        proxies[0].refuse_connections();
        proxies[0].set_all(leasehold_testkit::proxy::Fault::BlackHole);
        block_on(acquire(&other, "x", TTL).release());
    });
    assert!(!lease.is_held());
}

fn client_that_stops_reading_a_response_does_not_block_the_lock(server: &SqlServer) {
    let url = format!("{}?table_prefix=unread_&sslmode=disable", server.url());
    let _reader = connect(&url).rwlock("x").read().renew(false).acquire_blocking().expect("free");
    let mut admin = server.connect();
    // An expired reader needs a transaction, and its padded row does not fit into the sockets' buffers.
    admin.run("UPDATE unread_holders SET held_until = 0");
    admin.run("BEGIN; UPDATE unread_holders SET client = CONCAT(client, REPEAT(' ', 12000000))");
    let mut command = Command::new(binary("leasehold-testkit", "holder"));
    let holder = Process::start(command.args([&url, "x", "6000"]));
    let requests = match server.kind() {
        SqlKind::Postgres => {
            "SELECT pid FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'BEGIN%unread_locks%'"
        }
        _ => {
            "SELECT id FROM information_schema.processlist WHERE info LIKE 'SELECT _holder_,%unread%'"
        }
    };
    let mut observer = server.connect();
    eventually("the transaction waits for the row", || !observer.run(requests).is_empty());
    holder.pause();
    admin.run("COMMIT");
    eventually("the server ends the request", || observer.run(requests).is_empty());
}

fn unused_rows_are_deleted_without_reusing_tokens(server: &SqlServer) {
    let url = format!("{}?table_prefix=swept_", server.url());
    let (client, mut admin) = (connect(&url), server.connect());
    let [held, old, recent] = ["held", "old", "recent"].map(|name| acquire(&client, name, TTL));
    block_on(old.release());
    block_on(recent.release());
    let two_hours = 2 * 3600 * 1_000_000_u64;
    admin.run(&format!(
        "UPDATE swept_locks SET expires_at = expires_at - {two_hours}, \
         last_token = last_token - {two_hours} WHERE name = 'old'"
    ));
    let env = leasehold::raw::default_env().expect("a runtime");
    let store = SqlStore::new(&parse(&url), &env).expect("a store");
    eventually("one row is deleted", || {
        block_on(store.sweep()).expect("swept");
        admin.run("SELECT count(*) FROM swept_locks") == ["2"]
    });
    assert!(acquire(&client, "old", TTL).fencing_token().unwrap() > old.fencing_token().unwrap());
    assert_eq!(block_on(held.release()), ReleaseStatus::Released);
}

/// Concurrent first inserts of overlapping rows are a known cause of deadlocks in InnoDB.
fn overlapping_multi_locks_all_succeed(server: &SqlServer) {
    let url = format!("{}?table_prefix=overlap_", server.url());
    std::thread::scope(|scope| {
        for first in 0..4 {
            let client = connect(&url);
            scope.spawn(move || {
                for round in 0..10 {
                    let locks = [0, 1, 2]
                        .map(|offset| client.lock(format!("{round}-{}", (first + offset) % 4)));
                    let lock = client.multi_lock(locks).wait(crate::support::TIMEOUT);
                    block_on(lock.acquire_blocking().expect("granted").release());
                }
            });
        }
    });
}
