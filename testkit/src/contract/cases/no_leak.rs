//! A lock without holders or waiters leaves no records in the store.

use std::time::Duration;

use leasehold::raw::{AcquireRequest, BatchMode};

use crate::cases;
use crate::contract::{Case, Fixture, WAITER_TTL};

pub(super) const CASES: &[Case] = cases![
    []:
        release_leaves_no_records,
        busy_response_leaves_no_records;
    [Queue]:
        drained_queue_leaves_no_records;
    [Clock]:
        release_removes_expired_waiters;
    [Tombstones, Clock]:
        expired_tombstones_are_removed;
];

fn assert_record_count(fixture: &mut Fixture<'_>, expected: usize, when: &str) {
    if let Some(records) = fixture.harness().record_count() {
        assert_eq!(records, expected, "records {when}");
    }
}

fn release_leaves_no_records(fixture: &mut Fixture<'_>) {
    let requests: Vec<AcquireRequest> =
        (0..50).map(|index| fixture.request(&format!("row {index}"))).collect();
    fixture.acquire_many(&requests, BatchMode::Independent);
    assert_record_count(fixture, 50, "while 50 locks are held");
    for request in &requests {
        fixture.release(request);
    }
    assert_record_count(fixture, 0, "after all locks were released");
    for request in &requests {
        fixture.release(request);
        fixture.renew(request);
        fixture.inspect(request.name.as_str());
    }
    assert_record_count(fixture, 0, "after requests for released locks");
}

fn busy_response_leaves_no_records(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("held");
    fixture.grant(&holder);
    for _ in 0..10 {
        let rejected = fixture.request("held");
        fixture.acquire(&rejected);
        let pair = [fixture.request("free"), fixture.request("held")];
        if fixture.capabilities().max_atomic_batch > 1 {
            fixture.acquire_many(&pair, BatchMode::Atomic);
        }
    }
    assert_record_count(fixture, 1, "after busy responses");
}

fn drained_queue_leaves_no_records(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("queue");
    fixture.grant(&holder);
    let waiters: Vec<AcquireRequest> = (0..10).map(|_| fixture.long_waiter("queue")).collect();
    for waiter in &waiters {
        fixture.enqueue(waiter);
    }
    assert_record_count(fixture, 11, "with one holder and ten waiters");
    for waiter in waiters[5..].iter().rev() {
        fixture.release(waiter);
    }
    fixture.release(&holder);
    for waiter in &waiters[..5] {
        fixture.release(waiter);
    }
    assert_record_count(fixture, 0, "after the queue was drained");
}

fn release_removes_expired_waiters(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("dead");
    fixture.grant(&holder);
    for _ in 0..10 {
        let dead = fixture.waiter("dead");
        fixture.enqueue(&dead);
    }
    fixture.advance(WAITER_TTL);
    fixture.release(&holder);
    assert_record_count(fixture, 0, "after a release with only expired waiters");
}

fn expired_tombstones_are_removed(fixture: &mut Fixture<'_>) {
    for _ in 0..10 {
        let cancelled = fixture.request("tombstone");
        fixture.cancel(&cancelled, Duration::from_secs(10));
    }
    assert_record_count(fixture, 10, "before the tombstones expire");
    fixture.advance(Duration::from_secs(10));
    let last = fixture.request("tombstone");
    fixture.cancel(&last, Duration::from_secs(10));
    assert_record_count(fixture, 1, "after a new tombstone removed the expired ones");
}
