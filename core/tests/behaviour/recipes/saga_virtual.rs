//! Sagas in virtual time: timeouts, retries, locks, takeovers and limits.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use leasehold::recipes::{
    Saga, SagaFailure, SagaRetry, SagaRun, SagaState, SagaStatus, SagaStep, SagaTask,
};
use leasehold::{Client, ClientOptions, ErrorKind, ForceReleaseOptions};
use leasehold_testkit::VirtualRuntime;
use leasehold_testkit::cases;
use leasehold_testkit::contract::sim_redis;
use leasehold_testkit::suite::{self, Case, Test};
use leasehold_testkit::tier::Tier;
use libtest_mimic::Completion;

use super::saga::label;
use crate::common::instrumented::{InstrumentedStore, client_for};
use crate::common::{seconds, with_own_runtime};
use crate::fixture::poll_at_most;

const CASES: &[Case<fn(&VirtualRuntime)>] = cases![
    with with_clients;
    []:
        attempts_time_out_and_back_off,
        locks_are_held_until_the_end_unless_released_early,
        step_that_never_got_its_locks_is_not_compensated,
        deadlock_compensates_one_saga,
        lost_lock_fails_the_attempt_and_is_acquired_again,
        paused_run_cannot_write_after_a_takeover,
        cancelled_report_is_not_overwritten,
        action_that_returns_late_is_compensated_and_not_repeated,
        client_does_not_recover_a_saga_whose_action_it_still_runs,
        undecodable_saga_uses_no_attempt_and_blocks_no_other,
        absent_and_empty_values_stay_distinct,
        step_cannot_take_its_own_locks,
        stored_errors_have_no_credentials,
        start_is_idempotent_until_the_retention_ends,
        largest_saga_can_still_record_its_failure,
        listing_marks_failed_and_abandoned_sagas,
        invalid_input_is_named;
];

pub(super) fn tests() -> Vec<Test> {
    suite::tests(Tier::Basic, "recipes", CASES, |case| {
        case(&VirtualRuntime::new(0));
        Ok(Completion::Completed)
    })
}

/// Runs `case` with two clients of a simulated Redis server.
fn with_clients(runtime: &VirtualRuntime, case: impl AsyncFnOnce(&VirtualRuntime, [Client; 2])) {
    let store = sim_redis(runtime);
    let clients = [(); 2].map(|()| {
        let options = with_own_runtime(runtime, ClientOptions::default());
        Client::from_queue_backend(store(), options).expect("create a client")
    });
    runtime.run(case(runtime, clients));
}

async fn sleep(runtime: &VirtualRuntime, duration: Duration) {
    runtime.env().sleep_until(runtime.now() + duration).await;
}

async fn start(saga: &Saga) -> SagaRun {
    saga.start("1", None).await.expect("start")
}

async fn next(run: &SagaRun) -> SagaTask {
    run.next().await.expect("next").expect("a task is due")
}

/// Lets every task succeed, and returns their labels and the final status.
async fn finish(run: SagaRun) -> (Vec<String>, SagaStatus) {
    let mut calls = Vec::new();
    let status = run.drive(async |task| {
        calls.push(label(task));
        Ok(None)
    });
    let status = status.await.expect("drive");
    (calls, status)
}

async fn attempts_time_out_and_back_off(runtime: &VirtualRuntime, [client, _]: [Client; 2]) {
    let retry = SagaRetry::attempts(4).initial_delay(seconds(10)).max_delay(seconds(25));
    let step = SagaStep::new("a").locks(["x"]).timeout(seconds(100)).retry(retry);
    let (mut starts, mut tokens) = (Vec::new(), Vec::new());
    let status = start(&client.saga("s", [step])).await.drive(async |task| {
        starts.push(runtime.now());
        tokens.push(task.locks()[0].fencing_token().unwrap());
        if task.is_compensation() { Ok(None) } else { pending().await }
    });
    let status = status.await.expect("drive");
    assert_eq!(status.state, SagaState::Compensated);
    assert_eq!(status.cause.as_deref(), Some("timed out after 100s"));
    assert_eq!(tokens, [tokens[0]; 5], "the lock is held throughout");
    for (pair, delay) in starts.windows(2).zip([10.0, 20.0, 25.0, 0.0]) {
        let actual = pair[1].since(pair[0]).as_secs_f64() - 100.0;
        assert!((actual - delay).abs() < delay / 10.0 + 0.2, "{actual} instead of {delay}");
    }
}

async fn locks_are_held_until_the_end_unless_released_early(
    _: &VirtualRuntime,
    [client, other]: [Client; 2],
) {
    let steps = [
        SagaStep::new("a").locks(["x", "x"]),
        SagaStep::new("b").locks(["x", "y"]).release_early(),
        SagaStep::new("c").without_compensation(),
        SagaStep::new("d").locks(["z"]),
    ];
    let held = async || {
        let mut held = String::new();
        for name in ["x", "y", "z"] {
            let holders = other.inspect(name).await.expect("inspect").holder_count;
            held += &name.repeat(holders as usize);
        }
        held
    };
    let mut calls = Vec::new();
    let status = start(&client.saga("s", steps)).await.drive(async |task| {
        calls.push(format!("{}:{}", label(task), held().await));
        if label(task) == "d" { Err(SagaFailure::permanent("no")) } else { Ok(None) }
    });
    let _ = status.await.expect("drive");
    assert_eq!(calls, ["a:x", "b:xy", "c:x", "d:xz", "-d:xz", "-b:xy", "-a:x"]);
    assert_eq!(held().await, "");
}

async fn step_that_never_got_its_locks_is_not_compensated(
    _: &VirtualRuntime,
    [client, other]: [Client; 2],
) {
    let _busy = other.lock("x").await.expect("acquire");
    let steps = [SagaStep::new("a"), SagaStep::new("b").locks(["x"]).lock_wait(seconds(1))];
    let (calls, status) = finish(start(&client.saga("s", steps)).await).await;
    assert_eq!(calls, ["a", "-a"]);
    assert_eq!(status.failed_step.as_deref(), Some("b"));
    assert!(status.cause.as_ref().is_some_and(|it| it.contains("\"x\"")), "{status:?}");
}

async fn deadlock_compensates_one_saga(runtime: &VirtualRuntime, [client, other]: [Client; 2]) {
    let run = async |client: &Client, locks: [&str; 2]| {
        let steps = locks.map(|it| SagaStep::new(it).locks([it]).lock_wait(seconds(3600)));
        let status = start(&client.saga(locks[0], steps)).await.drive(async |_| {
            sleep(runtime, seconds(1)).await;
            Ok(None)
        });
        status.await.expect("drive")
    };
    let (one, two) = tokio::join!(run(&client, ["x", "y"]), run(&other, ["y", "x"]));
    let (winner, victim) = if one.cause.is_none() { (one, two) } else { (two, one) };
    assert_eq!((winner.state, victim.state), (SagaState::Completed, SagaState::Compensated));
    assert!(victim.cause.as_ref().is_some_and(|it| it.starts_with("deadlock")), "{victim:?}");
}

async fn lost_lock_fails_the_attempt_and_is_acquired_again(
    _: &VirtualRuntime,
    [client, other]: [Client; 2],
) {
    let run = start(&client.saga("s", [SagaStep::new("a").locks(["x"])])).await;
    let first = next(&run).await;
    assert_eq!(run.next().await.expect_err("in progress").kind(), ErrorKind::InvalidInput);
    other.force_release("x", &ForceReleaseOptions::default()).await.expect("force release");
    first.leases().lost().await;
    assert!(!first.report(Err("interrupted".into())).await.expect("report"));
    first.leases().release().await;

    let second = next(&run).await;
    assert!(second.locks()[0].fencing_token().unwrap() > first.locks()[0].fencing_token().unwrap());
    assert!(run.status().last_error.is_some_and(|it| it.contains("\"x\" was lost")));
    drop(second);
    assert_eq!(next(&run).await.attempt(), 3);
    assert!(run.status().last_error.is_some_and(|it| it.contains("abandoned")));
}

async fn paused_run_cannot_write_after_a_takeover(runtime: &VirtualRuntime, clients: [Client; 2]) {
    let step = SagaStep::new("a").retry(SagaRetry::attempts(1));
    let [one, other] = clients.map(|client| client.saga("s", [step.clone()]));
    let stale = start(&one).await;
    let task = next(&stale).await;
    assert!(other.resume("1").await.expect("resume").is_none(), "the saga is being run");
    // The report has passed its check of the leases, and is then delayed.
    let mut report = Box::pin(task.report(Ok(None)));
    assert!(poll_at_most(report.as_mut(), 1).await.is_none());
    runtime.pause(seconds(40));
    let run = other.resume("1").await.expect("resume").expect("the lease has expired");
    assert_eq!(report.await.expect_err("taken over").kind(), ErrorKind::Lost);
    assert_eq!(stale.next().await.expect_err("taken over").kind(), ErrorKind::Lost);
    let (calls, status) = finish(run).await;
    assert_eq!(calls, ["-a"], "the only attempt was used, and may have taken effect");
    assert_eq!(status.state, SagaState::Compensated);
}

/// A write can take effect although its caller never learns of it.
async fn cancelled_report_is_not_overwritten(runtime: &VirtualRuntime, _: [Client; 2]) {
    // This store applies a write before it delays the response.
    let client = client_for(runtime, &Arc::new(InstrumentedStore::new(runtime)));
    let saga = client.saga("s", [SagaStep::new("a").retry(SagaRetry::attempts(1))]);
    let mut unnoticed = 0;
    for polls in 1..8 {
        let id = polls.to_string();
        let run = saga.start(&id, None).await.expect("start");
        let task = next(&run).await;
        let noticed = poll_at_most(task.report(Ok(None)), polls).await;
        drop(task);
        sleep(runtime, seconds(1)).await;
        let stored = saga.status(&id).await.expect("read").expect("the saga exists").state;
        let applied = stored == SagaState::Completed;
        unnoticed += u32::from(applied && noticed.is_none());
        let expected = if applied { SagaState::Completed } else { SagaState::Compensated };
        assert_eq!(finish(run).await.1.state, expected);
    }
    assert!(unnoticed > 0, "no report was cancelled after its write");
}

async fn action_that_returns_late_is_compensated_and_not_repeated(
    _: &VirtualRuntime,
    [client, _]: [Client; 2],
) {
    let run = start(&client.saga("s", [SagaStep::new("a").timeout(seconds(1))])).await;
    let action = next(&run).await;
    action.leases().lost().await;
    assert!(!action.report(Ok(None)).await.expect("report"));
    drop(action);
    let (calls, status) = finish(run).await;
    assert_eq!(calls, ["-a"]);
    assert_eq!(status.cause.as_deref(), Some("timed out after 1s, and returned afterwards"));
}

async fn client_does_not_recover_a_saga_whose_action_it_still_runs(
    runtime: &VirtualRuntime,
    [client, _]: [Client; 2],
) {
    let saga = client.saga("s", [SagaStep::new("a").retry(SagaRetry::attempts(1))]);
    let run = start(&saga).await;
    let action = next(&run).await;
    runtime.pause(seconds(40));
    assert!(!run.lease().is_held());
    assert_eq!(saga.recover(async |_| Ok(None)).await.expect("recover"), []);

    let began = runtime.now();
    let end_action = async {
        sleep(runtime, seconds(100)).await;
        drop((action, run));
    };
    let start_again = async {
        let run = start(&saga).await;
        assert!(runtime.now().since(began) >= seconds(100), "the action is still running");
        finish(run).await.0
    };
    assert_eq!(tokio::join!(end_action, start_again).1, ["-a"]);
}

async fn undecodable_saga_uses_no_attempt_and_blocks_no_other(
    runtime: &VirtualRuntime,
    [client, _]: [Client; 2],
) {
    let saga = client.saga("s", [SagaStep::new("a").retry(SagaRetry::attempts(1))]);
    for id in ["1", "2"] {
        saga.start(id, None).await.expect("start").release().await;
    }
    let handler = async |task: &SagaTask| match task.saga_id() {
        "1" => Err(SagaFailure::undecodable("no currency")),
        _ => Ok(None),
    };
    let recovered = saga.recover(handler).await.expect("recover");
    assert_eq!(recovered, [saga.status("2").await.expect("read").expect("it exists")]);
    assert_eq!(recovered[0].state, SagaState::Completed);

    let error = start(&saga).await.drive(handler).await.expect_err("it cannot be decoded");
    assert!(error.message().contains("no currency"), "{error}");
    sleep(runtime, seconds(1)).await;
    let (calls, status) = finish(start(&saga).await).await;
    assert_eq!((calls, status.state), (vec!["a".to_owned()], SagaState::Completed));
}

async fn absent_and_empty_values_stay_distinct(_: &VirtualRuntime, [client, other]: [Client; 2]) {
    let results = [("a", None), ("b", Some(vec![])), ("c", Some(vec![1]))];
    let results = results.map(|(step, result)| (step.to_owned(), result));
    let saga = client.saga("s", ["a", "b", "c"].map(SagaStep::new));
    let run = start(&saga).await.drive(async |task| Ok(results[task.results().count()].1.clone()));
    let _ = run.await.expect("drive");
    let stored = other.saga("s", []).status("1").await.expect("read").expect("it exists");
    assert_eq!((stored.input, stored.results), (None, results.into()));
    saga.start("1", Some(b"")).await.expect_err("another input");
}

async fn step_cannot_take_its_own_locks(_: &VirtualRuntime, [client, _]: [Client; 2]) {
    let saga = client.saga("s", [SagaStep::new("a").locks(["x"]), SagaStep::new("b")]);
    let status = start(&saga).await.drive(async |_| {
        let errors = [
            client.lock("x").await.map(drop),
            client.lock("x").try_acquire().await.map(drop),
            client.multi_lock(["y", "x"].map(|name| client.lock(name))).acquire().await.map(drop),
            saga.start("1", None).await.map(drop),
        ];
        assert_eq!(errors.map(|it| it.map_err(|it| it.kind())), [Err(ErrorKind::Deadlock); 4]);
        client.lock("y").await?.release().await;
        Ok(None)
    });
    assert_eq!(status.await.expect("drive").state, SagaState::Completed);
}

async fn stored_errors_have_no_credentials(_: &VirtualRuntime, [client, _]: [Client; 2]) {
    let run = start(&client.saga("s", [SagaStep::new("a").without_compensation()])).await;
    let status = run.drive(async |_| Err("cannot reach mysql://app:hunter2@db".into())).await;
    assert_eq!(status.expect("drive").cause.as_deref(), Some("cannot reach mysql://***@db"));
}

async fn start_is_idempotent_until_the_retention_ends(
    runtime: &VirtualRuntime,
    [client, _]: [Client; 2],
) {
    let saga = client.saga("s", [SagaStep::new("a")]).retention(seconds(60));
    let key = next(&start(&saga).await).await.idempotency_key();
    sleep(runtime, seconds(600)).await;
    assert_eq!(saga.unfinished().await.expect("list"), ["1"], "it does not expire");
    let changed = client.saga("s", [SagaStep::new("b")]);
    assert!(changed.unfinished().await.expect("list").is_empty());
    let error = changed.start("1", None).await.expect_err("other steps");
    assert!(error.message().contains("[\"a\"]"), "{error}");

    let run = async || finish(start(&saga).await).await;
    let ((first, status), (second, same)) = tokio::join!(run(), run());
    assert_eq!((first.len() + second.len(), status.state), (1, SagaState::Completed));
    assert_eq!(status, same);
    let error = saga.start("1", Some(b"other")).await.expect_err("another input");
    assert!(error.message().contains("another input"), "{error}");
    let _ = finish(saga.start("2", Some(br#"{"a":[30.0],"b":1}"#)).await.expect("start")).await;
    let _ =
        finish(saga.start("2", Some(br#"{"b": 1, "a": [30]}"#)).await.expect("equal JSON")).await;
    saga.start("2", Some(br#"{"a":[31],"b":1}"#)).await.expect_err("other JSON");
    sleep(runtime, seconds(61)).await;
    assert_eq!(saga.status("1").await.expect("read"), None);
    assert_ne!(next(&start(&saga).await).await.idempotency_key(), key);
}

async fn largest_saga_can_still_record_its_failure(_: &VirtualRuntime, [client, _]: [Client; 2]) {
    let saga = client.saga("s", [SagaStep::new("a".repeat(16_000))]);
    let input = vec![0; Saga::MAX_DATA];
    let run = saga.start("errors", Some(&input)).await.expect("start");
    let status = run.drive(async |_| Err(("\0".repeat(1023) + "é").into())).await.expect("drive");
    assert_eq!((status.state, status.cause), (SagaState::Failed, Some("\0".repeat(1023))));

    let run = saga.start("result", Some(&input)).await.expect("start");
    let status = run.drive(async |_| Ok(Some(vec![0]))).await.expect("drive");
    assert_eq!(status.state, SagaState::Compensated);
    assert!(status.cause.is_some_and(|it| it.contains("32769 bytes")));
}

async fn listing_marks_failed_and_abandoned_sagas(
    runtime: &VirtualRuntime,
    [client, other]: [Client; 2],
) {
    let saga = |name| client.saga(name, [SagaStep::new("a")]);
    let before = runtime.timestamp().wall();
    start(&saga("abandoned")).await.release().await;
    let _ = finish(start(&saga("completed")).await).await;
    let failing = start(&saga("failed")).await.drive(async |_| Err(SagaFailure::permanent("no")));
    let _ = failing.await.expect("drive");
    let _run = saga("running").start("1/x", None).await.expect("start");

    let sagas = other.list_sagas("").await.expect("list");
    let found: Vec<_> = sagas
        .iter()
        .map(|saga| (&*saga.name, saga.is_abandoned, saga.needs_attention(), saga.is_settled()))
        .collect();
    let expected = [
        ("abandoned", true, true, false),
        ("completed", false, false, true),
        ("failed", false, true, false),
        ("running", false, false, false),
    ];
    assert_eq!(found, expected);
    assert!((before..=runtime.timestamp().wall()).contains(&sagas[3].started_at));
    let running = other.list_sagas("running/").await.expect("list");
    assert_eq!(running.iter().map(|saga| &saga.status.id).collect::<Vec<_>>(), ["1/x"]);
}

async fn invalid_input_is_named(_: &VirtualRuntime, [client, _]: [Client; 2]) {
    let (step, saga) = (|| SagaStep::new("a"), |step| client.saga("s", [step]));
    let slow = SagaRetry::ACTION.initial_delay(seconds(11));
    for (saga, id, input, expected) in [
        (client.saga("a/b", [step()]), "1", 0, "\"a/b\""),
        (client.saga("s", []), "1", 0, "0 steps"),
        (client.saga("s", [step(), step()]), "1", 0, "the name \"a\""),
        (saga(step()), "", 0, "the id is \"\""),
        (saga(step()), "1", Saga::MAX_DATA + 1, "32769 bytes"),
        (saga(step()).retention(seconds(1)), "1", 0, "retention is 1s"),
        (saga(step().timeout(Duration::ZERO)), "1", 0, "\"a\": timeout is 0ns"),
        (saga(step().lock_wait(Duration::MAX)), "1", 0, "lock_wait is"),
        (saga(step().retry(SagaRetry::attempts(0))), "1", 0, "retry.max_attempts is 0"),
        (saga(step().compensation_retry(slow)), "1", 0, "compensation_retry.initial_delay"),
        (saga(step().locks(["leasehold:x"])), "1", 0, "\"leasehold:x\""),
        (saga(step().locks(vec!["x"; 1001])), "1", 0, "1001 locks"),
        (saga(step().locks(vec!["x".repeat(1000); 17])), "1", 0, "16 KiB"),
    ] {
        let error = saga.start(id, Some(&vec![0; input])).await.expect_err(expected);
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().contains(expected), "{error}");
    }
    let error = saga(step()).resume("1").await.expect_err("no saga was started");
    assert!(error.message().contains("\"1\" does not exist"), "{error}");
    let error = saga(step()).with_locks("b", ["x"]).expect_err("no such step");
    assert!(error.message().contains("no step \"b\""), "{error}");
}
