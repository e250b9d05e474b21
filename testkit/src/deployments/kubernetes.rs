//! A Kubernetes API server, with a prefix per namespace of the tests.

use std::net::SocketAddr;

use leasehold::raw::default_env;
use leasehold_kubernetes::KubernetesUrl;

use super::records::{quoted_write_of, remove_records};
use super::{Deployment, Kind, extend_parameter};
use crate::server::KubernetesServer;
use crate::tier::Tier;

pub(super) const KUBERNETES: Kind = Kind {
    name: "kubernetes",
    server: "kubernetes",
    tier: Tier::Rest,
    schemes: &["kubernetes"],
    start: || Ok(Box::new(KubernetesServer::start()?)),
    // With such a prefix, only the names that need a hash get one.
    isolate: |url, namespace| {
        extend_parameter(url, &["prefix"], &format!("{namespace}.").replace('_', "-"))
    },
    remove: |url| remove_records(&*KubernetesUrl::parse(url)?.backend(&default_env()?)?),
};

impl Deployment for KubernetesServer {
    /// A fault proxy cannot see through TLS, so that begins behind it.
    fn addresses(&self) -> Vec<SocketAddr> {
        vec![self.plain_address()]
    }

    fn url_with(&self, hosts: &str) -> String {
        self.url_at(&format!("http://{hosts}"))
    }

    fn url(&self) -> String {
        self.url()
    }

    fn restart(&self) {
        self.restart();
    }

    fn encoded_name(&self, name: &str) -> String {
        quoted_write_of(name)
    }
}
