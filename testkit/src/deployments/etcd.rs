//! An etcd cluster of three members.

use std::net::SocketAddr;

use super::{Deployment, Kind, isolate_by_prefix, remove_entries};
use crate::server::{EtcdCluster, EtcdSetup};
use crate::tier::Tier;

pub(super) const ETCD: Kind = Kind {
    name: "etcd",
    server: "etcd",
    tier: Tier::Rest,
    schemes: &["etcd"],
    start: || Ok(Box::new(EtcdCluster::start(EtcdSetup::Replicated)?)),
    isolate: isolate_by_prefix,
    remove: remove_entries,
};

impl Deployment for EtcdCluster {
    fn addresses(&self) -> Vec<SocketAddr> {
        (0..self.size()).map(|index| self.address(index)).collect()
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("etcd://{hosts}")
    }

    fn restart(&self) {
        (0..self.size()).for_each(|index| self.kill(index));
        self.restart();
    }
}
