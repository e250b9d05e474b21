//! The connection of one session. `zookeeper-client` moves it to another server if one fails.
//!
//! The crate queues a request when its future is created, not when it is polled, and ZooKeeper runs
//! a session's requests in order. Requests that are created together therefore take one round trip.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{Either, select, select_ok};
use leasehold_engine::raw::Env;
use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::{excused, timeout_at, within_limit};
use leasehold_engine::raw::sys::fork;
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_net::Resolver;
use zookeeper_client as zk;

use super::ZooKeeperUrl;
use super::error::{convert, convert_connect, unavailable};
use super::probe::{Probe, probe};

/// How long a first connection may take before the servers are probed.
const PROBE_DELAY: Duration = Duration::from_millis(500);

/// The fork generation in which the crate's reactor was started.
static REACTOR_GENERATION: AtomicU64 = AtomicU64::new(NOT_STARTED);
const NOT_STARTED: u64 = u64::MAX;

/// A handle on a session. When the last one is dropped, the session is closed.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) client: zk::Client,
    url: Arc<ZooKeeperUrl>,
    env: Env,
}

impl Connection {
    /// Creates a session. The servers may grant another timeout than the requested one.
    pub(super) async fn open(url: Arc<ZooKeeperUrl>, env: Env, timeout: Duration) -> Result<Self> {
        let lookup_time = slow_lookup_time(&url, &env).await;
        let mut connector = zk::Client::connector()
            .with_session_timeout(timeout)
            .with_connection_timeout(url.connection_timeout + lookup_time.unwrap_or_default())
            .with_fail_eagerly();
        if let Some(login) = &url.credentials {
            let identity = format!("{}:{}", login.user, login.password().await?);
            connector = connector.with_auth("digest", identity.as_bytes());
        }
        #[cfg(feature = "tls")]
        if let Some(options) = &url.tls {
            connector = super::tls::configure(connector, options).await?;
        }
        let scheme = if url.tls.is_some() { "tcp+tls" } else { "tcp" };
        let servers: Vec<_> = url.endpoints.iter().map(|it| format!("{scheme}://{it}")).collect();
        REACTOR_GENERATION.store(fork::generation(), Ordering::Release);
        let servers = servers.join(",");
        let spawner = Spawner(env.clone());
        let mut connect = pin!(async {
            match connector.clone().connect(&servers).await {
                // A caller does not retry if no server has replied, so each is tried twice.
                Err(zk::Error::NoHosts | zk::Error::Timeout) => connector.connect(&servers).await,
                result => result,
            }
        });
        let client = std::future::poll_fn(|context| {
            let _scope = spawns_core::enter(&spawner);
            connect.as_mut().poll(context)
        });
        let client = connect_or_probe(&url, &env, client);
        let client = if lookup_time.is_some() { excused(&env, client).await } else { client.await };
        Ok(Self { client: client?, url, env })
    }

    /// Waits for the response to a request.
    pub(super) async fn call<T>(
        &self,
        request: impl Future<Output = Result<T, zk::Error>>,
    ) -> Result<T> {
        self.response(request).await?.map_err(|error| self.error(error))
    }

    /// Like [`call`](Self::call), but returns `None` if the node or its parent is missing.
    pub(super) async fn if_exists<T>(
        &self,
        request: impl Future<Output = Result<T, zk::Error>>,
    ) -> Result<Option<T>> {
        match self.response(request).await? {
            Err(zk::Error::NoNode) => Ok(None),
            response => response.map(Some).map_err(|error| self.error(error)),
        }
    }

    /// Like [`call`](Self::call), but leaves the crate's errors to the caller. The timeout is needed
    /// because the crate holds requests back while it reconnects.
    pub(super) async fn response<T>(&self, request: impl Future<Output = T>) -> Result<T> {
        let sent = self.env.now();
        let response = self.within_limit(request).await?;
        if self.client.state() == zk::SessionState::SyncConnected {
            self.env.record_response(sent);
        }
        Ok(response)
    }

    /// Waits for `event` for as long as a response may take.
    pub(super) async fn within_limit<T>(&self, event: impl Future<Output = T>) -> Result<T> {
        let response = within_limit(&self.env, REQUEST_TIMEOUT, event).await;
        response.ok_or_else(|| unavailable(&self.url, "did not respond"))
    }

    pub(super) fn error(&self, error: zk::Error) -> Error {
        convert(&self.url, error)
    }

    /// Commits an empty transaction. That proves that the session is alive and its server is part of a
    /// quorum. Later reads see all earlier writes, and no request of an earlier connection can still
    /// take effect. A `sync` proves none of this, because a deposed leader can respond to it.
    pub(super) async fn barrier(&self) -> Result<()> {
        let mut writer = self.client.new_multi_writer();
        writer.add_check_version(self.root(), -1).map_err(|error| self.error(error))?;
        self.if_exists(async { Ok(writer.commit().await?) }).await.map(drop)
    }

    /// Lets the server catch up with its leader, so that a read sees other clients' writes.
    pub(super) async fn sync(&self) -> Result<()> {
        self.call(self.client.sync(self.root())).await
    }

    /// Returns the names of a node's children, or none if it is missing.
    pub(super) async fn children(&self, path: &str) -> Result<Vec<String>> {
        Ok(self.if_exists(self.client.list_children(path)).await?.unwrap_or_default())
    }

    /// Creates a node and its ancestors, unless they exist.
    pub(super) async fn create_all(&self, path: &str, mode: zk::CreateMode) -> Result<()> {
        self.call(self.client.mkdir(path, &self.options(mode))).await
    }

    /// Returns the options for a new node.
    pub(super) fn options(&self, mode: zk::CreateMode) -> zk::CreateOptions<'static> {
        let creator = self.url.creator_acl;
        mode.with_acls(if creator { zk::Acls::creator_all() } else { zk::Acls::anyone_all() })
    }

    pub(super) fn root(&self) -> &str {
        if self.url.path.is_empty() { "/" } else { &self.url.path }
    }
}

/// Returns how long the quickest lookup of a server's name takes, if that is a large part of the time
/// for a connection. The crate does its own lookups, within that time.
async fn slow_lookup_time(url: &ZooKeeperUrl, env: &Env) -> Option<Duration> {
    let resolver = Resolver::new(env);
    let hosts = url.endpoints.iter().filter_map(|endpoint| endpoint.rsplit_once(':'));
    let lookups =
        hosts.map(|(host, _)| Box::pin(resolver.resolve(host.trim_matches(['[', ']']), false)));
    let started = env.now();
    within_limit(env, REQUEST_TIMEOUT, select_ok(lookups)).await?.ok()?;
    Some(env.now().since(started)).filter(|time| *time > url.connection_timeout / 2)
}

/// Waits for `connect`. If that is slow or fails, it also finds out whether the URL leads to ZooKeeper.
async fn connect_or_probe(
    url: &ZooKeeperUrl,
    env: &Env,
    connect: impl Future<Output = Result<zk::Client, zk::Error>>,
) -> Result<zk::Client> {
    let mut connect = pin!(connect);
    let mut advice = pin!(check_url(url, env));
    let result = match timeout_at(env, env.now() + PROBE_DELAY, &mut connect).await {
        Some(result) => result,
        None => match select(connect, &mut advice).await {
            Either::Left((result, _)) => result,
            Either::Right((advice, connect)) => {
                return connect.await.map_err(|error| convert_connect(url, error, advice));
            }
        },
    };
    match result {
        Ok(client) => Ok(client),
        Err(error) => Err(convert_connect(url, error, advice.await)),
    }
}

/// Records a server's reply to a probe. Returns advice if the TLS handshake has failed.
async fn check_url(url: &ZooKeeperUrl, env: &Env) -> Option<&'static str> {
    if env.has_server_replied() {
        return None;
    }
    match timeout_at(env, env.now() + url.connection_timeout, probe(url)).await? {
        Probe::Replied => env.record_server_reply(),
        Probe::HandshakeFailed(advice) => return Some(advice),
        Probe::Silent => {}
    }
    None
}

/// Runs the crate's session task.
struct Spawner(Env);

impl spawns_core::Spawn for Spawner {
    fn spawn(&self, task: spawns_core::Task) {
        self.0.spawn(Box::into_pin(task.future));
    }
}

/// Fails in a process that was forked after the crate's reactor had started. The reactor is a global
/// of `async-io`, so the child would share its parent's poller, without the thread that drives it.
pub(super) fn ensure_reactor_usable() -> Result<()> {
    match REACTOR_GENERATION.load(Ordering::Acquire) {
        started if started == NOT_STARTED || started == fork::generation() => Ok(()),
        _ => Err(Error::new(
            ErrorKind::Forked,
            "ZooKeeper cannot be used in a process that was forked after its parent had used it: \
             fork before the first request, or start the child without a fork (in Python, with the \
             start method \"spawn\" or \"forkserver\")",
        )),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use leasehold_engine::raw::sys::fork::in_forked_child;
    use leasehold_engine::{Client, ClientOptions, StoreUrl, block_on};

    #[test]
    fn a_child_fails_only_if_its_parent_has_connected() {
        // The test runs again in a process of its own, where no other test holds a lock during a fork.
        const ALONE: &str = "LEASEHOLD_TEST_ALONE";
        if std::env::var_os(ALONE).is_none() {
            let mut test = std::process::Command::new(std::env::current_exe().unwrap());
            let output =
                test.arg("a_child_fails_only_if_its_parent").env(ALONE, "1").output().unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
            return;
        }
        let url =
            StoreUrl::new("zookeeper", ZooKeeperUrl::parse("zookeeper://127.0.0.1:1").unwrap());
        let client = Client::from_url(url, ClientOptions::default()).unwrap();
        let connects =
            || block_on(client.ping()).unwrap_err().kind() == ErrorKind::StoreUnavailable;
        assert!(in_forked_child(connects));
        assert!(connects());
        assert!(in_forked_child(|| {
            let error = client.ping().now_or_never().and_then(Result::err);
            error.is_some_and(|it| it.kind() == ErrorKind::Forked && it.message().contains("spawn"))
        }));
        assert!(connects());
    }
}
