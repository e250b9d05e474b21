//! Implements [`QueueBackend`] with one transaction per request.
//!
//! A request runs on the calling thread if the database is unlocked and no earlier request is waiting,
//! and otherwise on the worker thread. Renewals always run on the worker, because the watchdog must
//! never block.

use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use leasehold_engine::raw::queue::rules::{HandOff, LockTable, Transaction};
use leasehold_engine::raw::queue::{
    AcquireResponse, BackendListener, HandOffNotice, Heartbeat, HeartbeatResponse, QueueBackend,
    rules,
};
use leasehold_engine::raw::{
    AcquireRequest, BatchMode, BootTime, Env, InspectQuery, KvStore, LeaseRef, MAX_LISTED,
    ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, Timestamp, TransferRequest,
    WaitEdge, WaitForGraph,
};
use leasehold_engine::{
    BoxFuture, Capabilities, Error, ErrorKind, FaultTolerance, Finding, ForceReleaseOptions,
    ForceReleaseResult, LockInfo, LockMode, LostReason, Name, Owner, Result,
};
use tokio::sync::oneshot;

use super::db::{Blocking, Db};
use super::notify::{Notifier, SendResult};
use super::table::{SqlError, SqliteTransaction};
use super::worker::Worker;

/// One client's handle on a SQLite database. The file is opened by the first request.
pub struct SqliteStore {
    pub(super) inner: Arc<Inner>,
    capabilities: Capabilities,
    /// Each request that was deferred to the worker holds a clone until it has run.
    deferred: Arc<()>,
}

pub(super) struct Inner {
    pub(super) db: Arc<Db>,
    pub(super) notifier: Notifier,
    worker: Worker,
    pub(super) listener: OnceLock<Weak<dyn BackendListener>>,
}

impl SqliteStore {
    /// Creates a handle on the database at `path` that measures expiry with the clock of `env`.
    ///
    /// # Errors
    /// This currently never fails. The first request reports any problem with the file.
    pub fn open(path: &Path, env: &Env) -> Result<Self> {
        let mut capabilities = Capabilities::of_queue_store("sqlite", true, FaultTolerance::ALL);
        capabilities.readable_clock = false;
        let inner = Inner {
            db: Db::new(path, env.clone()),
            notifier: Notifier::new(path, env.clone()),
            worker: Worker::default(),
            listener: OnceLock::new(),
        };
        Ok(Self { inner: Arc::new(inner), capabilities, deferred: Arc::default() })
    }

    /// Returns the database's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.inner.db.path()
    }

    /// Runs `operation` in one transaction, and delivers its hand-offs.
    async fn transact<T: Send + 'static>(
        &self,
        operation: impl Fn(
            &mut SqliteTransaction<'_>,
            Timestamp,
            &mut Vec<HandOff>,
        ) -> Result<T, SqlError>
        + Send
        + 'static,
    ) -> Result<T> {
        self.request(move |inner, wait| Inner::transact(inner, wait, &operation)).await
    }

    /// Tries `job` on this thread without blocking, and moves it to the worker if it would block.
    pub(super) async fn request<T: Send + 'static>(
        &self,
        job: impl Fn(&Arc<Inner>, Blocking<'_>) -> Result<Option<T>> + Send + 'static,
    ) -> Result<T> {
        // Overtaking a deferred request would put this client's waiters out of order.
        if Arc::strong_count(&self.deferred) == 1
            && let Some(value) = job(&self.inner, Blocking::No)?
        {
            return Ok(value);
        }
        let deferred = Arc::clone(&self.deferred);
        let job = move |inner: &Arc<Inner>, wait: Blocking<'_>| {
            let _deferred = deferred;
            job(inner, wait)
        };
        self.request_on_worker(job, None).await
    }

    /// Runs `job` on the worker. If the database was deleted and `if_deleted` is set, returns that
    /// value instead.
    async fn request_on_worker<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Arc<Inner>, Blocking<'_>) -> Result<Option<T>> + Send + 'static,
        if_deleted: Option<T>,
    ) -> Result<T> {
        let (send, receive) = oneshot::channel();
        let inner = Arc::downgrade(&self.inner);
        self.inner.worker.submit(move || {
            // A request that is cancelled while it waits for the worker or the lock must not run.
            let is_wanted = || !send.is_closed();
            if !is_wanted() {
                return;
            }
            let Some(inner) = inner.upgrade() else { return };
            if let Some(if_deleted) = if_deleted
                && inner.db.was_deleted()
            {
                let _ = send.send(Ok(if_deleted));
                return;
            }
            let result = job(&inner, Blocking::While(&is_wanted)).and_then(|value| {
                value.ok_or_else(|| {
                    Error::new(
                        ErrorKind::Internal,
                        "the SQLite transaction was cancelled before it ran",
                    )
                })
            });
            let _ = send.send(result);
        })?;
        receive.await.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Internal, "the SQLite worker thread dropped the request"))
        })
    }
}

impl Inner {
    /// Runs one transaction, and delivers its hand-offs after the commit. Returns `None` if it
    /// would block or was cancelled.
    fn transact<T>(
        this: &Arc<Self>,
        wait: Blocking<'_>,
        operation: impl Fn(
            &mut SqliteTransaction<'_>,
            Timestamp,
            &mut Vec<HandOff>,
        ) -> Result<T, SqlError>,
    ) -> Result<Option<T>> {
        let result = this.db.transact(wait, |txn, at| {
            let mut hand_offs = Vec::new();
            let txn = &mut SqliteTransaction(txn.0, Some(&this.notifier));
            operation(txn, at, &mut hand_offs).map(|value| (value, hand_offs))
        })?;
        let Some((value, hand_offs)) = result else { return Ok(None) };
        Self::deliver(this, &hand_offs);
        Ok(Some(value))
    }

    /// Notifies the waiters that were granted a lock. If a waiter's process has exited, its
    /// provisional lease is released, so that the next waiter need not wait for it to expire.
    fn deliver(this: &Arc<Self>, hand_offs: &[HandOff]) {
        let mut dead = Vec::new();
        for hand_off in hand_offs {
            if this.notifier.is_own(hand_off.channel) {
                if let Some(listener) = this.listener.get().and_then(Weak::upgrade) {
                    listener.on_grant(HandOffNotice::of(hand_off));
                }
            } else if this.notifier.notify_hand_off(hand_off) == SendResult::Dead {
                dead.push(lease_ref(hand_off));
            }
        }
        if dead.is_empty() {
            return;
        }
        let inner = Arc::clone(this);
        let queued = this.worker.submit(move || {
            let result = Self::transact(&inner, Blocking::While(&|| true), |txn, at, hand_offs| {
                for lease in &dead {
                    // The waiter may have confirmed the lease through a request in the meantime.
                    let record = txn.rows(&lease.name).lease(&lease.attempt_id)?;
                    if record.is_some_and(|record| record.provisional) {
                        let lease = std::slice::from_ref(lease);
                        rules::release_many(txn, lease, None, at, hand_offs)?;
                    }
                }
                Ok(())
            });
            if let Err(error) = result {
                inner.warn_of_dead_waiter(error);
            }
        });
        if let Err(error) = queued {
            this.warn_of_dead_waiter(error);
        }
    }

    fn warn_of_dead_waiter(&self, error: Error) {
        self.db.env.log(move || {
            tracing::warn!(%error, "cannot release a dead waiter's lease; it will expire");
        });
    }

    /// Returns the channel for `requests`, or 0 if none of them waits.
    fn channel(&self, requests: &[AcquireRequest]) -> Result<u64> {
        match self.listener.get() {
            Some(listener) if requests.iter().any(|request| request.wait.is_some()) => {
                self.ensure_channel(listener)
            }
            _ => Ok(0),
        }
    }

    /// Returns the channel on which `listener` is notified, and binds its socket if necessary.
    pub(super) fn ensure_channel(&self, listener: &Weak<dyn BackendListener>) -> Result<u64> {
        if !self.notifier.is_bound() {
            // Open the database first, because its errors are more informative than the socket's.
            self.db.transact(Blocking::No, |_, _| Ok(()))?;
        }
        self.notifier.channel(listener)
    }
}

fn lease_ref(hand_off: &HandOff) -> LeaseRef {
    LeaseRef {
        name: hand_off.name.clone(),
        mode: LockMode::Exclusive,
        attempt_id: hand_off.attempt_id,
        ttl: Duration::ZERO,
        lock_delay: Duration::ZERO,
    }
}

impl QueueBackend for SqliteStore {
    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            self.capabilities.ensure_supported(requests)?;
            let channel = self.inner.channel(requests)?;
            let requests = requests.to_vec();
            let db = Arc::clone(&self.inner.db);
            self.transact(move |txn, at, hand_offs| {
                db.check_not_planted()?;
                rules::acquire_many(txn, &requests, mode, channel, at, hand_offs)
            })
            .await
        })
    }

    fn heartbeat<'a>(
        &'a self,
        heartbeats: &'a [Heartbeat],
    ) -> BoxFuture<'a, Result<Vec<Result<HeartbeatResponse>>>> {
        Box::pin(async move {
            if let Some(listener) = self.inner.listener.get() {
                // The socket may have been deleted.
                self.inner.ensure_channel(listener)?;
            }
            let heartbeats = heartbeats.to_vec();
            self.transact(move |txn, at, hand_offs| {
                rules::heartbeat_many(txn, &heartbeats, at, hand_offs)
            })
            .await
        })
    }

    fn sees_delivery(&self) -> bool {
        true
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        let if_deleted = vec![RenewResponse::Lost(LostReason::Expired); leases.len()];
        let leases = leases.to_vec();
        let renew = move |inner: &Arc<Inner>, wait: Blocking<'_>| {
            Inner::transact(inner, wait, |txn, at, _| rules::renew_many(txn, &leases, at))
        };
        Box::pin(self.request_on_worker(renew, Some(if_deleted)))
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        if self.inner.db.was_deleted() {
            return Box::pin(std::future::ready(Ok(vec![ReleaseResponse::NotHeld; leases.len()])));
        }
        let leases = leases.to_vec();
        Box::pin(self.transact(move |txn, at, hand_offs| {
            rules::release_many(txn, &leases, tombstone_ttl, at, hand_offs)
        }))
    }

    fn transfer<'a>(&'a self, request: &'a TransferRequest) -> BoxFuture<'a, Result<Option<u64>>> {
        let request = request.clone();
        Box::pin(self.transact(move |txn, at, hand_offs| {
            rules::transfer(&mut txn.rows(&request.to.name), &request, at, hand_offs)
        }))
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        if self.inner.db.is_missing() {
            let free = |name| LockInfo::of(name, BootTime::default(), ([], 0), ([], 0));
            let snapshots =
                if let InspectQuery::Name(name) = query { vec![free(name)] } else { Vec::new() };
            return Box::pin(std::future::ready(Ok(snapshots)));
        }
        let query = query.clone();
        Box::pin(self.transact(move |txn, at, _| match &query {
            InspectQuery::Name(name) => Ok(vec![snapshot(txn, name, at)?]),
            InspectQuery::Prefix { prefix, after, limit } => {
                let names = txn.names(prefix, after.as_ref(), *limit, at.now)?;
                names.iter().map(|name| snapshot(txn, name, at)).collect()
            }
        }))
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        if self.inner.db.is_missing() {
            return Box::pin(std::future::ready(Ok(ForceReleaseResult::NotHeld)));
        }
        let name = name.clone();
        let options = options.clone();
        Box::pin(self.transact(move |txn, at, hand_offs| {
            rules::force_release(&mut txn.rows(&name), &options, at, hand_offs)
        }))
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        Box::pin(async move {
            self.capabilities.ensure_resizable(name, request)?;
            let name = name.clone();
            let request = *request;
            self.transact(move |txn, at, hand_offs| {
                rules::resize(&mut txn.rows(&name), &request, at, hand_offs)
            })
            .await
        })
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        Some(self)
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }

    fn subscribe(&self, listener: Weak<dyn BackendListener>) {
        // The trait's contract allows only one call.
        let _ = self.inner.listener.set(listener);
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        if !self.inner.db.is_missing() {
            return self.ping();
        }
        let result = super::diagnose::check_missing_file(self.path()).map(|it| findings.push(it));
        Box::pin(std::future::ready(result))
    }

    fn close(&self) {
        self.inner.db.close();
        self.inner.notifier.close();
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.transact(|_, _, _| Ok(())))
    }
}

impl WaitForGraph for SqliteStore {
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>> {
        Box::pin(self.transact(move |txn, at, _| txn.wait_edges(owner, at.now)))
    }
}

fn snapshot(txn: &SqliteTransaction<'_>, name: &Name, at: Timestamp) -> Result<LockInfo, SqlError> {
    let (leases, holder_count) = txn.leases(name, MAX_LISTED, at.now)?;
    let (queue, waiter_count) = txn.queue(name, MAX_LISTED, at.now)?;
    Ok(LockInfo::of(name, at.now, (&leases, holder_count), (&queue, waiter_count)))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;

    use futures_util::FutureExt;

    use super::*;
    use leasehold_engine::block_on;

    #[test]
    fn request_does_not_overtake_a_deferred_request() {
        let temp = tempfile::tempdir().unwrap();
        let env = leasehold_engine::raw::default_env().unwrap();
        let store = SqliteStore::open(&temp.path().join("locks.db"), &env).unwrap();
        let (resume, paused) = mpsc::channel();
        store.inner.worker.submit(move || paused.recv().unwrap_or_default()).unwrap();

        // The first request finds the database locked, and the second finds it unlocked.
        let first = store.request(|_, wait| Ok(matches!(wait, Blocking::While(_)).then_some(())));
        let mut first = pin!(first);
        let mut second = store.ping();
        assert!(first.as_mut().now_or_never().is_none());
        assert!(second.as_mut().now_or_never().is_none(), "the second request ran first");

        resume.send(()).unwrap();
        block_on(first).unwrap();
        block_on(second).unwrap();
        assert!(store.ping().now_or_never().is_some(), "requests are still deferred");
    }
}
