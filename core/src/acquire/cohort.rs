//! `order = throughput`: the waiters of one client queue here, one of them asks the store for all, and
//! what it is granted goes from hand to hand with no step of the store in between (lock cohorting:
//! Dice, Marathe and Shavit, PPoPP 2012).
//!
//! To the store and the watchdog this is one tenure: one token, one deadline, one loss, which ends it for
//! whoever has it then. Each of its holders has a lease and a fence of its own; the store reserved as many
//! fences with the grant (store/queue/rules/fencing_token.rs). What must not go wrong:
//! * a cohort must not starve the others (hazard 48): it goes on for so many holders and so long, and then
//!   gives the lock back, and asks for it behind all who wait by then;
//! * a name is its own (hazard 76): no stripes, no eviction. An entry is there while somebody of this client
//!   holds the name or asks for it, and no longer;
//! * what is handed to a waiter that goes away goes on (hazard 46): the turn itself is in the channel, and
//!   dropped there it is the next one's.
//!
//! Nobody here is known to the store but the one who asks, so there are no owners here: neither re-entry
//! nor a search for deadlocks would find them.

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
use crate::watchdog::LeaseState;
use crate::{Error, ErrorKind, Lease, LostReason, Name, Result};

/// How many hold one tenure in turn, at most: by then the round trip is a small part of each. So many that
/// hold it for no time take about a millisecond; of all others [`SPAN`] lets fewer do so.
const MOST: u32 = MAX_TOKEN_BLOCK;
/// How many fences are reserved at first, and then twice as many as were used the last time: fences that
/// nobody used must not get ahead of the clock, which is what they are numbered by when their rows
/// are gone (store/queue/rules/fencing_token.rs).
const FIRST: u32 = 4;
/// How long a tenure goes from hand to hand, at most; half its ttl if that is shorter.
const SPAN: Duration = Duration::from_millis(50);

/// The cohorts of one client, by name.
#[derive(Default)]
pub(crate) struct Cohorts(Mutex<State>);

#[derive(Default)]
struct State {
    /// Counts those who wait, and cohorts.
    last: u64,
    names: HashMap<Name, u64>,
    /// By number: whoever holds the lock knows it, and need not look for the name to hand it on.
    cohorts: HashMap<u64, Cohort>,
}

/// Those of this client who hold a lock or ask for it.
#[derive(Default)]
struct Cohort {
    lease: Option<TokenBlock>,
    /// The priorities of those who ask the store: one, unless another came who goes before it.
    leaders: Vec<i32>,
    /// By their places. Nearly all come at its end and go at its beginning, at no cost there.
    queue: VecDeque<(QueueKey, Waiting)>,
    /// How many held the last tenure that was given back.
    holders: u32,
}

/// Larger priority first, then arrival.
type QueueKey = (i64, u64);

/// What the store granted, and how much of it is used.
struct TokenBlock {
    id: u64,
    /// The last fence of it, and how many there are; how many are used.
    last: u64,
    token_count: u32,
    holders: u32,
    /// Until when it may go on.
    until: BootTime,
}

struct Waiting {
    ttl: Duration,
    renew: bool,
    to: oneshot::Sender<Wakeup>,
}

/// What a waiter is told.
enum Wakeup {
    /// The tenure is its own now.
    Passed(Lease),
    /// It is to ask the store.
    Lead(LeaderGuard),
}

enum Joined<'a> {
    Lead(LeaderGuard),
    Wait(LocalWaiter<'a>),
    /// Another of this client holds the lock.
    Busy,
}

/// The one who asks the store for its cohort. Dropped before it was granted anything, it has the next one do so.
struct LeaderGuard {
    cohorts: ForkLocal<Arc<Cohorts>>,
    name: Name,
    /// None: it asks for itself only, and nobody waits for it.
    priority: Option<i32>,
    /// How many fences it asks for: one, unless others were there before, who would hold the lock after it.
    token_count: u32,
}

/// A place in a cohort's queue, left when it is dropped.
struct LocalWaiter<'a> {
    cohorts: ForkLocal<&'a Cohorts>,
    name: &'a Name,
    place: QueueKey,
    turn: oneshot::Receiver<Wakeup>,
    /// Whether it was told, and so has no place any more.
    told: bool,
}

/// Takes the lock by way of its cohort. None where it is taken and the request doesn't wait.
pub(super) async fn acquire(
    attempt: &Attempt,
    spec: &LockSpec,
    give_up: BootTime,
) -> Result<Option<Lease>> {
    check(attempt, spec)?;
    let (cohorts, env) = (&attempt.acquirer.cohorts, &attempt.runtime.env);
    let mut arrival = None;
    loop {
        let leading = match cohorts.join(spec, &mut arrival)? {
            Joined::Busy => return Ok(None),
            Joined::Lead(leading) => leading,
            Joined::Wait(mut seat) => match timeout_at(env, give_up, seat.told()).await {
                None => return Err(attempt.wait_expired(&spec.name)),
                Some(Ok(Wakeup::Lead(leading))) => leading,
                Some(Ok(Wakeup::Passed(lease))) if lease.taken(spec.options.max_hold) => {
                    return Ok(Some(lease));
                }
                Some(Ok(Wakeup::Passed(lease)))
                    if lease.lost_reason() != Some(LostReason::Shutdown) =>
                {
                    // It was lost on the way; the place in the queue is still the same.
                    continue;
                }
                Some(_) => return Err(Error::closed()),
            },
        };
        let state = attempt.acquire_from_store(spec, give_up, leading.token_count).await?;
        return Ok(state.map(|state| leading.granted(state, attempt)));
    }
}

/// Refuses what has no cohort.
fn check(attempt: &Attempt, spec: &LockSpec) -> Result<()> {
    let capabilities = attempt.store.capabilities();
    let reason = if spec.mode != LockMode::Exclusive {
        "is for exclusive locks"
    } else if spec.options.owner.is_some() {
        "knows no owners: those who wait in one process are not in the store, where re-entry and \
         deadlocks are looked for"
    } else if capabilities.token_source != TokenSource::Clock {
        "needs a store that reserves several fences"
    } else {
        return Ok(());
    };
    Err(unsupported(&spec.name, reason))
}

pub(crate) fn unsupported(name: &Name, reason: &str) -> Error {
    Error::new(ErrorKind::Unsupported, format!("the order throughput of lock {name} {reason}"))
}

impl Cohorts {
    /// Takes a place in the cohort of the lock. `arrival` keeps it the same.
    fn join<'a>(
        self: &'a Arc<Self>,
        spec: &'a LockSpec,
        arrival: &mut Option<u64>,
    ) -> Result<Joined<'a>> {
        let (name, options) = (&spec.name, &spec.options);
        let priority = options.priority;
        let mut state = self.state();
        let State { last, names, cohorts } = &mut *state;
        let known = names.get(name).and_then(|id| cohorts.get_mut(id));
        let held = known.as_ref().is_some_and(|cohort| cohort.lease.is_some());
        let leading = |priority| {
            let (cohorts, name) = (self.stamped(), name.clone());
            Joined::Lead(LeaderGuard { cohorts, name, priority, token_count: 1 })
        };
        if options.wait == WaitTimeout::NoWait {
            return Ok(if held { Joined::Busy } else { leading(None) });
        }
        let cohort = match known {
            Some(cohort) if held || cohort.is_behind(priority) => cohort,
            _ => {
                state.of(name).1.leaders.push(priority);
                return Ok(leading(Some(priority)));
            }
        };
        if cohort.queue.len() + cohort.leaders.len() >= options.max_queue as usize {
            let limit = options.max_queue;
            let message = format!("lock {name} has {limit} waiters already");
            return Err(Error::new(ErrorKind::QueueFull, message));
        }
        let arrival = *arrival.get_or_insert_with(|| {
            *last += 1;
            *last
        });
        let place = (-i64::from(priority), arrival);
        let (to, turn) = oneshot::channel();
        let (ttl, renew) = (options.ttl, options.renew);
        let waiting = (place, Waiting { ttl, renew, to });
        if cohort.queue.back().is_none_or(|(last, _)| *last < place) {
            cohort.queue.push_back(waiting);
        } else {
            let at = cohort.queue.partition_point(|(other, _)| *other < place);
            cohort.queue.insert(at, waiting);
        }
        let cohorts = ForkLocal::new(&**self);
        Ok(Joined::Wait(LocalWaiter { cohorts, name, place, turn, told: false }))
    }

    /// Hands the tenure, whose last lease was left, to the next of its cohort. False where that is over, or
    /// where nobody waits who can go on with it: then it is to be given back, and [`next`](Self::next) told.
    fn pass(
        &self,
        cohort_ref: Arc<CohortRef>,
        held: &Arc<LeaseState>,
        live: &Arc<ClientContext>,
        now: BootTime,
    ) -> bool {
        let (next, fencing_token) = {
            let mut state = self.state();
            let Some(cohort) = state.cohorts.get_mut(&cohort_ref.id) else { return false };
            let Cohort { lease: current, queue, holders, .. } = cohort;
            let Some(lease) = current.as_mut().filter(|lease| lease.id == held.id()) else {
                return false;
            };
            let next = queue.pop_front_if(|(_, next)| {
                // Who wants another length of lease, or one of its own, asks the store for it.
                lease.holders < lease.token_count
                    && now < lease.until
                    && next.ttl == held.ttl()
                    && next.renew
                    && held.renews()
                    && held.begin_handoff(now)
            });
            let Some((_, next)) = next else {
                *holders = lease.holders;
                *current = None;
                state.tidy(&held.lease_ref().name);
                return false;
            };
            lease.holders += 1;
            (next, lease.fencing_token())
        };
        let lease = Lease::with_successors(Arc::clone(held), live, fencing_token, Some(cohort_ref));
        // One that is gone drops the lease, and so passes it on.
        let _ = next.to.send(Wakeup::Passed(lease));
        true
    }

    /// Has the first in the queue ask the store, unless the lock is held here or another asks for it.
    fn next(self: &Arc<Self>, name: &Name) {
        self.settle(name, |_| ());
    }

    /// Changes the cohort of `name`, and sees to it that somebody asks for those who wait.
    fn settle(self: &Arc<Self>, name: &Name, change: impl FnOnce(&mut Cohort)) {
        let next = {
            let mut state = self.state();
            let Some(cohort) = state.cohort(name) else { return };
            change(cohort);
            let next = cohort.next_leader();
            state.tidy(name);
            next
        };
        if let Some((priority, token_count, next)) = next {
            let (cohorts, name, priority) = (self.stamped(), name.clone(), Some(priority));
            let leading = LeaderGuard { cohorts, name, priority, token_count };
            // One that is gone drops it, and the next one leads.
            let _ = next.to.send(Wakeup::Lead(leading));
        }
    }

    /// A forked child may not touch the mutex, which another thread may have held at the fork.
    fn stamped(self: &Arc<Self>) -> ForkLocal<Arc<Self>> {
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
        self.cohorts.pass(Arc::clone(&self), state, context, now)
    }

    fn on_release(&self) {
        self.cohorts.next(&self.name);
    }
}

impl State {
    fn cohort(&mut self, name: &Name) -> Option<&mut Cohort> {
        self.cohorts.get_mut(self.names.get(name)?)
    }

    /// The cohort of `name` and its number, made where there was none.
    fn of(&mut self, name: &Name) -> (u64, &mut Cohort) {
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

    /// Names used once leave nothing behind.
    fn tidy(&mut self, name: &Name) {
        let empty = |cohort: &mut Cohort| {
            cohort.lease.is_none() && cohort.leaders.is_empty() && cohort.queue.is_empty()
        };
        if self.cohort(name).is_some_and(empty)
            && let Some(id) = self.names.remove(name)
        {
            self.cohorts.remove(&id);
        }
    }
}

impl TokenBlock {
    /// The fence of the present holder.
    fn fencing_token(&self) -> u64 {
        self.last + u64::from(self.holders) - u64::from(self.token_count)
    }
}

impl Cohort {
    /// Whether a newcomer of this priority stands behind one who asks the store or is about to.
    fn is_behind(&self, priority: i32) -> bool {
        let first = self.queue.front().map(|(place, _)| place.0);
        self.led(priority) || first.is_some_and(|first| first <= -i64::from(priority))
    }

    /// Whether one asks the store who goes before a waiter of this priority, or came before it.
    fn led(&self, priority: i32) -> bool {
        self.leaders.iter().any(|leader| *leader >= priority)
    }

    /// The waiter who is to ask the store now, its priority, and the fences to ask for.
    fn next_leader(&mut self) -> Option<(i32, u32, Waiting)> {
        if self.lease.is_some() {
            return None;
        }
        let priority = i32::try_from(-self.queue.front()?.0.0).unwrap_or_default();
        if self.led(priority) {
            return None;
        }
        let (_, waiting) = self.queue.pop_front()?;
        self.leaders.push(priority);
        Some((priority, (2 * self.holders).clamp(FIRST, MOST), waiting))
    }

    fn step_down(&mut self, leader: Option<i32>) {
        if let Some(place) = self.leaders.iter().position(|priority| Some(*priority) == leader) {
            self.leaders.swap_remove(place);
        }
    }
}

impl LeaderGuard {
    /// The lease of the first holder of what the store granted.
    fn granted(mut self, held: Arc<LeaseState>, live: &Arc<ClientContext>) -> Lease {
        let (id, last, token_count) = (held.id(), held.fencing_token(), self.token_count);
        let until = live.runtime.env.now() + SPAN.min(held.ttl() / 2);
        let lease = TokenBlock { id, last, token_count, holders: 1, until };
        let fencing_token = lease.fencing_token();
        let leader = self.priority.take();
        let cohort = {
            let mut state = self.cohorts.state();
            let (cohort, its) = state.of(&self.name);
            its.step_down(leader);
            its.lease = Some(lease);
            cohort
        };
        // Its loss is nobody's release: those who wait must not wait for one.
        let (cohorts, name) = (Arc::downgrade(&self.cohorts), self.name.clone());
        held.on_lost(None, move |_| {
            if let Some(cohorts) = cohorts.upgrade() {
                cohorts.settle(&name, |cohort| {
                    cohort.lease.take_if(|lease| lease.id == id);
                });
            }
        });
        let cohorts = Arc::clone(&self.cohorts);
        let cohort = Arc::new(CohortRef { cohorts, id: cohort, name: self.name.clone() });
        Lease::with_successors(held, live, fencing_token, Some(cohort))
    }
}

impl Drop for LeaderGuard {
    fn drop(&mut self) {
        if let Some(priority) = self.priority
            && !self.cohorts.forked()
        {
            self.cohorts.settle(&self.name, |cohort| cohort.step_down(Some(priority)));
        }
    }
}

impl LocalWaiter<'_> {
    /// What it is told, which takes its place from it.
    async fn told(&mut self) -> std::result::Result<Wakeup, oneshot::error::RecvError> {
        let turn = (&mut self.turn).await;
        self.told = true;
        turn
    }
}

impl Drop for LocalWaiter<'_> {
    fn drop(&mut self) {
        if self.told || self.cohorts.forked() {
            return;
        }
        // First the place, then the channel: whoever finds the place finds somebody who listens.
        let mut state = self.cohorts.state();
        let Some(cohort) = state.cohort(self.name) else { return };
        if let Ok(at) = cohort.queue.binary_search_by_key(&self.place, |(place, _)| *place) {
            cohort.queue.remove(at);
            state.tidy(self.name);
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests {
    use super::*;
    use crate::{Client, Order, block_on};

    /// Names used once leave nothing behind, whatever became of those who asked.
    #[test]
    fn a_name_that_nobody_uses_is_forgotten() {
        let client = Client::connect("memory://").unwrap();
        let live = client.attempt().unwrap();
        let (cohorts, env) = (&live.acquirer.cohorts, &live.runtime.env);
        let names = || cohorts.state().cohorts.len();
        block_on(async {
            for index in 0..1000_u32 {
                let lock = client.lock(index.to_string()).order(Order::Throughput);
                let lease = lock.clone().acquire().await.unwrap();
                assert_eq!(names(), 1);
                assert!(lock.clone().try_acquire().await.unwrap().is_none());
                let full = lock.clone().max_queue(0).acquire().await.unwrap_err();
                assert_eq!(full.kind(), ErrorKind::QueueFull);
                {
                    let (mut left, mut late) = (pin(lock.clone()), pin(lock.clone()));
                    for waiting in [&mut left, &mut late] {
                        let limit = BootTime::default();
                        assert!(timeout_at(env, limit, waiting.as_mut()).await.is_none());
                    }
                    drop(left);
                    lease.release().await;
                    // The second is told to ask the store, and goes away.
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
