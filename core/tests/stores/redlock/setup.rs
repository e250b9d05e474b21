//! Correct and incorrect configurations.

use leasehold::{
    ErrorKind, ForceReleaseOptions, ForceReleaseResult, LostReason, ReleaseStatus, block_on,
};
use leasehold_testkit::deployments::{Deployment, join};
use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::RedisSetup;

use super::Redlock;
use crate::support::{TTL, acquire, acquire_error, connect, eventually, is_busy};

pub(super) fn new_nodes_explain_their_quarantine(nodes: &Redlock) {
    let error = acquire_error(&nodes.url_with_parameters(""), "does not vote for another");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
}

/// The two addresses would be a majority by themselves.
pub(super) fn two_addresses_of_one_server_are_rejected(nodes: &Redlock) {
    let alias = Proxy::start(nodes.0[0].address());
    nodes.0[1].pause();
    let url = nodes.url_with(&join([nodes.0[0].address(), alias.address(), nodes.0[1].address()]));
    let client = connect(&url);
    eventually("the URL is rejected", || {
        let error = block_on(client.lock("x").try_acquire()).expect_err("never granted");
        assert!(error.message().contains("the same server"), "{error:?}");
        error.kind() == ErrorKind::InvalidInput
    });
}

pub(super) fn wrong_password_is_reported(nodes: &Redlock) {
    let url = nodes.url().replace("//", "//nobody:canary@");
    assert_eq!(acquire_error(&url, "check the user and password").kind(), ErrorKind::StoreFailed);
}

pub(super) fn with_documented_acl(setup: RedisSetup) -> RedisSetup {
    let page = include_str!("../../../../docs/stores/redlock.md");
    let rules = page.lines().find_map(|line| line.strip_prefix("user locks on >secret "));
    setup.user("locks", "secret", rules.expect("the page has an ACL"))
}

pub(super) fn documented_acl_is_sufficient(nodes: &Redlock) {
    let url = nodes.url().replace("//", "//locks:secret@").replace('?', "/1?prefix=myapp:&");
    let client = connect(&url);
    block_on(client.ping()).expect("a response");
    let ticket = block_on(acquire(&client, "x", TTL).detach()).expect("a ticket");
    let lease = block_on(client.resume(&ticket)).expect("resumed");
    block_on(lease.extend(TTL)).expect("renewed");
    assert!(is_busy(&client, "x"));
    assert_eq!(block_on(client.list("", None, 10)).expect("a response").len(), 1);
    let result = block_on(client.force_release("x", &ForceReleaseOptions::because("a test")));
    assert!(matches!(result, Ok(ForceReleaseResult::Released { .. })), "{result:?}");
    assert_eq!(block_on(lease.lost()), LostReason::Revoked);
    assert_eq!(block_on(acquire(&client, "x", TTL).release()), ReleaseStatus::Released);

    let denied = || {
        let findings = block_on(client.diagnose()).expect("findings").into_iter();
        Vec::from_iter(findings.filter(|it| it.code == "MISSING_PERMISSION").map(|it| it.message))
    };
    assert_eq!(denied(), [""; 0]);
    nodes.0[1].admin(&["ACL", "SETUSER", "locks", "-pexpire"]);
    assert_eq!(denied(), [format!("{}: the user may not run PEXPIRE", nodes.0[1].address())]);
}

/// Each test server has a CA of its own.
pub(super) fn tls_is_used_for_all_nodes(nodes: &Redlock) {
    let ca = nodes.0[0].dir().join("all.crt");
    let certificates = nodes.0.each_ref().map(|it| std::fs::read(it.ca_path()).expect("a CA"));
    std::fs::write(&ca, certificates.concat()).expect("written");
    let hosts = nodes.0.each_ref().map(|it| it.tls_url().replace("rediss://", "")).join(",");
    let url = format!("{}&tls=yes", nodes.url_with(&hosts));
    assert!(acquire(&connect(&format!("{url}&ca={}", ca.display())), "x", TTL).is_held());
    acquire_error(&url, "TLS handshake");
}

pub(super) fn doctor_names_the_misconfigured_node(nodes: &Redlock) {
    nodes.0[0].admin(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    nodes.0[2].kill();
    let findings = block_on(connect(&nodes.url()).diagnose()).expect("findings");
    let nodes_with = |code| {
        let found = findings.iter().filter(|finding| finding.code == code);
        found
            .map(|finding| finding.message.split(": ").next().map(str::to_owned))
            .collect::<Vec<_>>()
    };
    let address = |index: usize| Some(nodes.0[index].address().to_string());
    assert_eq!(nodes_with("EVICTION_POLICY"), [address(0)]);
    assert!(nodes_with("MEMBER_UNAVAILABLE").contains(&address(2)), "{findings:?}");
    assert_eq!(nodes_with("NOT_DURABLE"), [address(0), address(1)]);
}
