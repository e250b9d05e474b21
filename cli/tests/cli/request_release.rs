//! `request-release`: the holder is asked, and what came of it is said and kept.

use std::time::Duration;

use leasehold::block_on;
use serde_json::Value;

use crate::support::Place;

#[test]
fn a_holder_that_listens_gives_back() {
    let place = Place::new();
    let client = place.client();
    let lease = block_on(client.lock("asked").acquire()).unwrap();
    let log = place.path("audit.jsonl");
    let asking = place.start([
        "request-release",
        "asked",
        "--grace-period",
        "1m",
        "--reason",
        "a newer one",
        "--audit",
        log.to_str().unwrap(),
    ]);
    let request = block_on(lease.release_requests()).unwrap().unwrap();
    assert_eq!(
        (request.reason.as_str(), request.requester.language.as_str()),
        ("a newer one", "cli")
    );
    assert_eq!(request.requester.pid, asking.pid().as_raw_pid().cast_unsigned());
    assert!(request.grace_period <= Duration::from_secs(60));
    block_on(lease.release());
    let ended = asking.finish();
    assert_eq!(ended.code(), Some(0), "{ended:?}");
    assert!(
        ended.text().ends_with(&format!("(fencing token {})", lease.fencing_token())),
        "{ended:?}"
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
            (&"request_release".into(), &"asked".into())
        );
        assert_eq!(
            (&event["reason"], &event["store"]),
            (&"a newer one".into(), &place.url().into())
        );
    }
    assert_eq!(events[1]["fencing_token"], lease.fencing_token());
}

#[test]
fn who_does_not_listen_holds_on() {
    let place = Place::new();
    let mut holder = place.under("deaf", &[], "echo held; read x");
    assert_eq!(holder.line(), "held");
    let ended =
        place.run(["request-release", "deaf", "--grace-period", "100ms", "--reason", "a test"]);
    assert_eq!(ended.code(), Some(75), "{ended:?}");
    let pid = holder.pid().as_raw_pid();
    assert!(ended.err.contains("still held") && ended.err.contains(&pid.to_string()), "{ended:?}");
    assert!(!place.free("deaf"));
    holder.say("done");
    assert_eq!(holder.finish().code(), Some(0));
    for command in ["request-release", "force-release"] {
        let nobody = place.run([command, "deaf", "--reason", "a test"]);
        assert_eq!(nobody.code(), Some(1), "{nobody:?}");
        // It may be the wrong store.
        assert!(nobody.err.contains("\"deaf\"") && nobody.err.contains(&place.url()), "{nobody:?}");
    }
    assert_eq!(place.run(["request-release", "deaf"]).code(), Some(64), "a reason is needed");
    let never = place.run(["request-release", "deaf", "--grace-period", "0", "--reason", "a test"]);
    assert_eq!(never.code(), Some(64), "{never:?}");
}

#[test]
fn the_audit_file_may_come_from_the_environment_and_be_none() {
    let place = Place::new();
    let log = place.path("audit.jsonl");
    for (file, lines) in [("", 0), (log.to_str().unwrap(), 2)] {
        let mut command = place.command(["force-release", "free", "--reason", "a test"]);
        let ended = command.env("LEASEHOLD_AUDIT", file).output().unwrap();
        assert_eq!(ended.status.code(), Some(1), "{ended:?}");
        assert_eq!(std::fs::read_to_string(&log).map_or(0, |text| text.lines().count()), lines);
    }
}

#[test]
fn what_cant_be_audited_is_not_done() {
    let place = Place::new();
    let mut holder = place.under("kept", &[], "echo held; read x");
    assert_eq!(holder.line(), "held");
    let folder = place.path("");
    let ended = place.run([
        "force-release",
        "kept",
        "--reason",
        "a test",
        "--audit",
        folder.to_str().unwrap(),
    ]);
    assert_eq!(ended.code(), Some(74), "{ended:?}");
    assert!(ended.err.contains("audit file"), "{ended:?}");
    assert!(!place.free("kept"));
    holder.say("done");
    assert_eq!(holder.finish().code(), Some(0));
}
