//! Sagas on each store. Their timeouts, retries and locks are tested in `saga_virtual`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold::Client;
use leasehold::recipes::{Saga, SagaFailure, SagaRetry, SagaState, SagaStep, SagaTask};
use leasehold_testkit::cases;
use leasehold_testkit::tempdir;

use crate::Case;
use crate::fixture::{Fixture, wait_for_line};

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Kv, Listing]:
        failed_saga_is_visible_and_can_be_retried;
    [Kv]:
        timed_out_attempt_is_followed_by_compensation;
    [Kv, Processes]:
        no_client_of_the_process_resumes_a_saga_whose_action_still_runs;
    [Kv, Listing, Processes]:
        killed_saga_is_finished_by_another_process;
];

/// Returns `a` for the action of step `a`, and `-a` for its compensation.
pub(crate) fn label(task: &SagaTask) -> String {
    format!("{}{}", if task.is_compensation() { "-" } else { "" }, task.step())
}

fn order(client: &Client) -> Saga {
    let step = |name| SagaStep::new(name).compensation_retry(SagaRetry::attempts(2));
    client.saga("order", ["a", "b", "c"].map(step))
}

async fn failed_saga_is_visible_and_can_be_retried(fixture: &Fixture<'_>) {
    let saga = order(&fixture.clients[0]).with_locks("a", ["stock"]).expect("the step exists");
    let run = saga.start("1/x", Some(b"\xff\n\0")).await.expect("start");
    let status = run.drive(async |task| match &*label(task) {
        "c" => Err(SagaFailure::permanent("declined")),
        "-b" => Err("refund refused".into()),
        _ => Ok(Some(b"\n\xfe".to_vec())),
    });
    let status = status.await.expect("drive");
    assert_eq!((status.state, status.step.as_deref()), (SagaState::Failed, Some("b")));
    assert_eq!((status.attempts, status.last_error.as_deref()), (2, Some("refund refused")));
    assert_eq!(status.failed_step.as_deref(), Some("c"));
    assert_eq!(status.cause.as_deref(), Some("declined"));
    fixture.await_free("stock").await;

    let (client, mut calls) = (&fixture.clients[1], Vec::new());
    assert_eq!(client.saga("order", []).list().await.expect("list"), [status]);
    assert_eq!(client.saga("ord", []).list().await.expect("list"), []);
    assert!(order(client).unfinished().await.expect("list").is_empty());
    let run = order(client).retry("1/x").await.expect("retry");
    let status = run.drive(async |task| {
        assert_eq!(
            (task.input(), task.result("b")),
            (Some(&b"\xff\n\0"[..]), Some(&b"\n\xfe"[..]))
        );
        assert_eq!(task.locks()[0].name().as_str(), "stock");
        calls.push(label(task));
        Ok(None)
    });
    let status = status.await.expect("drive");
    assert_eq!(status.state, SagaState::Compensated);
    assert_eq!(calls, ["-b", "-a"]);
    assert_eq!(saga.status("1/x").await.expect("read"), Some(status));

    async fn unexpected(task: &SagaTask) -> Result<Option<Vec<u8>>, SagaFailure> {
        panic!("{task:?} belongs to a finished saga")
    }
    let recovery = tokio::spawn(async move { saga.recover(unexpected).await });
    assert_eq!(recovery.await.expect("join").expect("recover"), []);
}

async fn timed_out_attempt_is_followed_by_compensation(fixture: &Fixture<'_>) {
    let step = SagaStep::new("a").retry(SagaRetry::attempts(1));
    let hasty = fixture.clients[0].saga("slow", [step.clone().timeout(Duration::from_millis(200))]);
    let run = hasty.start("1", None).await.expect("start");
    let action = run.next().await.expect("next").expect("the action is due");
    action.leases().lost().await;
    assert!(!action.report(Ok(None)).await.expect("report"));
    let token = action.fencing_token().expect("the store has tokens");
    drop((action, run));

    // The compensation has the default timeout, so that it succeeds on a busy machine.
    let run = fixture.clients[0].saga("slow", [step]).start("1", None).await.expect("continue");
    let status = run.drive(async move |task| {
        assert!(task.is_compensation() && task.fencing_token()? > token);
        Ok(None)
    });
    let status = tokio::spawn(status).await.expect("join").expect("drive");
    assert_eq!(status.state, SagaState::Compensated);
}

async fn no_client_of_the_process_resumes_a_saga_whose_action_still_runs(fixture: &Fixture<'_>) {
    let [one, other] = [0, 1].map(|index| order(&fixture.clients[index]));
    let run = one.start("1", None).await.expect("start");
    let action = run.next().await.expect("next").expect("the action is due");
    // This stands for the loss of the leases.
    action.leases().release().await;
    run.lease().release().await;
    assert!(other.resume("1").await.expect("resume").is_none());
    drop((action, run));
    other.start("1", None).await.expect("continue").release().await;
}

/// One process per saga is killed, during or after each action and each compensation in turn.
async fn killed_saga_is_finished_by_another_process(fixture: &Fixture<'_>) {
    const COMPLETED: &[&str] = &["a", "b", "c"];
    const COMPENSATED: &[&str] = &["a", "b", "c", "-c", "-b", "-a"];
    let dir = tempdir("saga").expect("create a directory");
    let mut sagas = BTreeMap::new();
    for (fail, tasks, stops) in [("none", COMPLETED, 0), ("c", COMPENSATED, 2)] {
        for (task, when) in tasks[stops..].iter().flat_map(|it| [(it, "during"), (it, "after")]) {
            let (stop, id) = (format!("{when}:{task}"), format!("{fail}-{when}-{task}"));
            let log = dir.path().join(&id);
            let arguments = ["saga", &id, &stop, fail, log.to_str().expect("UTF-8")];
            let (mut process, _) =
                wait_for_line(fixture.spawn_participant(&arguments), "stopped").await;
            process.kill();
            // Only a task that was killed before its report runs twice.
            let times = |it: &&str| 1 + usize::from(it == task && when == "during");
            let expected: Vec<_> = tasks.iter().flat_map(|it| vec![*it; times(it)]).collect();
            sagas.insert(id, (expected, std::fs::read_to_string(log).expect("read the log")));
        }
    }

    let saga = order(&fixture.clients[0]);
    // This polls, as an application would, until the leases of the killed processes have expired.
    while !saga.unfinished().await.expect("list").is_empty() {
        let recovery = saga.recover(async |task| {
            let (id, label) = (task.saga_id(), label(task));
            assert_eq!(task.input(), Some(id.as_bytes()));
            assert!(task.results().all(|(step, result)| Some(step.as_bytes()) == result));
            let held: BTreeSet<_> = task.locks().iter().map(|it| it.name().as_str()).collect();
            let steps = COMPLETED.iter().filter(|step| **step <= task.step());
            assert!(steps.map(|step| format!("{id}:{step}")).eq(held), "{id}: {task:?}");
            let (_, log) = sagas.get_mut(id).expect("a known saga");
            log.push_str(&format!("{label} {}\n", task.idempotency_key()));
            if label == "c" && id.starts_with("c-") {
                Err(SagaFailure::permanent("declined"))
            } else {
                Ok(Some(label.into_bytes()))
            }
        });
        recovery.await.expect("recover");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    let mut all_keys = BTreeSet::new();
    for (id, (expected, log)) in &sagas {
        let state = saga.status(id).await.expect("read").expect("the saga exists").state;
        let failed = id.starts_with("c-");
        assert_eq!(state, if failed { SagaState::Compensated } else { SagaState::Completed });
        let mut lines: Vec<_> = log.lines().filter_map(|line| line.split_once(' ')).collect();
        assert_eq!(&lines.iter().map(|(task, _)| *task).collect::<Vec<_>>(), expected, "{id}");
        lines.dedup();
        assert_eq!(lines.len(), if failed { 6 } else { 3 }, "a repeated task has the same key");
        assert!(lines.iter().all(|(_, key)| all_keys.insert(*key)), "other tasks have other keys");
    }
}
