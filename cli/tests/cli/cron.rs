//! `leasehold cron`.

use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Fixture, pause};

/// Polls until the last run has `status`. The command has no way to wait for it.
fn await_status(fixture: &Fixture, status: &str) -> Value {
    for _ in 0..1000 {
        let output = fixture.run(["cron", "job", "--status"]);
        let json: Value = serde_json::from_str(output.stdout_text()).expect("the output is JSON");
        if json["last_run"]["status"] == status {
            return json["last_run"].clone();
        }
        pause(Duration::from_millis(20));
    }
    panic!("no run had the status {status}");
}

#[test]
fn a_failing_job_runs_at_each_tick_until_sigterm() {
    let fixture = Fixture::new();
    let script = "echo $LEASEHOLD_TICK; exit 3";
    let mut cron =
        fixture.start(["cron", "job", "* * * * * *", "--missed", "all", "--", "sh", "-c", script]);
    let [first, second] =
        [(); 2].map(|()| humantime::parse_rfc3339(cron.read_line().trim()).unwrap());
    assert_eq!(second.duration_since(first).unwrap(), Duration::from_secs(1));
    assert_eq!(await_status(&fixture, "failed")["error"], "exit status: 3");
    cron.send(Signal::TERM);
    let output = cron.finish();
    assert!(matches!(output.code(), Some(143 | 3)), "{output:?}");
}

#[test]
fn sigterm_during_a_job_is_forwarded_and_ends_the_schedule() {
    let fixture = Fixture::new();
    let script = "trap 'exit 0' TERM; echo started; while :; do sleep 0.1; done";
    let mut cron = fixture.start(["cron", "job", "--every", "50ms", "--", "sh", "-c", script]);
    assert_eq!(cron.read_line().trim(), "started");
    await_status(&fixture, "running");
    cron.send(Signal::TERM);
    let output = cron.finish();
    assert_eq!((output.code(), output.stdout_text()), (Some(0), ""), "{output:?}");
    await_status(&fixture, "succeeded");
}

#[test]
fn a_job_is_terminated_at_its_maximum_run_time() {
    let fixture = Fixture::new();
    // The status shows the timeout until the next tick.
    let options = ["--every", "3s", "--grace", "1s", "--max-run-time", "1s"];
    let cron = fixture.start([&["cron", "job"], &options[..], &["--", "sleep", "600"]].concat());
    await_status(&fixture, "timed_out");
    cron.send(Signal::TERM);
    cron.finish();
}

#[test]
fn a_job_that_cannot_start_exits() {
    let fixture = Fixture::new();
    let output = fixture.run(["cron", "job", "--every", "50ms", "--", "/no/such/program"]);
    assert_eq!(output.code(), Some(127), "{output:?}");
    await_status(&fixture, "failed");
    for options in [&["61 * * * *"][..], &[], &["@daily", "--every", "1s"]] {
        let output = fixture.run([&["cron", "job"], options, &["--", "true"]].concat());
        assert_eq!(output.code(), Some(64), "{output:?}");
    }
}
