//! The order in which waiting readers and writers are granted.

use std::time::Duration;

use leasehold::LockMode;
use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{AcquireRequest, BatchMode, ReleaseResponse};

use super::{reader, waiting_reader};
use crate::cases;
use crate::contract::{
    Case, ClientId, Fixture, HANDOFF_TTL, HEARTBEAT_INTERVAL, LOCK_DELAY, TTL, WAITER_TTL,
};

pub(crate) const CASES: &[Case] = cases![
    [Shared]:
        reader_queues_behind_waiting_writer,
        writer_release_grants_all_waiting_readers,
        last_reader_release_grants_writer,
        read_and_write_phases_alternate,
        dequeuing_writer_admits_readers,
        each_granted_reader_is_notified;
    [Shared, Clock]:
        expired_writer_is_followed_by_readers,
        expired_waiting_writer_does_not_block_readers,
        writer_retries_at_last_reader_expiry;
    [Shared, AtomicBatch, Clock]:
        waiter_cannot_change_mode;
];

fn reader_queues_behind_waiting_writer(fixture: &mut Fixture<'_>) {
    let (first, writer) = (reader(fixture, "behind"), fixture.long_waiter("behind"));
    let (late, other) = (waiting_reader(fixture, "behind"), reader(fixture, "behind"));
    fixture.grant(&first);
    assert!(fixture.enqueue(&writer), "the writer is the head");
    assert!(!fixture.enqueue(&late), "the reader queues behind the writer");
    assert!(
        matches!(fixture.acquire(&other), AcquireResponse::Busy { .. }),
        "a new reader does not overtake the writer"
    );
    fixture.assert_holders("behind", &[&first]);
    fixture.release(&first);
    fixture.assert_holders("behind", &[&writer]);
}

fn writer_release_grants_all_waiting_readers(fixture: &mut Fixture<'_>) {
    let writer = fixture.request("batch");
    fixture.grant(&writer);
    let (before, next) = (waiting_reader(fixture, "batch"), fixture.long_waiter("batch"));
    let (after, last) = (waiting_reader(fixture, "batch"), waiting_reader(fixture, "batch"));
    for request in [&before, &next, &after, &last] {
        fixture.enqueue(request);
    }
    fixture.release(&writer);
    fixture.assert_holders("batch", &[&before, &after, &last]);
    assert_eq!(
        fixture.inspect("batch").waiter_count,
        1,
        "the writer waits for one phase of readers"
    );
    let late = waiting_reader(fixture, "batch");
    fixture.enqueue(&late);
    fixture.assert_holders("batch", &[&before, &after, &last]);
}

fn last_reader_release_grants_writer(fixture: &mut Fixture<'_>) {
    let readers: Vec<AcquireRequest> = (0..3).map(|_| reader(fixture, "last")).collect();
    for request in &readers {
        fixture.grant(request);
    }
    let (writer, late) = (fixture.long_waiter("last"), waiting_reader(fixture, "last"));
    fixture.enqueue(&writer);
    fixture.enqueue(&late);
    for request in &readers {
        assert_eq!(
            fixture.inspect("last").waiter_count,
            2,
            "no waiter is granted before the last reader releases"
        );
        fixture.release(request);
    }
    fixture.assert_holders("last", &[&writer]);
    fixture.release(&writer);
    fixture.assert_holders("last", &[&late]);
}

/// Neither readers nor writers starve, because read and write phases alternate.
fn read_and_write_phases_alternate(fixture: &mut Fixture<'_>) {
    let mut current = reader(fixture, "phases");
    fixture.grant(&current);
    for _ in 0..10 {
        let writers = [fixture.long_waiter("phases"), fixture.long_waiter("phases")];
        for request in &writers {
            fixture.enqueue(request);
        }
        let next = waiting_reader(fixture, "phases");
        fixture.enqueue(&next);
        fixture.release(&current);
        fixture.assert_holders("phases", &[&writers[0]]);
        fixture.release(&writers[0]);
        fixture.assert_holders("phases", &[&next]);
        let later = waiting_reader(fixture, "phases");
        fixture.enqueue(&later);
        fixture.release(&next);
        fixture.assert_holders("phases", &[&writers[1]]);
        fixture.release(&writers[1]);
        fixture.assert_holders("phases", &[&later]);
        current = later;
    }
}

fn dequeuing_writer_admits_readers(fixture: &mut Fixture<'_>) {
    let (first, writer) = (reader(fixture, "gone"), fixture.long_waiter("gone"));
    let late = waiting_reader(fixture, "gone");
    fixture.grant(&first);
    fixture.enqueue(&writer);
    fixture.enqueue(&late);
    assert_eq!(fixture.release(&writer), ReleaseResponse::Dequeued);
    fixture.assert_holders("gone", &[&first, &late]);
}

fn each_granted_reader_is_notified(fixture: &mut Fixture<'_>) {
    let writer = fixture.request("notified");
    fixture.grant(&writer);
    // More notifications than the operating system buffers for one SQLite client's socket.
    let waiting: Vec<AcquireRequest> =
        (0..64).map(|_| waiting_reader(fixture, "notified")).collect();
    for (index, request) in waiting.iter().enumerate() {
        fixture.enqueue_from(if index < 32 { ClientId::First } else { ClientId::Second }, request);
    }
    fixture.release(&writer);
    for (client, own) in [(ClientId::First, &waiting[..32]), (ClientId::Second, &waiting[32..])] {
        let grants = fixture.listener(client).wait_for_grants(32);
        for request in own {
            let count =
                grants.iter().filter(|grant| grant.attempt_id == request.attempt_id).count();
            assert_eq!(count, 1, "{} is notified once", request.client_info.note);
        }
        assert!(
            grants.iter().all(|grant| grant.fencing_token == grants[0].fencing_token),
            "all readers have the same epoch"
        );
    }
}

fn expired_writer_is_followed_by_readers(fixture: &mut Fixture<'_>) {
    let (dead, next) = (fixture.request("expired"), fixture.long_waiter("expired"));
    let late = waiting_reader(fixture, "expired");
    fixture.grant(&dead);
    fixture.enqueue(&next);
    fixture.enqueue(&late);
    fixture.advance(TTL + LOCK_DELAY);
    assert!(fixture.enqueue(&next), "the writer's heartbeat grants the readers");
    fixture.assert_holders("expired", &[&late]);
    fixture.release(&late);
    fixture.assert_holders("expired", &[&next]);
}

/// Otherwise a queued reader that finds the lease expired could switch to writing and overtake
/// earlier writers.
fn waiter_cannot_change_mode(fixture: &mut Fixture<'_>) {
    for (name, queued_mode, new_mode) in [
        ("write", LockMode::Shared, LockMode::Exclusive),
        ("read", LockMode::Exclusive, LockMode::Shared),
    ] {
        let (dead, next) = (fixture.request(name), fixture.long_waiter(name));
        let (early, own) = (fixture.long_waiter(name), fixture.long_waiter(name));
        let (early, own) = (
            AcquireRequest { mode: queued_mode, ..early },
            AcquireRequest { mode: queued_mode, ..own },
        );
        let other = |request: &AcquireRequest| {
            [AcquireRequest { mode: new_mode, wait: None, ..request.clone() }]
        };
        fixture.grant(&dead);
        for request in [&early, &own, &next] {
            fixture.enqueue(request);
        }
        let responses = fixture.acquire_many(&other(&early), BatchMode::Atomic);
        assert_eq!(
            responses,
            [AcquireResponse::ModeConflict { current: queued_mode }],
            "before the holder expires"
        );
        fixture.advance(TTL + LOCK_DELAY);
        let responses = fixture.acquire_many(&other(&own), BatchMode::Atomic);
        assert_eq!(
            responses,
            [AcquireResponse::ModeConflict { current: queued_mode }],
            "after the holder expires"
        );
        fixture.assert_holders(name, &[&next]);
        assert_eq!(fixture.inspect(name).waiter_count, 0, "both conflicting waiters are dequeued");
    }
}

fn expired_waiting_writer_does_not_block_readers(fixture: &mut Fixture<'_>) {
    let (first, dead) = (reader(fixture, "expired writer"), fixture.waiter("expired writer"));
    let (one, other) =
        (waiting_reader(fixture, "expired writer"), waiting_reader(fixture, "expired writer"));
    fixture.grant(&first);
    fixture.enqueue(&dead);
    fixture.enqueue(&one);
    fixture.enqueue(&other);
    fixture.advance(WAITER_TTL);
    fixture.grant(&one);
    fixture.assert_holders("expired writer", &[&first, &one, &other]);
    fixture.advance(HANDOFF_TTL);
    fixture.assert_holders("expired writer", &[&first, &one]);
}

fn writer_retries_at_last_reader_expiry(fixture: &mut Fixture<'_>) {
    let short = |millis, request: AcquireRequest| AcquireRequest {
        ttl: Duration::from_millis(millis),
        lock_delay: Duration::ZERO,
        ..request
    };
    let first = short(300, reader(fixture, "retry"));
    let last = short(700, reader(fixture, "retry"));
    let writer = fixture.waiter("retry");
    fixture.grant(&first);
    fixture.grant(&last);
    let AcquireResponse::Queued { is_head: true, retry_after } = fixture.acquire(&writer) else {
        panic!("expected the writer to be the head of the queue");
    };
    assert!(retry_after < HEARTBEAT_INTERVAL);
    fixture.assert_within_tick(
        retry_after,
        Duration::from_millis(700),
        "time until the last reader expires",
    );
    fixture.advance(Duration::from_millis(700));
    fixture.grant(&writer);
}
