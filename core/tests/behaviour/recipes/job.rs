//! Scheduled jobs on each store.

use std::path::Path;
use std::time::Duration;

use leasehold::recipes::{JobStatus, Schedule};
use leasehold_testkit::cases;
use leasehold_testkit::tempdir;

use crate::Case;
use crate::fixture::Fixture;

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Kv]:
        last_run_follows_the_lease;
    [Kv, Listing]:
        jobs_are_listed_by_prefix;
    [Kv, Processes]:
        skewed_processes_run_each_tick_once_despite_a_kill;
];

async fn last_run_follows_the_lease(fixture: &Fixture<'_>) {
    let [client, other, _] = &fixture.clients;
    let job = client.scheduled("job", Schedule::every(Duration::from_millis(20)).unwrap());
    let last_run = async || other.last_run("job").await.unwrap();
    assert_eq!(last_run().await, None);

    let tick = job.next_tick().await.unwrap().unwrap();
    let run = last_run().await.unwrap();
    assert_eq!((run.status, run.scheduled_at), (JobStatus::Running, tick.scheduled_at()));
    tick.lease().release().await;
    fixture.await_free("job").await;
    assert_eq!(last_run().await.unwrap().status, JobStatus::Abandoned);

    let next = job.next_tick().await.unwrap().unwrap();
    // A late report must not be attributed to the next run.
    tick.report(None).await;
    next.report(Some(&"€".repeat(30_000))).await;
    next.report(None).await;
    let run = last_run().await.unwrap();
    assert_eq!((run.status, run.error), (JobStatus::Failed, Some("€".repeat(85))));
    assert!(run.finished_at.is_some());
}

async fn jobs_are_listed_by_prefix(fixture: &Fixture<'_>) {
    let [client, other, _] = &fixture.clients;
    client.count_down_latch("job:latch", 2).count_down(1).await.unwrap();
    let mut ticks = Vec::new();
    for name in ["job:b", "job:a", "other"] {
        let job = client.scheduled(name, Schedule::every(Duration::from_millis(20)).unwrap());
        ticks.push(job.next_tick().await.unwrap().unwrap());
    }
    ticks[0].lease().release().await;
    fixture.await_free("job:b").await;

    let jobs = other.list_jobs("job:").await.unwrap();
    let found: Vec<_> =
        jobs.iter().map(|job| (job.name.as_str(), job.last_run.as_ref().unwrap().status)).collect();
    assert_eq!(found, [("job:a", JobStatus::Running), ("job:b", JobStatus::Abandoned)]);
    assert_eq!(jobs[0].schedule.as_deref(), Some("every 20ms"));
}

async fn skewed_processes_run_each_tick_once_despite_a_kill(fixture: &Fixture<'_>) {
    let dir = tempdir("job").unwrap();
    let log = dir.path().join("log");
    std::fs::write(&log, "").unwrap();
    // Two clocks race for each tick, and the third reaches it long after its run has ended.
    let mut nodes = ["0", "1", "-350"]
        .map(|skew| fixture.spawn_participant(&["job", "job", skew, log.to_str().unwrap(), "20"]));
    await_starts(&log, 21).await;
    let hung = fixture.clients[0].last_run("job").await.unwrap().unwrap();
    assert_eq!(hung.status, JobStatus::Running);
    // Later ticks become due during this time, and must not start.
    tokio::time::sleep(Duration::from_millis(600)).await;
    assert_eq!(await_starts(&log, 21).await.len(), 41);
    nodes.iter_mut().find(|node| node.id() == hung.client_info.pid).unwrap().kill();

    let lines = await_starts(&log, 41).await;
    let hung_us = leasehold::raw::sys::wall_time::to_micros(hung.scheduled_at);
    let first = hung_us - 20 * 100_000;
    let expected: Vec<String> = (0..40)
        .flat_map(|index| ["start", "end"].map(|it| format!("{it} {}", first + index * 100_000)))
        .filter(|line| *line != format!("end {hung_us}"))
        .collect();
    assert_eq!(lines[..expected.len()], expected);
}

/// Returns the log's lines once `count` runs have started. It polls, because any process may write.
async fn await_starts(log: &Path, count: usize) -> Vec<String> {
    loop {
        let text = std::fs::read_to_string(log).unwrap();
        if text.matches("start").count() >= count {
            return text.lines().map(str::to_owned).collect();
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
