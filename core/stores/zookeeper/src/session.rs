//! Sessions, which own a client's ephemeral nodes.
//!
//! `zookeeper-client` pings a session for as long as it is open. A session is therefore closed once
//! it has been unused for its timeout, which is after the deadlines of all its leases.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use leasehold_engine::raw::limits::{DEFAULT_TTL, REQUEST_TIMEOUT, lock_delay};
use leasehold_engine::raw::runtime::{run_unless, timeout_at, within_limit};
use leasehold_engine::raw::session::spawn_shared;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env, LeaseRef};
use leasehold_engine::{Error, ErrorKind, LostReason, Result};
use zookeeper_client as zk;

use super::connection::Connection;
use super::error::unavailable;
use super::heartbeat::{Heartbeat, REPORT_LAG};
use super::store::ZooKeeperStore;

/// One ZooKeeper session.
pub(super) struct Session {
    /// How long a refresh keeps the session, unless heartbeats were missed.
    pub(super) ttl: Duration,
    pub(super) heartbeat: Heartbeat,
    env: Env,
    state: Mutex<State>,
}

struct State {
    /// `None` once the session has ended.
    connection: Option<Connection>,
    used_at: BootTime,
    expires_at: BootTime,
}

impl Session {
    /// Returns the connection and postpones its closing, or returns `None` if the session has ended.
    pub(super) fn connection(&self) -> Option<Connection> {
        let mut state = lock(&self.state);
        state.used_at = self.env.now();
        state.connection.clone().filter(|it| !it.client.state().is_terminated())
    }

    /// Commits a write, which confirms the last reported heartbeat. If that would not keep the session
    /// until `until`, it waits for a later one. Returns false if the session has ended.
    pub(super) async fn refresh(&self, until: BootTime) -> Result<bool> {
        let Some(connection) = self.connection() else { return Ok(false) };
        let refresh = async {
            connection
                .within_limit(self.heartbeat.await_report(until.before(self.timeout())))
                .await?;
            let reported_at = self.heartbeat.reported_at();
            connection.barrier().await.map(|()| self.confirm(reported_at))
        };
        match refresh.await {
            Err(_) if connection.client.state().is_terminated() => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Records that a write was committed. `reported_at` must have been read before it was sent.
    pub(super) fn confirm(&self, reported_at: BootTime) {
        let mut state = lock(&self.state);
        state.expires_at = state.expires_at.max(reported_at + self.timeout());
    }

    /// Returns the time until which the leader certainly keeps the session.
    pub(super) fn expires_at(&self) -> BootTime {
        lock(&self.state).expires_at
    }

    /// Returns how much of the session's lifetime after `sent` a lease may rely on.
    pub(super) fn granted_ttl(&self, sent: BootTime) -> Duration {
        self.expires_at().since(sent).min(self.ttl)
    }

    /// Unlike [`connection`](Self::connection), this does not count as a use.
    pub(super) fn is_open(&self) -> bool {
        lock(&self.state).connection.as_ref().is_some_and(|it| !it.client.state().is_terminated())
    }

    pub(super) fn timeout(&self) -> Duration {
        self.ttl + REPORT_LAG
    }

    /// Checks that the session can carry `lease`. Renewals make up for a shorter timeout, as long as
    /// the lock-delay leaves half of it.
    pub(super) fn ensure_covers(&self, lease: &LeaseRef, auto_renew: bool) -> Result<()> {
        let LeaseRef { name, ttl, lock_delay, .. } = lease;
        if *ttl + *lock_delay <= self.ttl || (auto_renew && 2 * *lock_delay <= self.ttl) {
            return Ok(());
        }
        let message = format!(
            "a ttl of {ttl:?} needs a ZooKeeper session timeout of {}s, but the session of lock {name} \
             has {:?}: acquire the lock with a shorter ttl and automatic renewal, or with its longest \
             ttl after raising the servers' maxSessionTimeout",
            timeout_seconds(*ttl + *lock_delay),
            self.timeout(),
        );
        Err(Error::new(ErrorKind::Unsupported, message))
    }

    /// Closes the session, which deletes its nodes.
    pub(super) fn close(&self) {
        let _connection = lock(&self.state).connection.take();
    }

    /// Sends heartbeats until the session has ended, or has been unused for too long.
    async fn keep_open(&self, mut states: zk::StateWatcher) {
        let closed = async {
            while let Some(until) = self.close_if_unused() {
                timeout_at(&self.env, until, states.changed()).await;
            }
        };
        // A heartbeat does not count as a use.
        let heartbeats = self.heartbeat.run(&self.env, || lock(&self.state).connection.clone());
        let _ = run_unless(closed, heartbeats).await;
    }

    /// Returns when to check again, or closes the session if it has ended or been unused for too long.
    fn close_if_unused(&self) -> Option<BootTime> {
        let mut state = lock(&self.state);
        let until = state.used_at + self.timeout();
        state.connection.take_if(|it| it.client.state().is_terminated() || until <= self.env.now());
        state.connection.as_ref().map(|_| until)
    }
}

pub(super) fn timeout_seconds(ttl: Duration) -> u64 {
    let timeout = ttl + REPORT_LAG;
    timeout.as_secs() + u64::from(timeout.subsec_nanos() > 0)
}

impl ZooKeeperStore {
    /// Returns a session that was requested to last for `ttl`.
    pub(super) async fn session_for(&self, ttl: Duration) -> Result<Arc<Session>> {
        let open = |timeout| spawn_shared(self.open_session(timeout), |task| self.env.spawn(task));
        let session = self.sessions.get_or_open(timeout_seconds(ttl), open)?;
        let session = within_limit(&self.env, REQUEST_TIMEOUT, session).await;
        session.ok_or_else(|| unavailable(&self.url, "did not respond"))?
    }

    /// Returns a connection for requests that create no ephemeral node.
    pub(super) async fn connection(&self) -> Result<Connection> {
        let session = self.session_for(DEFAULT_TTL + lock_delay(DEFAULT_TTL)).await?;
        session.connection().ok_or_else(|| unavailable(&self.url, "ended the session"))
    }

    /// Creates a session, and a task that keeps it open and then reports the loss of its leases.
    fn open_session(
        &self,
        timeout: Duration,
    ) -> impl Future<Output = Result<Arc<Session>>> + use<> {
        let url = Arc::clone(&self.url);
        let env = self.env.clone();
        let attempts = Arc::clone(&self.attempts);
        let listener = self.listener.get().cloned();
        async move {
            let heartbeat = Heartbeat::new(env.now());
            let connection = Connection::open(url, env.clone(), timeout).await?;
            let ttl = connection.client.session_timeout().saturating_sub(REPORT_LAG);
            let states = connection.client.state_watcher();
            let state = Mutex::new(State {
                connection: Some(connection),
                used_at: env.now(),
                expires_at: BootTime::default(),
            });
            let session = Arc::new(Session { ttl, heartbeat, env: env.clone(), state });
            let watched = Arc::clone(&session);
            env.spawn(Box::pin(async move {
                watched.keep_open(states).await;
                let lost = attempts.select(|attempt| Arc::ptr_eq(&attempt.session, &watched));
                if let Some(listener) = listener.as_ref().and_then(Weak::upgrade) {
                    listener.on_lease_lost(&lost, LostReason::SessionExpired);
                }
            }));
            Ok(session)
        }
    }
}
