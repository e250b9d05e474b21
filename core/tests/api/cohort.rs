//! Locks with `fair = false`, in virtual time.
//!
//! The waiters of one client form a cohort. They share one lease in the store and pass it on by
//! local hand-off, for a limited number of holders and a limited time.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::common::{
    AcquireFuture, Fixture, expect_granted, is_waiting, millis, seconds, start_waiting,
};
use leasehold::raw::Runtime;
use leasehold::{
    Client, ClientOptions, ErrorKind, ForceReleaseOptions, Lease, Lock, LockOptions, LostReason,
    Owner, ReleaseStatus,
};

const TTL: Duration = seconds(30);
/// The number of fencing tokens reserved by a cohort's first contended grant, and the maximum. Each
/// local holder uses one token.
const FIRST_TOKEN_BLOCK: u64 = 4;
const MAX_TOKEN_BLOCK: u64 = 1024;

fn unfair_lock(client: &Client) -> Lock {
    client.lock("hot").ttl(TTL).fair(false)
}

fn force_options() -> ForceReleaseOptions {
    ForceReleaseOptions::because("a test")
}

/// Returns the first lease of a cohort that has reserved a token block, and `waiters` local waiters
/// in arrival order.
fn start_cohort(fixture: &Fixture, waiters: usize) -> (Lease, Vec<AcquireFuture>) {
    let first = fixture.runtime.run(unfair_lock(&fixture.client).acquire()).expect("lock is free");
    let mut second = start_waiting(fixture, unfair_lock(&fixture.client));
    let rest = (0..waiters).map(|_| start_waiting(fixture, unfair_lock(&fixture.client))).collect();
    drop(first);
    (expect_granted(fixture, &mut second), rest)
}

#[test]
fn local_hand_off_needs_no_store_request() {
    let fixture = Fixture::new();
    let (first, mut rest) = start_cohort(&fixture, 3);
    let stored_token = fixture.holder("hot").expect("lock is held").fencing_token;
    assert_eq!(
        (stored_token, fixture.inspect("hot").waiter_count),
        (Some(first.fencing_token().unwrap() + FIRST_TOKEN_BLOCK - 1), 0)
    );
    let (mut lease, mut token) = (first, 0);
    for next in &mut rest {
        assert!(lease.fencing_token().unwrap() > token && lease.is_held());
        token = lease.fencing_token().unwrap();
        assert_eq!(fixture.runtime.run(lease.release()), ReleaseStatus::Released);
        assert!(!lease.is_held());
        assert_eq!(
            fixture.holder("hot").expect("lock is held").fencing_token,
            stored_token,
            "the lease in the store changed"
        );
        lease = expect_granted(&fixture, next);
        assert_eq!(lease.fencing_token().unwrap(), token + 1);
    }
    drop(lease);
    assert_eq!(fixture.holder("hot"), None);
    let next = fixture.runtime.run(fixture.other.lock("hot").acquire()).expect("lock is free");
    assert!(Some(next.fencing_token().unwrap()) > stored_token, "a reserved token was reused");
}

/// The token block doubles while there is local demand. Its maximum size bounds how often a waiter
/// of another client is overtaken.
#[test]
fn cohort_yields_after_max_holders() {
    let fixture = Fixture::new();
    let (mut lease, mut rest) = start_cohort(&fixture, 4200);
    let stored_token = || fixture.holder("hot").expect("lock is held").fencing_token;
    let (mut holders, mut before) = (vec![1], stored_token());
    rest.reverse();
    for _ in 0..3070 {
        drop(lease);
        let mut next = rest.pop().expect("more waiters are queued");
        lease = expect_granted(&fixture, &mut next);
        if stored_token() == before {
            *holders.last_mut().expect("value exists") += 1;
        } else {
            holders.push(1);
            before = stored_token();
        }
    }
    assert_eq!(
        holders,
        [FIRST_TOKEN_BLOCK, 8, 16, 32, 64, 128, 256, 512, MAX_TOKEN_BLOCK, MAX_TOKEN_BLOCK, 3]
    );

    let mut remote = start_waiting(&fixture, fixture.other.lock("hot").ttl(TTL));
    let mut overtaken = 0;
    loop {
        drop(lease);
        fixture.runtime.settle();
        let next = rest.last_mut().unwrap_or_else(|| panic!("overtaken {overtaken} times"));
        let Poll::Ready(result) = fixture.runtime.poll_once(next.as_mut()) else { break };
        lease = result.expect("granted");
        rest.pop();
        overtaken += 1;
    }
    assert_eq!(overtaken, MAX_TOKEN_BLOCK - 3);
    let remote_lease = expect_granted(&fixture, &mut remote);
    assert!(remote_lease.is_held());
    // The cohort queues again, behind the other client.
    assert_eq!(fixture.inspect("hot").waiter_count, 1);
    drop(remote_lease);
    let mut next = rest.pop().expect("more waiters are queued");
    assert!(expect_granted(&fixture, &mut next).is_held());
}

#[test]
fn cohort_yields_after_time_limit() {
    for (ttl, time_limit) in [(TTL, millis(50)), (millis(60), millis(30))] {
        for (margin, is_local) in [(Duration::ZERO, false), (millis(1), true)] {
            let fixture = Fixture::new();
            let lock = || unfair_lock(&fixture.client).ttl(ttl);
            let first = fixture.runtime.run(lock().acquire()).expect("lock is free");
            let mut second = start_waiting(&fixture, lock());
            drop(first);
            let second = expect_granted(&fixture, &mut second);
            let stored_token = fixture.holder("hot").expect("lock is held").fencing_token;
            let mut third = start_waiting(&fixture, lock());
            fixture
                .runtime
                .advance(time_limit.checked_sub(margin).expect("margin is below the limit"));
            drop(second);
            let third = expect_granted(&fixture, &mut third);
            let same = fixture.holder("hot").expect("lock is held").fencing_token == stored_token;
            assert_eq!(same, is_local, "ttl {ttl:?}, {margin:?} before the time limit");
            assert!(third.is_held());
        }
    }
}

#[test]
fn released_lease_does_not_affect_next_holder() {
    let fixture = Fixture::new();
    let lock = |limit| unfair_lock(&fixture.client).max_hold(seconds(limit));
    let first = fixture.runtime.run(lock(600).acquire()).expect("lock is free");
    let (mut second, mut third) =
        (start_waiting(&fixture, lock(600)), start_waiting(&fixture, lock(5)));
    drop(first);
    let second = expect_granted(&fixture, &mut second);
    assert_eq!(fixture.runtime.run(second.release()), ReleaseStatus::Released);
    let third = expect_granted(&fixture, &mut third);
    assert_eq!(fixture.runtime.run(second.release()), ReleaseStatus::AlreadyReleased);
    assert_eq!(fixture.runtime.run(second.extend(TTL)).unwrap_err().kind(), ErrorKind::Lost);
    assert_eq!(fixture.runtime.run(second.downgrade()).unwrap_err().kind(), ErrorKind::Lost);
    second.touch();
    let lost = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let listener = Arc::clone(&lost);
    second.on_lost(move |_| listener.store(true, std::sync::atomic::Ordering::SeqCst));
    assert!(third.is_held() && second.lost_reason().is_none());
    // `max_hold` applies to each holder separately, and the `touch` above did not restart it.
    fixture.runtime.advance(seconds(6));
    assert_eq!(third.lost_reason(), Some(LostReason::MaxHold));
    assert_eq!(second.lost_reason(), None);
    assert!(!lost.load(std::sync::atomic::Ordering::SeqCst), "notified of the next holder's loss");
    drop(second);
    assert_eq!(fixture.holder("hot"), None, "max_hold releases the lock in the store");
}

/// The `max_hold` of an earlier holder does not apply to the next one.
#[test]
fn shared_lease_is_renewed_for_current_holder() {
    let fixture = Fixture::new();
    let first = fixture.runtime.run(unfair_lock(&fixture.client).acquire()).expect("lock is free");
    let mut second = start_waiting(&fixture, unfair_lock(&fixture.client).max_hold(seconds(5)));
    let mut third = start_waiting(&fixture, unfair_lock(&fixture.client));
    drop(first);
    drop(expect_granted(&fixture, &mut second));
    let third = expect_granted(&fixture, &mut third);
    fixture.runtime.advance(10 * TTL);
    assert!(third.is_held(), "{:?}", third.lost_reason());
}

#[test]
fn loss_affects_current_holder_and_waiters_reacquire() {
    let fixture = Fixture::new();
    let (first, mut rest) = start_cohort(&fixture, 2);
    let stored_token = fixture.holder("hot").expect("lock is held").fencing_token;
    drop(first);
    let second = expect_granted(&fixture, &mut rest[0]);
    fixture
        .runtime
        .run(fixture.other.force_release("hot", &force_options()))
        .expect("force release succeeds");
    assert!(is_waiting(&fixture, &mut rest[1]), "the loss is not detected yet");
    fixture.runtime.advance(TTL / 2);
    assert_eq!(second.lost_reason(), Some(LostReason::Revoked));
    let third = expect_granted(&fixture, &mut rest[1]);
    assert!(Some(third.fencing_token().unwrap()) > stored_token && third.is_held());
    assert!(matches!(
        fixture.runtime.run(second.release()),
        ReleaseStatus::Lost(LostReason::Revoked)
    ));
    drop(second);
    assert!(third.is_held());
    assert_eq!(
        fixture
            .holder("hot")
            .map(|holder| holder.fencing_token >= Some(third.fencing_token().unwrap())),
        Some(true)
    );
}

#[test]
fn local_waiters_respect_priority_timeout_and_queue_limit() {
    let fixture = Fixture::new();
    let (first, _) = start_cohort(&fixture, 0);
    let mut short = start_waiting(&fixture, unfair_lock(&fixture.client).wait(millis(20)));
    let mut low = start_waiting(&fixture, unfair_lock(&fixture.client));
    let mut high = start_waiting(&fixture, unfair_lock(&fixture.client).priority(1));
    let error =
        fixture.runtime.run(unfair_lock(&fixture.client).max_queue(3).acquire()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::QueueFull);
    fixture.runtime.advance(millis(30));
    let Poll::Ready(result) = fixture.runtime.poll_once(short.as_mut()) else {
        panic!("the wait did not time out")
    };
    assert_eq!(result.unwrap_err().kind(), ErrorKind::Timeout);
    assert!(
        fixture
            .runtime
            .run(unfair_lock(&fixture.client).try_acquire())
            .expect("store responds")
            .is_err()
    );
    drop(first);
    let ahead = expect_granted(&fixture, &mut high);
    assert!(is_waiting(&fixture, &mut low));
    drop(ahead);
    assert!(expect_granted(&fixture, &mut low).is_held());
}

/// The next holder expects renewal, so it needs its own lease.
#[test]
fn non_renewing_lease_is_not_handed_off() {
    let fixture = Fixture::new();
    let first = fixture.runtime.run(unfair_lock(&fixture.client).acquire()).expect("lock is free");
    let mut non_renewing = start_waiting(&fixture, unfair_lock(&fixture.client).renew(false));
    let mut next = start_waiting(&fixture, unfair_lock(&fixture.client));
    drop(first);
    drop(expect_granted(&fixture, &mut non_renewing));
    let next = expect_granted(&fixture, &mut next);
    fixture.runtime.advance(TTL * 2);
    assert!(next.is_held(), "{:?}", next.lost_reason());
}

/// A waiter's future may not be polled, for example in a `select!` whose other branch is busy.
#[test]
fn unaccepted_hand_off_is_released() {
    let fixture = Fixture::new();
    let (lease, mut rest) = start_cohort(&fixture, 1);
    let mut remote = start_waiting(&fixture, fixture.other.lock("hot").ttl(TTL));
    drop(lease);
    fixture.runtime.advance(seconds(2));
    let remote_lease = expect_granted(&fixture, &mut remote);
    assert!(is_waiting(&fixture, &mut rest[0]), "two holders");
    drop(remote_lease);
    assert!(expect_granted(&fixture, &mut rest[0]).is_held());
}

#[test]
fn higher_priority_waiter_queues_separately_in_store() {
    let fixture = Fixture::new();
    let remote_lease =
        fixture.runtime.run(fixture.other.lock("hot").ttl(TTL).acquire()).expect("lock is free");
    let mut low = start_waiting(&fixture, unfair_lock(&fixture.client));
    let mut second_low = start_waiting(&fixture, unfair_lock(&fixture.client));
    assert_eq!(fixture.inspect("hot").waiter_count, 1, "both waiters share one queue entry");
    let mut high = start_waiting(&fixture, unfair_lock(&fixture.client).priority(7));
    assert_eq!(fixture.inspect("hot").waiter_count, 2);
    drop(remote_lease);
    let ahead = expect_granted(&fixture, &mut high);
    assert!(is_waiting(&fixture, &mut low) && is_waiting(&fixture, &mut second_low));
    drop(ahead);
    // The remaining waiters are granted by local hand-off or from the store's queue.
    drop(expect_granted(&fixture, &mut low));
    assert!(expect_granted(&fixture, &mut second_low).is_held());
}

#[test]
fn waiter_with_different_options_acquires_from_store() {
    let fixture = Fixture::new();
    for other in
        [unfair_lock(&fixture.client).ttl(2 * TTL), unfair_lock(&fixture.client).renew(false)]
    {
        let (first, _) = start_cohort(&fixture, 0);
        let stored_token = fixture.holder("hot").expect("lock is held").fencing_token;
        let mut next = start_waiting(&fixture, other);
        drop(first);
        let next = expect_granted(&fixture, &mut next);
        assert!(Some(next.fencing_token().unwrap()) > stored_token);
        drop(next);
        fixture.runtime.settle();
    }
}

#[test]
fn unfair_mode_is_rejected_where_unsupported() {
    let fixture = Fixture::new();
    let client = &fixture.client;
    let unfair = LockOptions::default().fair(false);
    let assert_unsupported = |lock: Lock| {
        let error = fixture.runtime.run(lock.fair(false).acquire()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
        assert!(error.message().contains("fair=false on lock \"hot\""), "{error}");
    };
    assert_unsupported(client.rwlock("hot").read());
    assert_unsupported(client.semaphore("hot", 2).permits(1));
    assert_unsupported(client.lock("hot").owner(Owner::from_id(1)));
    let all = client.multi_lock([unfair_lock(client), client.lock("cold")]);
    assert_eq!(fixture.runtime.run(all.acquire()).unwrap_err().kind(), ErrorKind::Unsupported);
    let campaign = client.election("hot").campaign().with_options(unfair);
    assert_eq!(fixture.runtime.run(campaign.acquire()).unwrap_err().kind(), ErrorKind::Unsupported);
    assert_eq!(fixture.holder("hot"), None);
}

/// The next holder needs an exclusive lease, but would get a shared one.
#[test]
fn downgraded_lease_is_not_handed_off() {
    let fixture = Fixture::new();
    let (first, mut rest) = start_cohort(&fixture, 1);
    fixture.runtime.run(first.downgrade()).expect("downgraded");
    assert_eq!(first.epoch(), fixture.holder("hot").and_then(|holder| holder.fencing_token));
    let reader = fixture
        .runtime
        .run(fixture.other.rwlock("hot").read().try_acquire())
        .expect("store responds");
    assert!(reader.is_ok());
    drop(first);
    assert!(is_waiting(&fixture, &mut rest[0]), "a writer was granted alongside a reader");
    drop(reader);
    assert!(expect_granted(&fixture, &mut rest[0]).is_held());
}

#[test]
fn close_fails_all_local_waiters() {
    let fixture = Fixture::new();
    let (first, mut rest) = start_cohort(&fixture, 3);
    drop(first);
    // One waiter has been handed the lock but not polled yet. The other two are still queued.
    assert!(fixture.runtime.run(fixture.client.close(seconds(5))));
    for acquire in &mut rest {
        let Poll::Ready(result) = fixture.runtime.poll_once(acquire.as_mut()) else {
            panic!("still waiting after close")
        };
        assert_eq!(result.unwrap_err().kind(), ErrorKind::ShutDown);
    }
    let info = fixture.inspect("hot");
    assert_eq!((info.holder, info.waiter_count), (None, 0));
}

#[test]
fn release_all_ends_lease_and_fails_local_waiters() {
    let fixture = Fixture::new();
    let client_runtime = Arc::new(Runtime::new(fixture.runtime.env()));
    let options = ClientOptions::default().runtime(Arc::clone(&client_runtime));
    let url = fixture.client.url().expect("value exists").to_string();
    let client = leasehold::connect_with(&url, options).expect("client is created");
    let first = fixture.runtime.run(unfair_lock(&client).acquire()).expect("lock is free");
    let (mut second, mut third) = (
        start_waiting(&fixture, unfair_lock(&client)),
        start_waiting(&fixture, unfair_lock(&client)),
    );
    drop(first);
    let second = expect_granted(&fixture, &mut second);
    assert!(fixture.runtime.run(client_runtime.release_all(seconds(5))));
    assert_eq!(second.lost_reason(), Some(LostReason::Shutdown));
    let Poll::Ready(result) = fixture.runtime.poll_once(third.as_mut()) else {
        panic!("still waiting after release_all")
    };
    assert_eq!(result.unwrap_err().kind(), ErrorKind::ShutDown);
    assert_eq!(fixture.holder("hot"), None);
    drop(second);
    // Other exit hooks can still acquire locks.
    assert!(fixture.runtime.run(unfair_lock(&client).acquire()).expect("lock is free").is_held());
}

/// An event between two polls of the future that is dropped.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    Release,
    ExceedTimeLimit,
    ForceRelease,
    Renewal,
}

/// A waiter that is dropped at any await point leaves nothing behind.
#[test]
fn dropped_acquire_passes_hand_off_to_next_waiter() {
    use Event::{ExceedTimeLimit, ForceRelease, Release, Renewal};
    let histories: &[&[Event]] = &[
        &[],
        &[Release],
        &[ExceedTimeLimit, Release],
        &[ForceRelease, Renewal],
        &[Release, Renewal],
        &[ExceedTimeLimit, Release, Renewal],
        &[Renewal, Release],
    ];
    let mut drops = 0;
    for history in histories {
        for with_remote in [false, true] {
            for after_event in [false, true] {
                for polls in 0..=history.len() + 2 {
                    drop_acquire_after(history, with_remote, after_event, polls);
                    drops += 1;
                }
            }
        }
    }
    println!("{drops} drops");
}

fn drop_acquire_after(history: &[Event], with_remote: bool, after_event: bool, polls: usize) {
    let fixture = Fixture::new();
    let (first, _) = start_cohort(&fixture, 0);
    let mut holder = Some(first);
    let mut dropped: AcquireFuture = Box::pin(unfair_lock(&fixture.client).acquire());
    let remote = with_remote.then(|| start_waiting(&fixture, fixture.other.lock("hot").ttl(TTL)));
    let mut behind: Option<AcquireFuture> = None;
    for poll in 0..polls {
        let done = fixture.runtime.poll_once(dropped.as_mut());
        behind.get_or_insert_with(|| start_waiting(&fixture, unfair_lock(&fixture.client)));
        if let Poll::Ready(lease) = done {
            drop(lease.expect("granted"));
            break;
        }
        if poll + 1 == polls && !after_event {
            break;
        }
        match history.get(poll) {
            Some(Event::Release) => drop(holder.take()),
            Some(Event::ExceedTimeLimit) => fixture.runtime.advance(millis(60)),
            Some(Event::ForceRelease) => {
                fixture
                    .runtime
                    .run(fixture.other.force_release("hot", &force_options()))
                    .expect("store responds");
            }
            Some(Event::Renewal) => fixture.runtime.advance(seconds(15)),
            None => {}
        }
        fixture.runtime.settle();
    }
    drop(dropped);
    let case = format!(
        "{history:?}, remote waiter {with_remote}, after event {after_event}, {polls} polls"
    );
    fixture.runtime.settle();
    drop(holder);
    fixture.runtime.settle();
    let mut rest: Vec<AcquireFuture> = remote.into_iter().chain(behind).collect();
    for _ in 0..8 {
        rest.retain_mut(|acquire| match fixture.runtime.poll_once(acquire.as_mut()) {
            Poll::Pending => true,
            Poll::Ready(lease) => {
                assert!(lease.expect("granted").is_held(), "{case}");
                false
            }
        });
        fixture.runtime.advance(seconds(5));
    }
    assert!(rest.is_empty(), "{case}: {} were not granted", rest.len());
    let info = fixture.inspect("hot");
    assert_eq!((info.holder, info.waiter_count), (None, 0), "{case}: orphaned lease or waiter");
    fixture.runtime.advance(seconds(120));
    let info = fixture.inspect("hot");
    assert_eq!(
        (info.holder, info.waiter_count),
        (None, 0),
        "{case}: a delayed request took effect"
    );
    let next =
        fixture.runtime.run(unfair_lock(&fixture.client).try_acquire()).expect("store responds");
    assert!(next.is_ok(), "{case}: the cohort still records a holder");
}
