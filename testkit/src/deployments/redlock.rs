//! Redlock on three independent servers, and ways to steer their votes.

use std::net::SocketAddr;

use super::{Deployment, Kind, isolate_by_prefix};
use crate::server::{RedisServer, RedisSetup, ServerKind};
use crate::tier::Tier;

pub(super) const REDLOCK: Kind = Kind {
    name: "redlock",
    server: "redis",
    tier: Tier::Rest,
    schemes: &["redlock"],
    start: || Ok(Box::new(Redlock::start(&RedisSetup::new(ServerKind::Redis).persistent())?)),
    isolate: isolate_by_prefix,
    remove: |_| Ok(()),
};

/// The value of a key that another library has written.
const FOREIGN: &str = "foreign";

/// The nodes of a Redlock store.
pub struct Redlock(pub [RedisServer; 3]);

impl Redlock {
    /// Starts the nodes, or returns why they are not available.
    pub fn start(setup: &RedisSetup) -> Result<Self, String> {
        let start = || RedisServer::start(setup);
        Ok(Self([start()?, start()?, start()?]))
    }

    /// Returns the URL with `parameters` in place of `quarantine=no`.
    pub fn url_with_parameters(&self, parameters: &str) -> String {
        self.url().replace("quarantine=no", parameters)
    }

    /// Makes a node refuse its vote for the lock `name`.
    pub fn occupy(&self, node: usize, name: &str) {
        assert_eq!(self.0[node].admin(&["SET", name, FOREIGN]).text(), "OK");
    }

    /// Deletes the lock `name` on a node.
    pub fn delete(&self, node: usize, name: &str) {
        assert!(!self.0[node].admin(&["DEL", name]).is_error());
    }

    /// Returns whether a node has the lock `name`.
    pub fn has_key(&self, node: usize, name: &str) -> bool {
        self.0[node].admin(&["EXISTS", name]).integer() == 1
    }
}

impl Deployment for Redlock {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.0.iter().map(RedisServer::address).collect()
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("redlock://{hosts}?quarantine=no")
    }

    fn restart(&self) {
        self.0.iter().for_each(RedisServer::restart);
    }
}
