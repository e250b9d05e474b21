//! Leader election: every observer sees the current leader, and a deposed leader cannot proclaim.

use std::time::{Duration, Instant};

use leasehold::recipes::{Election, Leader, LeaderObserver};
use leasehold::{Client, ErrorKind, ForceReleaseOptions, LostReason, ReleaseStatus};
use leasehold_testkit::cases;
use tokio::time::timeout;

use crate::Case;
use crate::common::clocks::without_heartbeats;
use crate::fixture::{
    EXPIRY_TIMEOUT, Fixture, LONG, SHORT_TTL, TIME_TO_WATCH, poll_at_most, wait_for_line,
};

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Kv]:
        all_observers_see_each_leader,
        resign_ends_leadership,
        drop_ends_leadership_before_expiry,
        deposed_leader_cannot_proclaim,
        deposed_leader_is_not_reported_for_next_holder,
        observed_tokens_never_decrease,
        each_candidate_leads_once,
        campaign_respects_wait_limit,
        oversized_value_or_invalid_name_is_rejected,
        plain_lock_holder_is_not_a_leader,
        cancelled_campaign_leaves_no_state,
        observer_next_is_cancel_safe,
        closing_client_ends_observers;
    [Kv, Push]:
        proclaim_notifies_without_polling;
    [Kv, Processes]:
        killed_leader_is_replaced,
        paused_leader_is_deposed;
];

const NAME: &str = "primary";

async fn next(observer: &mut LeaderObserver) -> Option<Leader> {
    observer.recv().await.expect("observe the election")
}

/// Waits for a leader change that matches `predicate`.
async fn next_matching(
    observer: &mut LeaderObserver,
    predicate: impl Fn(&Option<Leader>) -> bool,
) -> Option<Leader> {
    loop {
        let result = next(observer).await;
        if predicate(&result) {
            return result;
        }
    }
}

fn election(client: &Client) -> Election {
    client.election(NAME)
}

async fn all_observers_see_each_leader(fixture: &Fixture<'_>) {
    let mut observers = fixture.clients.each_ref().map(|client| election(client).observe());
    for observer in &mut observers {
        assert_eq!(next(observer).await, None, "there is no leader yet");
    }
    let first = election(&fixture.clients[0])
        .campaign()
        .value("one")
        .note("first")
        .await
        .expect("campaign");
    assert!(first.is_leader());
    for observer in &mut observers {
        let leader = next(observer).await.expect("there is a leader");
        assert_eq!((leader.fencing_token, &leader.value[..]), (first.fencing_token(), &b"one"[..]));
        assert_eq!(
            (leader.client_info.note.as_str(), leader.client_info.pid),
            ("first", std::process::id())
        );
    }
    let second = election(&fixture.clients[1]).campaign().value("two").acquire();
    let second = tokio::spawn(second);
    assert_eq!(first.resign().await, ReleaseStatus::Released);
    let second = second.await.expect("join").expect("campaign");
    for observer in &mut observers {
        let leader =
            next_matching(observer, Option::is_some).await.expect("the second candidate is leader");
        assert_eq!(
            (leader.fencing_token, &leader.value[..]),
            (second.fencing_token(), &b"two"[..])
        );
        assert!(leader.client_info.note.is_empty());
    }
    assert_eq!(
        election(&fixture.clients[2])
            .leader()
            .await
            .expect("query the leader")
            .map(|item| item.fencing_token),
        Some(second.fencing_token())
    );
}

async fn proclaim_notifies_without_polling(fixture: &Fixture<'_>) {
    let leadership = election(&fixture.clients[0]).campaign().value("0").await.expect("campaign");
    let mut observer = election(&fixture.client_with(without_heartbeats())).observe();
    next(&mut observer).await.expect("there is a leader");
    for round in 1..=3_u8 {
        let (leader, ()) = tokio::join!(next(&mut observer), async {
            tokio::time::sleep(TIME_TO_WATCH).await;
            leadership.proclaim([round]).await.expect("still leader");
        });
        assert_eq!(leader.expect("still leader").value, [round]);
    }
}

async fn resign_ends_leadership(fixture: &Fixture<'_>) {
    let leadership = election(&fixture.clients[0]).campaign().ttl(LONG).await.expect("campaign");
    let mut observer = election(&fixture.clients[1]).observe();
    assert_eq!(next(&mut observer).await.expect("there is a leader").value, b"");
    assert_eq!(leadership.resign().await, ReleaseStatus::Released);
    assert_eq!(leadership.resign().await, ReleaseStatus::AlreadyReleased);
    let error = leadership.proclaim("late").await.expect_err("the leader has resigned");
    assert_eq!(error.kind(), ErrorKind::Lost, "{error:?}");
    // The observer is notified long before the lease would expire.
    let result = timeout(LONG / 10, next(&mut observer)).await.expect("notified in time");
    assert_eq!(result, None);
}

async fn drop_ends_leadership_before_expiry(fixture: &Fixture<'_>) {
    let leadership =
        election(&fixture.clients[0]).campaign().ttl(LONG).value("x").await.expect("campaign");
    let mut observer = election(&fixture.clients[1]).observe();
    next(&mut observer).await.expect("there is a leader");
    drop(leadership);
    let result = timeout(LONG / 10, next(&mut observer)).await.expect("notified in time");
    assert_eq!(result, None);
    fixture.await_free(NAME).await;
}

async fn deposed_leader_cannot_proclaim(fixture: &Fixture<'_>) {
    let old =
        election(&fixture.clients[0]).campaign().value("old").ttl(LONG).await.expect("campaign");
    let options = ForceReleaseOptions::because("a test");
    fixture.clients[2].force_release(NAME, &options).await.expect("force release");
    let new = election(&fixture.clients[1]).campaign().value("new").await.expect("campaign");
    assert!(old.is_leader(), "the loss is not detected yet");
    let error = old.proclaim("late").await.expect_err("the leader was deposed");
    assert_eq!(error.kind(), ErrorKind::Lost, "{error:?}");
    assert_eq!(error.lost_reason(), Some(LostReason::Superseded));
    assert!(!old.is_leader(), "the failed proclaim reveals the loss");
    let leader = election(&fixture.clients[2])
        .leader()
        .await
        .expect("query the leader")
        .expect("there is a leader");
    assert_eq!((leader.fencing_token, &leader.value[..]), (new.fencing_token(), &b"new"[..]));
    // Dropping the old leadership must not end the new one.
    drop(old);
    new.proclaim("still").await.expect("still leader");
    let leader = election(&fixture.clients[2])
        .leader()
        .await
        .expect("query the leader")
        .expect("there is a leader");
    assert_eq!(leader.value, b"still");
}

/// The old leader's value is still stored, and the lock's new holder has not proclaimed a value.
async fn deposed_leader_is_not_reported_for_next_holder(fixture: &Fixture<'_>) {
    let old =
        election(&fixture.clients[0]).campaign().value("old").ttl(LONG).await.expect("campaign");
    let mut observer = election(&fixture.clients[2]).observe();
    assert_eq!(next(&mut observer).await.map(|item| item.fencing_token), Some(old.fencing_token()));
    let options = ForceReleaseOptions::because("a test");
    fixture.clients[2].force_release(NAME, &options).await.expect("force release");
    let successor = fixture.clients[1].lock(NAME).ttl(LONG).await.expect("acquire a free lock");
    assert!(successor.fencing_token().unwrap() > old.fencing_token());
    assert_eq!(election(&fixture.clients[2]).leader().await.expect("query the leader"), None);
    // An observer that saw the old leader also reports no leader at its next check.
    drop(old);
    assert_eq!(next(&mut observer).await, None);
}

async fn observed_tokens_never_decrease(fixture: &Fixture<'_>) {
    let mut observer = election(&fixture.clients[2]).observe();
    let watching = tokio::spawn(async move {
        let mut seen = Vec::new();
        loop {
            let Some(leader) = next(&mut observer).await else { continue };
            seen.push(leader.fencing_token);
            if leader.value == b"last" {
                return seen;
            }
        }
    });
    let mut last = 0;
    for round in 0..20 {
        let value = if round == 19 { "last" } else { "" };
        let client = &fixture.clients[round % 2];
        let leadership = election(client).campaign().value(value).await.expect("campaign");
        assert!(leadership.fencing_token() > last);
        last = leadership.fencing_token();
        match round {
            19 => {
                let seen = watching.await.expect("join");
                println!("{} of 20 leaders were observed", seen.len());
                assert!(seen.is_sorted() && seen.last() == Some(&last), "{seen:?}");
                return;
            }
            _ if round % 3 == 0 => drop(leadership),
            _ => drop(leadership.resign().await),
        }
    }
}

async fn each_candidate_leads_once(fixture: &Fixture<'_>) {
    let candidates: Vec<_> = (0..12)
        .map(|index: usize| {
            let campaign = election(&fixture.clients[index % 3]).campaign().value([index as u8]);
            tokio::spawn(async move {
                let leadership = campaign.await.expect("campaign");
                let token = leadership.fencing_token();
                leadership.proclaim("mine").await.expect("still leader");
                leadership.resign().await;
                token
            })
        })
        .collect();
    let mut tokens = Vec::new();
    for candidate in candidates {
        tokens.push(candidate.await.expect("join"));
    }
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(tokens.len(), 12);
    assert_eq!(election(&fixture.clients[0]).leader().await.expect("query the leader"), None);
}

async fn campaign_respects_wait_limit(fixture: &Fixture<'_>) {
    let _leadership = election(&fixture.clients[0]).campaign().await.expect("campaign");
    let other = election(&fixture.clients[1]);
    assert!(other.campaign().try_acquire().await.expect("try to acquire").is_err());
    let error = other
        .campaign()
        .wait(Duration::from_millis(200))
        .await
        .expect_err("another client is leader");
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
}

async fn oversized_value_or_invalid_name_is_rejected(fixture: &Fixture<'_>) {
    let long = vec![7; Election::MAX_VALUE];
    let longer = vec![7; Election::MAX_VALUE + 1];
    let campaign = election(&fixture.clients[0]).campaign();
    let error = campaign.clone().value(longer.clone()).await.expect_err("the value is too long");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    fixture.await_free(NAME).await;
    let leadership = campaign.value(long.clone()).await.expect("campaign with the largest value");
    let leader = election(&fixture.clients[1])
        .leader()
        .await
        .expect("query the leader")
        .expect("there is a leader");
    assert!(leader.value == long);
    let error = leadership.proclaim(longer).await.expect_err("the value is too long");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    assert!(leadership.is_leader());
    for name in ["", &"x".repeat(1025)] {
        let election = fixture.clients[0].election(name);
        let error = election.campaign().await.expect_err("invalid name");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
        let error = election.leader().await.expect_err("invalid name");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    }
}

async fn plain_lock_holder_is_not_a_leader(fixture: &Fixture<'_>) {
    let mut observer = election(&fixture.clients[1]).observe();
    assert_eq!(next(&mut observer).await, None);
    let lease = fixture.clients[0].lock(NAME).await.expect("acquire a free lock");
    assert_eq!(election(&fixture.clients[1]).leader().await.expect("query the leader"), None);
    lease.release().await;
    let leadership = election(&fixture.clients[0]).campaign().await.expect("campaign");
    assert_eq!(
        next(&mut observer).await.map(|item| item.fencing_token),
        Some(leadership.fencing_token())
    );
}

async fn cancelled_campaign_leaves_no_state(fixture: &Fixture<'_>) {
    for polls in 1.. {
        let campaign =
            election(&fixture.clients[0]).campaign().ttl(LONG).value("dropped").acquire();
        let won = poll_at_most(campaign, polls).await;
        let completed = won.is_some();
        drop(won);
        fixture.await_free(NAME).await;
        let waiting = fixture.clients[1].inspect(NAME).await.expect("inspect").waiter_count;
        assert_eq!(waiting, 0, "after {polls} polls");
        let leader = election(&fixture.clients[1]).leader().await.expect("query the leader");
        assert_eq!(leader, None, "after {polls} polls");
        if completed {
            println!("cancelled after each of {polls} polls");
            return;
        }
    }
}

async fn observer_next_is_cancel_safe(fixture: &Fixture<'_>) {
    let mut observer = election(&fixture.clients[1]).observe();
    assert_eq!(next(&mut observer).await, None);
    for millis in [0, 1, 20] {
        timeout(Duration::from_millis(millis), observer.recv()).await.expect_err("nothing changed");
    }
    let leadership = election(&fixture.clients[0]).campaign().value("x").await.expect("campaign");
    assert_eq!(
        next(&mut observer).await.map(|item| item.fencing_token),
        Some(leadership.fencing_token())
    );
}

async fn closing_client_ends_observers(fixture: &Fixture<'_>) {
    let mut observer = election(&fixture.clients[1]).observe();
    assert_eq!(next(&mut observer).await, None);
    let watching = tokio::spawn(async move { observer.recv().await });
    tokio::time::sleep(Duration::from_millis(50)).await;
    // Ignore the result, because `close` also waits for the releases of other tests.
    fixture.clients[1].close(Duration::from_secs(5)).await;
    let error = watching.await.expect("join").expect_err("the client is closed");
    assert_eq!(error.kind(), ErrorKind::ShutDown, "{error:?}");
}

async fn killed_leader_is_replaced(fixture: &Fixture<'_>) {
    let ttl = SHORT_TTL.as_millis().to_string();
    let (mut process, token) =
        wait_for_line(fixture.spawn_participant(&["lead", NAME, &ttl, "theirs"]), "leading ").await;
    let token: u64 = token.parse().expect("a fencing token");
    let mut observers = [1, 2].map(|index: usize| election(&fixture.clients[index]).observe());
    for observer in &mut observers {
        let leader = next(observer).await.expect("there is a leader");
        assert_eq!((leader.fencing_token, &leader.value[..]), (token, &b"theirs"[..]));
        assert_eq!(leader.client_info.pid, process.id());
    }
    process.kill();
    // There is no successor to send a notification, so the observer must detect the expiry itself.
    let start = Instant::now();
    let result =
        timeout(EXPIRY_TIMEOUT, next(&mut observers[0])).await.expect("detect the expiry in time");
    println!("the killed leader expired after {:.2?}", start.elapsed());
    assert_eq!(result, None);
    let campaign = election(&fixture.clients[0]).campaign().value("mine").acquire();
    let leadership =
        timeout(EXPIRY_TIMEOUT, campaign).await.expect("elected in time").expect("campaign");
    assert!(leadership.fencing_token() > token);
    for observer in &mut observers {
        let leader = next_matching(observer, Option::is_some).await.expect("there is a leader");
        assert_eq!(
            (leader.fencing_token, &leader.value[..]),
            (leadership.fencing_token(), &b"mine"[..])
        );
    }
}

async fn paused_leader_is_deposed(fixture: &Fixture<'_>) {
    let ttl = SHORT_TTL.as_millis().to_string();
    let (process, _) =
        wait_for_line(fixture.spawn_participant(&["lead", NAME, &ttl, "theirs"]), "leading ").await;
    fixture.target.pause(&process);
    let campaign = election(&fixture.clients[0]).campaign().value("mine").acquire();
    let leadership =
        timeout(EXPIRY_TIMEOUT, campaign).await.expect("elected in time").expect("campaign");
    process.resume();
    let mut process = process;
    process.send_line("proclaim late");
    let (_process, outcome) = wait_for_line(process, "proclaimed ").await;
    assert_eq!(outcome, "LOCK_LOST");
    let leader = election(&fixture.clients[1])
        .leader()
        .await
        .expect("query the leader")
        .expect("there is a leader");
    assert_eq!(
        (leader.fencing_token, &leader.value[..]),
        (leadership.fencing_token(), &b"mine"[..])
    );
}
