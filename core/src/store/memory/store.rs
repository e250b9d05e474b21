//! The memory store: the rules under one mutex, and grants told by a direct call after it.

use std::collections::{HashMap, VecDeque};
use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use super::kv::MemoryKv;
use super::table::Locks;
use crate::store::queue::rules::{self, HandOff, Transaction};
use crate::store::queue::{AcquireResponse, BackendListener, HandOffNotice, QueueBackend};
use crate::store::{
    AcquireRequest, BatchMode, Capabilities, FaultTolerance, ForceReleaseOptions,
    ForceReleaseResult, InspectQuery, KvStore, LeaseRef, LockInfo, ReleaseResponse, RenewResponse,
    ResizeRequest, ResizeResponse, WaitEdge, WaitForGraph,
};
use crate::sys::Timestamp;
use crate::sys::{BoxFuture, Clock};
use crate::{Name, Owner, Result};

/// What all clients of one memory store share.
#[derive(Default)]
pub struct Shared {
    state: Mutex<State>,
    /// Cells know nothing of locks.
    pub(super) kv: Mutex<MemoryKv>,
}

#[derive(Default)]
struct State {
    locks: Locks,
    listeners: HashMap<u64, Weak<dyn BackendListener>>,
    last_channel: u64,
}

/// One client's access to locks in this process's memory. Every request is answered at once.
pub struct MemoryStore {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) shared: Arc<Shared>,
    pub(super) channel: u64,
    capabilities: Capabilities,
}

impl MemoryStore {
    /// A client's access to `shared`, with expiry counted on `clock`.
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

    /// Rows, queue entries and tombstones kept for all names: what a leak would grow.
    #[must_use]
    pub fn kept(&self) -> (usize, usize, usize) {
        self.shared.state().locks.kept()
    }

    /// One step of the rules, and the telling of its grants after the mutex was let go.
    fn step<T>(
        &self,
        rules: impl FnOnce(&mut Locks, Timestamp, &mut Vec<HandOff>) -> Result<T>,
    ) -> Result<T> {
        let at = self.clock.timestamp();
        let mut hand_offs = Vec::new();
        let mut state = self.shared.state();
        state.locks.sweep(at.now);
        let result = rules(&mut state.locks, at, &mut hand_offs);
        let grants = state.deliverable(hand_offs, at)?;
        drop(state);
        for (listener, grant) in grants {
            listener.on_grant(grant);
        }
        result
    }
}

impl State {
    /// Pairs each grant with its client. A grant to a client that is gone is released at once, and
    /// the next waiter's is looked at.
    fn deliverable(
        &mut self,
        hand_offs: Vec<HandOff>,
        at: Timestamp,
    ) -> Result<Vec<(Arc<dyn BackendListener>, HandOffNotice)>> {
        let mut grants = Vec::with_capacity(hand_offs.len());
        let mut due = VecDeque::from(hand_offs);
        while let Some(hand_off) = due.pop_front() {
            let listener = self.listeners.get(&hand_off.channel).and_then(Weak::upgrade);
            let Some(listener) = listener else {
                let mut rows = self.locks.rows(&hand_off.name);
                let mut next = Vec::new();
                rules::release(&mut rows, &hand_off.attempt_id, None, at, &mut next)?;
                due.extend(next);
                continue;
            };
            grants.push((listener, HandOffNotice::of(&hand_off)));
        }
        Ok(grants)
    }
}

impl Shared {
    /// The clients of these channels, as far as they are there.
    pub(super) fn listeners(&self, channels: &[u64]) -> Vec<Arc<dyn BackendListener>> {
        let state = self.state();
        let found = channels.iter().filter_map(|channel| state.listeners.get(channel)?.upgrade());
        found.collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // The rules don't panic half-way; a poisoned mutex holds a whole state.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn now<'a, T: crate::sys::MaybeSend + 'a>(value: T) -> BoxFuture<'a, T> {
    Box::pin(ready(value))
}

impl QueueBackend for MemoryStore {
    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        how: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        now(self.capabilities.ensure_supported(requests).and_then(|()| {
            self.step(|locks, at, hand_offs| {
                rules::acquire_many(locks, requests, how, self.channel, at, hand_offs)
            })
        }))
    }

    fn renew<'a>(&'a self, holds: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        now(self.step(|locks, at, _| rules::renew_many(locks, holds, at)))
    }

    fn release<'a>(
        &'a self,
        holds: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        now(self.step(|locks, at, hand_offs| {
            rules::release_many(locks, holds, tombstone_ttl, at, hand_offs)
        }))
    }

    fn inspect<'a>(&'a self, what: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        now(self.step(|locks, at, _| {
            Ok(match what {
                InspectQuery::Name(name) => vec![view(locks, name, at)],
                InspectQuery::Prefix { prefix, after, limit } => locks
                    .names(prefix, after.as_ref(), at.now)
                    .take(*limit as usize)
                    .map(|name| view(locks, name, at))
                    .collect(),
            })
        }))
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        reason: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        now(self.step(|locks, at, hand_offs| {
            rules::force_release(&mut locks.rows(name), reason, at, hand_offs)
        }))
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        change: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        now(self.capabilities.ensure_resizable(name, change).and_then(|()| {
            self.step(|locks, at, hand_offs| {
                rules::resize(&mut locks.rows(name), change, at, hand_offs)
            })
        }))
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        Some(self)
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }

    fn subscribe(&self, to: Weak<dyn BackendListener>) {
        self.shared.state().listeners.insert(self.channel, to);
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        now(Ok(()))
    }
}

impl WaitForGraph for MemoryStore {
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>> {
        now(self.step(|locks, at, _| Ok(locks.wants(owner, at.now))))
    }
}

impl Drop for MemoryStore {
    fn drop(&mut self) {
        self.shared.state().listeners.remove(&self.channel);
    }
}

fn view(locks: &Locks, name: &Name, at: Timestamp) -> LockInfo {
    let (leases, queue) = locks.look(name, at.now);
    let (holding, waiting) = (leases.len() as u64, queue.len() as u64);
    LockInfo::of(name, at.now, (leases, holding), (queue, waiting))
}
