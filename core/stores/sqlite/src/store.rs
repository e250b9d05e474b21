//! Implements [`QueueBackend`] with one transaction per request.

use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use leasehold_engine::raw::queue::rules::{HandOff, LockTable, Transaction};
use leasehold_engine::raw::queue::{
    AcquireResponse, BackendListener, HandOffNotice, Heartbeat, HeartbeatResponse, QueueBackend,
    rules,
};
use leasehold_engine::raw::sys::{lock, thread};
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

use super::db::{Db, IsWanted};
use super::notify::{Notifier, SendResult};
use super::table::{SqlError, SqliteTransaction};
use super::worker::Worker;

/// One client's handle on a SQLite database. The file is opened by the first request.
pub struct SqliteStore {
    pub(super) inner: Arc<Inner>,
    capabilities: Capabilities,
}

pub(super) struct Inner {
    pub(super) db: Arc<Db>,
    pub(super) notifier: Notifier,
    worker: Worker,
    last_response_at: Mutex<BootTime>,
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
            last_response_at: Mutex::default(),
            listener: OnceLock::new(),
        };
        Ok(Self { inner: Arc::new(inner), capabilities })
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
        self.request(move |inner, is_wanted| Inner::transact(inner, is_wanted, &operation)).await
    }

    /// Runs `job` on the worker.
    pub(super) async fn request<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Arc<Inner>, IsWanted<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (send, receive) = oneshot::channel();
        let inner = Arc::downgrade(&self.inner);
        self.inner.worker.submit(move || {
            // A request that is cancelled while it waits for the worker or the lock must not run.
            let is_wanted = || !send.is_closed();
            let Some(inner) = inner.upgrade().filter(|_| is_wanted()) else { return };
            let env = &inner.db.env;
            let started = env.now();
            let result = job(&inner, &is_wanted);
            if result.is_ok() {
                env.record_response(started);
                *lock(&inner.last_response_at) = env.now();
            }
            // The caller may drop the store next, and expect its files to be closed.
            drop(inner);
            let _ = send.send(result);
        })?;
        receive.await.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Internal, "the SQLite worker thread dropped the request"))
        })
    }
}

impl Inner {
    /// Runs one transaction, and delivers its hand-offs after the commit.
    fn transact<T>(
        this: &Arc<Self>,
        is_wanted: IsWanted<'_>,
        operation: impl Fn(
            &mut SqliteTransaction<'_>,
            Timestamp,
            &mut Vec<HandOff>,
        ) -> Result<T, SqlError>,
    ) -> Result<T> {
        let (value, hand_offs) = this.db.transact(is_wanted, |txn, at| {
            let mut hand_offs = Vec::new();
            let txn = &mut SqliteTransaction(txn.0, Some(&this.notifier));
            operation(txn, at, &mut hand_offs).map(|value| (value, hand_offs))
        })?;
        Self::deliver(this, &hand_offs);
        Ok(value)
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
            let result = Self::transact(&inner, &|| true, |txn, at, hand_offs| {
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
            self.db.transact(&|| true, |_, _| Ok(()))?;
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
            let requests = requests.to_vec();
            self.request(move |inner, is_wanted| {
                let channel = inner.channel(&requests)?;
                Inner::transact(inner, is_wanted, |txn, at, hand_offs| {
                    inner.db.check_not_planted()?;
                    rules::acquire_many(txn, &requests, mode, channel, at, hand_offs)
                })
            })
            .await
        })
    }

    fn heartbeat<'a>(
        &'a self,
        heartbeats: &'a [Heartbeat],
    ) -> BoxFuture<'a, Result<Vec<Result<HeartbeatResponse>>>> {
        Box::pin(async move {
            let heartbeats = heartbeats.to_vec();
            self.request(move |inner, is_wanted| {
                if let Some(listener) = inner.listener.get() {
                    // The socket may have been deleted.
                    inner.ensure_channel(listener)?;
                }
                Inner::transact(inner, is_wanted, |txn, at, hand_offs| {
                    rules::heartbeat_many(txn, &heartbeats, at, hand_offs)
                })
            })
            .await
        })
    }

    fn sees_delivery(&self) -> bool {
        true
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        let leases = leases.to_vec();
        Box::pin(self.request(move |inner, is_wanted| {
            if inner.db.was_deleted() {
                return Ok(vec![RenewResponse::Lost(LostReason::Expired); leases.len()]);
            }
            Inner::transact(inner, is_wanted, |txn, at, _| rules::renew_many(txn, &leases, at))
        }))
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        let leases = leases.to_vec();
        Box::pin(self.request(move |inner, is_wanted| {
            if inner.db.was_deleted() {
                return Ok(vec![ReleaseResponse::NotHeld; leases.len()]);
            }
            Inner::transact(inner, is_wanted, |txn, at, hand_offs| {
                rules::release_many(txn, &leases, tombstone_ttl, at, hand_offs)
            })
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

    /// It needs a thread of its own, because the worker may be waiting for another process.
    fn close_async(&self) -> BoxFuture<'_, ()> {
        let db = Arc::clone(&self.inner.db);
        let (sender, closed) = oneshot::channel();
        let close = move || {
            db.close();
            let _ = sender.send(());
        };
        Box::pin(async move {
            if thread("leasehold-sqlite", close).is_ok() {
                let _ = closed.await;
            }
            self.close();
        })
    }

    fn last_response_at(&self) -> BootTime {
        *lock(&self.inner.last_response_at)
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
    use leasehold_engine::block_on;

    use super::*;

    #[test]
    fn request_runs_on_the_worker() {
        let temp = tempfile::tempdir().unwrap();
        let env = leasehold_engine::raw::default_env().unwrap();
        let store = SqliteStore::open(&temp.path().join("locks.db"), &env).unwrap();
        let thread = block_on(store.request(|_, _| Ok(std::thread::current()))).unwrap();
        assert_eq!(thread.name(), Some("leasehold-sqlite"));
    }
}
