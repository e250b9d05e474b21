//! The store's requests: each is one step, tried in the calling thread and, where the file is
//! another's, waited for on the worker.

use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::oneshot;

use super::db::{Blocking, Db};
use super::notify::{Notifier, SendResult};
use super::table::{SqlError, SqliteTransaction};
use super::worker::Worker;
use crate::store::queue::rules::{self, HandOff, LockTable, Transaction};
use crate::store::queue::{AcquireResponse, BackendListener, HandOffNotice, QueueBackend};
use crate::store::{
    AcquireRequest, BatchMode, Capabilities, FaultTolerance, ForceReleaseOptions,
    ForceReleaseResult, InspectQuery, KvStore, LeaseRef, LockInfo, LockMode, MAX_LISTED,
    ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, WaitEdge, WaitForGraph,
};
use crate::sys::Timestamp;
use crate::sys::{BootTime, BoxFuture, Env};
use crate::{Error, ErrorKind, LostReason, Name, Owner, Result};

/// One client's access to the locks of one database file. Nothing is opened before the first
/// request.
pub struct SqliteStore {
    pub(super) inner: Arc<Inner>,
    capabilities: Capabilities,
}

pub(super) struct Inner {
    pub(super) db: Arc<Db>,
    pub(super) wake: Notifier,
    worker: Worker,
    pub(super) listener: OnceLock<Weak<dyn BackendListener>>,
}

impl SqliteStore {
    /// Access to the database at `path`, with expiry counted on the clock of `env`.
    ///
    /// # Errors
    /// None today: the file is looked at by the first request.
    pub fn open(path: &Path, env: &Env) -> Result<Self> {
        let fault_tolerance =
            FaultTolerance { holder_crash: true, store_restart: true, clock_step: true };
        let capabilities = Capabilities::of_queue_store("sqlite", true, fault_tolerance);
        let inner = Inner {
            db: Db::new(path, env.clock()),
            wake: Notifier::new(path, env.clone()),
            worker: Worker::default(),
            listener: OnceLock::new(),
        };
        Ok(Self { inner: Arc::new(inner), capabilities })
    }

    /// The database's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.inner.db.path()
    }

    /// One step in this thread if the file is free, else on the worker.
    async fn step<T: Send + 'static>(
        &self,
        rules: impl Fn(&mut SqliteTransaction<'_>, Timestamp, &mut Vec<HandOff>) -> Result<T, SqlError>
        + Send
        + 'static,
    ) -> Result<T> {
        self.request(move |inner, wait| Inner::step(inner, wait, &rules)).await
    }

    /// `job` in this thread, and on the worker where it must wait.
    pub(super) async fn request<T: Send + 'static>(
        &self,
        job: impl Fn(&Arc<Inner>, Blocking<'_>) -> Result<Option<T>> + Send + 'static,
    ) -> Result<T> {
        match job(&self.inner, Blocking::No)? {
            Some(value) => Ok(value),
            None => self.wait_request(job, None).await,
        }
    }

    /// `job` on the worker; `gone` instead, if there is one and the file was deleted.
    async fn wait_request<T: Send + 'static>(
        &self,
        job: impl Fn(&Arc<Inner>, Blocking<'_>) -> Result<Option<T>> + Send + 'static,
        gone: Option<T>,
    ) -> Result<T> {
        let (send, receive) = oneshot::channel();
        let inner = Arc::downgrade(&self.inner);
        self.inner.worker.submit(move || {
            // Given up while it stood in line, here or for the file: must not take place late.
            let wanted = || !send.is_closed();
            if !wanted() {
                return;
            }
            let Some(inner) = inner.upgrade() else { return };
            if let Some(gone) = gone
                && inner.db.is_gone()
            {
                let _ = send.send(Ok(gone));
                return;
            }
            let done = job(&inner, Blocking::While(&wanted)).and_then(|value| {
                value.ok_or_else(|| Error::new(ErrorKind::Internal, "a step was not waited for"))
            });
            let _ = send.send(done);
        })?;
        receive.await.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Internal, "the database's thread gave no answer"))
        })
    }
}

impl Inner {
    /// One transaction, and the telling of its grants after the commit. None where it must wait.
    fn step<T>(
        this: &Arc<Self>,
        wait: Blocking<'_>,
        rules: impl Fn(&mut SqliteTransaction<'_>, Timestamp, &mut Vec<HandOff>) -> Result<T, SqlError>,
    ) -> Result<Option<T>> {
        let done = this.db.step(wait, |book, at| {
            let mut hand_offs = Vec::new();
            rules(book, at, &mut hand_offs).map(|value| (value, hand_offs))
        })?;
        let Some((value, hand_offs)) = done else { return Ok(None) };
        Self::tell(this, &hand_offs);
        Ok(Some(value))
    }

    /// Tells the waiters that now hold a lock. One whose process is gone is released for, so that
    /// the next is granted without waiting for the claim to end.
    fn tell(this: &Arc<Self>, hand_offs: &[HandOff]) {
        let mut dead = Vec::new();
        for hand_off in hand_offs {
            if this.wake.is_own(hand_off.channel) {
                if let Some(listener) = this.listener.get().and_then(Weak::upgrade) {
                    listener.on_grant(HandOffNotice::of(hand_off));
                }
            } else if this.wake.tell(hand_off) == SendResult::Dead {
                dead.push(hold_of(hand_off));
            }
        }
        if dead.is_empty() {
            return;
        }
        let inner = Arc::clone(this);
        let queued = this.worker.submit(move || {
            let done = Self::step(&inner, Blocking::While(&|| true), |book, at, hand_offs| {
                for hold in &dead {
                    // It may have heard of its grant by an answer, and hold the lock by now.
                    let unheard = book.rows(&hold.name).lease(&hold.attempt_id)?;
                    if unheard.is_some_and(|lease| lease.provisional) {
                        let hold = std::slice::from_ref(hold);
                        rules::release_many(book, hold, None, at, hand_offs)?;
                    }
                }
                Ok(())
            });
            if let Err(error) = done {
                tracing::warn!(%error, "a dead waiter's lock was not handed on; its claim will end");
            }
        });
        if let Err(error) = queued {
            tracing::warn!(%error, "a dead waiter's lock was not handed on; its claim will end");
        }
    }

    /// The address of this client's waiters; none is needed where nobody waits.
    fn channel(&self, requests: &[AcquireRequest]) -> Result<u64> {
        match self.listener.get() {
            Some(listener) if requests.iter().any(|request| request.wait.is_some()) => {
                self.ear(listener)
            }
            _ => Ok(0),
        }
    }

    /// The address that `listener` is told at.
    pub(super) fn ear(&self, listener: &Weak<dyn BackendListener>) -> Result<u64> {
        if !self.wake.is_bound() {
            // Opens the database first: what is wrong with it is the better news.
            self.db.step(Blocking::No, |_, _| Ok(()))?;
        }
        self.wake.channel(listener)
    }
}

fn hold_of(hand_off: &HandOff) -> LeaseRef {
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
        how: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            self.capabilities.ensure_supported(requests)?;
            let channel = self.inner.channel(requests)?;
            let requests = requests.to_vec();
            self.step(move |book, at, hand_offs| {
                rules::acquire_many(book, &requests, how, channel, at, hand_offs)
            })
            .await
        })
    }

    fn renew<'a>(&'a self, holds: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        let gone = vec![RenewResponse::Lost(LostReason::Expired); holds.len()];
        let holds = holds.to_vec();
        let renew = move |inner: &Arc<Inner>, wait: Blocking<'_>| {
            Inner::step(inner, wait, |book, at, _| rules::renew_many(book, &holds, at))
        };
        Box::pin(self.wait_request(renew, Some(gone)))
    }

    fn release<'a>(
        &'a self,
        holds: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        if self.inner.db.is_gone() {
            return Box::pin(std::future::ready(Ok(vec![ReleaseResponse::NotHeld; holds.len()])));
        }
        let holds = holds.to_vec();
        Box::pin(self.step(move |book, at, hand_offs| {
            rules::release_many(book, &holds, tombstone_ttl, at, hand_offs)
        }))
    }

    fn inspect<'a>(&'a self, what: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        if self.inner.db.is_missing() {
            let free = |name| LockInfo::of(name, BootTime::default(), ([], 0), ([], 0));
            let views =
                if let InspectQuery::Name(name) = what { vec![free(name)] } else { Vec::new() };
            return Box::pin(std::future::ready(Ok(views)));
        }
        let what = what.clone();
        Box::pin(self.step(move |book, at, _| match &what {
            InspectQuery::Name(name) => Ok(vec![view(book, name, at)?]),
            InspectQuery::Prefix { prefix, after, limit } => {
                let names = book.names(prefix, after.as_ref(), *limit, at.now)?;
                names.iter().map(|name| view(book, name, at)).collect()
            }
        }))
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        reason: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        if self.inner.db.is_missing() {
            return Box::pin(std::future::ready(Ok(ForceReleaseResult::NotHeld)));
        }
        let (name, reason) = (name.clone(), reason.clone());
        Box::pin(self.step(move |book, at, hand_offs| {
            rules::force_release(&mut book.rows(&name), &reason, at, hand_offs)
        }))
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        change: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        Box::pin(async move {
            self.capabilities.ensure_resizable(name, change)?;
            let (name, change) = (name.clone(), *change);
            self.step(move |book, at, hand_offs| {
                rules::resize(&mut book.rows(&name), &change, at, hand_offs)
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

    fn subscribe(&self, to: Weak<dyn BackendListener>) {
        // Once per store, by the contract.
        let _ = self.inner.listener.set(to);
    }

    fn close(&self) {
        self.inner.db.close();
        self.inner.wake.close();
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.step(|_, _, _| Ok(())))
    }
}

impl WaitForGraph for SqliteStore {
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>> {
        Box::pin(self.step(move |book, at, _| book.wants(owner, at.now)))
    }
}

fn view(book: &SqliteTransaction<'_>, name: &Name, at: Timestamp) -> Result<LockInfo, SqlError> {
    let (leases, holding) = book.leases(name, MAX_LISTED, at.now)?;
    let (queue, waiting) = book.queue(name, MAX_LISTED, at.now)?;
    Ok(LockInfo::of(name, at.now, (&leases, holding), (&queue, waiting)))
}
