//! The attempts of one client: the heartbeats of those that wait in one request, the grants pushed
//! to them, and which of them the store may know of.
//!
//! The trap is the end of the client or the process: whatever state an attempt is in then, also one
//! whose grant has come and is not watched yet, exactly one must give it back. It stands under
//! `in_flight` from before its first ask until its lease is watched, and who takes it off is the one.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::apart;
use super::attempt::burial;
use super::cells::Watchers;
use super::cohort::Cohorts;
use super::deadlock::{DeadlockCounters, DeadlockStats};
use super::line::{Lines, Place};
use super::outage::{Availability, MAX_OUTAGE};
use super::reentrancy::ReentrancyTable;
use crate::options::{HEARTBEAT_INTERVAL, REQUEST_TIMEOUT};
use crate::runtime::{Nap, Reaper, Runtime, timeout_at};
use crate::store::{
    AcquireRequest, AcquireResponse, BackendListener, Company, HandOffNotice, LeaseRef, Store,
};
use crate::sys::{AttemptId, BootTime, Env, OwnMap};
use crate::watchdog::{EntryId, LeaseState, Schedule, handoff_deadline, lease_deadline};
use crate::{Error, ErrorKind, Lease, Name, Result};

/// Asks in one heartbeat request.
const BATCH: usize = 500;
/// Heartbeats are moved up to this much later, so that they share a request.
const GRID: Duration = Duration::from_millis(50);

/// What a wait came to.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// Held, believed until `deadline`. `provisional` where a confirmation is still due; `stray` where
    /// an ask was never answered, and may still be on its way.
    Granted {
        fencing_token: u64,
        deadline: BootTime,
        provisional: bool,
        stray: bool,
        behind: Behind,
    },
    /// Held in turn, under the tenure of one who stood before it (run.rs).
    Passed(Lease),
    /// The attempt was refused or can't go on.
    Refused(Error),
    /// The store failed while it waited, and may have it in the queue yet.
    Failed(Error),
}

/// Who stood behind an attempt when it was granted the lock.
#[derive(Default, Debug)]
pub(super) struct Behind {
    /// Those of this client, directly.
    pub(super) attempt_ids: Vec<AttemptId>,
    /// Others behind them.
    pub(super) followed: bool,
}

/// The waiters of one client.
pub(crate) struct Desk {
    env: Env,
    reaper: Reaper,
    /// What the tokens of this client begin with.
    mark: [u8; 4],
    store: Arc<dyn Store>,
    pub(crate) availability: Availability,
    pub(crate) reentrancy: ReentrancyTable,
    pub(super) cohorts: Arc<Cohorts>,
    pub(super) searches: DeadlockCounters,
    pub(super) watchers: Watchers,
    pub(super) lines: Arc<Lines>,
    /// How often all attempts were ended.
    ends: AtomicU64,
    state: Mutex<State>,
    wake: Notify,
}

#[derive(Default)]
struct State {
    closed: bool,
    /// What the store may know of, by attempts that nobody watches yet.
    in_flight: OwnMap<AttemptId, LeaseRef>,
    running: bool,
    nap: Nap,
    ids: OwnMap<AttemptId, EntryId>,
    schedule: Schedule<Entry>,
}

struct Entry {
    request: AcquireRequest,
    /// Whether it may hold another's tenure in turn.
    joins: bool,
    /// Its place in the store's queue, if it has one and may. Dropped outside the mutex, for that wakes others.
    place: Option<Place>,
    /// When the last ask was sent that found this waiter in the queue: a later grant can't be
    /// older than that.
    queued_at: BootTime,
    /// Whether a heartbeat has not been answered yet. There is one at a time, and until its answer the entry is
    /// taken off the desk by nothing but the end of its attempt.
    in_flight: bool,
    /// Whether one was never answered.
    stray: bool,
    /// A hand-off or a hint came meanwhile.
    pushed: bool,
    to: oneshot::Sender<Outcome>,
}

impl Desk {
    /// `depth`: of the search for deadlocks.
    pub(crate) fn new(runtime: &Runtime, store: Arc<dyn Store>, depth: u32) -> Self {
        let (env, reaper) = (runtime.env.clone(), runtime.reaper.clone());
        let (reentrancy, searches) = (ReentrancyTable::default(), DeadlockCounters::new(depth));
        let (watchers, cohorts) = (Watchers::default(), Arc::<Cohorts>::default());
        let [a, b, c, d, ..] = *env.attempt_id().as_bytes();
        Self {
            availability: Availability::new(env.clone()),
            env,
            reaper,
            mark: [a, b, c, d],
            store,
            reentrancy,
            cohorts,
            searches,
            watchers,
            lines: Arc::default(),
            ends: AtomicU64::new(0),
            state: Mutex::default(),
            wake: Notify::new(),
        }
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    /// A fresh token for an attempt of this client: see [`AcquireRequest::attempt_id`].
    pub(super) fn attempt_id(&self) -> AttemptId {
        self.env.token_of(self.mark)
    }

    /// What the searches for deadlocks of this client's waits came to.
    pub(crate) fn deadlock_stats(&self) -> DeadlockStats {
        self.searches.sum()
    }

    pub(crate) fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    /// Returns the error for an expired wait for lock `name`.
    pub(crate) fn wait_expired(&self, name: &Name) -> Error {
        self.availability.wait_expired(name, format!("timed out waiting for lock {name}"))
    }

    /// Waits, at most until `until`, for this client's background releases of lock `name`.
    ///
    /// A cancelled attempt is removed from the store in the background. Until then it can be
    /// granted the lock, and a later call would find the lock busy because of it.
    pub(crate) async fn await_cleanup(&self, name: &Name, until: BootTime) {
        self.reaper.flush(&self.store, name, until).await;
    }

    /// How many attempts ask or wait.
    #[cfg(feature = "manager")]
    pub(crate) fn asking(&self) -> usize {
        self.state().in_flight.len()
    }

    /// How often all attempts were ended so far.
    pub(super) fn ends(&self) -> u64 {
        self.ends.load(Ordering::Acquire)
    }

    /// Attempts are about to ask that were made after so many ends. An error where the client was shut down, or all
    /// were ended since.
    pub(crate) fn begin(&self, holds: &[LeaseRef], since: u64) -> Result<()> {
        let mut state = self.state();
        let over = state.closed || self.ends() != since;
        if let (true, Some(first)) = (over, holds.first()) {
            return Err(shut_down(&first.name));
        }
        state.in_flight.extend(holds.iter().map(|hold| (hold.attempt_id, hold.clone())));
        Ok(())
    }

    /// The attempts are over or watched. False where the client's end took one, and gives it back; it takes
    /// all that began together, or none.
    pub(crate) fn settled<'t>(&self, attempt_ids: impl IntoIterator<Item = &'t AttemptId>) -> bool {
        let (mut state, mut all) = (self.state(), true);
        for attempt_id in attempt_ids {
            all &= state.in_flight.remove(attempt_id).is_some();
        }
        all
    }

    /// Whether the client's end left the attempt alone so far.
    pub(crate) fn goes_on(&self, attempt_id: &AttemptId) -> bool {
        self.state().in_flight.contains_key(attempt_id)
    }

    /// Registers a waiter, before its first ask is sent: a push may overtake the answer. An error
    /// where the client's end took it.
    pub(super) fn register(
        &self,
        request: &AcquireRequest,
        joins: bool,
        sent: BootTime,
    ) -> Result<oneshot::Receiver<Outcome>> {
        let (to, outcome) = oneshot::channel();
        let mut state = self.state();
        if !state.in_flight.contains_key(&request.attempt_id) {
            return Err(shut_down(&request.name));
        }
        let (attempt_id, request) = (request.attempt_id, request.clone());
        let (in_flight, stray, pushed) = (false, false, false);
        let place = None;
        let entry = Entry { request, joins, place, queued_at: sent, in_flight, stray, pushed, to };
        let (id, _) = state.schedule.add(|_| entry);
        state.ids.insert(attempt_id, id);
        Ok(outcome)
    }

    /// The waiter's ask found it in the queue: the desk makes its next.
    pub(crate) fn queued(
        self: &Arc<Self>,
        attempt_id: &AttemptId,
        retry_after: Duration,
        first: bool,
    ) {
        let mut state = self.state();
        let Some(id) = state.ids.get(attempt_id).copied() else { return };
        let Some(entry) = state.schedule.get_mut(id) else { return };
        // The hand-off came after this ask took place, or before the store lost what it knew: then
        // the lock may be another's by now. Asking again tells.
        let at = match std::mem::take(&mut entry.pushed) {
            true => self.next_look(Duration::ZERO, true),
            false => self.next_look(retry_after, first),
        };
        if entry.joins && entry.place.is_none() {
            entry.place = Some(self.lines.join(&entry.request.name));
        }
        state.schedule.set(id, at);
        let wake = state.nap.is_too_long_for(at, self.env.now());
        let start = !std::mem::replace(&mut state.running, true);
        drop(state);
        if start {
            self.env.spawn(Box::pin(run(Arc::clone(self))));
        } else if wake {
            self.wake.notify_one();
        }
    }

    /// Takes the waiter off the desk that is to go on with `held`, whose last lease was left. None where the
    /// store is to decide: it is not here any more, has a request on its way, or wants other terms.
    pub(super) fn take_turn(
        &self,
        attempt_id: &AttemptId,
        held: &LeaseState,
        now: BootTime,
    ) -> Option<oneshot::Sender<Outcome>> {
        let mut state = self.state();
        let entry = state.entry(attempt_id)?;
        let fits = entry.joins
            && entry.request.ttl == held.ttl()
            && !entry.in_flight
            && !entry.stray
            && !entry.to.is_closed();
        if !fits || !held.begin_handoff(now) {
            return None;
        }
        let entry = state.take(attempt_id);
        drop(state);
        entry.map(|entry| entry.to)
    }

    /// Takes a waiter off the desk.
    pub(crate) fn remove(&self, attempt_id: &AttemptId) {
        self.take(attempt_id);
    }

    /// Ends all attempts, for `good` also those to come: they are refused. Answers what the store may
    /// know of them.
    pub(crate) fn close(&self, good: bool) -> Vec<LeaseRef> {
        self.watchers.close(good);
        let mut state = self.state();
        state.closed |= good;
        self.ends.fetch_add(1, Ordering::Release);
        let in_flight = std::mem::take(&mut state.in_flight);
        let entries = std::mem::take(&mut state.schedule);
        state.ids.clear();
        drop(state);
        // After it is known to be an end: who is let go here must not ask anew.
        self.cohorts.close();
        for entry in entries.into_values() {
            let _ = entry.to.send(Outcome::Refused(shut_down(&entry.request.name)));
        }
        self.wake.notify_one();
        in_flight.into_values().collect()
    }

    /// What a `spec` gives that was `sent`. None at `give_up`, or where the store has answered nothing for
    /// `timeout`: it comes to each request of a client in turn, and thousands that are made at once may
    /// take it longer than that.
    pub(super) async fn patiently<T>(
        &self,
        sent: BootTime,
        give_up: BootTime,
        timeout: Duration,
        spec: impl Future<Output = Result<T>>,
    ) -> Option<Result<T>> {
        let mut spec = pin!(self.availability.observe(spec));
        let mut since = sent;
        loop {
            let limit = give_up.min(since + timeout);
            let response = timeout_at(&self.env, limit, spec.as_mut()).await;
            if response.is_some() || limit == give_up {
                return response;
            }
            let answered_at = self.store.answered_at();
            if answered_at <= since {
                return None;
            }
            since = answered_at;
        }
    }

    fn next_look(&self, retry_after: Duration, first: bool) -> BootTime {
        let at = self.env.now() + retry_after;
        if first {
            // Just after the expiry it waits for, not at it.
            return at + Duration::from_millis(1);
        }
        let grid = GRID.as_nanos() as u64;
        BootTime::from_nanos(at.as_nanos().div_ceil(grid) * grid)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, attempt_id: &AttemptId) -> Option<Entry> {
        self.state().take(attempt_id)
    }

    /// Asks whose next look is due. Those that nobody waits for any more are let go.
    fn take_due(&self, now: BootTime) -> Vec<AcquireRequest> {
        let (mut requests, mut gone) = (Vec::new(), Vec::new());
        let mut state = self.state();
        for id in state.schedule.take_due(now) {
            let Some(entry) = state.schedule.get_mut(id) else { continue };
            if entry.to.is_closed() {
                let attempt_id = entry.request.attempt_id;
                gone.extend(state.take(&attempt_id));
            } else {
                entry.in_flight = true;
                // It has its place: no last holder's ask is to go with this one.
                if let Some(wait) = &mut entry.request.wait
                    && wait.company == Company::Releasing
                {
                    wait.company = Company::Queued;
                }
                requests.push(entry.request.clone());
            }
        }
        drop(state);
        drop(gone);
        requests
    }

    fn answered(
        self: &Arc<Self>,
        request: &AcquireRequest,
        sent: BootTime,
        response: AcquireResponse,
    ) {
        let outcome = match response {
            AcquireResponse::Queued { is_head: first, retry_after, .. } => {
                let waits = self.state().entry(&request.attempt_id).map(|entry| {
                    entry.queued_at = sent;
                    entry.in_flight = false;
                });
                match waits {
                    Some(()) => self.queued(&request.attempt_id, retry_after, first),
                    None => self.undo(request),
                }
                return;
            }
            other => settle(request, sent, other),
        };
        if let Some(entry) = self.take(&request.attempt_id) {
            let outcome = match outcome {
                Outcome::Granted { fencing_token, deadline, provisional, behind, .. } => {
                    Outcome::Granted {
                        fencing_token,
                        deadline,
                        provisional,
                        behind,
                        stray: entry.stray,
                    }
                }
                other => other,
            };
            // A receiver that is gone has the reaper give the grant back.
            let _ = entry.to.send(outcome);
        } else if matches!(outcome, Outcome::Granted { .. }) {
            self.undo(request);
        }
    }

    /// The store has the lock or a place for an attempt that is over. Its end may have gone before the heartbeat and
    /// not kept it out: a store may keep no tombstones, and a server's clock may step past one.
    fn undo(self: &Arc<Self>, request: &AcquireRequest) {
        self.reaper.enqueue(burial(&self.env, self, LeaseRef::of(request)));
    }

    /// Handles a failed heartbeat. The waiter keeps waiting unless the error is permanent.
    fn failed(self: &Arc<Self>, request: &AcquireRequest, error: &Error) {
        {
            let mut state = self.state();
            let Some(entry) = state.entry(&request.attempt_id) else { return };
            entry.in_flight = false;
            entry.stray = true;
        }
        if error.kind().is_retryable() || error.is_transient() {
            self.queued(&request.attempt_id, self.env.jitter(HEARTBEAT_INTERVAL / 2), false);
        } else if let Some(entry) = self.take(&request.attempt_id) {
            let copy =
                Error::new(error.kind(), error.message()).with_source(error.causes().join(": "));
            let _ = entry.to.send(Outcome::Failed(copy));
        }
    }
}

impl State {
    fn entry(&mut self, attempt_id: &AttemptId) -> Option<&mut Entry> {
        self.schedule.get_mut(*self.ids.get(attempt_id)?)
    }

    fn take(&mut self, attempt_id: &AttemptId) -> Option<Entry> {
        self.schedule.remove(self.ids.remove(attempt_id)?)
    }
}

pub(super) fn shut_down(name: &Name) -> Error {
    let message = format!("the client was shut down while lock {name} was asked for");
    Error::new(ErrorKind::ShutDown, message)
}

/// What an answer other than `Queued` means to the attempt.
pub(crate) fn settle(
    request: &AcquireRequest,
    sent: BootTime,
    response: AcquireResponse,
) -> Outcome {
    let name = &request.name;
    Outcome::Refused(match response {
        AcquireResponse::Granted { fencing_token, .. } => {
            let deadline = lease_deadline(sent, request.ttl);
            let (provisional, stray, behind) = (false, false, Behind::default());
            return Outcome::Granted { fencing_token, deadline, provisional, stray, behind };
        }
        AcquireResponse::Queued { .. } | AcquireResponse::Busy { .. } => {
            Error::new(ErrorKind::Timeout, format!("lock {name} is held by another"))
        }
        AcquireResponse::QueueFull { limit } => {
            Error::new(ErrorKind::QueueFull, format!("lock {name} has {limit} waiters already"))
        }
        AcquireResponse::Cancelled => {
            Error::new(ErrorKind::Cancelled, format!("the attempt for lock {name} was cancelled"))
        }
        AcquireResponse::ModeConflict { current: used } => {
            let asked = request.mode;
            Error::invalid_input(format!(
                "lock {name} is in use as {used} and was asked for as {asked}"
            ))
        }
        AcquireResponse::Deadlock { cycle } => Error::deadlock(name, cycle),
    })
}

impl BackendListener for Desk {
    fn on_grant(&self, grant: HandOffNotice) {
        // While a heartbeat is under way its answer is waited for: given to the user at once, the
        // lease could be released before that heartbeat takes place, which would then take the lock
        // again, for nobody.
        let entry = {
            let mut state = self.state();
            match state.entry(&grant.attempt_id) {
                Some(entry) if entry.in_flight => {
                    entry.pushed = true;
                    return;
                }
                _ => state.take(&grant.attempt_id),
            }
        };
        let Some(entry) = entry else { return };
        let handoff_ttl = entry.request.wait.map_or(Duration::ZERO, |wait| wait.handoff_ttl);
        let deadline = match grant.provisional_until {
            Some(until) => handoff_deadline(until),
            None => lease_deadline(entry.queued_at, handoff_ttl),
        };
        let (HandOffNotice { fencing_token, behind: attempt_ids, followed, .. }, stray) =
            (grant, entry.stray);
        let behind = Behind { attempt_ids, followed };
        let _ = entry.to.send(Outcome::Granted {
            fencing_token,
            deadline,
            provisional: true,
            stray,
            behind,
        });
    }

    fn hint(&self, name: &Name) {
        let now = self.env.now();
        let mut state = self.state();
        let same = state.schedule.iter().filter(|(_, entry)| entry.request.name == *name);
        for id in same.map(|(id, _)| id).collect::<Vec<_>>() {
            if state.schedule.is_coming(id) {
                state.schedule.set(id, now);
            } else if let Some(entry) = state.schedule.get_mut(id) {
                // It has an ask under way.
                entry.pushed = true;
            }
        }
        drop(state);
        self.wake.notify_one();
    }

    fn on_kv_change(&self, name: &Name) {
        self.watchers.changed(name);
    }

    fn on_disconnect(&self) {
        self.watchers.all();
        let now = self.env.now();
        let mut state = self.state();
        // Only those that wait for their next look: the others have an ask under way, whose answer
        // sets it.
        for id in state.schedule.coming() {
            state.schedule.set(id, now);
        }
        drop(state);
        self.wake.notify_one();
    }
}

async fn run(desk: Arc<Desk>) {
    let env = desk.env.clone();
    loop {
        let requests = desk.take_due(env.now());
        for batch in requests.chunks(BATCH) {
            let (desk, batch) = (Arc::clone(&desk), batch.to_vec());
            env.spawn(Box::pin(async move { heartbeat(&desk, &batch).await }));
        }
        let notified = desk.wake.notified();
        let until = {
            let mut state = desk.state();
            // Not "no entries": one whose first ask is under way has no time yet, and starts this
            // anew when it is queued.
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

async fn heartbeat(desk: &Arc<Desk>, requests: &[AcquireRequest]) {
    let sent = desk.env.now();
    let spec = apart::acquire(&desk.store, requests);
    let responses = desk.patiently(sent, sent + MAX_OUTAGE, REQUEST_TIMEOUT, spec);
    let responses = responses.await.unwrap_or_else(|| {
        Err(Error::new(ErrorKind::StoreUnavailable, "the store did not answer a heartbeat"))
    });
    match responses {
        Ok(responses) => {
            for (request, response) in requests.iter().zip(responses) {
                match response {
                    Ok(response) => desk.answered(request, sent, response),
                    Err(error) => desk.failed(request, &error),
                }
            }
        }
        Err(error) => {
            for request in requests {
                desk.failed(request, &error);
            }
            let waiters = requests.len();
            desk.env.log(move || tracing::warn!(%error, waiters, "heartbeat failed"));
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests;
