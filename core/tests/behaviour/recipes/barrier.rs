//! Double barriers: parties enter together and leave together, over many generations and despite
//! crashes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use leasehold::recipes::{BarrierGuard, DoubleBarrier};
use leasehold::{ErrorKind, ForceReleaseOptions, LostReason, ReleaseStatus};
use leasehold_testkit::cases;
use tokio::time::timeout;

use crate::Case;
use crate::common::clocks::without_heartbeats;
use crate::fixture::{
    EXPIRY_TIMEOUT, Fixture, LONG, SHORT_TTL, TIME_TO_WATCH, poll_at_most, wait_for_line,
};

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Kv, Permits]:
        enter_and_leave_wait_for_all_parties,
        barrier_is_reusable,
        timed_out_party_is_not_counted,
        party_is_removed_before_timeout_is_reported,
        leave_times_out_while_a_party_is_inside,
        party_can_release_first_and_wait_later,
        dropping_guard_leaves_barrier,
        force_released_party_is_not_counted,
        invalid_or_conflicting_use_is_rejected,
        cancelled_enter_leaves_no_state;
    [Kv, Permits, Queue]:
        late_arrival_waits_for_next_generation;
    [Kv, Permits, Push]:
        waiters_are_notified_without_polling;
    [Kv, Permits, Processes]:
        killed_party_counts_as_having_left,
        party_killed_while_waiting_is_not_counted;
];

const NAME: &str = "barrier";

fn barrier(fixture: &Fixture<'_>, client: usize, parties: u32) -> DoubleBarrier {
    fixture.clients[client % 3].double_barrier(NAME, parties).ttl(LONG)
}

async fn enter(barrier: DoubleBarrier) -> BarrierGuard {
    barrier.enter(None).await.expect("enter")
}

async fn enter_and_leave_wait_for_all_parties(fixture: &Fixture<'_>) {
    let mut waiting: Vec<_> =
        (0..2).map(|index| tokio::spawn(enter(barrier(fixture, index, 3)))).collect();
    fixture.await_counts(NAME, 2, 0).await;
    assert!(waiting.iter().all(|task| !task.is_finished()), "one party has not arrived");
    waiting.push(tokio::spawn(enter(barrier(fixture, 2, 3))));
    let mut guards = Vec::new();
    for task in waiting {
        guards.push(task.await.expect("join"));
    }
    assert!(guards.iter().all(|member| member.lease().is_held()));
    let last = guards.pop().expect("three guards");
    let leaving: Vec<_> = guards
        .into_iter()
        .map(|member| tokio::spawn(async move { member.leave(None).await }))
        .collect();
    fixture.await_counts(NAME, 1, 0).await;
    assert!(leaving.iter().all(|task| !task.is_finished()), "one party is still inside");
    last.leave(None).await.expect("leave");
    for task in leaving {
        task.await.expect("join").expect("leave");
    }
    fixture.await_free(NAME).await;
}

/// Five parties reuse the barrier. The test counts arrivals and departures independently of the
/// library.
async fn barrier_is_reusable(fixture: &Fixture<'_>) {
    const PARTIES: usize = 5;
    const ROUNDS: usize = 8;
    let (arrived, left) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let members: Vec<_> = (0..PARTIES)
        .map(|index| {
            let barrier = barrier(fixture, index, PARTIES as u32);
            let (arrived, left) = (Arc::clone(&arrived), Arc::clone(&left));
            tokio::spawn(async move {
                for round in 1..=ROUNDS {
                    arrived.fetch_add(1, Ordering::SeqCst);
                    let guard = enter(barrier.clone()).await;
                    let seen = arrived.load(Ordering::SeqCst);
                    assert!(
                        seen >= round * PARTIES,
                        "round {round}: entered after only {seen} arrivals"
                    );
                    left.fetch_add(1, Ordering::SeqCst);
                    guard.leave(None).await.expect("leave");
                    let seen = left.load(Ordering::SeqCst);
                    assert!(
                        seen >= round * PARTIES,
                        "round {round}: left after only {seen} departures"
                    );
                }
            })
        })
        .collect();
    for member in members {
        member.await.expect("join");
    }
    fixture.await_free(NAME).await;
}

async fn late_arrival_waits_for_next_generation(fixture: &Fixture<'_>) {
    let other = tokio::spawn(enter(barrier(fixture, 1, 2)));
    let first = enter(barrier(fixture, 0, 2)).await;
    let second = other.await.expect("join");
    // The third party can acquire the freed permit, but must not join the current generation.
    let leaving = tokio::spawn(async move { first.leave(None).await });
    fixture.await_counts(NAME, 1, 0).await;
    let third = tokio::spawn(enter(barrier(fixture, 2, 2)));
    let fourth = tokio::spawn(enter(barrier(fixture, 0, 2)));
    fixture.await_counts(NAME, 2, 1).await;
    assert!(!third.is_finished() && !fourth.is_finished() && !leaving.is_finished());
    second.leave(None).await.expect("leave");
    leaving.await.expect("join").expect("leave");
    let (third, fourth) = (third.await.expect("join"), fourth.await.expect("join"));
    let leaving = tokio::spawn(async move { third.leave(None).await });
    fourth.leave(None).await.expect("leave");
    leaving.await.expect("join").expect("leave");
}

/// The party detects the force release only at its next renewal, and others arrive before then.
async fn force_released_party_is_not_counted(fixture: &Fixture<'_>) {
    let waiter = barrier(fixture, 0, 2);
    let revoked = tokio::spawn(async move { waiter.enter(None).await });
    fixture.await_counts(NAME, 1, 0).await;
    let options = ForceReleaseOptions::because("a test");
    fixture.clients[1].force_release(NAME, &options).await.expect("force release");
    let first = tokio::spawn(enter(barrier(fixture, 1, 2)));
    let error = revoked.await.expect("join").expect_err("the party was force-released");
    assert_eq!(error.lost_reason(), Some(LostReason::Revoked), "{error:?}");
    assert!(!first.is_finished(), "one party has not arrived");
    let second = enter(barrier(fixture, 2, 2)).await;
    let first = first.await.expect("join");
    let leaving = tokio::spawn(async move { first.leave(None).await });
    second.leave(None).await.expect("leave");
    leaving.await.expect("join").expect("leave");
}

async fn waiters_are_notified_without_polling(fixture: &Fixture<'_>) {
    let client = fixture.client_with(without_heartbeats());
    for _ in 0..3 {
        let waiting = tokio::spawn(enter(client.double_barrier(NAME, 2).ttl(LONG)));
        fixture.await_counts(NAME, 1, 0).await;
        tokio::time::sleep(TIME_TO_WATCH).await;
        let second = enter(barrier(fixture, 1, 2)).await;
        let first = waiting.await.expect("join");
        let leaving = tokio::spawn(async move { first.leave(None).await });
        second.leave(None).await.expect("leave");
        leaving.await.expect("join").expect("leave");
    }
}

/// Enters a barrier alone, and returns the timeout. A short wait can instead end while an overloaded
/// store is silent, which is reported as an outage, so that attempt is repeated.
async fn time_out(fixture: &Fixture<'_>, millis: u64) -> leasehold::Error {
    for _ in 0..3 {
        let entering = barrier(fixture, 0, 2).enter(Some(Duration::from_millis(millis))).await;
        let error = entering.expect_err("no other party arrived");
        if error.kind() != ErrorKind::StoreUnavailable {
            assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
            return error;
        }
        println!("repeating after {error:?}");
        fixture.await_free(NAME).await;
    }
    panic!("the store is still unavailable");
}

async fn timed_out_party_is_not_counted(fixture: &Fixture<'_>) {
    for limit in [0, 100] {
        time_out(fixture, limit).await;
        fixture.await_free(NAME).await;
    }
    // The party that timed out does not count towards the next generation.
    let first = tokio::spawn(enter(barrier(fixture, 1, 2)));
    fixture.await_counts(NAME, 1, 0).await;
    assert!(!first.is_finished());
    let (second, first) = (enter(barrier(fixture, 2, 2)).await, first.await.expect("join"));
    drop((first, second));
    fixture.await_free(NAME).await;
}

/// Otherwise the next party to arrive could enter together with the one that timed out.
async fn party_is_removed_before_timeout_is_reported(fixture: &Fixture<'_>) {
    let mut millis = 5;
    for _ in 0..20 {
        // If the wait expires before the party has its permit, the party never joins, and its request
        // is removed in the background. Wait longer until it times out waiting for the other party.
        while !time_out(fixture, millis).await.message().contains("all parties") {
            fixture.await_free(NAME).await;
            millis += millis / 2;
        }
        let info = fixture.clients[1].inspect(NAME).await.expect("inspect");
        assert_eq!((info.holder_count, info.waiter_count), (0, 0));
    }
}

async fn leave_times_out_while_a_party_is_inside(fixture: &Fixture<'_>) {
    let other = tokio::spawn(enter(barrier(fixture, 1, 2)));
    let (first, second) = (enter(barrier(fixture, 0, 2)).await, other.await.expect("join"));
    let error =
        first.leave(Some(Duration::from_millis(100))).await.expect_err("one party is still inside");
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
    // The first party has left despite the timeout.
    second.leave(Some(LONG)).await.expect("leave");
    fixture.await_free(NAME).await;
}

async fn party_can_release_first_and_wait_later(fixture: &Fixture<'_>) {
    let other = tokio::spawn(enter(barrier(fixture, 1, 2)));
    let (first, second) = (enter(barrier(fixture, 0, 2)).await, other.await.expect("join"));
    assert_eq!(first.release().await, ReleaseStatus::Released);
    assert_eq!(first.release().await, ReleaseStatus::AlreadyReleased);
    let error =
        first.leave(Some(Duration::from_millis(100))).await.expect_err("one party is still inside");
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
    let leaving = tokio::spawn(async move { first.leave(None).await });
    // The release is detected long before the lease would expire.
    timeout(LONG / 10, second.leave(None)).await.expect("notified in time").expect("leave");
    leaving.await.expect("join").expect("leave");
    fixture.await_free(NAME).await;
}

async fn dropping_guard_leaves_barrier(fixture: &Fixture<'_>) {
    let other = tokio::spawn(enter(barrier(fixture, 1, 2)));
    let (first, second) = (enter(barrier(fixture, 0, 2)).await, other.await.expect("join"));
    drop(second);
    // The drop is detected long before the lease would expire.
    timeout(LONG / 10, first.leave(None)).await.expect("notified in time").expect("leave");
    fixture.await_free(NAME).await;
}

async fn invalid_or_conflicting_use_is_rejected(fixture: &Fixture<'_>) {
    for parties in [0, DoubleBarrier::MAX_PARTIES + 1, u32::MAX] {
        let error =
            barrier(fixture, 0, parties).enter(None).await.expect_err("invalid number of parties");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    }
    let guard = enter(barrier(fixture, 0, 1)).await;
    for other in [barrier(fixture, 1, 2), fixture.clients[1].double_barrier("", 1)] {
        let error =
            other.enter(Some(LONG)).await.expect_err("conflicting party count or invalid name");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    }
    let latch = fixture.clients[1].count_down_latch(NAME, 1);
    let error = latch.count_down(1).await.expect_err("the name is in use as a barrier");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    guard.leave(None).await.expect("leave");
    // The name can now be reused with a different number of parties.
    let second = tokio::spawn(enter(barrier(fixture, 1, 2)));
    drop(enter(barrier(fixture, 0, 2)).await);
    drop(second.await.expect("join"));
}

async fn cancelled_enter_leaves_no_state(fixture: &Fixture<'_>) {
    for polls in 1..30 {
        let barrier = barrier(fixture, 0, 2);
        let entering = poll_at_most(barrier.enter(None), polls);
        let entered = timeout(Duration::from_millis(150), entering).await;
        assert!(!matches!(entered, Ok(Some(_))), "entered without the second party");
        fixture.await_free(NAME).await;
        assert_eq!(fixture.clients[1].inspect(NAME).await.expect("inspect").waiter_count, 0);
        if entered.is_err() {
            println!("cancelled after each of {polls} polls, and while waiting");
            break;
        }
    }
    let first = tokio::spawn(enter(barrier(fixture, 1, 2)));
    fixture.await_counts(NAME, 1, 0).await;
    assert!(!first.is_finished(), "a cancelled party was counted");
    drop(enter(barrier(fixture, 2, 2)).await);
    drop(first.await.expect("join"));
}

async fn killed_party_counts_as_having_left(fixture: &Fixture<'_>) {
    let ttl = SHORT_TTL.as_millis().to_string();
    let process = fixture.spawn_participant(&["enter", NAME, "2", &ttl]);
    let guard = tokio::spawn(enter(barrier(fixture, 0, 2)));
    let (mut process, _) = wait_for_line(process, "entered").await;
    let guard = guard.await.expect("join");
    process.kill();
    let start = Instant::now();
    timeout(EXPIRY_TIMEOUT, guard.leave(None))
        .await
        .expect("detect the expiry in time")
        .expect("leave");
    println!("the killed party expired after {:.2?}", start.elapsed());
    // The next generation starts without the killed party.
    let first = tokio::spawn(enter(barrier(fixture, 1, 2)));
    let second = timeout(LONG / 10, enter(barrier(fixture, 2, 2))).await.expect("enter in time");
    drop((first.await.expect("join"), second));
}

async fn party_killed_while_waiting_is_not_counted(fixture: &Fixture<'_>) {
    let ttl = SHORT_TTL.as_millis().to_string();
    let process = fixture.spawn_participant(&["enter", NAME, "3", &ttl]);
    let (mut process, _) = wait_for_line(process, "ready").await;
    let first = tokio::spawn(enter(barrier(fixture, 0, 3)));
    fixture.await_counts(NAME, 2, 0).await;
    process.kill();
    // The killed party is counted until its lease expires.
    fixture.await_counts(NAME, 1, 0).await;
    let second = tokio::spawn(enter(barrier(fixture, 1, 3)));
    fixture.await_counts(NAME, 2, 0).await;
    assert!(!first.is_finished() && !second.is_finished(), "the killed party was counted");
    let third = timeout(LONG / 10, enter(barrier(fixture, 2, 3))).await.expect("enter in time");
    drop((first.await.expect("join"), second.await.expect("join"), third));
}
