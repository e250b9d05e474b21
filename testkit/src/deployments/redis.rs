//! Redis and Valkey: standalone, with Sentinel, as a cluster and behind twemproxy.

use std::net::SocketAddr;

use super::{Deployment, Kind, isolate_by_prefix, remove_entries};
use crate::Language;
use crate::contract::MINIMAL_ACL;
use crate::proxy::Proxy;
use crate::server::{RedisCluster, RedisSentinels, RedisServer, RedisSetup, ServerKind, Twemproxy};
use crate::tier::Tier;

pub(super) const REDIS: Kind = Kind {
    name: "redis",
    server: "redis",
    tier: Tier::Basic,
    schemes: &["redis", "rediss", "valkey", "valkeys", "unix"],
    start: || Ok(Box::new(RedisServer::start(&RedisSetup::new(ServerKind::Redis))?)),
    isolate: isolate_by_prefix,
    remove: remove_entries,
};

const VARIANT: Kind = Kind { tier: Tier::Soak, ..REDIS };

pub(super) const VALKEY: Kind = Kind {
    name: "valkey",
    server: "valkey",
    start: || Ok(Box::new(RedisServer::start(&RedisSetup::new(ServerKind::Valkey))?)),
    ..VARIANT
};

pub(super) const MINIMAL_USER: Kind = Kind {
    name: "redis-acl",
    start: || {
        let setup = RedisSetup::new(ServerKind::Redis).user("locks", "canary", MINIMAL_ACL);
        Ok(Box::new(Configured(RedisServer::start(&setup)?, "redis://locks:canary@HOSTS")))
    },
    ..VARIANT
};

pub(super) const SENTINEL: Kind = Kind {
    name: "redis-sentinel",
    start: || Ok(Box::new(RedisSentinels::start(ServerKind::Redis)?)),
    ..VARIANT
};

pub(super) const CLUSTER: Kind = Kind {
    name: "redis-cluster",
    start: || Ok(Box::new(RedisCluster::start(&RedisSetup::new(ServerKind::Redis))?)),
    ..VARIANT
};

pub(super) const TWEMPROXY: Kind = Kind {
    name: "redis-twemproxy",
    server: "twemproxy",
    start: || Ok(Box::new(Twemproxy::start()?)),
    ..VARIANT
};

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

    fn control(&self, command: &[&str]) -> Option<String> {
        match command {
            ["pause"] => self.pause(),
            ["wake"] => self.resume(),
            ["kill"] => self.kill(),
            ["admin", words @ ..] => {
                return Some(self.admin(words).text().replace(['\r', '\n'], " "));
            }
            _ => return None,
        }
        Some("ok".to_owned())
    }
}

/// A server, and a URL for it in which `HOSTS` stands for its address.
struct Configured(RedisServer, &'static str);

impl Deployment for Configured {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.0.addresses()
    }

    fn url_with(&self, hosts: &str) -> String {
        self.1.replace("HOSTS", hosts)
    }

    fn restart(&self) {
        self.0.restart();
    }

    /// The options of its transport must repeat what the URL says.
    fn excluded_language(&self) -> Option<Language> {
        Some(Language::Wasm)
    }
}

impl Deployment for RedisSentinels {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.sentinels.iter().map(RedisServer::address).collect()
    }

    fn url_with(&self, hosts: &str) -> String {
        self.url_with(hosts)
    }

    fn restart(&self) {
        let servers = [&self.primary, &self.replica].into_iter().chain(&self.sentinels);
        servers.for_each(RedisServer::restart);
    }

    fn behind_proxies(&self) -> (String, Vec<Proxy>) {
        let (map, proxies) = mapped_proxies(self.sentinels.iter().chain([&self.primary]));
        (format!("{}&{map}", self.url()), proxies)
    }
}

impl Deployment for RedisCluster {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(RedisServer::address).collect()
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("redis+cluster://{hosts}")
    }

    fn restart(&self) {
        self.nodes.iter().for_each(RedisServer::restart);
        self.await_agreement();
    }

    fn behind_proxies(&self) -> (String, Vec<Proxy>) {
        let (map, proxies) = mapped_proxies(&self.nodes);
        (format!("{}?{map}", self.url()), proxies)
    }
}

impl Deployment for Twemproxy {
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.address()]
    }

    fn url_with(&self, hosts: &str) -> String {
        format!("redis://:{}@{hosts}", Self::PASSWORD)
    }

    fn restart(&self) {
        self.shards.iter().for_each(RedisServer::restart);
    }

    /// Its transports need commands that the proxy lacks.
    fn excluded_language(&self) -> Option<Language> {
        Some(Language::Wasm)
    }
}

/// Starts a proxy for each server, and returns the `address_map` parameter that leads through them.
pub fn mapped_proxies<'a>(
    servers: impl IntoIterator<Item = &'a RedisServer>,
) -> (String, Vec<Proxy>) {
    let (entries, proxies): (Vec<_>, Vec<_>) = servers
        .into_iter()
        .map(|server| {
            let proxy = Proxy::start(server.address());
            (format!("{}={}", server.address(), proxy.address()), proxy)
        })
        .unzip();
    (format!("address_map={}", entries.join(",")), proxies)
}
