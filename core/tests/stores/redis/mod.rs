//! Redis as it is deployed. `tests/system/faults` covers the protocol's failures in detail.

use std::net::SocketAddr;

use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind};
use libtest_mimic::Trial;

use crate::deployment::Deployment;
use crate::shared;

pub(crate) fn trials() -> Vec<Trial> {
    shared::trials("redis", "redis", || RedisServer::start(&RedisSetup::new(ServerKind::Redis)))
}

impl Deployment for RedisServer {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.address()]
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("redis://{hosts}")
    }

    fn restart(&self) {
        self.restart();
    }
}
