//! Limits how many of one client's callers wait in a lock's queue. The others form its *backlog*.
//!
//! However many callers a client has, a store then sees a bounded number of entries, requests and
//! deadlock checks. Beyond the limit, callers are served in order within their client, and clients
//! take turns. A caller enters the store's queue at once if:
//! * fewer than [`MAX_QUEUED`] of its client's entries would be served before it, so that a high
//!   priority is never held back;
//! * its `max_queue` is small enough to bound the queue by itself, which keeps that limit exact;
//! * its owner holds one of the client's leases, because its wait may then be part of a deadlock.
//!
//! A request counts from its sending, because it may have to wait. While readers or permits are granted
//! at once, the limit doubles with each round trip, as in TCP's slow start.
//!
//! One of the client's entries, the *reporter*, tells the store how long the backlog is.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::SetOnce;

use super::LockSpec;
use crate::options::MAX_QUEUED;
use crate::runtime::timeout_at;
use crate::store::{LockMode, Wait};
use crate::sys::fork::ForkLocal;
use crate::sys::{BootTime, Env, lock};
use crate::watchdog::LeaseState;
use crate::{Error, Name, Owner, Result};

/// The largest `max_queue` whose callers never join a backlog.
const MAX_EXACT_LIMIT: u32 = 1000;
/// How far grants without a wait can raise the limit.
const MAX_EXTRA_ROOM: usize = 1000;
/// How long a caller lets its predecessor send first. That future may no longer be polled.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_millis(100);
/// The leases of owners are not swept while there are fewer than this.
const MIN_SWEEP_LEN: usize = 64;

/// Whether the caller is a reader that the store queues separately, its negated priority, and its
/// arrival number.
type Position = (bool, i64, u64);

/// The waiting callers of one client.
#[derive(Default)]
pub(super) struct Backlogs(Mutex<State>);

#[derive(Default)]
struct State {
    arrivals: u64,
    locks: HashMap<Name, Callers>,
    /// Where each owner waits in a backlog.
    waits: BTreeMap<(u128, u64), (Name, Position)>,
    /// The leases that owners were granted, including some that have ended.
    leases: BTreeMap<(u128, u64), Weak<LeaseState>>,
    sweep_at: usize,
}

/// The callers of one lock.
#[derive(Default)]
struct Callers {
    admitted: BTreeMap<Position, Arc<Caller>>,
    backlog: BTreeMap<Position, Arc<Caller>>,
    reporter: Option<Position>,
    /// The shared grants since a caller last had to wait.
    extra_room: usize,
    /// Whether a caller has had to wait since the last such grant.
    was_busy: bool,
}

struct Caller {
    wait: Arc<Wait>,
    owner: Option<Owner>,
    /// Set on admission, to the caller that should send its request first.
    admitted: SetOnce<Weak<Caller>>,
    /// Set once it has sent its request, or has given up.
    sent: SetOnce<()>,
}

impl Callers {
    fn has_room_at(&self, position: Position) -> bool {
        let first = (position.0, i64::MIN, 0);
        self.admitted.range(first..position).nth(MAX_QUEUED + self.extra_room - 1).is_none()
    }

    fn admit(&mut self, position: Position) {
        if let Some(caller) = self.backlog.remove(&position) {
            self.enter(position, caller);
        }
    }

    fn enter(&mut self, position: Position, caller: Arc<Caller>) {
        let predecessor = self.admitted.range(..position).next_back();
        let _ = caller.admitted.set(predecessor.map_or_else(Weak::new, |it| Arc::downgrade(it.1)));
        self.admitted.insert(position, caller);
    }

    /// Admits the callers that have room, and updates the reported length of the backlog.
    fn advance(&mut self) {
        for is_reader in [false, true] {
            while let Some((&next, _)) = self.backlog.range((is_reader, i64::MIN, 0)..).next()
                && self.has_room_at(next)
            {
                self.admit(next);
            }
        }
        let current = self.reporter.and_then(|position| self.admitted.get_key_value(&position));
        if let Some((position, reporter)) = current.or(self.admitted.last_key_value()) {
            reporter.wait.set_backlog(u32::try_from(self.backlog.len()).unwrap_or(u32::MAX));
            self.reporter = (!self.backlog.is_empty()).then_some(*position);
        }
    }
}

fn of_owner(owner: Owner) -> std::ops::RangeInclusive<(u128, u64)> {
    (owner.id(), 0)..=(owner.id(), u64::MAX)
}

impl Backlogs {
    /// Adds a caller that will wait until `deadline`.
    ///
    /// # Errors
    /// [`QueueFull`](crate::ErrorKind::QueueFull) if this client alone has `max_queue` waiters.
    pub(super) fn join<'a>(
        &'a self,
        spec: &'a LockSpec,
        phase_fair: bool,
        deadline: BootTime,
    ) -> Result<Place<'a>> {
        let LockSpec { name, mode, options, .. } = spec;
        let wait = Wait::until(deadline);
        let owner = options.owner;
        let caller =
            Arc::new(Caller { wait, owner, admitted: SetOnce::new(), sent: SetOnce::new() });
        let state = &mut *lock(&self.0);
        state.arrivals += 1;
        let is_reader = phase_fair && *mode == LockMode::Shared;
        let position = (is_reader, -i64::from(options.priority), state.arrivals);
        let callers = state.locks.entry(name.clone()).or_default();
        let is_held = |(_, lease): (_, &Weak<LeaseState>)| lease.strong_count() > 0;
        let holds_lease = |owner| state.leases.range(of_owner(owner)).any(is_held);
        let enters = options.max_queue <= MAX_EXACT_LIMIT
            || callers.has_room_at(position)
            || owner.is_some_and(holds_lease);
        if !enters && callers.admitted.len() + callers.backlog.len() >= options.max_queue as usize {
            return Err(Error::queue_full(name, options.max_queue));
        }
        if enters {
            callers.enter(position, Arc::clone(&caller));
        } else {
            callers.backlog.insert(position, Arc::clone(&caller));
            let wait = |owner: Owner| ((owner.id(), position.2), (name.clone(), position));
            state.waits.extend(owner.map(wait));
        }
        callers.advance();
        Ok(Place {
            backlogs: ForkLocal::new(self),
            name,
            position,
            caller,
            is_shared_grant: AtomicBool::new(false),
        })
    }

    /// Records that `owner` holds `lease`, and admits its waits.
    pub(super) fn on_lease(&self, owner: Owner, lease: &Arc<LeaseState>) {
        let state = &mut *lock(&self.0);
        if state.leases.len() >= state.sweep_at.max(MIN_SWEEP_LEN) {
            state.leases.retain(|_, lease| lease.strong_count() > 0);
            state.sweep_at = 2 * state.leases.len();
        }
        state.arrivals += 1;
        state.leases.insert((owner.id(), state.arrivals), Arc::downgrade(lease));
        for (name, position) in state.waits.range(of_owner(owner)).map(|(_, wait)| wait) {
            if let Some(callers) = state.locks.get_mut(name) {
                callers.admit(*position);
                callers.advance();
            }
        }
    }
}

/// A caller's place among its client's waiters. Dropping it makes room for the next one.
pub(super) struct Place<'a> {
    backlogs: ForkLocal<&'a Backlogs>,
    name: &'a Name,
    position: Position,
    caller: Arc<Caller>,
    is_shared_grant: AtomicBool,
}

impl Place<'_> {
    pub(super) fn wait(&self) -> &Arc<Wait> {
        &self.caller.wait
    }

    pub(super) fn is_in_backlog(&self) -> bool {
        !self.caller.admitted.initialized()
    }

    /// Waits until the caller may send its request. Returns false if its wait expires in the backlog.
    pub(super) async fn admitted(&self, env: &Env) -> bool {
        let Caller { admitted, wait, .. } = &*self.caller;
        if self.is_in_backlog() {
            timeout_at(env, wait.deadline, admitted.wait()).await;
            if env.now() >= wait.deadline {
                return false;
            }
        }
        // Tasks do not run in the order in which they were woken.
        let predecessor = admitted.get().and_then(Weak::upgrade);
        if let Some(predecessor) = predecessor.filter(|it| !it.sent.initialized()) {
            let limit = wait.deadline.min(env.now() + PREDECESSOR_TIMEOUT);
            timeout_at(env, limit, predecessor.sent.wait()).await;
        }
        true
    }

    /// Returns whether the store has made one of this client's callers of the lock wait.
    pub(super) fn has_queued_peer(&self) -> bool {
        let state = lock(&self.backlogs.0);
        let Some(callers) = state.locks.get(self.name) else { return false };
        callers.was_busy || callers.admitted.values().any(|it| it.wait.queued.initialized())
    }

    pub(super) fn mark_granted(&self, mode: LockMode) {
        self.is_shared_grant.store(mode != LockMode::Exclusive, Ordering::Relaxed);
    }

    /// Lets the next caller send its request.
    pub(super) fn mark_sent(&self) {
        let _ = self.caller.sent.set(());
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if self.backlogs.forked() {
            return;
        }
        self.mark_sent();
        let mut state = lock(&self.backlogs.0);
        if let Some(owner) = self.caller.owner {
            state.waits.remove(&(owner.id(), self.position.2));
        }
        let Some(callers) = state.locks.get_mut(self.name) else { return };
        callers.admitted.remove(&self.position);
        callers.backlog.remove(&self.position);
        if self.caller.wait.queued.initialized() {
            callers.extra_room = 0;
            callers.was_busy = true;
        } else if *self.is_shared_grant.get_mut() {
            callers.extra_room = MAX_EXTRA_ROOM.min(callers.extra_room + 1);
            callers.was_busy = false;
        }
        callers.advance();
        if callers.admitted.is_empty() {
            state.locks.remove(self.name);
        }
    }
}
