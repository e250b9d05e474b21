//! The attempts of one client: the heartbeats of those that wait in one request, the grants pushed
//! to them, and which of them the store may know of.
//!
//! The trap is the end of the client or the process: whatever state an attempt is in then, also one
//! whose grant has come and is not watched yet, exactly one must give it back. It stands under
//! `under_way` from before its first ask until its lease is watched, and who takes it off is the one.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::apart;
use super::attempt::burial;
use super::cells::Watchers;
use super::cohort::Cohorts;
use super::cycle::{Deadlocks, Searches};
use super::line::{Lines, Place};
use super::outage::{Availability, MAX_OUTAGE};
use super::reentry::Reentry;
use crate::options::{HEARTBEAT, REQUEST_TIMEOUT};
use crate::runtime::{Nap, Reaper, Runtime, within};
use crate::store::{Answer, Ask, Company, Grant, Hold, Pushed, Store};
use crate::sys::{BootTime, OwnMap, Sys, Token};
use crate::watchdog::{EntryId, Held, Schedule, believed_until, claimed_until};
use crate::{Error, ErrorKind, Lease, Name, Result};

/// Asks in one heartbeat request.
const BATCH: usize = 500;
/// Heartbeats are moved up to this much later, so that they share a request.
const GRID: Duration = Duration::from_millis(50);

/// What a wait came to.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// Held, believed until `deadline`. `claimed` where a confirmation is still due; `stray` where
    /// an ask was never answered, and may still be on its way.
    Granted { fence: u64, deadline: BootTime, claimed: bool, stray: bool, behind: Behind },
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
    pub(super) tokens: Vec<Token>,
    /// Others behind them.
    pub(super) followed: bool,
}

/// The waiters of one client.
pub(crate) struct Desk {
    sys: Sys,
    reaper: Reaper,
    /// What the tokens of this client begin with.
    mark: [u8; 4],
    store: Arc<dyn Store>,
    pub(crate) availability: Availability,
    pub(crate) reentry: Reentry,
    pub(super) cohorts: Arc<Cohorts>,
    pub(super) searches: Searches,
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
    under_way: OwnMap<Token, Hold>,
    running: bool,
    nap: Nap,
    ids: OwnMap<Token, EntryId>,
    schedule: Schedule<Entry>,
}

struct Entry {
    ask: Ask,
    /// Whether it may hold another's tenure in turn.
    joins: bool,
    /// Its place in the store's queue, if it has one and may. Dropped outside the mutex, for that wakes others.
    place: Option<Place>,
    /// When the last ask was sent that found this waiter in the queue: a later grant can't be
    /// older than that.
    queued_at: BootTime,
    /// Whether a heartbeat has not been answered yet. There is one at a time, and until its answer the entry is
    /// taken off the desk by nothing but the end of its attempt.
    under_way: bool,
    /// Whether one was never answered.
    stray: bool,
    /// A hand-off or a hint came meanwhile.
    pushed: bool,
    to: oneshot::Sender<Outcome>,
}

impl Desk {
    /// `depth`: of the search for deadlocks.
    pub(crate) fn new(runtime: &Runtime, store: Arc<dyn Store>, depth: u32) -> Self {
        let (sys, reaper) = (runtime.sys.clone(), runtime.reaper.clone());
        let (reentry, searches) = (Reentry::default(), Searches::new(depth));
        let (watchers, cohorts) = (Watchers::default(), Arc::<Cohorts>::default());
        let [a, b, c, d, ..] = *sys.token().as_bytes();
        Self {
            availability: Availability::new(sys.clone()),
            sys,
            reaper,
            mark: [a, b, c, d],
            store,
            reentry,
            cohorts,
            searches,
            watchers,
            lines: Arc::default(),
            ends: AtomicU64::new(0),
            state: Mutex::default(),
            wake: Notify::new(),
        }
    }

    pub(crate) fn sys(&self) -> &Sys {
        &self.sys
    }

    /// A fresh token for an attempt of this client: see [`Ask::token`].
    pub(super) fn token(&self) -> Token {
        self.sys.token_of(self.mark)
    }

    /// What the searches for deadlocks of this client's waits came to.
    pub(crate) fn deadlocks(&self) -> Deadlocks {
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
        self.state().under_way.len()
    }

    /// How often all attempts were ended so far.
    pub(super) fn ends(&self) -> u64 {
        self.ends.load(Ordering::Acquire)
    }

    /// Attempts are about to ask that were made after so many ends. An error where the client was shut down, or all
    /// were ended since.
    pub(crate) fn begin(&self, holds: &[Hold], since: u64) -> Result<()> {
        let mut state = self.state();
        let over = state.closed || self.ends() != since;
        if let (true, Some(first)) = (over, holds.first()) {
            return Err(shut_down(&first.name));
        }
        state.under_way.extend(holds.iter().map(|hold| (hold.token, hold.clone())));
        Ok(())
    }

    /// The attempts are over or watched. False where the client's end took one, and gives it back; it takes
    /// all that began together, or none.
    pub(crate) fn settled<'t>(&self, tokens: impl IntoIterator<Item = &'t Token>) -> bool {
        let (mut state, mut all) = (self.state(), true);
        for token in tokens {
            all &= state.under_way.remove(token).is_some();
        }
        all
    }

    /// Whether the client's end left the attempt alone so far.
    pub(crate) fn goes_on(&self, token: &Token) -> bool {
        self.state().under_way.contains_key(token)
    }

    /// Registers a waiter, before its first ask is sent: a push may overtake the answer. An error
    /// where the client's end took it.
    pub(super) fn register(
        &self,
        ask: &Ask,
        joins: bool,
        sent: BootTime,
    ) -> Result<oneshot::Receiver<Outcome>> {
        let (to, outcome) = oneshot::channel();
        let mut state = self.state();
        if !state.under_way.contains_key(&ask.token) {
            return Err(shut_down(&ask.name));
        }
        let (token, ask) = (ask.token, ask.clone());
        let (under_way, stray, pushed) = (false, false, false);
        let place = None;
        let entry = Entry { ask, joins, place, queued_at: sent, under_way, stray, pushed, to };
        let (id, _) = state.schedule.add(|_| entry);
        state.ids.insert(token, id);
        Ok(outcome)
    }

    /// The waiter's ask found it in the queue: the desk makes its next.
    pub(crate) fn queued(self: &Arc<Self>, token: &Token, look_again_in: Duration, first: bool) {
        let mut state = self.state();
        let Some(id) = state.ids.get(token).copied() else { return };
        let Some(entry) = state.schedule.get_mut(id) else { return };
        // The hand-off came after this ask took place, or before the store lost what it knew: then
        // the lock may be another's by now. Asking again tells.
        let at = match std::mem::take(&mut entry.pushed) {
            true => self.next_look(Duration::ZERO, true),
            false => self.next_look(look_again_in, first),
        };
        if entry.joins && entry.place.is_none() {
            entry.place = Some(self.lines.join(&entry.ask.name));
        }
        state.schedule.set(id, at);
        let wake = state.nap.is_too_long_for(at, self.sys.now());
        let start = !std::mem::replace(&mut state.running, true);
        drop(state);
        if start {
            self.sys.spawn(Box::pin(run(Arc::clone(self))));
        } else if wake {
            self.wake.notify_one();
        }
    }

    /// Takes the waiter off the desk that is to go on with `held`, whose last lease was left. None where the
    /// store is to decide: it is not here any more, has a request on its way, or wants other terms.
    pub(super) fn take_turn(
        &self,
        token: &Token,
        held: &Held,
        now: BootTime,
    ) -> Option<oneshot::Sender<Outcome>> {
        let mut state = self.state();
        let entry = state.entry(token)?;
        let fits = entry.joins
            && entry.ask.ttl == held.ttl()
            && !entry.under_way
            && !entry.stray
            && !entry.to.is_closed();
        if !fits || !held.hand_on(now) {
            return None;
        }
        let entry = state.take(token);
        drop(state);
        entry.map(|entry| entry.to)
    }

    /// Takes a waiter off the desk.
    pub(crate) fn remove(&self, token: &Token) {
        self.take(token);
    }

    /// Ends all attempts, for `good` also those to come: they are refused. Answers what the store may
    /// know of them.
    pub(crate) fn close(&self, good: bool) -> Vec<Hold> {
        self.watchers.close(good);
        let mut state = self.state();
        state.closed |= good;
        self.ends.fetch_add(1, Ordering::Release);
        let under_way = std::mem::take(&mut state.under_way);
        let entries = std::mem::take(&mut state.schedule);
        state.ids.clear();
        drop(state);
        // After it is known to be an end: who is let go here must not ask anew.
        self.cohorts.close();
        for entry in entries.into_values() {
            let _ = entry.to.send(Outcome::Refused(shut_down(&entry.ask.name)));
        }
        self.wake.notify_one();
        under_way.into_values().collect()
    }

    /// What a `request` gives that was `sent`. None at `give_up`, or where the store has answered nothing for
    /// `timeout`: it comes to each request of a client in turn, and thousands that are made at once may
    /// take it longer than that.
    pub(super) async fn patiently<T>(
        &self,
        sent: BootTime,
        give_up: BootTime,
        timeout: Duration,
        request: impl Future<Output = Result<T>>,
    ) -> Option<Result<T>> {
        let mut request = pin!(self.availability.observe(request));
        let mut since = sent;
        loop {
            let limit = give_up.min(since + timeout);
            let answer = within(&self.sys, limit, request.as_mut()).await;
            if answer.is_some() || limit == give_up {
                return answer;
            }
            let answered_at = self.store.answered_at();
            if answered_at <= since {
                return None;
            }
            since = answered_at;
        }
    }

    fn next_look(&self, look_again_in: Duration, first: bool) -> BootTime {
        let at = self.sys.now() + look_again_in;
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

    fn take(&self, token: &Token) -> Option<Entry> {
        self.state().take(token)
    }

    /// Asks whose next look is due. Those that nobody waits for any more are let go.
    fn take_due(&self, now: BootTime) -> Vec<Ask> {
        let (mut asks, mut gone) = (Vec::new(), Vec::new());
        let mut state = self.state();
        for id in state.schedule.take_due(now) {
            let Some(entry) = state.schedule.get_mut(id) else { continue };
            if entry.to.is_closed() {
                let token = entry.ask.token;
                gone.extend(state.take(&token));
            } else {
                entry.under_way = true;
                // It has its place: no last holder's ask is to go with this one.
                if let Some(wait) = &mut entry.ask.wait
                    && wait.company == Company::Releasing
                {
                    wait.company = Company::Queued;
                }
                asks.push(entry.ask.clone());
            }
        }
        drop(state);
        drop(gone);
        asks
    }

    fn answered(self: &Arc<Self>, ask: &Ask, sent: BootTime, answer: Answer) {
        let outcome = match answer {
            Answer::Queued { first, look_again_in, .. } => {
                let waits = self.state().entry(&ask.token).map(|entry| {
                    entry.queued_at = sent;
                    entry.under_way = false;
                });
                match waits {
                    Some(()) => self.queued(&ask.token, look_again_in, first),
                    None => self.undo(ask),
                }
                return;
            }
            other => settle(ask, sent, other),
        };
        if let Some(entry) = self.take(&ask.token) {
            let outcome = match outcome {
                Outcome::Granted { fence, deadline, claimed, behind, .. } => {
                    Outcome::Granted { fence, deadline, claimed, behind, stray: entry.stray }
                }
                other => other,
            };
            // A receiver that is gone has the reaper give the grant back.
            let _ = entry.to.send(outcome);
        } else if matches!(outcome, Outcome::Granted { .. }) {
            self.undo(ask);
        }
    }

    /// The store has the lock or a place for an attempt that is over. Its end may have gone before the heartbeat and
    /// not kept it out: a store may keep no tombstones, and a server's clock may step past one.
    fn undo(self: &Arc<Self>, ask: &Ask) {
        self.reaper.bury(burial(&self.sys, self, Hold::of(ask)));
    }

    /// Handles a failed heartbeat. The waiter keeps waiting unless the error is permanent.
    fn failed(self: &Arc<Self>, ask: &Ask, error: &Error) {
        {
            let mut state = self.state();
            let Some(entry) = state.entry(&ask.token) else { return };
            entry.under_way = false;
            entry.stray = true;
        }
        if error.kind().retryable() || error.may_pass() {
            self.queued(&ask.token, self.sys.jitter(HEARTBEAT / 2), false);
        } else if let Some(entry) = self.take(&ask.token) {
            let copy =
                Error::new(error.kind(), error.message()).caused_by(error.causes().join(": "));
            let _ = entry.to.send(Outcome::Failed(copy));
        }
    }
}

impl State {
    fn entry(&mut self, token: &Token) -> Option<&mut Entry> {
        self.schedule.get_mut(*self.ids.get(token)?)
    }

    fn take(&mut self, token: &Token) -> Option<Entry> {
        self.schedule.remove(self.ids.remove(token)?)
    }
}

pub(super) fn shut_down(name: &Name) -> Error {
    let message = format!("the client was shut down while lock {name} was asked for");
    Error::new(ErrorKind::ShutDown, message)
}

/// What an answer other than `Queued` means to the attempt.
pub(crate) fn settle(ask: &Ask, sent: BootTime, answer: Answer) -> Outcome {
    let name = &ask.name;
    Outcome::Refused(match answer {
        Answer::Granted { fence, .. } => {
            let deadline = believed_until(sent, ask.ttl);
            let (claimed, stray, behind) = (false, false, Behind::default());
            return Outcome::Granted { fence, deadline, claimed, stray, behind };
        }
        Answer::Queued { .. } | Answer::Busy { .. } => {
            Error::new(ErrorKind::Timeout, format!("lock {name} is held by another"))
        }
        Answer::QueueFull { limit } => {
            Error::new(ErrorKind::QueueFull, format!("lock {name} has {limit} waiters already"))
        }
        Answer::Cancelled => {
            Error::new(ErrorKind::Cancelled, format!("the attempt for lock {name} was cancelled"))
        }
        Answer::Misfit { used } => {
            let asked = ask.kind;
            Error::invalid(format!("lock {name} is in use as {used} and was asked for as {asked}"))
        }
        Answer::Deadlock { cycle } => Error::deadlock(name, cycle),
    })
}

impl Pushed for Desk {
    fn granted(&self, grant: Grant) {
        // While a heartbeat is under way its answer is waited for: given to the user at once, the
        // lease could be released before that heartbeat takes place, which would then take the lock
        // again, for nobody.
        let entry = {
            let mut state = self.state();
            match state.entry(&grant.token) {
                Some(entry) if entry.under_way => {
                    entry.pushed = true;
                    return;
                }
                _ => state.take(&grant.token),
            }
        };
        let Some(entry) = entry else { return };
        let claim = entry.ask.wait.map_or(Duration::ZERO, |wait| wait.claim);
        let deadline = match grant.claim_until {
            Some(until) => claimed_until(until),
            None => believed_until(entry.queued_at, claim),
        };
        let (Grant { fence, behind: tokens, followed, .. }, stray) = (grant, entry.stray);
        let behind = Behind { tokens, followed };
        let _ = entry.to.send(Outcome::Granted { fence, deadline, claimed: true, stray, behind });
    }

    fn hint(&self, name: &Name) {
        let now = self.sys.now();
        let mut state = self.state();
        let same = state.schedule.iter().filter(|(_, entry)| entry.ask.name == *name);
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

    fn changed(&self, name: &Name) {
        self.watchers.changed(name);
    }

    fn lost(&self) {
        self.watchers.all();
        let now = self.sys.now();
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
    let sys = desk.sys.clone();
    loop {
        let asks = desk.take_due(sys.now());
        for batch in asks.chunks(BATCH) {
            let (desk, batch) = (Arc::clone(&desk), batch.to_vec());
            sys.spawn(Box::pin(async move { heartbeat(&desk, &batch).await }));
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
        within(&sys, until, notified).await;
    }
}

async fn heartbeat(desk: &Arc<Desk>, asks: &[Ask]) {
    let sent = desk.sys.now();
    let request = apart::acquire(&desk.store, asks);
    let answers = desk.patiently(sent, sent + MAX_OUTAGE, REQUEST_TIMEOUT, request);
    let answers = answers.await.unwrap_or_else(|| {
        Err(Error::new(ErrorKind::StoreUnavailable, "the store did not answer a heartbeat"))
    });
    match answers {
        Ok(answers) => {
            for (ask, answer) in asks.iter().zip(answers) {
                match answer {
                    Ok(answer) => desk.answered(ask, sent, answer),
                    Err(error) => desk.failed(ask, &error),
                }
            }
        }
        Err(error) => {
            for ask in asks {
                desk.failed(ask, &error);
            }
            let waiters = asks.len();
            desk.sys.log(move || tracing::warn!(%error, waiters, "heartbeat failed"));
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests;
