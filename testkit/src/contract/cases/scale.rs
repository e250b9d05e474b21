//! Behavior and cost with long queues.

use std::time::Duration;

use leasehold::raw::AcquireRequest;

use crate::contract::case::cases;
use crate::contract::{Case, Fixture};

pub(super) const CASES: &[Case] = cases![
    immediate: many_waiters_are_granted_in_order, request_cost_is_independent_of_queue_length;
    timed:
];

fn many_waiters_are_granted_in_order(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("thousand");
    let mut last_token = fixture.grant(&holder);
    let waiters: Vec<AcquireRequest> =
        (0..crate::scaled(150, 1000)).map(|_| fixture.long_waiter("thousand")).collect();
    for waiter in &waiters {
        fixture.enqueue(waiter);
    }
    assert_eq!(fixture.inspect("thousand").waiter_count, waiters.len() as u64);
    let mut last = holder;
    for waiter in waiters {
        fixture.release(&last);
        let token = fixture.grant(&waiter);
        assert!(token > last_token, "token {token} after {last_token}");
        (last, last_token) = (waiter, token);
    }
    fixture.release(&last);
    assert_eq!(fixture.holder_token("thousand"), None);
}

/// Compares a heartbeat in a queue of 2,000 waiters with one in a queue of 20. A store that scans
/// the whole queue would be 100 times slower. To tolerate a loaded machine, the test interleaves
/// the measurements and compares the minimum of each.
fn request_cost_is_independent_of_queue_length(fixture: &mut Fixture<'_>) {
    let queues = [fill_queue(fixture, "short", 20), fill_queue(fixture, "long", 2000)];
    let mut fastest = [Duration::MAX; 2];
    for _ in 0..101 {
        for (waiters, fastest) in queues.iter().zip(&mut fastest) {
            *fastest = time_heartbeat(fixture, &waiters[waiters.len() - 1]).min(*fastest);
        }
    }
    let [short, long] = fastest;
    let bound = 10 * short + Duration::from_micros(200);
    assert!(long <= bound, "a heartbeat took {long:?} among 2,000 waiters and {short:?} among 20");
}

fn fill_queue(fixture: &mut Fixture<'_>, name: &str, count: usize) -> Vec<AcquireRequest> {
    let holder = fixture.request(name);
    fixture.grant(&holder);
    let waiters: Vec<AcquireRequest> = (0..count).map(|_| fixture.long_waiter(name)).collect();
    for waiter in &waiters {
        fixture.enqueue(waiter);
    }
    waiters
}

#[allow(clippy::disallowed_methods, reason = "measures real time, not the harness clock")]
fn time_heartbeat(fixture: &mut Fixture<'_>, waiter: &AcquireRequest) -> Duration {
    let start = std::time::Instant::now();
    fixture.enqueue(waiter);
    start.elapsed()
}
