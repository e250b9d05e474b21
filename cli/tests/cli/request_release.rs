//! `request-release`: delivery to the holder, the reported outcome, and the audit log.

use std::time::Duration;

use leasehold::block_on;
use serde_json::Value;

use crate::support::Fixture;

#[test]
fn listening_holder_releases_and_request_is_audited() {
    let fixture = Fixture::new();
    let client = fixture.client();
    let lease = block_on(client.lock("report").acquire()).unwrap();
    let log = fixture.path("audit.jsonl");
    let requester = fixture.start([
        "request-release",
        "report",
        "--grace-period",
        "1m",
        "--reason",
        "a newer report",
        "--audit",
        log.to_str().unwrap(),
    ]);
    let request = block_on(lease.release_requests()).unwrap().unwrap();
    assert_eq!(
        (request.reason.as_str(), request.requester.language.as_str()),
        ("a newer report", "cli")
    );
    assert_eq!(request.requester.pid, requester.pid().as_raw_pid().cast_unsigned());
    assert!(request.grace_period <= Duration::from_secs(60));
    block_on(lease.release());
    let output = requester.finish();
    assert_eq!(output.code(), Some(0), "{output:?}");
    assert!(
        output
            .stdout_text()
            .ends_with(&format!("(fencing token {})", lease.fencing_token().unwrap())),
        "{output:?}"
    );

    let events: Vec<Value> = std::fs::read_to_string(&log)
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let outcomes: Vec<&Value> = events.iter().map(|event| &event["outcome"]).collect();
    assert_eq!(outcomes, ["started", "released"]);
    for event in &events {
        assert_eq!(
            (&event["action"], &event["lock"]),
            (&"request_release".into(), &"report".into())
        );
        assert_eq!(
            (&event["reason"], &event["store"]),
            (&"a newer report".into(), &fixture.url().into())
        );
    }
    assert_eq!(events[1]["fencing_token"], lease.fencing_token().unwrap());
}

#[test]
fn holder_without_listener_keeps_the_lock() {
    let fixture = Fixture::new();
    let mut holder = fixture.start_locked("job", &[], "echo held; read x");
    assert_eq!(holder.read_line(), "held");
    let output =
        fixture.run(["request-release", "job", "--grace-period", "100ms", "--reason", "a test"]);
    assert_eq!(output.code(), Some(75), "{output:?}");
    let pid = holder.pid().as_raw_pid();
    assert!(
        output.stderr.contains("still held") && output.stderr.contains(&pid.to_string()),
        "{output:?}"
    );
    assert!(!fixture.is_free("job"));
    holder.write_line("done");
    assert_eq!(holder.finish().code(), Some(0));
    for command in ["request-release", "force-release"] {
        let not_held = fixture.run([command, "job", "--reason", "a test"]);
        assert_eq!(not_held.code(), Some(1), "{not_held:?}");
        // The message includes the URL, because the user may have selected the wrong store.
        assert!(
            not_held.stderr.contains("\"job\"") && not_held.stderr.contains(&fixture.url()),
            "{not_held:?}"
        );
    }
    assert_eq!(fixture.run(["request-release", "job"]).code(), Some(64), "--reason is required");
    let zero_grace_period =
        fixture.run(["request-release", "job", "--grace-period", "0", "--reason", "a test"]);
    assert_eq!(zero_grace_period.code(), Some(64), "{zero_grace_period:?}");
}

#[test]
fn audit_file_is_read_from_environment_unless_empty() {
    let fixture = Fixture::new();
    let log = fixture.path("audit.jsonl");
    for (file, lines) in [("", 0), (log.to_str().unwrap(), 2)] {
        let mut command = fixture.command(["force-release", "free", "--reason", "a test"]);
        let output = command.env("LEASEHOLD_AUDIT", file).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert_eq!(std::fs::read_to_string(&log).map_or(0, |text| text.lines().count()), lines);
    }
}

#[test]
fn force_release_fails_if_audit_file_is_unwritable() {
    let fixture = Fixture::new();
    let mut holder = fixture.start_locked("kept", &[], "echo held; read x");
    assert_eq!(holder.read_line(), "held");
    let directory = fixture.path("");
    let output = fixture.run([
        "force-release",
        "kept",
        "--reason",
        "a test",
        "--audit",
        directory.to_str().unwrap(),
    ]);
    assert_eq!(output.code(), Some(74), "{output:?}");
    assert!(output.stderr.contains("audit file"), "{output:?}");
    assert!(!fixture.is_free("kept"));
    holder.write_line("done");
    assert_eq!(holder.finish().code(), Some(0));
}
