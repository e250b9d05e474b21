//! Lock cohorting for `fair = false` (Dice, Marathe and Shavit, PPoPP 2012).
//!
//! The waiters of one client queue locally. One of them, the leader, acquires the lock from the
//! store, and the lease is then handed from waiter to waiter without further requests.
//!
//! The store and the watchdog see a single lease with one attempt id and one deadline. Its loss
//! affects the current holder. Each holder gets its own [`Lease`] and a fencing token from a block
//! that the store reserved with the grant (`store/queue/rules/fencing_token.rs`).
//!
//! Invariants:
//! * A cohort does not starve other clients. After a bounded number of holders and a
//!   bounded time, it releases the lock and queues again in the store.
//! * Names never share state. An entry exists exactly as long as this client holds or
//!   waits for the lock, with no striping or eviction.
//! * A hand-off to a cancelled waiter is not lost. The channel carries the lease or the
//!   leader guard itself, and dropping either passes it to the next waiter.
//!
//! The store sees only the leader, so owners are not supported: reentrancy and deadlock detection
//! would miss the local waiters.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use super::attempt::{Attempt, LockSpec};
use crate::lease::{ClientContext, Successors};
use crate::options::WaitTimeout;
use crate::runtime::timeout_at;
use crate::store::queue::rules::MAX_TOKEN_BLOCK;
use crate::store::{LockMode, TokenSource};
use crate::sys::BootTime;
use crate::sys::fork::ForkLocal;
use crate::watchdog::{Dispatch, LeaseState};
use crate::{Error, ErrorKind, Lease, LostReason, Name, Result};

/// The maximum number of holders per grant, enough to amortize the round trip. With empty critical
/// sections they take about a millisecond; with longer ones [`MAX_HANDOFF_WINDOW`] applies first.
const MAX_HOLDERS: u32 = MAX_TOKEN_BLOCK;
/// The minimum size of a cohort's token block. A leader requests twice as many tokens as the last
/// grant used. Blocks start small because unused tokens must not run ahead of the store's clock,
/// from which tokens restart once a lock's records are deleted.
const MIN_TOKEN_BLOCK: u32 = 4;
/// How long after a grant local hand-offs are allowed, or half the ttl if that is shorter.
const MAX_HANDOFF_WINDOW: Duration = Duration::from_millis(50);

/// The cohorts of one client, by name.
#[derive(Default)]
pub(crate) struct Cohorts(Mutex<State>);

#[derive(Default)]
struct State {
    /// The last id given to a waiter or a cohort.
    last: u64,
    names: HashMap<Name, u64>,
    /// Cohorts by id, so that a hand-off does not have to hash the name.
    cohorts: HashMap<u64, Cohort>,
}

/// This client's holder of one lock and its waiters.
#[derive(Default)]
struct Cohort {
    /// The tokens of the current grant, while this client holds the lock.
    block: Option<TokenBlock>,
    /// The priorities of the waiters that are acquiring from the store. There is more than one only
    /// if a waiter with a higher priority arrived later.
    leaders: Vec<i32>,
    /// Sorted by key. Almost all insertions are at the back and removals at the front.
    queue: VecDeque<(QueueKey, QueueEntry)>,
    /// The number of holders of the last released grant.
    holders: u32,
}

/// The negated priority and the arrival number, so that higher priorities sort first.
type QueueKey = (i64, u64);

/// The fencing tokens of one grant, and how many have been used.
struct TokenBlock {
    /// The id of the lease that the tokens belong to.
    id: u64,
    /// The last token of the block.
    last: u64,
    token_count: u32,
    holders: u32,
    /// When local hand-offs stop.
    until: BootTime,
}

struct QueueEntry {
    ttl: Duration,
    renew: bool,
    sender: oneshot::Sender<Wakeup>,
}

/// The message that wakes a local waiter.
enum Wakeup {
    /// The lease was handed to this waiter.
    HandOff(Lease),
    /// This waiter must acquire the lock from the store.
    Lead(LeaderGuard),
}

enum Joined<'a> {
    Lead(LeaderGuard),
    Wait(LocalWaiter<'a>),
    /// This client holds the lock, and the request does not wait.
    Busy,
}

/// Marks the waiter that acquires from the store for its cohort. If it is dropped before a grant,
/// the next waiter becomes the leader.
struct LeaderGuard {
    cohorts: ForkLocal<Arc<Cohorts>>,
    name: Name,
    /// `None` for a request that does not wait, which no other waiter queues behind.
    priority: Option<i32>,
    /// How many fencing tokens to request. It is one unless the leader came from the local queue,
    /// which indicates contention.
    token_count: u32,
}

/// An entry in a cohort's queue. Dropping it removes the entry.
struct LocalWaiter<'a> {
    cohorts: ForkLocal<&'a Cohorts>,
    name: &'a Name,
    key: QueueKey,
    wakeup: oneshot::Receiver<Wakeup>,
    /// Whether the waiter was woken, and so is no longer in the queue.
    woken: bool,
}

/// Acquires the lock through its cohort. Returns `None` if it is busy and the request does not
/// wait.
pub(super) async fn acquire(
    attempt: &Attempt,
    spec: &LockSpec,
    deadline: BootTime,
) -> Result<Option<Lease>> {
    ensure_supported(attempt, spec)?;
    let cohorts = &attempt.acquirer.cohorts;
    let env = &attempt.runtime.env;
    let mut arrival = None;
    loop {
        let joined = cohorts.join(spec, &mut arrival)?;
        if let (Joined::Wait(_), Some(call)) = (&joined, &spec.call) {
            call.set_queued();
        }
        let guard = match joined {
            Joined::Busy => return Ok(None),
            Joined::Lead(guard) => guard,
            Joined::Wait(mut waiter) => match timeout_at(env, deadline, waiter.recv()).await {
                None => return Err(attempt.wait_expired(&spec.name)),
                Some(Ok(Wakeup::Lead(guard))) => guard,
                Some(Ok(Wakeup::HandOff(lease))) if lease.accept_handoff(spec.options.max_hold) => {
                    return Ok(Some(lease));
                }
                Some(Ok(Wakeup::HandOff(lease)))
                    if lease.lost_reason() != Some(LostReason::Shutdown) =>
                {
                    // The lease was lost during the hand-off. Rejoin at the same position.
                    continue;
                }
                Some(_) => return Err(Error::closed()),
            },
        };
        let state = attempt.request_with_outage_policy(spec, deadline, guard.token_count).await?;
        return Ok(state.map(|state| guard.granted(state, attempt)));
    }
}

/// Rejects requests that cannot use a cohort.
fn ensure_supported(attempt: &Attempt, spec: &LockSpec) -> Result<()> {
    let capabilities = attempt.store.capabilities();
    let reason = if spec.mode != LockMode::Exclusive {
        "requires an exclusive lock"
    } else if spec.options.owner.is_some() {
        "does not support owners, because reentrancy and deadlock detection cannot see local \
         waiters"
    } else if capabilities.token_source != TokenSource::Clock {
        "requires a store that can reserve a block of fencing tokens"
    } else {
        return Ok(());
    };
    Err(unsupported(&spec.name, reason))
}

pub(crate) fn unsupported(name: &Name, reason: &str) -> Error {
    Error::new(ErrorKind::Unsupported, format!("fair=false on lock {name} {reason}"))
}

impl Cohorts {
    /// Joins the lock's cohort. `arrival` preserves the queue position across repeated calls.
    fn join<'a>(
        self: &'a Arc<Self>,
        spec: &'a LockSpec,
        arrival: &mut Option<u64>,
    ) -> Result<Joined<'a>> {
        let name = &spec.name;
        let options = &spec.options;
        let priority = options.priority;
        let mut state = self.state();
        let State { last, names, cohorts } = &mut *state;
        let known = names.get(name).and_then(|id| cohorts.get_mut(id));
        let is_held = known.as_ref().is_some_and(|cohort| cohort.block.is_some());
        let guard = |priority| {
            let cohorts = self.fork_local();
            let name = name.clone();
            Joined::Lead(LeaderGuard { cohorts, name, priority, token_count: 1 })
        };
        if options.wait == WaitTimeout::NoWait {
            return Ok(if is_held { Joined::Busy } else { guard(None) });
        }
        let cohort = match known {
            Some(cohort) if is_held || cohort.must_queue(priority) => cohort,
            _ => {
                state.get_or_create(name).1.leaders.push(priority);
                return Ok(guard(Some(priority)));
            }
        };
        if cohort.queue.len() + cohort.leaders.len() >= options.max_queue as usize {
            let limit = options.max_queue;
            let message = format!("lock {name} already has {limit} waiters");
            return Err(Error::new(ErrorKind::QueueFull, message));
        }
        let arrival = *arrival.get_or_insert_with(|| {
            *last += 1;
            *last
        });
        let key = (-i64::from(priority), arrival);
        let (sender, wakeup) = oneshot::channel();
        let ttl = options.ttl;
        let renew = options.renew;
        let entry = (key, QueueEntry { ttl, renew, sender });
        if cohort.queue.back().is_none_or(|(last, _)| *last < key) {
            cohort.queue.push_back(entry);
        } else {
            let at = cohort.queue.partition_point(|(other, _)| *other < key);
            cohort.queue.insert(at, entry);
        }
        let cohorts = ForkLocal::new(&**self);
        Ok(Joined::Wait(LocalWaiter { cohorts, name, key, wakeup, woken: false }))
    }

    /// Hands a lease whose last handle was released to the next local waiter. Returns false if the
    /// grant is used up or that waiter cannot take it. The caller must then release the lease and
    /// call [`elect_leader`](Self::elect_leader).
    fn hand_off(
        &self,
        cohort_ref: Arc<CohortRef>,
        lease_state: &Arc<LeaseState>,
        context: &Arc<ClientContext>,
        now: BootTime,
    ) -> bool {
        let (next, fencing_token) = {
            let mut state = self.state();
            let Some(cohort) = state.cohorts.get_mut(&cohort_ref.id) else { return false };
            let Cohort { block: current, queue, holders, .. } = cohort;
            let Some(block) = current.as_mut().filter(|block| block.id == lease_state.id()) else {
                return false;
            };
            let next = queue.pop_front_if(|(_, next)| {
                // A waiter that wants another ttl or a non-renewing lease needs its own grant.
                block.holders < block.token_count
                    && now < block.until
                    && next.ttl == lease_state.ttl()
                    && next.renew
                    && lease_state.renews()
                    && lease_state.begin_handoff(now)
            });
            let Some((_, next)) = next else {
                *holders = block.holders;
                *current = None;
                state.remove_if_empty(&lease_state.lease_ref().name);
                return false;
            };
            block.holders += 1;
            (next, block.fencing_token())
        };
        let lease = Lease::with_successors(
            Arc::clone(lease_state),
            context,
            fencing_token,
            Some(cohort_ref),
        );
        // If the waiter is gone, the lease is dropped, which hands it on again.
        let _ = next.sender.send(Wakeup::HandOff(lease));
        true
    }

    /// Makes the first waiter the leader, unless this client holds the lock or has a leader.
    fn elect_leader(self: &Arc<Self>, name: &Name) {
        self.update(name, |_| ());
    }

    /// Applies `change` to the cohort of `name`, and then elects a leader if its waiters need one.
    fn update(self: &Arc<Self>, name: &Name, change: impl FnOnce(&mut Cohort)) {
        let next = {
            let mut state = self.state();
            let Some(cohort) = state.cohort(name) else { return };
            change(cohort);
            let next = cohort.next_leader();
            state.remove_if_empty(name);
            next
        };
        if let Some((priority, token_count, next)) = next {
            let cohorts = self.fork_local();
            let name = name.clone();
            let priority = Some(priority);
            let guard = LeaderGuard { cohorts, name, priority, token_count };
            // If the waiter is gone, the guard is dropped, which elects the next one.
            let _ = next.sender.send(Wakeup::Lead(guard));
        }
    }

    /// A forked child must not lock the mutex, because another thread may have held it at the fork.
    fn fork_local(self: &Arc<Self>) -> ForkLocal<Arc<Self>> {
        ForkLocal::new(Arc::clone(self))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Connects a lease to its cohort.
struct CohortRef {
    cohorts: Arc<Cohorts>,
    id: u64,
    name: Name,
}

impl Successors for CohortRef {
    fn hand_off(
        self: Arc<Self>,
        state: &Arc<LeaseState>,
        context: &Arc<ClientContext>,
        now: BootTime,
    ) -> bool {
        self.cohorts.hand_off(Arc::clone(&self), state, context, now)
    }

    fn on_release(&self) {
        self.cohorts.elect_leader(&self.name);
    }
}

impl State {
    fn cohort(&mut self, name: &Name) -> Option<&mut Cohort> {
        self.cohorts.get_mut(self.names.get(name)?)
    }

    /// Returns the id and the cohort of `name`, creating it if necessary.
    fn get_or_create(&mut self, name: &Name) -> (u64, &mut Cohort) {
        let id = match self.names.get(name) {
            Some(id) => *id,
            None => {
                self.last += 1;
                self.names.insert(name.clone(), self.last);
                self.last
            }
        };
        (id, self.cohorts.entry(id).or_default())
    }

    /// Removes the cohort of `name` if it has no holder and no waiters.
    fn remove_if_empty(&mut self, name: &Name) {
        let empty = |cohort: &mut Cohort| {
            cohort.block.is_none() && cohort.leaders.is_empty() && cohort.queue.is_empty()
        };
        if self.cohort(name).is_some_and(empty)
            && let Some(id) = self.names.remove(name)
        {
            self.cohorts.remove(&id);
        }
    }
}

impl TokenBlock {
    /// Returns the fencing token of the current holder.
    fn fencing_token(&self) -> u64 {
        self.last + u64::from(self.holders) - u64::from(self.token_count)
    }
}

impl Cohort {
    /// Returns whether a new waiter with this priority must queue behind a leader or another
    /// waiter.
    fn must_queue(&self, priority: i32) -> bool {
        let first = self.queue.front().map(|(key, _)| key.0);
        self.has_leader_for(priority) || first.is_some_and(|first| first <= -i64::from(priority))
    }

    /// Returns whether there is a leader with at least this priority.
    fn has_leader_for(&self, priority: i32) -> bool {
        self.leaders.iter().any(|leader| *leader >= priority)
    }

    /// Dequeues the next leader, if one is needed. Returns its priority, the number of tokens to
    /// request, and its queue entry.
    fn next_leader(&mut self) -> Option<(i32, u32, QueueEntry)> {
        if self.block.is_some() {
            return None;
        }
        let priority = i32::try_from(-self.queue.front()?.0.0).unwrap_or_default();
        if self.has_leader_for(priority) {
            return None;
        }
        let (_, entry) = self.queue.pop_front()?;
        self.leaders.push(priority);
        Some((priority, (2 * self.holders).clamp(MIN_TOKEN_BLOCK, MAX_HOLDERS), entry))
    }

    fn step_down(&mut self, leader: Option<i32>) {
        if let Some(index) = self.leaders.iter().position(|priority| Some(*priority) == leader) {
            self.leaders.swap_remove(index);
        }
    }
}

impl LeaderGuard {
    /// Records the store's grant, and returns the lease of its first holder.
    fn granted(mut self, lease_state: Arc<LeaseState>, context: &Arc<ClientContext>) -> Lease {
        let id = lease_state.id();
        let last = lease_state.fencing_token();
        let token_count = self.token_count;
        let until = context.runtime.env.now() + MAX_HANDOFF_WINDOW.min(lease_state.ttl() / 2);
        let block = TokenBlock { id, last, token_count, holders: 1, until };
        let fencing_token = block.fencing_token();
        let leader = self.priority.take();
        let cohort_id = {
            let mut state = self.cohorts.state();
            let (cohort_id, cohort) = state.get_or_create(&self.name);
            cohort.step_down(leader);
            cohort.block = Some(block);
            cohort_id
        };
        // No release follows a loss, so the loss itself must elect the next leader.
        let cohorts = Arc::downgrade(&self.cohorts);
        let name = self.name.clone();
        lease_state.on_lost(Dispatch::Inline, None, move |_| {
            if let Some(cohorts) = cohorts.upgrade() {
                cohorts.update(&name, |cohort| {
                    cohort.block.take_if(|block| block.id == id);
                });
            }
        });
        let cohorts = Arc::clone(&self.cohorts);
        let cohort = Arc::new(CohortRef { cohorts, id: cohort_id, name: self.name.clone() });
        Lease::with_successors(lease_state, context, fencing_token, Some(cohort))
    }
}

impl Drop for LeaderGuard {
    fn drop(&mut self) {
        if let Some(priority) = self.priority
            && !self.cohorts.forked()
        {
            self.cohorts.update(&self.name, |cohort| cohort.step_down(Some(priority)));
        }
    }
}

impl LocalWaiter<'_> {
    /// Waits for the wakeup. The sender has already removed this waiter from the queue.
    async fn recv(&mut self) -> std::result::Result<Wakeup, oneshot::error::RecvError> {
        let wakeup = (&mut self.wakeup).await;
        self.woken = true;
        wakeup
    }
}

impl Drop for LocalWaiter<'_> {
    fn drop(&mut self) {
        if self.woken || self.cohorts.forked() {
            return;
        }
        // Leave the queue before the receiver is dropped, so that a queued waiter can always be
        // woken.
        let mut state = self.cohorts.state();
        let Some(cohort) = state.cohort(self.name) else { return };
        if let Ok(at) = cohort.queue.binary_search_by_key(&self.key, |(key, _)| *key) {
            cohort.queue.remove(at);
            state.remove_if_empty(self.name);
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests {
    use super::*;
    use crate::store::memory::MemoryUrl;
    use crate::{Client, block_on};
    use crate::{ClientOptions, StoreUrl};

    #[test]
    fn unused_name_leaves_no_cohort() {
        let url = StoreUrl::new("memory", MemoryUrl::parse("memory://").unwrap());
        let client = Client::from_url(url, ClientOptions::default()).unwrap();
        let attempt = client.attempt().unwrap();
        let cohorts = &attempt.acquirer.cohorts;
        let env = &attempt.runtime.env;
        let names = || cohorts.state().cohorts.len();
        block_on(async {
            for index in 0..1000_u32 {
                let lock = client.lock(index.to_string()).fair(false);
                let lease = lock.clone().acquire().await.unwrap();
                assert_eq!(names(), 1);
                assert!(lock.clone().try_acquire().await.unwrap().is_err());
                let full = lock.clone().max_queue(0).acquire().await.unwrap_err();
                assert_eq!(full.kind(), ErrorKind::QueueFull);
                {
                    let mut first = pin(lock.clone());
                    let mut second = pin(lock.clone());
                    for waiter in [&mut first, &mut second] {
                        let limit = BootTime::default();
                        assert!(timeout_at(env, limit, waiter.as_mut()).await.is_none());
                    }
                    drop(first);
                    lease.release().await;
                    // The second waiter becomes the leader, and is then dropped.
                    assert_eq!(names(), 1);
                }
                assert_eq!(names(), 0, "after {index}");
            }
        });
    }

    fn pin(lock: crate::Lock) -> crate::sys::BoxFuture<'static, Result<Lease>> {
        Box::pin(lock.acquire())
    }
}
