//! Helpers for the cases with release requests.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use leasehold::raw::Runtime;
use leasehold::recipes::{ReleaseRequest, RequestReleaseOptions, RequestReleaseResult};
use leasehold::{Client, ClientOptions, Lease, Result};
use leasehold_testkit::suite::Need;
use leasehold_testkit::{Process, binary};
use tokio::task::JoinHandle;

use crate::fixture::Fixture;

/// A grace period that is short enough to wait out.
pub(crate) const SHORT: Duration = Duration::from_millis(400);
/// A short ttl, so that the holder's watches expire soon.
pub(crate) const TTL: Duration = Duration::from_secs(3);
/// The name prefix of the KV entries that store release requests.
const REQUEST_KEY_PREFIX: &str = "leasehold:release-request:";

impl Fixture<'_> {
    /// Creates a client with its own runtime, so that closing it does not wait for other tests'
    /// leases.
    pub(crate) fn isolated_client(&self) -> Client {
        self.client_with(ClientOptions::default().runtime(runtime()))
    }

    /// Starts testkit's `holder` process, which acquires the lock.
    pub(crate) fn spawn_holder(&self, name: &str) -> Process {
        self.spawn_holder_with_ttl(name, "60000")
    }

    /// Starts a `holder` process with a ttl in milliseconds.
    pub(crate) fn spawn_holder_with_ttl(&self, name: &str, ttl: &str) -> Process {
        let mut command = Command::new(binary("leasehold-testkit", "holder"));
        Process::start(command.args([self.target.url(), name, ttl]))
    }

    /// Acquires the lock with the first client.
    pub(crate) async fn acquire(&self, name: &str) -> Lease {
        self.clients[0].lock(name).ttl(TTL).await.expect("acquire")
    }

    /// Polls until all release requests have been removed or have expired, if they can be listed.
    pub(crate) async fn await_cleanup(&self) {
        let url = leasehold::parse_url(self.target.url()).expect("parse the URL");
        let env = leasehold::raw::default_env().expect("start the runtime");
        let store = leasehold::raw::open(&url, &env).expect("open the store");
        let kv = store.kv().expect("a key-value API");
        while self.target.has(Need::Listing)
            && !kv.list(REQUEST_KEY_PREFIX).await.expect("list the requests").is_empty()
        {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Creates a runtime that is not shared with other tests.
pub(crate) fn runtime() -> Arc<Runtime> {
    Arc::new(Runtime::new(leasehold::raw::default_env().expect("create the default environment")))
}

pub(crate) fn request_options(grace_period: Duration) -> RequestReleaseOptions {
    RequestReleaseOptions::new("maintenance", grace_period)
}

/// Requests a release in a background task.
pub(crate) fn spawn_request(
    client: &Client,
    name: &str,
    grace_period: Duration,
) -> JoinHandle<Result<RequestReleaseResult>> {
    let (client, name) = (client.clone(), name.to_owned());
    tokio::spawn(async move { client.request_release(&name, &request_options(grace_period)).await })
}

/// Waits for the next release request for `lease`.
pub(crate) async fn next_request(lease: &Lease) -> ReleaseRequest {
    lease
        .release_requests()
        .await
        .expect("wait for a release request")
        .expect("the lease is still held")
}

/// Asserts that `lease` receives no release request. It waits longer than the holder's poll
/// interval, in case a notification was lost.
pub(crate) async fn assert_no_request(lease: &Lease) {
    let result = tokio::time::timeout(TTL / 2, lease.release_requests()).await;
    assert!(result.is_err(), "unexpected release request: {result:?}");
}
