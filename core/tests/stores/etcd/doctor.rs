//! The checks of etcd.

use leasehold::{Finding, block_on};
use leasehold_testkit::server::{EtcdCluster, EtcdSetup, on_own_etcd};
use leasehold_testkit::suite::Test;
use leasehold_testkit::tier::Tier;

use crate::doctor::{assert_matches, diagnose};
use crate::support::{TTL, acquire, connect, eventually};

const SINGLE: &str = "warning TOO_FEW_MEMBERS: members (1)";

pub(super) fn tests() -> Vec<Test> {
    let trial = |name: &str, setup, test: fn(&EtcdCluster)| {
        Test::new(Tier::Rest, format!("etcd::doctor::{name}"), move || on_own_etcd(setup, test))
    };
    vec![
        trial("each_endpoint_is_checked", EtcdSetup::Replicated, each_endpoint_is_checked),
        trial("alarm_is_found", EtcdSetup::SmallQuota, alarm_is_found),
        trial("missing_compaction_is_found", EtcdSetup::Single, missing_compaction_is_found),
        trial("write_permission_is_checked", EtcdSetup::Single, write_permission_is_checked),
    ]
}

/// Omits the findings that depend on the installed release: its bugs, and the requests that it
/// reserves for root.
fn findings(url: &str) -> Vec<Finding> {
    let mut findings = diagnose(&connect(url));
    findings.retain(|finding| !["SERVER_VERSION", "CHECK_SKIPPED"].contains(&finding.code));
    findings
}

fn each_endpoint_is_checked(cluster: &EtcdCluster) {
    let url = cluster.url();
    // An election, which a loaded machine can cause, makes members unavailable for a moment.
    eventually("the cluster is healthy", || findings(&url).is_empty());
    assert!(cluster.etcdctl(&["get", "x", "--write-out=json"]).contains("\"revision\":1,"));

    let other = EtcdCluster::start(EtcdSetup::Single).expect("a second cluster");
    let mixed = format!("{url},{},127.0.0.1:1", other.address(0));
    eventually("the other cluster and the wrong port are found", || {
        findings(&mixed).iter().map(|it| it.code).eq(["MIXED_CLUSTERS", "MEMBER_UNAVAILABLE"])
    });
}

fn alarm_is_found(cluster: &EtcdCluster) {
    assert_matches(&findings(&cluster.url()), &[SINGLE]);
    let value = "x".repeat(100_000);
    eventually("the quota is exceeded", || {
        cluster.etcdctl_command().args(["put", "x", &value]).output().expect("run etcdctl");
        cluster.etcdctl(&["alarm", "list"]).contains("NOSPACE")
    });
    let expected = ["error ALARM: NOSPACE", "error STORE_FAILED: space exceeded", SINGLE];
    assert_matches(&findings(&cluster.url()), &expected);
}

fn missing_compaction_is_found(cluster: &EtcdCluster) {
    let client = connect(&cluster.url());
    for _ in 0..500 {
        block_on(acquire(&client, "x", TTL).release());
    }
    assert_matches(&findings(&cluster.url()), &[SINGLE, "warning NO_COMPACTION: revisions"]);
    cluster.etcdctl(&["compaction", "500"]);
    assert_matches(&findings(&cluster.url()), &[SINGLE]);
}

fn write_permission_is_checked(cluster: &EtcdCluster) {
    for command in [
        "user add root:root",
        "user grant-role root root",
        "user add app:canary",
        "role add locks",
        "role grant-permission locks --prefix readwrite app/",
        "role grant-permission locks --prefix read other/",
        "user grant-role app locks",
        "auth enable",
    ] {
        cluster.etcdctl(&command.split(' ').collect::<Vec<_>>());
    }
    let url = |prefix: &str| format!("etcd://app:canary@{}?prefix={prefix}", cluster.address(0));
    let errors = |prefix| {
        let mut findings = findings(&url(prefix));
        findings.retain(|finding| finding.code != "TOO_FEW_MEMBERS");
        findings
    };
    assert_matches(&errors("app/"), &[]);
    assert_matches(&errors("other/"), &["error STORE_FAILED: readwrite permission"]);
}
