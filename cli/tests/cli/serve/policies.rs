//! Automatic operations.

use std::time::Duration;

use leasehold::{LostReason, block_on};

use super::{Server, config, eventually, serve};
use crate::support::{Fixture, TestProcess};

const ENFORCED: &str = "operations.dry_run = false";
const FORCE_QUICKLY: &str = "release_after = 0.2, grace_period = 0.1, force_release = true";

/// Starts a server with one policy per prefix, given as the content of an inline table.
fn start(fixture: &Fixture, settings: &str, policies: &[(&str, &str)]) -> Server {
    let policies =
        policies.iter().map(|(key, it)| format!("operations.prefix.{key:?} = {{ {it} }}\n"));
    let policies: String = policies.collect();
    let config =
        config(fixture, &format!("permissions.force_release = true\n{settings}\n{policies}"));
    Server::start(serve(fixture, &["--config", &config]))
}

#[test]
fn dry_run_is_the_default_and_only_audits() {
    let fixture = Fixture::new();
    let _lease = fixture.client().lock("job").acquire_blocking().unwrap();
    let server = start(&fixture, "", &[("job", FORCE_QUICKLY)]);
    assert_eq!(
        server.wait_for_audit(2),
        ["job request_release denied", "job force_release denied"]
    );
    assert_eq!(server.get("/api/audit", &[]).json()["events"][0]["error"], "dry run");
    assert!(!fixture.is_free("job"));
}

#[test]
fn overdue_lease_is_forced_unless_it_is_exempt() {
    let fixture = Fixture::new();
    let client = fixture.client();
    let _reader = client.rwlock("a-reader").read().acquire_blocking().unwrap();
    let _exempt = client.lock("exempt").acquire_blocking().unwrap();
    let _young = client.lock("young").acquire_blocking().unwrap();
    let stuck = client.lock("stuck").acquire_blocking().unwrap();
    // The empty prefix also matches the leader's own lock.
    let policies = [("", FORCE_QUICKLY), ("exempt", ""), ("young", "release_after = '1h'")];
    let server = start(&fixture, ENFORCED, &policies);

    let expected = [
        "stuck request_release started",
        "stuck request_release still_held",
        "stuck force_release started",
        "stuck force_release force_released",
    ];
    assert_eq!(server.wait_for_audit(4), expected);
    let error = block_on(stuck.extend(Duration::from_secs(30))).unwrap_err();
    assert_eq!(error.lost_reason(), Some(LostReason::Revoked));
    server.wait_for("/api/locks", |list| list["total"] == 3);
}

#[test]
fn next_holder_gets_its_own_time_limit() {
    let fixture = Fixture::new();
    let client = fixture.client();
    let first = client.lock("job").acquire_blocking().unwrap();
    let mut second = fixture.start_locked("job", &[], "echo held; read x");
    fixture.wait_for_waiters("job", 1);
    let policy = "release_after = 1, grace_period = 60, force_release = true";
    let server = start(&fixture, ENFORCED, &[("job", policy)]);

    let request = block_on(first.release_requests()).unwrap().unwrap();
    assert_eq!(request.reason, "policy: held for more than 1s");
    // By now, the waiter's request is older than the limit too.
    let released_us = leasehold::raw::default_env().unwrap().timestamp().wall_us;
    block_on(first.release());
    assert_eq!(second.read_line(), "held");

    // The next holder's grace period is long, so these are the only events.
    let mut events = server.wait_for_audit(3);
    events.sort();
    assert_eq!(events[0], "job request_release released");
    let log = server.get("/api/audit", &[]).json();
    let mut events = log["events"].as_array().unwrap().iter();
    let next =
        events.find(|event| event["fencing_token"] != first.fencing_token().unwrap()).unwrap();
    assert!(next["at_us"].as_u64().unwrap() >= released_us + 1_000_000, "{log}");
    second.write_line("done");
    assert_eq!(second.finish().code(), Some(0));
}

#[test]
fn only_the_leader_acts_and_another_instance_takes_over() {
    let fixture = Fixture::new();
    let client = fixture.client();
    let policies = [("job", "release_after = 0.2, grace_period = 0.5")];
    let mut leader = start(&fixture, ENFORCED, &policies);
    leader.wait_for("/api/policies", |status| status["leader"] == true);
    let standby = start(&fixture, ENFORCED, &policies);
    fixture.wait_for_waiters("leasehold-operations", 1);
    assert_eq!(standby.get("/api/policies", &[]).json()["leader"], false);

    let first = client.lock("job:1").acquire_blocking().unwrap();
    let expected = ["job:1 request_release started", "job:1 request_release still_held"];
    assert_eq!(standby.wait_for_audit(2), expected);
    assert!(!fixture.is_free("job:1"), "the policy does not force");
    block_on(first.release());
    standby.wait_for("/api/locks", |list| list["total"] == 0);

    assert_eq!(leader.stop().unwrap().code(), Some(0));
    let _second = client.lock("job:2").acquire_blocking().unwrap();
    assert_eq!(standby.wait_for_audit(3)[2], "job:2 request_release started");
}

#[test]
fn longer_ttl_is_recommended_for_leases_that_expire_but_not_for_released_ones() {
    let fixture = Fixture::new();
    let client = fixture.client();
    let policies = [("slow:", "recommend_ttl_after = 2"), ("fast:", "recommend_ttl_after = 1")];
    let server = start(&fixture, "", &policies);
    let (ttl, mut index) = (Duration::from_secs(1), 0);
    let mut leases = Vec::new();
    let status = eventually(|| {
        // Under load the server can miss an expiry, so leases keep expiring until it has seen two.
        index += 1;
        let slow = client.lock(format!("slow:{index}")).ttl(ttl).renew(false);
        leases.extend(slow.acquire_blocking());
        // The store keeps this released lease until it runs out, without a lock-delay.
        drop(client.lock(format!("fast:{index}")).min_hold(ttl / 2).acquire_blocking());
        let status = server.get("/api/policies", &[]).json();
        status["policies"][1]["recommendation"].is_object().then_some(status)
    });
    assert!(status["policies"][0]["recommendation"].is_null(), "{status}");
    let number = |key: &str| status["policies"][1]["recommendation"][key].as_u64().unwrap();
    assert!(number("expiries") >= 2 && number("recommended_ttl_ms") >= 2000, "{status}");
}

#[test]
fn documented_configuration_is_valid() {
    let page = include_str!("../../../../docs/operations/dashboard.md");
    let example = page.split_once("```toml").unwrap().1.split_once("```").unwrap().0;
    let manager = leasehold::manager::Manager::from_toml(example).unwrap();
    assert!(manager.config().operations.policy("report:daily").unwrap().1.force_release);
}

#[test]
fn invalid_policies_are_rejected() {
    let fixture = Fixture::new();
    for (prefix, policy, problem) in [
        ("job", "release_after = 0", "greater than 0"),
        ("job", "grace_period = 0", "between 10 ms"),
        ("job", "force_release = true", "requires release_after"),
        ("job", FORCE_QUICKLY, "requires permissions.force_release"),
        ("job", "release_afetr = 1", "release_afetr"),
        ("job:*", "release_after = 1", "not a pattern"),
    ] {
        let config = config(&fixture, &format!("operations.prefix.{prefix:?} = {{ {policy} }}"));
        let output = TestProcess::start(serve(&fixture, &["--config", &config])).finish();
        assert!(output.code() == Some(64) && output.stderr.contains(problem), "{output:?}");
    }
}
