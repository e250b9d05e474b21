//! A ZooKeeper ensemble of three servers, with a node per namespace.

use std::net::SocketAddr;

use super::{Deployment, Kind, isolate_by_path, join, remove_entries};
use crate::server::{ZooKeeperEnsemble, ZooKeeperSetup};
use crate::tier::Tier;

pub(super) const ZOOKEEPER: Kind = Kind {
    name: "zookeeper",
    server: "zookeeper",
    tier: Tier::Rest,
    schemes: &["zookeeper"],
    start: || Ok(Box::new(ZooKeeperEnsemble::start(ZooKeeperSetup::Replicated)?)),
    isolate: isolate_by_path,
    remove: remove_entries,
};

impl Deployment for ZooKeeperEnsemble {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.addresses()
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("zookeeper://{hosts}/locks")
    }

    /// Many cases send a request only once, so a stall of the machine must not end their connection.
    /// The cases behind a proxy keep the default, because they wait for the client to reconnect.
    fn url(&self) -> String {
        self.url_with(&join(self.addresses())) + "?connection_timeout=30"
    }

    fn restart(&self) {
        (0..self.addresses().len()).for_each(|index| self.kill(index));
        self.restart_killed();
    }

    fn survives_fork(&self) -> bool {
        false
    }
}
