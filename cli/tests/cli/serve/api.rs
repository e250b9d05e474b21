//! The JSON API and the metrics.

use std::time::Duration;

use leasehold::block_on;
use serde_json::{Value, json};

use super::{AS_WRITER, Response, Server, config, eventually, serve};
use crate::recipes::{add_sagas, start_run};
use crate::support::Fixture;

fn names(list: &Value) -> Vec<&str> {
    list["locks"].as_array().unwrap().iter().map(|lock| lock["name"].as_str().unwrap()).collect()
}

#[test]
fn locks_are_listed_searched_and_described() {
    let fixture = Fixture::new();
    let client = fixture.client();
    let _other = client.lock("../a b?").note("Nightly").acquire_blocking().unwrap();
    let lease = client.lock("job").acquire_blocking().unwrap();
    let waiter = fixture.start_locked("job", &["--note", "next"], "true");
    let server = Server::start(serve(&fixture, &[]));

    let job = server.wait_for("/api/lock?name=job", |lock| lock["waiter_count"] == 1);
    assert_eq!(job["holders"][0]["fencing_token"], lease.fencing_token().unwrap());
    assert_eq!(job["holders"][0]["client"]["pid"], std::process::id());
    assert_eq!(job["waiters"][0]["client"]["note"], "next");
    for (query, expected) in [
        ("", &["job", "../a b?"][..]),
        ("sort=name", &["../a b?", "job"]),
        ("sort=name&reverse=true&limit=1", &["job"]),
        ("search=nIGHT", &["../a b?"]),
        ("offset=2", &[]),
    ] {
        assert_eq!(names(&server.get(&format!("/api/locks?{query}"), &[]).json()), expected);
    }
    assert_eq!(server.get("/api/lock?name=..%2Fa+b%3F", &[]).json()["holder_count"], 1);
    assert_eq!(server.get("/api/lock?name=unused", &[]).json()["holder_count"], 0);
    assert_eq!(names(&server.get("/api/graph", &[]).json()), ["job"]);
    for (query, problem) in [("sort=size", "size"), ("limit=1001", "1000"), ("serach=x", "serach")]
    {
        let response = server.get(&format!("/api/locks?{query}"), &[]);
        assert!(response.status == 400 && response.body.contains(problem), "{response:?}");
    }
    drop(lease);
    assert_eq!(waiter.finish().code(), Some(0));
}

#[test]
fn metrics_have_one_series_per_group_whatever_the_names() {
    let fixture = Fixture::new();
    let client = fixture.client();
    // More than one page of a scan.
    let lock = |index| client.lock(format!("order:{index}")).ttl(Duration::from_secs(600));
    let _orders = [0..550, 550..1100]
        .map(|range| client.multi_lock(range.map(lock)).acquire_blocking().unwrap());
    let job = client.lock("job").acquire_blocking().unwrap();
    let waiters = [(); 2].map(|()| fixture.start_locked("job", &[], "true"));
    let config = config(&fixture, "[prefix.\"order:\"]");
    let arguments = ["--config", &config, "--group", "order:10", "--group", "a\"b"];
    let server = Server::start(serve(&fixture, &arguments));

    let both_wait = r#"waiters{store="main",group="other"} 2.0"#.to_owned();
    let series = eventually(|| Some(server.series()).filter(|all| all.contains(&both_wait)));
    for expected in [
        r#"reachable{store="main"} 1.0"#,
        r#"held_locks{store="main",group="order:"} 989.0"#,
        r#"held_locks{store="main",group="order:10"} 111.0"#,
        r#"held_locks{store="main",group="a\"b"} 0.0"#,
        r#"held_locks{store="main",group="other"} 1.0"#,
        r#"longest_queue{store="main",group="other"} 2.0"#,
        r#"longest_queue{store="main",group="order:"} 0.0"#,
    ] {
        assert!(series.iter().any(|line| line == expected), "{expected} in {series:#?}");
    }
    let hold = series
        .iter()
        .find_map(|it| it.strip_prefix(r#"longest_hold_seconds{store="main",group="other"} "#));
    assert!(hold.unwrap().parse::<f64>().unwrap() > 0.0);
    assert_eq!(series.iter().filter(|line| line.contains("group=")).count(), 4 * 4);
    drop(job);
    assert_eq!(waiters.map(|waiter| waiter.finish().code()), [Some(0); 2]);
}

#[test]
fn a_job_without_a_process_alerts_until_it_is_retired() {
    let fixture = Fixture::new();
    block_on(start_run(&fixture, "report").lease().release());
    let server = Server::start(serve(&fixture, &[]));
    let list = server.wait_for("/api/jobs", |list| list["jobs"][0]["overdue_since"].is_string());
    assert_eq!(list["jobs"][0]["store"], "default");
    let alert = &server.get("/api/alerts", &[]).json()["alerts"][0];
    assert_eq!(alert["name"], "LeaseholdJobOverdue");
    assert_eq!(alert["labels"], json!({ "store": "default", "job_name": "report" }));
    let overdue_seconds = || {
        let prefix = r#"job_overdue_seconds{store="default",job_name="report"} "#;
        server.series().iter().find_map(|line| line.strip_prefix(prefix)?.parse::<f64>().ok())
    };
    assert!(overdue_seconds() >= Some(1.0));

    fixture.run(["cron", "report", "--retire"]);
    server.wait_for("/api/alerts", |list| list["alerts"] == json!([]));
    assert_eq!(overdue_seconds(), None);
}

#[test]
fn failed_and_abandoned_sagas_are_listed_and_counted() {
    let fixture = Fixture::new();
    add_sagas(&fixture);
    let saga = fixture.client().saga("a", [leasehold::recipes::SagaStep::new("step")]);
    let _running = block_on(saga.start("running", None)).unwrap();
    let server = Server::start(serve(&fixture, &[]));
    server.wait_for("/api/overview", |overview| overview["needs_attention"]["sagas"] == 2);
    let list = server.get("/api/sagas", &[]).json();
    let ids: Vec<_> = list["sagas"].as_array().unwrap().iter().map(|saga| &saga["id"]).collect();
    assert_eq!(ids, ["failed", "left", "running"]);
    for state in ["failed", "abandoned"] {
        let expected = format!(r#"stalled_sagas{{store="default",state="{state}"}} 1.0"#);
        assert!(server.series().contains(&expected), "{expected}");
    }
}

#[test]
fn force_release_needs_a_reason_and_the_current_fencing_token() {
    let fixture = Fixture::new();
    let lease = fixture.client().lock("x").acquire_blocking().unwrap();
    let server = Server::writable(&fixture, &[]);
    let post = |body| server.post("/api/force-release", &[AS_WRITER], &body);
    let token = lease.fencing_token().unwrap();

    assert_eq!(post(json!({ "name": "x", "reason": "stuck" })).status, 400);
    assert_eq!(post(json!({ "name": "x", "fencing_token": token, "reason": " " })).status, 400);
    let stale = post(json!({ "name": "x", "fencing_token": token - 1, "reason": "stuck" }));
    assert_eq!(stale.json()["outcome"], "not_held");
    assert!(!fixture.is_free("x"));
    let current = post(json!({ "name": "x", "fencing_token": token, "reason": "stuck" }));
    assert_eq!(current.json()["outcome"], "force_released");
    assert!(fixture.is_free("x"));

    let newest = &server.get("/api/audit", &[]).json()["events"][0];
    assert_eq!(newest["outcome"], "force_released");
    assert_eq!(newest["reason"], "stuck (from 127.0.0.1)");
}

#[test]
fn release_request_is_audited_even_if_the_caller_disconnects() {
    let fixture = Fixture::new();
    let server = Server::writable(&fixture, &[]);
    for (name, disconnects) in [("a", false), ("b", true)] {
        let lease = fixture.client().lock(name).acquire_blocking().unwrap();
        let body = json!({
            "name": name, "fencing_token": lease.fencing_token().unwrap(), "reason": "deploy",
            "grace_period_ms": 60_000,
        });
        let connection = server.send("POST /api/request-release", &[AS_WRITER], &body.to_string());
        assert!(block_on(lease.release_requests()).unwrap().unwrap().reason.starts_with("deploy"));
        let connection = (!disconnects).then_some(connection);
        block_on(lease.release());
        if let Some(connection) = connection {
            assert_eq!(Response::read(connection).json()["outcome"], "released");
        }
    }
    assert_eq!(server.wait_for_audit(4)[3], "b request_release released");
}
