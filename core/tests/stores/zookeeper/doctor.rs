//! The checks of ZooKeeper.

use leasehold::block_on;
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::server::{ZooKeeperEnsemble, ZooKeeperSetup};
use leasehold_testkit::zookeeper_client::{Acls, CreateMode};

use super::raw_client;
use crate::doctor::{assert_findings, diagnose};
use crate::support::{connect, eventually};

const SINGLE: &str = "warning TOO_FEW_MEMBERS: members (1)";

pub(super) fn permissions_are_checked_without_a_write(servers: &ZooKeeperEnsemble) {
    let (raw, address) = (raw_client(servers), servers.addresses()[0]);
    let read_only = CreateMode::Persistent.with_acls(Acls::anyone_read());
    block_on(raw.create("/frozen", &[], &read_only)).expect("created");
    for path in ["/frozen", "/frozen/absent/locks"] {
        let denied = "error MISSING_PERMISSION: under /frozen/";
        assert_findings(&format!("zookeeper://{address}{path}"), &[denied, SINGLE]);
    }
    assert_findings(&format!("zookeeper://{address}/absent/locks"), &[SINGLE]);
    let children = block_on(raw.list_children("/")).expect("a listing");
    assert!(!children.iter().any(|node| node == "absent" || node.starts_with("doctor")));
}

pub(super) fn each_server_is_checked(servers: &ZooKeeperEnsemble) {
    let codes = |url: &str| Vec::from_iter(diagnose(&connect(url)).iter().map(|it| it.code));
    // An election, which a loaded machine can cause, makes servers unavailable for a moment.
    eventually("the ensemble is healthy", || codes(&servers.url()).is_empty());
    let other = ZooKeeperEnsemble::start(ZooKeeperSetup::SlowTicks).expect("another server");
    let hosts = format!("{},{},127.0.0.1:1", servers.addresses()[0], other.addresses()[0]);
    let expected = ["MIXED_CLUSTERS", "TICK_TIME", "SESSION_TIMEOUT", "MEMBER_UNAVAILABLE"];
    eventually("all problems are found", || codes(&servers.url_with(&hosts)) == expected);
}
