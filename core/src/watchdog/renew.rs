//! The watchdog: one task on the lease thread for all leases of the process.
//!
//! Renewals are sent in one request per store, at a third of the ttl with jitter, and again after a
//! twelfth while they fail. The deadline of each lease is an entry of the same schedule, so the
//! news of a loss needs no reply from anyone.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::belief::lease_deadline;
use super::held::{LeaseParams, LeaseState};
use super::schedule::Schedule;
use crate::LostReason;
use crate::options::REQUEST_TIMEOUT;
use crate::runtime::{Nap, Reaper, ReleaseJob, timeout_at};
use crate::store::{LeaseRef, RenewResponse, Store};
use crate::sys::{BootTime, Env};

/// Renewals in one request.
const BATCH: usize = 500;

/// However little is left of a lease, an answer to its renewal is waited for as long as that, and so is between two
/// tries.
const LEAST: Duration = Duration::from_millis(50);

/// Renewals are moved up by at most this share of the ttl, so that they share a request.
const GRID: u32 = 100;

/// Keeps the leases of one runtime.
pub(crate) struct Watchdog {
    env: Env,
    reaper: Reaper,
    state: Mutex<State>,
    wake: Notify,
}

#[derive(Default)]
struct State {
    running: bool,
    nap: Nap,
    schedule: Schedule<RenewalEntry>,
}

struct RenewalEntry {
    held: Arc<LeaseState>,
    /// When to renew next; never while a renewal is under way.
    renew_at: BootTime,
}

impl RenewalEntry {
    fn due(&self) -> BootTime {
        self.renew_at.min(self.held.deadline())
    }
}

impl Watchdog {
    pub(crate) fn new(env: Env, reaper: Reaper) -> Self {
        Self { env, reaper, state: Mutex::default(), wake: Notify::new() }
    }

    /// Takes a tenure into its care, `now`. `confirm_in` asks for a first renewal sooner than a third of
    /// the ttl: a hand-off lasts only for its claim until then.
    pub(crate) fn register(
        self: &Arc<Self>,
        now: BootTime,
        store: Arc<dyn Store>,
        hold: LeaseRef,
        terms: LeaseParams,
        confirm_in: Option<Duration>,
    ) -> Arc<LeaseState> {
        let renew_at = match (terms.renew, confirm_in) {
            (false, _) => BootTime::NEVER,
            (true, Some(span)) => now + span,
            // An answer that was late has left less than that.
            (true, None) => {
                self.in_a_third(now, terms.ttl).min(now + terms.deadline.since(now) / 2)
            }
        };
        let mut state = self.state();
        let (id, watched) = state.schedule.add(|id| {
            let held = Arc::new(LeaseState::new(id, self.env.clone(), store, hold, terms));
            RenewalEntry { held, renew_at }
        });
        let (held, due) = (Arc::clone(&watched.held), watched.due());
        state.schedule.set(id, due);
        let wake = state.running && state.nap.is_too_long_for(due, now);
        let start = !std::mem::replace(&mut state.running, true);
        drop(state);
        if start {
            self.env.spawn_watchdog(Box::pin(run(Arc::clone(self))));
        } else if wake {
            self.wake.notify_one();
        }
        held
    }

    /// Lets a tenure go out of its care.
    pub(crate) fn unregister(&self, held: &LeaseState) {
        self.state().schedule.remove(held.id());
    }

    /// Ends `held` as lost. False if it was over already.
    pub(crate) fn lose(&self, held: &LeaseState, reason: LostReason) -> bool {
        self.unregister(held);
        let lost = held.lose(reason);
        if lost && reason != LostReason::Shutdown {
            let (name, fencing_token) = (held.hold().name.clone(), held.fencing_token());
            self.env.log(move || tracing::warn!(%name, fencing_token, %reason, "lease lost"));
        }
        lost
    }

    /// Looks at `held` again: its limit was moved.
    pub(crate) fn reschedule(&self, held: &LeaseState) {
        let now = self.env.now();
        let mut state = self.state();
        let Some(due) = state.schedule.get_mut(held.id()).map(|it| it.due()) else { return };
        state.schedule.set(held.id(), due);
        let wake = state.running && state.nap.is_too_long_for(due, now);
        drop(state);
        if wake {
            self.wake.notify_one();
        }
    }

    /// The tenures in its care that `which` picks.
    pub(crate) fn held(&self, which: impl Fn(&LeaseState) -> bool) -> Vec<Arc<LeaseState>> {
        let state = self.state();
        let all = state.schedule.iter().map(|(_, watched)| &watched.held);
        all.filter(|held| which(held)).cloned().collect()
    }

    /// Renews `held` now and waits for the answer, at most until the lease's own deadline.
    ///
    /// # Errors
    /// As the store fails; [`Lost`](crate::ErrorKind::Lost) where the lease is gone.
    pub(crate) async fn renew_now(self: &Arc<Self>, held: &Arc<LeaseState>) -> crate::Result<()> {
        let sent = self.env.now();
        let request = [held.request()];
        let limit = held.deadline().min(sent + REQUEST_TIMEOUT);
        // Until it is answered, and that may never be, it may have made the lease longer.
        let confirmed = held.doubt();
        let response = timeout_at(&self.env, limit, held.store().renew(&request)).await;
        match response {
            Some(Ok(renewals)) => {
                self.answered(std::slice::from_ref(held), sent, &request, &renewals);
                let name = &held.hold().name;
                match (held.lost_reason(), renewals.first()) {
                    (Some(reason), _) => Err(crate::Error::lost(name, reason)),
                    (None, Some(RenewResponse::Renewed { .. })) => {
                        held.confirm(confirmed.max(request[0].ttl));
                        Ok(())
                    }
                    (None, _) => Err(crate::Error::new(
                        crate::ErrorKind::StoreFailed,
                        format!("the store could not renew lock {name}"),
                    )),
                }
            }
            Some(Err(error)) => Err(error),
            None => Err(crate::Error::new(
                crate::ErrorKind::StoreUnavailable,
                format!("no answer to the renewal of lock {}", held.hold().name),
            )),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes what is due: tenures to renew, and tenures whose deadline passed.
    fn take_due(&self, now: BootTime) -> (Vec<Arc<LeaseState>>, Vec<Arc<LeaseState>>) {
        let (mut renew, mut over) = (Vec::new(), Vec::new());
        let mut state = self.state();
        let schedule = &mut state.schedule;
        for id in schedule.take_due(now) {
            let Some(watched) = schedule.get_mut(id) else { continue };
            if watched.held.deadline() <= now {
                over.push(Arc::clone(&watched.held));
                continue;
            }
            if watched.renew_at <= now {
                renew.extend(watched.held.renews().then(|| Arc::clone(&watched.held)));
                watched.renew_at = BootTime::NEVER;
            }
            let due = watched.due();
            schedule.set(id, due);
        }
        (renew, over)
    }

    /// What the store answered to the renewals of `leases` that were sent at `sent`; nothing, where they
    /// failed.
    fn answered(
        &self,
        leases: &[Arc<LeaseState>],
        sent: BootTime,
        asked: &[LeaseRef],
        responses: &[RenewResponse],
    ) {
        let now = self.env.now();
        let mut next = Vec::with_capacity(leases.len());
        // Those that were renewed together stay together.
        let mut third = (Duration::ZERO, now);
        for (index, held) in leases.iter().enumerate() {
            match responses.get(index) {
                Some(RenewResponse::Renewed { .. }) => {
                    let ttl = asked[index].ttl;
                    if held.renewed(lease_deadline(sent, ttl)) {
                        if third.0 != ttl {
                            third = (ttl, self.in_a_third(now, ttl));
                        }
                        // Timers are exact to a millisecond or two, which is much of the shortest ttl.
                        let half = now + held.ttl_deadline().since(now) / 2;
                        next.push((held, third.1.min(half)));
                    } else if let Some(reason) = held.lost_reason() {
                        // It came back to life in the store after its holder was told.
                        self.lose(held, reason);
                        self.release_in_background(held);
                    }
                }
                Some(RenewResponse::Lost(_)) => {}
                Some(RenewResponse::Failed) | None => {
                    held.renewal_failed();
                    if let Some(reason) = held.lost_reason() {
                        // This may have made it longer.
                        self.lose(held, reason);
                        self.release_in_background(held);
                        continue;
                    }
                    let left = held.deadline().since(now);
                    next.push((held, now + (held.ttl() / 12).min((left / 4).max(LEAST))));
                }
            }
        }
        self.renew_next(&next);
        // Last: whoever is told may take long, or panic, and the others must be renewed all the same.
        for (held, response) in leases.iter().zip(responses) {
            if let RenewResponse::Lost(reason) = response {
                self.lose(held, *reason);
            }
        }
    }

    /// A third of `ttl` from `now`, with jitter, on a grid that other leases share.
    fn in_a_third(&self, now: BootTime, ttl: Duration) -> BootTime {
        let at = now + self.env.jitter(ttl / 3);
        let grid = u64::try_from((ttl / GRID).as_nanos()).unwrap_or(u64::MAX).max(1);
        BootTime::from_nanos(at.as_nanos() / grid * grid)
    }

    /// Sets when each is to be renewed next.
    fn renew_next(&self, next: &[(&Arc<LeaseState>, BootTime)]) {
        let now = self.env.now();
        let mut state = self.state();
        let State { schedule, nap, running } = &mut *state;
        let mut wake = false;
        for (held, at) in next {
            let Some(watched) = schedule.get_mut(held.id()) else { continue };
            watched.renew_at = if held.renews() { *at } else { BootTime::NEVER };
            let due = watched.due();
            schedule.set(held.id(), due);
            wake |= *running && nap.is_too_long_for(due, now);
        }
        drop(state);
        if wake {
            self.wake.notify_one();
        }
    }

    /// Has the reaper release `held`, which was lost, for as long as the store may keep it. Not what its holder is giving
    /// back just now: that would find it gone, and take it for lost.
    pub(crate) fn release_in_background(&self, held: &LeaseState) {
        if !held.is_marked() {
            return;
        }
        self.reaper.enqueue(ReleaseJob {
            store: Arc::clone(held.store()),
            hold: held.hold().clone(),
            cancel: held.cancel(),
            until: self.env.now() + held.max_store_ttl(),
            desk: None,
        });
    }
}

async fn run(watchdog: Arc<Watchdog>) {
    let env = watchdog.env.clone();
    loop {
        let now = env.now();
        let (renew, over) = watchdog.take_due(now);
        for held in over {
            if env.now() < held.deadline() && !held.is_marked() {
                // It went on to another holder just now, with a limit of its own.
                watchdog.reschedule(&held);
                continue;
            }
            // Whoever is told may end the process: not before the lock is on its way back.
            let _in_flight = watchdog.reaper.track_in_flight(held.store());
            let reason = held.expiry_reason();
            watchdog.lose(&held, reason);
            // What ends before its time in the store, as a longest tenure, ends there too: the next holder need
            // not wait for the expiry. One that was made longer there would be held for nobody.
            if env.now() < held.ttl_deadline() || held.may_be_longer() {
                watchdog.release_in_background(&held);
            }
        }
        for batch in by_store(renew, now) {
            env.spawn_watchdog(Box::pin(renew_batch(Arc::clone(&watchdog), batch)));
        }
        let notified = watchdog.wake.notified();
        let until = {
            let mut state = watchdog.state();
            let Some(next) = state.schedule.next() else {
                state.running = false;
                return;
            };
            state.nap = Nap::until(next);
            next
        };
        timeout_at(&env, until, notified).await;
    }
}

/// Leases that are renewed in one request.
struct Batch {
    store: Arc<dyn Store>,
    leases: Vec<Arc<LeaseState>>,
}

/// Those of which little is left, as of a hand-off until it is confirmed, go apart: they can't wait for an answer as
/// long as the others.
fn by_store(all: Vec<Arc<LeaseState>>, now: BootTime) -> impl Iterator<Item = Batch> {
    // In the order in which they are due: the simulator's runs are to be the same each time.
    let mut groups: Vec<((usize, bool), Vec<Batch>)> = Vec::new();
    for held in all {
        let store = Arc::clone(held.store());
        let hurry = held.deadline().since(now) < held.ttl() / 4;
        let alike = (Arc::as_ptr(&store).cast::<()>() as usize, hurry);
        let place = groups.iter().position(|(of, _)| *of == alike).unwrap_or_else(|| {
            groups.push((alike, Vec::new()));
            groups.len() - 1
        });
        let batches = &mut groups[place].1;
        match batches.last_mut() {
            Some(batch) if batch.leases.len() < BATCH => batch.leases.push(held),
            _ => batches.push(Batch { store, leases: vec![held] }),
        }
    }
    groups.into_iter().flat_map(|(_, batches)| batches)
}

async fn renew_batch(watchdog: Arc<Watchdog>, batch: Batch) {
    let Batch { store, leases: batch } = batch;
    let env = watchdog.env.clone();
    let holds: Vec<LeaseRef> = batch.iter().map(|held| held.request()).collect();
    let sent = env.now();
    // Longer than the shortest ttl's retry would starve it behind the others of its batch.
    let shortest = batch.iter().map(|held| held.ttl()).min().unwrap_or(REQUEST_TIMEOUT);
    // And half of what is left of any, for another try: the first may meet a connection that is dead.
    let left = batch.iter().map(|held| held.deadline().since(sent)).min().unwrap_or_default();
    let limit = sent + REQUEST_TIMEOUT.min(shortest / 3).min((left / 2).max(LEAST));
    let mut renewal = store.renew(&holds);
    let responses = match timeout_at(&env, limit, &mut renewal).await {
        Some(Ok(responses)) => responses,
        Some(Err(error)) => {
            let leases = holds.len();
            env.log(move || tracing::warn!(%error, leases, "renewal failed; trying again"));
            Vec::new()
        }
        None => {
            store.renewal_is_late();
            watchdog.answered(&batch, sent, &holds, &[]);
            // Over a slow network the next tries may be as late, and this the only answer that comes in time.
            let last = batch.iter().map(|held| held.deadline()).max().unwrap_or_default();
            match timeout_at(&env, last.min(sent + REQUEST_TIMEOUT), renewal).await {
                Some(Ok(responses)) => responses,
                _ => return,
            }
        }
    };
    watchdog.answered(&batch, sent, &holds, &responses);
}
