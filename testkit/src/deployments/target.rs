//! What a case of a shared suite runs on.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold::{Capabilities, Client, ErrorKind, block_on};

use super::{Deployment, Kind, join};
use crate::Process;
use crate::proxy::Proxy;
use crate::suite::Need;

const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// A started deployment, which cases share.
pub(super) struct Running {
    kind: Kind,
    deployment: Box<dyn Deployment>,
    /// Distinguishes this run from earlier and concurrent ones on the same servers.
    run_id: String,
    namespaces: AtomicUsize,
    /// The URLs that have been handed out, if their data must be deleted at the end.
    to_remove: Option<Mutex<Vec<String>>>,
    capabilities: Option<Capabilities>,
}

impl Running {
    /// Starts the servers, and finds out what they support.
    pub(super) fn start(kind: Kind, is_external: bool) -> Result<Self, String> {
        let env = leasehold::raw::default_env().map_err(|error| error.to_string())?;
        let random = u128::from_be_bytes(*env.attempt_id().as_bytes());
        let mut running = Self {
            kind,
            deployment: (kind.start)()?,
            run_id: format!("{:08x}", random as u32),
            namespaces: AtomicUsize::new(0),
            to_remove: is_external.then(Mutex::default),
            capabilities: None,
        };
        match running.probe() {
            Ok(capabilities) => running.capabilities = Some(capabilities),
            // The build lacks the store's feature.
            Err(error) if error.kind() == ErrorKind::Unsupported => return Err(error.to_string()),
            Err(error) if is_external => return Err(error.to_string()),
            Err(error) => panic!("{} grants no lock: {error}", kind.name),
        }
        Ok(running)
    }

    /// Returns a new, empty store on these servers.
    pub(super) fn target(&self) -> Target<'_> {
        let number = self.namespaces.fetch_add(1, Ordering::Relaxed);
        let namespace = format!("lhtest_{}_{number}", self.run_id);
        Target { url: self.isolated_url(&namespace), namespace, running: self }
    }

    pub(super) fn unmet(&self, needs: &[Need]) -> Option<String> {
        let capabilities = self.capabilities.as_ref().expect("the store has been probed");
        Need::unmet(needs, capabilities, self.deployment.offers())
    }

    /// Checks that namespaces are isolated, with a lock name that no one else uses. Only then does
    /// it read the capabilities, because a client detects a sharding proxy on first use.
    fn probe(&self) -> leasehold::Result<Capabilities> {
        let name = format!("lhtest_{}", self.run_id);
        let client = leasehold::connect(&self.target().url)?;
        let other = leasehold::connect(&self.target().url)?;
        let lock = |client: &Client| client.lock(&name).wait(PROBE_TIMEOUT);
        block_on(lock(&client).with_lock(async |_| lock(&other).with_lock(async |_| ()).await))??;
        client.capabilities()
    }

    fn isolated_url(&self, namespace: &str) -> String {
        let url = (self.kind.isolate)(&self.deployment.url(), namespace);
        if let Some(urls) = &self.to_remove {
            let mut urls = urls.lock().unwrap_or_else(PoisonError::into_inner);
            if !urls.contains(&url) {
                urls.push(url.clone());
            }
        }
        url
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Unless the probe has shown that namespaces are isolated, this could delete the user's data.
        let Some(urls) = self.to_remove.take().filter(|_| self.capabilities.is_some()) else {
            return;
        };
        // A release in the background would create the tables again.
        leasehold::release_all(PROBE_TIMEOUT);
        let urls = urls.into_inner().unwrap_or_else(PoisonError::into_inner);
        let errors: Vec<_> = urls.iter().filter_map(|url| (self.kind.remove)(url).err()).collect();
        if let Some(error) = errors.first() {
            eprintln!("some test data named lhtest_{} was not deleted: {error}", self.run_id);
        }
    }
}

/// An empty store that belongs to one case. Its servers may hold other data, which it cannot reach.
pub struct Target<'r> {
    running: &'r Running,
    namespace: String,
    url: String,
}

impl Target<'_> {
    /// Returns the name of the deployment.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.running.kind.name
    }

    /// Returns the store's URL. It may contain a password, so do not print it.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the URL of another store of this case, on the same servers.
    #[must_use]
    pub fn sibling_url(&self, name: &str) -> String {
        self.running.isolated_url(&format!("{}_{name}", self.namespace))
    }

    /// Returns the store's URL with other addresses.
    #[must_use]
    pub fn url_at(&self, addresses: Vec<SocketAddr>) -> String {
        (self.running.kind.isolate)(&self.deployment().url_with(&join(addresses)), &self.namespace)
    }

    /// Returns a URL whose client reaches the store only through the returned proxies. The case must
    /// need [`Need::Proxy`].
    #[must_use]
    pub fn behind_proxies(&self) -> (String, Vec<Proxy>) {
        let (url, proxies) = self.deployment().behind_proxies();
        ((self.running.kind.isolate)(&url, &self.namespace), proxies)
    }

    /// Returns whether a need is met, for a case that checks more if it is.
    #[must_use]
    pub fn has(&self, need: Need) -> bool {
        self.running.unmet(&[need]).is_none()
    }

    /// Pauses a process that uses the store, at a moment when that blocks no other client.
    pub fn pause(&self, client: &Process) {
        self.deployment().pause(client, &self.url);
    }

    /// Returns the servers. A case may restart them only if it needs [`Need::Restart`].
    #[must_use]
    pub fn deployment(&self) -> &dyn Deployment {
        &*self.running.deployment
    }
}
