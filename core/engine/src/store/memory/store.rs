//! Runs the lock state machine under one mutex, and notifies waiters after unlocking it.

use std::collections::{HashMap, VecDeque};
use std::future::ready;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio_util::sync::DropGuard;

use super::kv::MemoryKv;
use super::table::Locks;
use crate::store::queue::rules::{self, HandOff, Transaction};
use crate::store::queue::{
    AcquireResponse, BackendListener, HandOffNotice, Heartbeat, HeartbeatResponse, QueueBackend,
};
use crate::store::{
    AcquireRequest, BatchMode, Capabilities, FaultTolerance, ForceReleaseOptions,
    ForceReleaseResult, InspectQuery, KvStore, LeaseRef, LockInfo, ReleaseResponse, RenewResponse,
    ResizeRequest, ResizeResponse, TransferRequest, WaitEdge, WaitForGraph,
};
use crate::sys::Timestamp;
use crate::sys::{BoxFuture, Clock};
use crate::{Error, ErrorKind, Name, Owner, Result};

/// The state that all clients of one memory store share.
#[derive(Default)]
pub struct Shared {
    state: Mutex<State>,
    /// Has its own mutex, because key-value entries are independent of locks.
    pub(super) kv: Mutex<MemoryKv>,
    /// Whether a test is simulating an outage.
    unavailable: AtomicBool,
    _drop_guard: Option<DropGuard>,
}

#[derive(Default)]
struct State {
    locks: Locks,
    listeners: HashMap<u64, Weak<dyn BackendListener>>,
    last_channel: u64,
}

/// One client's handle on an in-memory store. Every request completes immediately.
pub struct MemoryStore {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) shared: Arc<Shared>,
    pub(super) channel: u64,
    capabilities: Capabilities,
}

impl MemoryStore {
    /// Creates a handle on `shared` that measures expiry with `clock`.
    #[must_use]
    pub fn new(shared: Arc<Shared>, clock: Arc<dyn Clock>) -> Self {
        let channel = {
            let mut state = shared.state();
            state.last_channel += 1;
            state.last_channel
        };
        let fault_tolerance =
            FaultTolerance { holder_crash: true, store_restart: false, clock_step: true };
        let capabilities = Capabilities::of_queue_store("memory", true, fault_tolerance);
        Self { clock, shared, channel, capabilities }
    }

    /// Returns the number of stored leases, waiters and tombstones, for leak tests. See
    /// [`Locks::record_counts`].
    #[must_use]
    pub fn record_counts(&self) -> (usize, usize, usize) {
        self.shared.state().locks.record_counts()
    }

    /// Runs `operation` atomically, then delivers its hand-offs outside the mutex.
    fn transact<T>(
        &self,
        operation: impl FnOnce(&mut Locks, Timestamp, &mut Vec<HandOff>) -> Result<T>,
    ) -> Result<T> {
        self.shared.ensure_available()?;
        let at = self.clock.timestamp();
        let mut hand_offs = Vec::new();
        let mut state = self.shared.state();
        state.locks.sweep(at.now);
        let result = operation(&mut state.locks, at, &mut hand_offs);
        let grants = state.route_hand_offs(hand_offs, at)?;
        drop(state);
        for (listener, grant) in grants {
            listener.on_grant(grant);
        }
        result
    }
}

impl State {
    /// Pairs each hand-off with its client's listener. If the client has been dropped, its lease is
    /// released immediately, which may hand the lock off to the next waiter.
    fn route_hand_offs(
        &mut self,
        hand_offs: Vec<HandOff>,
        at: Timestamp,
    ) -> Result<Vec<(Arc<dyn BackendListener>, HandOffNotice)>> {
        let mut grants = Vec::with_capacity(hand_offs.len());
        let mut pending = VecDeque::from(hand_offs);
        while let Some(hand_off) = pending.pop_front() {
            let listener = self.listeners.get(&hand_off.channel).and_then(Weak::upgrade);
            let Some(listener) = listener else {
                let mut table = self.locks.rows(&hand_off.name);
                let mut next = Vec::new();
                rules::release(&mut table, &hand_off.attempt_id, None, at, &mut next)?;
                pending.extend(next);
                continue;
            };
            grants.push((listener, HandOffNotice::of(&hand_off)));
        }
        Ok(grants)
    }
}

impl Shared {
    /// Creates an empty store that owns `guard`.
    pub(crate) fn with_drop_guard(guard: DropGuard) -> Self {
        Self { _drop_guard: Some(guard), ..Self::default() }
    }

    pub(crate) fn set_unavailable(&self, unavailable: bool) {
        self.unavailable.store(unavailable, Ordering::Release);
    }

    pub(super) fn ensure_available(&self) -> Result<()> {
        if self.unavailable.load(Ordering::Acquire) {
            Err(Error::new(ErrorKind::StoreUnavailable, "simulated outage of the store"))
        } else {
            Ok(())
        }
    }

    /// Returns the listeners of those `channels` whose clients still exist.
    pub(super) fn listeners(&self, channels: &[u64]) -> Vec<Arc<dyn BackendListener>> {
        let state = self.state();
        let found = channels.iter().filter_map(|channel| state.listeners.get(channel)?.upgrade());
        found.collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Poisoning is harmless, because no state transition panics halfway.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Wraps `value` in a future that is immediately ready.
pub(super) fn resolved<'a, T: Send + 'a>(value: T) -> BoxFuture<'a, T> {
    Box::pin(ready(value))
}

impl QueueBackend for MemoryStore {
    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        resolved(self.capabilities.ensure_supported(requests).and_then(|()| {
            self.transact(|locks, at, hand_offs| {
                rules::acquire_many(locks, requests, mode, self.channel, at, hand_offs)
            })
        }))
    }

    fn heartbeat<'a>(
        &'a self,
        heartbeats: &'a [Heartbeat],
    ) -> BoxFuture<'a, Result<Vec<Result<HeartbeatResponse>>>> {
        resolved(self.transact(|locks, at, hand_offs| {
            rules::heartbeat_many(locks, heartbeats, at, hand_offs)
        }))
    }

    fn sees_delivery(&self) -> bool {
        true
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        resolved(self.transact(|locks, at, _| rules::renew_many(locks, leases, at)))
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        resolved(self.transact(|locks, at, hand_offs| {
            rules::release_many(locks, leases, tombstone_ttl, at, hand_offs)
        }))
    }

    fn transfer<'a>(&'a self, request: &'a TransferRequest) -> BoxFuture<'a, Result<Option<u64>>> {
        resolved(self.transact(|locks, at, hand_offs| {
            rules::transfer(&mut locks.rows(&request.to.name), request, at, hand_offs)
        }))
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        resolved(self.transact(|locks, at, _| {
            Ok(match query {
                InspectQuery::Name(name) => vec![locks.snapshot(name, at.now)],
                InspectQuery::Prefix { prefix, after, limit } => locks
                    .names(prefix, after.as_ref(), at.now)
                    .take(*limit as usize)
                    .map(|name| locks.snapshot(name, at.now))
                    .collect(),
            })
        }))
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        resolved(self.transact(|locks, at, hand_offs| {
            rules::force_release(&mut locks.rows(name), options, at, hand_offs)
        }))
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        resolved(self.capabilities.ensure_resizable(name, request).and_then(|()| {
            self.transact(|locks, at, hand_offs| {
                rules::resize(&mut locks.rows(name), request, at, hand_offs)
            })
        }))
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        Some(self)
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }

    fn subscribe(&self, listener: Weak<dyn BackendListener>) {
        self.shared.state().listeners.insert(self.channel, listener);
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        resolved(self.shared.ensure_available())
    }
}

impl WaitForGraph for MemoryStore {
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>> {
        resolved(self.transact(|locks, at, _| Ok(locks.wait_edges(owner, at.now))))
    }
}

impl Drop for MemoryStore {
    fn drop(&mut self) {
        self.shared.state().listeners.remove(&self.channel);
    }
}
