//! Servers that the client cannot use. The error must say why.

use leasehold::{ErrorKind, block_on};
use leasehold_testkit::server::RedisSetup;

use super::fixture::{Fixture, Test, connect, report};

pub(super) const TESTS: &[Test] = &[
    Test {
        name: "cluster_node_is_rejected",
        setup: |setup| setup.line("cluster-enabled yes"),
        body: cluster_node_is_rejected,
    },
    Test { name: "sentinel_is_rejected", setup: RedisSetup::sentinel, body: sentinel_is_rejected },
    Test {
        name: "missing_client_certificate_is_reported",
        setup: |setup| setup.tls().line("tls-auth-clients yes"),
        body: missing_client_certificate_is_reported,
    },
    Test {
        name: "acl_without_scripts_is_reported",
        setup: |setup| setup.line("user default on nopass ~* &* +@all -@scripting"),
        body: missing_scripts_are_reported,
    },
    Test {
        name: "removed_script_commands_are_reported",
        setup: |setup| setup.line(r#"rename-command EVAL """#).line(r#"rename-command EVALSHA """#),
        body: missing_scripts_are_reported,
    },
];

/// The acquire has no time limit, so it would hang if the error were retried.
fn missing_scripts_are_reported(fixture: &Fixture<'_>) {
    let error = fixture.other.lock("a").acquire_blocking().expect_err("no script can run");
    assert!(error.message().contains("must allow EVAL and EVALSHA"), "{error}");
}

/// A node that owns all slots could serve single locks, but not a multi-lock across slots.
fn cluster_node_is_rejected(fixture: &Fixture<'_>) {
    let error =
        fixture.other.lock("a").acquire_blocking().expect_err("the URL is for a single server");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
    assert!(error.message().contains("redis+cluster://"), "{error}");
}

/// A Sentinel responds to `PING` but cannot store locks.
fn sentinel_is_rejected(fixture: &Fixture<'_>) {
    let error = block_on(fixture.other.ping()).expect_err("a Sentinel cannot store locks");
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
    assert!(error.message().contains("Sentinel"), "{error}");
}

/// The server closes the connection without giving a reason.
fn missing_client_certificate_is_reported(fixture: &Fixture<'_>) {
    let url = format!("{}?ca={}", fixture.server.tls_url(), fixture.server.ca_path().display());
    let error = block_on(connect(&url).ping()).expect_err("the client has no certificate");
    report(&error.to_string());
    assert!(error.message().contains("client certificate"), "{error}");
}
