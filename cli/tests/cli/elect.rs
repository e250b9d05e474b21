//! `elect`: running a program on the leader, and observing an election.

use leasehold::ForceReleaseOptions;
use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Fixture, TestProcess};

const WAIT_FOR_INPUT: &str = "echo $LEASEHOLD_FENCING_TOKEN; read x";
/// Prints the fencing token and waits for input, surviving signals. A child reads the input, because
/// the shell can miss a trap while it enters `read`, but not `wait`.
const SURVIVE_SIGNALS: &str = r#"
    exec 3<&0
    trap 'echo received' HUP QUIT TERM INT
    (trap '' TERM INT; echo $LEASEHOLD_FENCING_TOKEN; read x <&3) &
    until wait; do :; done"#;

fn elect(fixture: &Fixture, options: &[&str], script: &str) -> TestProcess {
    let tail = ["--", "sh", "-c", script];
    fixture.start(["elect", "x"].iter().chain(options).chain(&tail))
}

/// Reads and parses the observer's next line.
fn next_event(observer: &mut TestProcess) -> Value {
    let line = observer.read_line();
    serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line:?}: {error}"))
}

fn force_release(fixture: &Fixture) {
    let options = ForceReleaseOptions::because("a test");
    leasehold::block_on(fixture.client().force_release("x", &options)).unwrap();
}

#[test]
fn leader_runs_program_and_returns_its_status() {
    let fixture = Fixture::new();
    let mut observer = fixture.start(["elect", "x", "--observe"]);
    assert_eq!(next_event(&mut observer)["leader"], Value::Null);
    let mut first = elect(
        &fixture,
        &["--value", "here", "--note", "n"],
        "echo $LEASEHOLD_FENCING_TOKEN; read x; exit 9",
    );
    let token: u64 = first.read_line().parse().unwrap();
    let event = next_event(&mut observer);
    let leader = &event["leader"];
    assert_eq!(
        (&event["name"], &leader["fencing_token"]),
        (&Value::from("x"), &Value::from(token))
    );
    assert_eq!(
        (&leader["value"], &leader["client"]["note"]),
        (&Value::from("here"), &Value::from("n"))
    );
    assert_eq!(
        (&leader["value_hex"], &leader["client"]["language"]),
        (&Value::Null, &Value::from("cli"))
    );
    let mut second = elect(&fixture, &["--ttl", "1h"], WAIT_FOR_INPUT);
    fixture.wait_for_waiters("x", 1);
    first.write_line("");
    assert_eq!(first.finish().code(), Some(9));
    let next: u64 = second.read_line().parse().unwrap();
    assert!(next > token, "{next} after {token}");
    // The observer may or may not see the interval without a leader.
    let mut event = next_event(&mut observer);
    if event["leader"].is_null() {
        event = next_event(&mut observer);
    }
    assert_eq!(event["leader"]["fencing_token"], Value::from(next));
    second.write_line("");
    assert_eq!(second.finish().code(), Some(0));
    // The resignation must be reported promptly: the test times out long before the lease expires.
    assert_eq!(next_event(&mut observer)["leader"], Value::Null);
    observer.send(Signal::INT);
    assert_eq!(observer.finish().code(), Some(130));
}

#[test]
fn campaigns_again_after_losing_leadership() {
    let fixture = Fixture::new();
    let mut process = elect(&fixture, &["--ttl", "3s"], WAIT_FOR_INPUT);
    let first: u64 = process.read_line().parse().unwrap();
    force_release(&fixture);
    let second: u64 = process.read_line().parse().unwrap();
    assert!(second > first, "{second} after {first}");
    process.write_line("");
    let output = process.finish();
    assert_eq!(output.code(), Some(0), "{output:?}");
    assert!(
        output.stderr.contains("revoked"),
        "stderr should explain why the first run ended: {output:?}"
    );
    assert!(fixture.is_free("x"));
}

#[test]
fn program_that_exits_by_itself_is_not_restarted() {
    let fixture = Fixture::new();
    let mut process = elect(&fixture, &[], WAIT_FOR_INPUT);
    assert_ne!(process.read_line(), "");
    force_release(&fixture);
    process.write_line("");
    assert_eq!(process.read_line(), "", "the program should not be restarted");
    assert_eq!(process.finish().code(), Some(70));
}

#[test]
fn candidate_survives_store_outage() {
    let fixture = Fixture::new();
    let mut first = elect(&fixture, &["--ttl", "5m"], WAIT_FOR_INPUT);
    first.read_line();
    let mut command = std::process::Command::new("sh");
    command.args(["-c", r#"exec "$LEASEHOLD" -v elect x -- echo leads 2>&1"#]);
    fixture.configure(&mut command);
    let mut standby = TestProcess::start(command);
    fixture.wait_for_waiters("x", 1);
    let blocker = rusqlite::Connection::open(fixture.path("locks.db")).unwrap();
    blocker.execute_batch("BEGIN IMMEDIATE").unwrap();
    let mut read_until = |expected: &str| loop {
        let line = standby.read_line();
        assert_ne!(line, "", "the process exited before printing {expected:?}");
        if line.contains(expected) {
            return;
        }
    };
    read_until("heartbeat failed");
    blocker.execute_batch("ROLLBACK").unwrap();
    first.write_line("");
    read_until("leads");
    assert_eq!(standby.finish().code(), Some(0));
}

#[test]
fn reload_signals_do_not_prevent_reelection() {
    let fixture = Fixture::new();
    let mut process = elect(&fixture, &["--ttl", "2s"], SURVIVE_SIGNALS);
    let first: u64 = process.read_line().parse().unwrap();
    for signal in [Signal::HUP, Signal::QUIT] {
        process.send(signal);
        assert_eq!(process.read_line(), "received");
    }
    force_release(&fixture);
    let second: u64 = process.read_line().parse().unwrap();
    assert!(second > first, "{second} after {first}");
    process.write_line("");
    assert_eq!(process.finish().code(), Some(0));
}

#[test]
fn program_is_not_restarted_after_shutdown_signal() {
    for signal in [Signal::TERM, Signal::INT] {
        let fixture = Fixture::new();
        let mut process = elect(&fixture, &["--ttl", "2s"], SURVIVE_SIGNALS);
        process.read_line();
        process.send(signal);
        assert_eq!(process.read_line(), "received");
        force_release(&fixture);
        assert_eq!(process.read_line(), "");
        assert_eq!(process.finish().code(), Some(70));
        assert!(fixture.is_free("x"));
    }
}

#[test]
fn signal_cancels_second_campaign() {
    let fixture = Fixture::new();
    let mut process = elect(&fixture, &["--ttl", "3s"], WAIT_FOR_INPUT);
    process.read_line();
    let mut other = fixture.start_locked("x", &[], "echo in; read x");
    fixture.wait_for_waiters("x", 1);
    force_release(&fixture);
    assert_eq!(other.read_line(), "in");
    fixture.wait_for_waiters("x", 1);
    process.send(Signal::TERM);
    assert_eq!(process.finish().code(), Some(128 + 15));
    fixture.wait_for_waiters("x", 0);
    other.write_line("");
    assert_eq!(other.finish().code(), Some(0));
}

#[test]
fn observer_exits_when_stdout_is_closed() {
    let fixture = Fixture::new();
    let mut command = std::process::Command::new("sh");
    command.args(["-c", r#""$LEASEHOLD" elect x --observe | head -n 1; echo finished"#]);
    fixture.configure(&mut command);
    let mut pipeline = TestProcess::start(command);
    assert_eq!(pipeline.read_line(), r#"{"name":"x","leader":null}"#);
    // `head` exits after that line. The observer notices on its next write.
    let mut leader = elect(&fixture, &[], WAIT_FOR_INPUT);
    assert_eq!(pipeline.read_line(), "finished");
    leader.write_line("");
    assert_eq!(leader.finish().code(), Some(0));
}

/// The observer needs a handler, because PID 1 in a container ignores signals without one.
#[test]
fn observer_exits_on_sigterm() {
    let fixture = Fixture::new();
    let mut observer = fixture.start(["elect", "x", "--observe"]);
    assert_eq!(observer.read_line(), r#"{"name":"x","leader":null}"#);
    observer.send(Signal::TERM);
    assert_eq!(observer.finish().code(), Some(143));
}

#[test]
fn invalid_options_and_lock_type_are_rejected() {
    let fixture = Fixture::new();
    let observe_and_program = ["elect", "x", "--observe", "--", "true"];
    let no_program = ["elect", "x"];
    let observe_and_value = ["elect", "x", "--observe", "--value", "v"];
    for args in [&observe_and_program[..], &no_program, &observe_and_value] {
        let output = fixture.run(args);
        assert_eq!(output.code(), Some(64), "{output:?}");
    }
    leasehold::block_on(fixture.client().count_down_latch("x", 2).count_down(1)).unwrap();
    let output = elect(&fixture, &[], "true").finish();
    assert_eq!(output.code(), Some(64), "{output:?}");
    assert!(output.stderr.contains("latch"), "{output:?}");
    let excessive_kill_after = elect(&fixture, &["--kill-after", "20s"], "true").finish();
    assert_eq!(excessive_kill_after.code(), Some(64), "{excessive_kill_after:?}");
}

#[test]
fn zero_wait_fails_if_there_is_a_leader() {
    let fixture = Fixture::new();
    let mut first = elect(&fixture, &[], WAIT_FOR_INPUT);
    first.read_line();
    let second = elect(&fixture, &["--wait", "0"], "true").finish();
    assert_eq!(second.code(), Some(75), "{second:?}");
    first.write_line("");
    assert_eq!(first.finish().code(), Some(0));
}
