//! Count-down latches: each call counts once, and an open latch stays open.

use std::time::{Duration, Instant};

use leasehold::ErrorKind;
use leasehold::recipes::CountDownLatch;
use leasehold_testkit::cases;
use tokio::time::timeout;

use crate::Case;
use crate::common::clocks::without_heartbeats;
use crate::fixture::{Fixture, TIME_TO_WATCH, poll_at_most, wait_for_line};

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Kv]:
        opens_when_count_reaches_zero,
        stays_open_and_saturates_at_zero,
        concurrent_calls_each_count_once,
        wait_times_out,
        invalid_or_conflicting_use_is_rejected,
        cancelled_count_down_counts_at_most_once,
        latch_works_after_cancelled_wait;
    [Kv, Push]:
        waiters_are_notified_without_polling;
    [Kv, Processes]:
        multiple_processes_count_down;
];

fn latch(fixture: &Fixture<'_>, client: usize, count: u64) -> CountDownLatch {
    fixture.clients[client].count_down_latch("latch", count)
}

async fn count_down(latch: &CountDownLatch, count: u64) -> u64 {
    latch.count_down(count).await.expect("count down")
}

async fn opens_when_count_reaches_zero(fixture: &Fixture<'_>) {
    let latches = [0, 1, 2].map(|client| latch(fixture, client, 4));
    assert_eq!(latches[2].count().await.expect("read the count"), 4, "the initial count");
    let waits = [0, 1, 2].map(|client| {
        let latch = latches[client].clone();
        tokio::spawn(async move { latch.wait(None).await })
    });
    assert_eq!(count_down(&latches[0], 1).await, 3);
    assert_eq!(count_down(&latches[1], 2).await, 1);
    assert_eq!(latches[2].count().await.expect("read the count"), 1);
    tokio::time::sleep(Duration::from_millis(30)).await;
    assert!(waits.iter().all(|wait| !wait.is_finished()));
    assert_eq!(count_down(&latches[0], 1).await, 0);
    for wait in waits {
        wait.await.expect("join").expect("the latch opens");
    }
}

async fn stays_open_and_saturates_at_zero(fixture: &Fixture<'_>) {
    let latch = latch(fixture, 0, 3);
    assert_eq!(count_down(&latch, 100).await, 0);
    for _ in 0..2 {
        assert_eq!(count_down(&latch, 1).await, 0);
        assert_eq!(latch.count().await.expect("read the count"), 0);
        latch.wait(None).await.expect("the latch is open");
        latch.wait(Some(Duration::ZERO)).await.expect("the latch is open");
    }
}

async fn concurrent_calls_each_count_once(fixture: &Fixture<'_>) {
    const CALLS: u64 = 20;
    // Two tasks share each handle, and two handles share each client.
    let handles: Vec<CountDownLatch> =
        (0..6).map(|index| latch(fixture, index % 3, 12 * CALLS + 1)).collect();
    let tasks: Vec<_> = (0..12)
        .map(|index| {
            let latch = handles[index % 6].clone();
            tokio::spawn(async move {
                for _ in 0..CALLS {
                    count_down(&latch, 1).await;
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.expect("join");
    }
    assert_eq!(handles[0].count().await.expect("read the count"), 1);
}

async fn waiters_are_notified_without_polling(fixture: &Fixture<'_>) {
    // A waiter does not create a database's tables, and polls until someone else has.
    count_down(&latch(fixture, 1, 2), 1).await;
    let client = fixture.client_with(without_heartbeats());
    for round in 0..3 {
        let name = format!("quick {round}");
        let waiter = client.count_down_latch(&name, 1);
        let (opened, _) = tokio::join!(waiter.wait(None), async {
            tokio::time::sleep(TIME_TO_WATCH).await;
            count_down(&fixture.clients[1].count_down_latch(&name, 1), 1).await
        });
        opened.expect("the latch opens");
    }
}

async fn wait_times_out(fixture: &Fixture<'_>) {
    let latch = latch(fixture, 0, 2);
    for limit in [0, 100] {
        let start = Instant::now();
        let limit = Duration::from_millis(limit);
        let error = latch.wait(Some(limit)).await.expect_err("the latch is still closed");
        assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
        assert!(start.elapsed() >= limit);
        count_down(&latch, 1).await;
        if limit.is_zero() {
            assert_eq!(latch.count().await.expect("read the count"), 1);
        }
    }
    latch.wait(Some(Duration::ZERO)).await.expect("the latch is open");
}

async fn invalid_or_conflicting_use_is_rejected(fixture: &Fixture<'_>) {
    let three = latch(fixture, 0, 3);
    count_down(&three, 1).await;
    let assert_invalid = |what: &'static str, error: leasehold::Error| {
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{what}: {error:?}");
        error.message().to_owned()
    };
    let other = latch(fixture, 1, 5);
    let message = assert_invalid(
        "conflicting count",
        other.count_down(1).await.expect_err("the latch was created with 3"),
    );
    assert!(message.contains('3') && message.contains('5'), "{message}");
    assert_invalid(
        "conflicting count",
        other.count().await.expect_err("the latch was created with 3"),
    );
    assert_invalid(
        "conflicting count",
        other.wait(None).await.expect_err("the latch was created with 3"),
    );
    assert_invalid("count down by zero", three.count_down(0).await.expect_err("must be positive"));
    assert_invalid(
        "initial count of zero",
        latch(fixture, 0, 0).wait(None).await.expect_err("must be positive"),
    );
    let too_short = latch(fixture, 0, 3).retention(Duration::from_secs(59));
    assert_invalid("retention too short", too_short.count().await.expect_err("less than a minute"));
    let too_long = latch(fixture, 0, 3).retention(Duration::MAX);
    assert_invalid("retention too long", too_long.count().await.expect_err("more than a year"));
    assert_invalid(
        "timeout too long",
        three.wait(Some(Duration::MAX)).await.expect_err("out of range"),
    );
    assert_invalid(
        "empty name",
        fixture.clients[0].count_down_latch("", 1).count().await.expect_err("empty"),
    );
    // Other recipes cannot use the same name.
    let campaign = fixture.clients[0].election("latch").campaign().acquire();
    let message =
        assert_invalid("an election", campaign.await.expect_err("the name is in use as a latch"));
    assert!(message.contains("latch") && message.contains("election"), "{message}");
    let barrier = fixture.clients[0].double_barrier("latch", 2).enter(None).await;
    assert_invalid("a barrier", barrier.expect_err("the name is in use as a latch"));
    fixture.await_free("latch").await;
    assert_eq!(
        three.count().await.expect("read the count"),
        2,
        "rejected calls must not change the count"
    );
}

async fn cancelled_count_down_counts_at_most_once(fixture: &Fixture<'_>) {
    for polls in 1.. {
        let name = format!("dropped {polls}");
        let latch = fixture.clients[0].count_down_latch(&name, 3);
        let result = poll_at_most(latch.count_down(1), polls).await;
        // The handle is still usable, and its next call counts.
        let remaining = count_down(&latch, 1).await;
        assert!(
            remaining == 1 || (remaining == 2 && result.is_none()),
            "the count is {remaining} after {polls} polls"
        );
        // If the cancelled request is still in flight, it must have no effect now.
        let other =
            fixture.clients[1].count_down_latch(&name, 3).count().await.expect("read the count");
        assert!(other == remaining, "the count changed from {remaining} to {other}");
        if result.is_some() {
            println!("cancelled after each of {polls} polls");
            return;
        }
    }
}

async fn latch_works_after_cancelled_wait(fixture: &Fixture<'_>) {
    let latch = latch(fixture, 0, 1);
    for polls in 1..6 {
        let waited =
            timeout(Duration::from_millis(100), poll_at_most(latch.wait(None), polls)).await;
        assert!(!matches!(waited, Ok(Some(_))), "the latch is still closed");
    }
    assert_eq!(count_down(&latch, 1).await, 0);
    latch.wait(None).await.expect("the latch is open");
}

async fn multiple_processes_count_down(fixture: &Fixture<'_>) {
    let latch = latch(fixture, 0, 31);
    let mut participants: Vec<_> =
        (0..3).map(|_| fixture.spawn_participant(&["count", "latch", "31", "10"])).collect();
    for process in std::mem::take(&mut participants) {
        let (process, _) = wait_for_line(process, "counted").await;
        participants.push(process);
    }
    assert_eq!(latch.count().await.expect("read the count"), 1);
    let mut waiting = Vec::new();
    for mut process in participants {
        process.send_line("wait");
        waiting.push(wait_for_line(process, "waits").await.0);
    }
    waiting[0].kill();
    assert_eq!(count_down(&latch, 1).await, 0);
    for process in waiting.into_iter().skip(1) {
        let (_process, outcome) = wait_for_line(process, "waited ").await;
        assert_eq!(outcome, "ok");
    }
}
