//! Scheduled jobs on each store.

use std::path::Path;
use std::time::Duration;

use leasehold::recipes::{JobStatus, Schedule};
use leasehold::{Client, block_on};
use leasehold_testkit::proxy::{Action, Direction, Proxy};
use leasehold_testkit::server::{RedisSetup, ServerKind, on_redis};
use leasehold_testkit::tempdir;
use libtest_mimic::{Completion, Failed};

use super::fixture::Fixture;
use super::{Case, cases};

pub(crate) const CASES: &[Case] = cases![
    single_process:
        last_run_follows_the_lease;
    multi_process:
        skewed_processes_run_each_tick_once_despite_a_kill;
];

async fn last_run_follows_the_lease(fixture: Fixture) {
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
    assert_eq!((run.status, run.error), (JobStatus::Failed, Some("€".repeat(341))));
    assert!(run.finished_at.is_some());
}

async fn skewed_processes_run_each_tick_once_despite_a_kill(fixture: Fixture) {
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
    let hung_us = leasehold::internal::to_micros(hung.scheduled_at);
    let first = hung_us - 20 * 100_000;
    let expected: Vec<String> = (0..40)
        .flat_map(|index| ["start", "end"].map(|it| format!("{it} {}", first + index * 100_000)))
        .filter(|line| *line != format!("end {hung_us}"))
        .collect();
    assert_eq!(lines[..expected.len()], expected);
}

/// A process must recognize its own claim, or no process would run the tick.
pub(crate) fn lost_response() -> Result<Completion, Failed> {
    on_redis(&RedisSetup::new(ServerKind::Redis), |server| {
        let proxy = Proxy::start(server.address());
        let client = Client::connect(&proxy.url(&server.url())).unwrap();
        let job = client.scheduled("job", Schedule::cron("@yearly").unwrap());
        // Loads the script, so that the dropped response is that of a successful write.
        block_on(client.count_down_latch("latch", 1).count_down(1)).unwrap();
        let trigger = proxy.add_trigger(Direction::ToServer, "after_us", Action::DropReply, 1);
        assert!(block_on(job.try_tick()).unwrap().is_some());
        assert_eq!(proxy.stats().fired(trigger), 1);
    })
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
