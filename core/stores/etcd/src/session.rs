//! Sessions: the etcd leases to which a client's keys are attached.
//!
//! Renewed locks whose ttls round up to the same second share a session, so one keep-alive covers
//! them all. There is no keep-alive task. A session is refreshed by the renewals and waits that use
//! it, and expires when they stop.
//!
//! A leader that is frozen for longer than a session's ttl can revoke the session when it resumes,
//! although its successor has kept it alive. The fix for etcd#15247 leaves a window for that, which
//! 3.5.30 still has. After an election, renewals therefore move their keys to a new session, of which
//! the former leader knows nothing.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Client, ResponseHeader};
use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::raw::session::Task;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, LeaseRef, lease_deadline};
use leasehold_engine::{Error, LostReason, Result};

use super::connection::{Pool, send_txn};
use super::error::if_lease_exists;
use super::store::EtcdStore;

/// One etcd lease.
pub(super) struct Session {
    pub(super) id: i64,
    /// The ttl that etcd granted. It is at least etcd's minimum, which is 2 s by default.
    pub(super) ttl: Duration,
    /// False if the session belongs to one lease that is not renewed.
    pub(super) shared: bool,
    /// The Raft term in which it was granted.
    term: u64,
    /// Whether a refresh has seen a later term.
    outlived_leader: AtomicBool,
    /// When the last acknowledged grant or keep-alive was sent, in nanoseconds.
    refreshed_at: AtomicU64,
    /// Held during a refresh for an acquire. It has the error of the last one that failed, and when that was.
    refreshing: tokio::sync::Mutex<Option<(Error, BootTime)>>,
    /// Whether new attempts must use another session.
    retired: AtomicBool,
    /// Whether the session has expired, or is left to expire.
    ended: AtomicBool,
}

/// The shared sessions, by their requested ttl in seconds.
pub(super) type SharedSessions = Mutex<HashMap<i64, Task<Arc<Session>>>>;

impl Session {
    /// Returns the time until which etcd certainly keeps the session.
    pub(super) fn expires_at(&self) -> BootTime {
        self.refreshed_at() + self.ttl
    }

    /// Returns the deadline that the last refresh gives to a lease on this session.
    pub(super) fn deadline(&self, lock_delay: Duration) -> BootTime {
        lease_deadline(self.refreshed_at(), self.ttl.saturating_sub(lock_delay))
    }

    /// Returns when less than two thirds of the lease's ttl will be left without a refresh.
    pub(super) fn stale_at(&self, lease: &LeaseRef) -> BootTime {
        self.deadline(lease.lock_delay).before(lease.ttl * 2 / 3)
    }

    pub(super) fn refreshed_at(&self) -> BootTime {
        BootTime::from_nanos(self.refreshed_at.load(Ordering::Acquire))
    }

    pub(super) fn has_outlived_leader(&self) -> bool {
        self.outlived_leader.load(Ordering::Acquire)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    pub(super) fn retire(&self) {
        self.retired.store(true, Ordering::Release);
    }

    fn accepts_attempts(&self, now: BootTime) -> bool {
        !self.retired.load(Ordering::Acquire) && now < self.expires_at()
    }
}

/// Returns `ttl` in the whole seconds that etcd needs, rounded up.
pub(super) fn whole_seconds(ttl: Duration) -> i64 {
    i64::try_from(ttl.as_nanos().div_ceil(1_000_000_000)).unwrap_or(i64::MAX)
}

/// Creates an etcd lease.
pub(super) async fn grant(pool: Arc<Pool>, seconds: i64, shared: bool) -> Result<Arc<Session>> {
    let request = |mut client: Client| {
        // The time that was lost on a failed member does not count against the session.
        let sent = pool.env.now();
        async move { Ok((sent, client.lease_grant(seconds, None).await?)) }
    };
    let (sent, granted) = pool.call(request).await?;
    Ok(Arc::new(Session {
        id: granted.id(),
        ttl: Duration::from_secs(granted.ttl().cast_unsigned()),
        shared,
        term: granted.header().map_or(0, ResponseHeader::raft_term),
        outlived_leader: AtomicBool::new(false),
        refreshed_at: AtomicU64::new(sent.as_nanos()),
        refreshing: tokio::sync::Mutex::default(),
        retired: AtomicBool::new(false),
        ended: AtomicBool::new(false),
    }))
}

/// Revokes an etcd lease that has no keys. After a failure it expires.
pub(super) async fn revoke(pool: Arc<Pool>, id: i64) {
    let request = pool.call_once(|mut client| async move { client.lease_revoke(id).await });
    timeout_at(&pool.env, pool.env.now() + REQUEST_TIMEOUT, request).await;
}

impl EtcdStore {
    /// Returns a fresh session that lasts at least for the lease's ttl and lock-delay.
    pub(super) async fn session_for(&self, lease: &LeaseRef, shared: bool) -> Result<Arc<Session>> {
        let seconds = whole_seconds(lease.ttl + lease.lock_delay);
        if !shared {
            return grant(Arc::clone(&self.requests), seconds, false).await;
        }
        loop {
            let session = self.shared_session(seconds).await?;
            if self.refresh_unless(&session, || self.env.now() < session.stale_at(lease)).await? {
                return Ok(session);
            }
        }
    }

    fn shared_session(&self, seconds: i64) -> Task<Arc<Session>> {
        let now = self.env.now();
        let is_usable = |task: &Task<Arc<Session>>| match task.peek() {
            Some(result) => result.as_ref().is_ok_and(|session| session.accepts_attempts(now)),
            None => true,
        };
        let mut sessions = lock(&self.sessions);
        if let Some(task) = sessions.get(&seconds).filter(|task| is_usable(task)) {
            return task.clone();
        }
        sessions.retain(|_, task| is_usable(task));
        let task = self.requests.spawn(grant(Arc::clone(&self.requests), seconds, true));
        sessions.insert(seconds, task.clone());
        task
    }

    /// Refreshes a session unless it `is_fresh`. Concurrent callers share one keep-alive, or its error.
    /// Returns false if the session has ended.
    pub(super) async fn refresh_unless(
        &self,
        session: &Session,
        is_fresh: impl Fn() -> bool,
    ) -> Result<bool> {
        if is_fresh() {
            return Ok(true);
        }
        let arrived = self.env.now();
        let mut failure = session.refreshing.lock().await;
        match &*failure {
            _ if is_fresh() => Ok(true),
            Some((error, failed_at)) if *failed_at >= arrived => Err(error.clone()),
            _ => {
                let result = self.availability.observe(self.refresh(&self.requests, session)).await;
                result.inspect_err(|error| *failure = Some((error.clone(), self.env.now())))
            }
        }
    }

    /// Sends a keep-alive. Returns false if the session has ended.
    ///
    /// A keep-alive needs no quorum, so a leader that does not know of its successor acknowledges it
    /// (`EtcdServer.LeaseRenew`). A linearizable read on the same member comes first. It shows that
    /// the member knows the current leader, and any later leader restarts all ttls.
    pub(super) async fn refresh(&self, pool: &Pool, session: &Session) -> Result<bool> {
        if session.has_ended() {
            return Ok(false);
        }
        let sent = self.env.now();
        let keep_alive = pool.call(|mut client| async move {
            let read = send_txn(client.clone(), self.keys.quorum_read()).await?;
            if read.header().is_some_and(|header| header.raft_term() > session.term) {
                session.retire();
                session.outlived_leader.store(true, Ordering::Release);
            }
            if_lease_exists(client.lease_keep_alive(session.id).await).map(|lease| lease.is_some())
        });
        let exists = keep_alive.await?;
        if exists {
            session.refreshed_at.fetch_max(sent.as_nanos(), Ordering::AcqRel);
        } else {
            self.end_session(session);
        }
        Ok(exists)
    }

    /// Stops using a session, and reports the loss of its leases.
    pub(super) fn end_session(&self, session: &Session) {
        session.retire();
        if !session.ended.swap(true, Ordering::AcqRel)
            && let Some(listener) = self.listener()
        {
            let attempts = self.attempts.select(|attempt| attempt.session.id == session.id);
            listener.on_lease_lost(&attempts, LostReason::SessionExpired);
        }
    }

    pub(super) fn revoke_in_background(&self, id: i64) {
        self.env.spawn(Box::pin(revoke(Arc::clone(&self.requests), id)));
    }
}
