//! The keys of the wait-for graph.

use std::time::Duration;

use leasehold::{Client, ErrorKind, Owner, block_on};

use super::fixture::{Fixture, LONG_TTL, Test, eventually, test};

pub(super) const TESTS: &[Test] =
    &[test("finished_waits_leave_no_edges", finished_waits_leave_no_edges)];

/// The wait-for edge is removed when a wait ends. Otherwise each search would get slower for an
/// owner that waits often.
fn finished_waits_leave_no_edges(fixture: &Fixture<'_>) {
    let edge_count = || fixture.server.admin(&["KEYS", "leasehold:{*}:waits:*"]).list().len();
    let lock = |client: &Client| client.lock("often").ttl(LONG_TTL);
    let owned_lock = || lock(&fixture.client).owner(Owner::from_id(7));
    for _ in 0..10 {
        let held = lock(&fixture.other).acquire_blocking().expect("acquire");
        let result = owned_lock().wait(Duration::from_millis(20)).acquire_blocking();
        assert_eq!(result.expect_err("the lock is held").kind(), ErrorKind::Timeout);
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| owned_lock().acquire_blocking());
            eventually("the wait-for edge is stored", || edge_count() == 1);
            block_on(held.release());
            let granted = waiter.join().expect("join").expect("acquire");
            block_on(granted.release());
        });
        eventually("the wait-for edge is removed", || edge_count() == 0);
    }
}
