//! `jobs`, `sagas`, `cron --status` and `cron --retire`. The core's tests cover what the states mean.

use std::time::Duration;

use leasehold::block_on;
use leasehold::recipes::{SagaFailure, SagaStep, Schedule, Tick};
use serde_json::Value;

use crate::support::{Fixture, ProcessOutput};

/// Starts a run of job `name`, whose next tick will be overdue after a second.
pub(crate) fn start_run(fixture: &Fixture, name: &str) -> Tick {
    let schedule = Schedule::every(Duration::from_millis(10)).unwrap();
    let job = fixture.client().scheduled(name, schedule).grace(Duration::from_secs(1));
    block_on(job.next_tick()).unwrap().unwrap()
}

/// Leaves the sagas `order/done`, `order/failed` and `order/left`, which is abandoned.
pub(crate) fn add_sagas(fixture: &Fixture) {
    let client = fixture.client();
    let saga = client.saga("order", [SagaStep::new("charge")]);
    let start = |id| block_on(saga.start(id, Some(b"secret"))).unwrap();
    let _ = block_on(start("done").drive(async |_| Ok(None))).unwrap();
    let _ =
        block_on(start("failed").drive(async |_| Err(SagaFailure::permanent("no\nway")))).unwrap();
    block_on(start("left").release());
    // A slow release continues in the background.
    assert!(block_on(client.close(Duration::from_secs(60))));
}

fn json(output: &ProcessOutput) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

fn rows(output: &ProcessOutput) -> Vec<Vec<&str>> {
    let cells = |line| str::split(line, "  ").map(str::trim).filter(|it| !it.is_empty()).collect();
    output.stdout_text().lines().skip(1).map(cells).collect()
}

#[test]
fn a_failure_is_reported_until_a_later_run_succeeds() {
    let fixture = Fixture::new();
    let status = || fixture.run(["cron", "a job", "--status"]);
    assert_eq!((status().code(), &json(&status())["last_run"]), (Some(0), &Value::Null));
    let failed = start_run(&fixture, "a job");
    block_on(failed.report(Some("OSError")));
    block_on(failed.lease().release());

    let running = start_run(&fixture, "a job");
    assert_eq!(status().code(), Some(1));
    let job = &json(&fixture.run(["jobs", "--json"]))["jobs"][0];
    assert_eq!(job["last_run"]["status"], "running");
    assert_eq!(job["last_finished_run"]["error"], "OSError");
    let table = fixture.run(["jobs"]);
    let row = &rows(&table)[0];
    assert!(row[1].starts_with("running"), "{row:?}");
    assert_eq!([row[0], row[3], row[6], row[7]], ["\"a job\"", "failed", "every 10ms", "OSError"]);

    block_on(running.report(None));
    assert_eq!(status().code(), Some(0));
}

#[test]
fn a_retired_job_is_no_longer_listed() {
    let fixture = Fixture::new();
    for name in ["new", "old"] {
        block_on(start_run(&fixture, name).lease().release());
    }
    let retire = || fixture.run(["cron", "old", "--retire"]).code();
    assert_eq!([retire(), retire()], [Some(0), Some(1)]);
    assert_eq!(rows(&fixture.run(["jobs"])).len(), 1);
    assert!(fixture.run(["jobs", "old"]).stderr.contains("no jobs were found in sqlite:"));
}

#[test]
fn sagas_are_listed_without_their_data() {
    let fixture = Fixture::new();
    add_sagas(&fixture);
    let table = fixture.run(["sagas"]);
    let found: Vec<_> = rows(&table).iter().map(|row| [row[1], row[2], row[5]]).collect();
    assert_eq!(found, [["failed", "failed", r#""no\nway""#], ["left", "abandoned", "-"]]);

    let all = fixture.run(["sagas", "--all", "--json"]);
    assert_eq!(json(&all)["sagas"][0]["state"], "completed");
    assert!(!all.stdout_text().contains("secret"));
    assert_eq!(rows(&fixture.run(["sagas", "order/l"])).len(), 1);
}

#[test]
fn listing_creates_no_database() {
    let fixture = Fixture::new();
    for command in ["jobs", "sagas"] {
        let output = fixture.run([command, "--json"]);
        assert_eq!(output.stdout_text(), format!(r#"{{"{command}":[]}}"#));
    }
    assert!(!fixture.path("locks.db").exists());
}

#[test]
fn a_store_without_entries_is_rejected_with_the_reason() {
    let fixture = Fixture::new();
    for command in ["jobs", "sagas"] {
        let output =
            fixture.run([command, "--store", "redlock://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"]);
        assert_eq!(output.code(), Some(64), "{output:?}");
        assert!(output.stderr.contains(&format!("cannot keep {command}")), "{output:?}");
    }
}
