//! etcd. `tests/system/etcd` covers its sessions and the failures of members.

use std::net::SocketAddr;

use leasehold_testkit::server::{EtcdCluster, EtcdSetup};
use libtest_mimic::Trial;

use crate::deployment::Deployment;
use crate::shared;

pub(crate) fn trials() -> Vec<Trial> {
    shared::trials("etcd", "etcd", || EtcdCluster::start(EtcdSetup::Single))
}

impl Deployment for EtcdCluster {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.address(0)]
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("etcd://{hosts}")
    }

    fn restart(&self) {
        self.kill(0);
        self.restart();
    }
}
