//! What the shared tests need from a store's servers.

use std::net::SocketAddr;

use leasehold_testkit::Language;
use leasehold_testkit::proxy::Proxy;

/// The running servers of one store.
pub(crate) trait Deployment: Send + Sync {
    /// Returns the addresses that appear in the URL.
    fn addresses(&self) -> Vec<SocketAddr>;

    /// Returns the store's URL with `hosts`, a comma-separated list, in place of its addresses.
    fn url_with(&self, hosts: &str) -> String;

    /// Kills all servers and starts them again. They keep what they have persisted.
    fn restart(&self);

    /// Returns the store's URL.
    fn url(&self) -> String {
        self.url_with(&join(self.addresses()))
    }

    /// Returns a URL whose client reaches the store only through the returned proxies.
    fn behind_proxies(&self) -> (String, Vec<Proxy>) {
        let proxies: Vec<Proxy> = self.addresses().into_iter().map(Proxy::start).collect();
        (self.url_with(&join(proxies.iter().map(Proxy::address))), proxies)
    }

    /// Returns a language that cannot connect to this store, although its URL suggests so.
    fn excluded_language(&self) -> Option<Language> {
        None
    }

    /// Returns the bytes by which a proxy recognizes a request for the lock `name`.
    fn encoded_name(&self, name: &str) -> String {
        name.to_owned()
    }
}

pub(crate) fn join(addresses: impl IntoIterator<Item = SocketAddr>) -> String {
    addresses.into_iter().map(|address| address.to_string()).collect::<Vec<_>>().join(",")
}
