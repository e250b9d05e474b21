//! Three independent servers, and ways to steer their votes.

use std::net::SocketAddr;

use leasehold_testkit::server::{RedisServer, RedisSetup};

use crate::deployment::Deployment;

/// The value of a key that another library has written.
const FOREIGN: &str = "foreign";

pub(super) struct Redlock(pub(super) [RedisServer; 3]);

impl Redlock {
    pub(super) fn start(setup: &RedisSetup) -> Result<Self, String> {
        let start = || RedisServer::start(setup);
        Ok(Self([start()?, start()?, start()?]))
    }

    /// Returns the URL with `parameters` in place of `quarantine=no`.
    pub(super) fn url_with_parameters(&self, parameters: &str) -> String {
        self.url().replace("quarantine=no", parameters)
    }

    /// Makes a node refuse its vote for the lock `name`.
    pub(super) fn occupy(&self, node: usize, name: &str) {
        assert_eq!(self.0[node].admin(&["SET", name, FOREIGN]).text(), "OK");
    }

    pub(super) fn delete(&self, node: usize, name: &str) {
        assert!(!self.0[node].admin(&["DEL", name]).is_error());
    }

    pub(super) fn has_key(&self, node: usize, name: &str) -> bool {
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
