//! One try to take a lock, from the first ask to the lease. Whatever await point it is dropped at,
//! what it obtained is given back.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use super::after::After;
use super::cohort;
use super::cycle;
use super::desk::{Behind, Desk, Outcome, settle, shut_down};
use super::live::Live;
use super::outage::{Retry, response_timeout};
use super::reentry::Entered;
use super::run::Run;
use crate::options::{
    CLAIM, LockOptions, MAX_QUEUE, Order, Patience, REQUEST_TIMEOUT, TOMBSTONE, grace,
};
use crate::runtime::{Burial, unless, within};
use crate::store::{Answer, Ask, Cancel, Company, Hold, How, Kind};
use crate::sys::fork::Inherited;
use crate::sys::{BootTime, Sys, Token};
use crate::watchdog::{Held, Terms};
use crate::{Error, ErrorKind, Lease, LostReason, Name, Profile, Result};

/// A hand-off is given to the user at once only with this much belief left.
const ENOUGH: Duration = Duration::from_millis(500);
/// How long a timed-out call waits for its queue entry to be removed before it reports the timeout.
const DEQUEUE_TIMEOUT: Duration = Duration::from_millis(50);
/// For so long a server may stand still.
const STOPPED: Duration = Duration::from_secs(30);

/// What is asked for.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) name: Name,
    pub(crate) kind: Kind,
    pub(crate) options: Arc<LockOptions>,
    /// Whether the store is to know each holder by its fence.
    pub(crate) apart: bool,
}

/// How a lock was taken.
pub(super) enum Taken {
    /// By a tenure of its own, with those who stood behind it and may have it next.
    Granted(Arc<Held>, Behind),
    /// In turn, under the tenure of one who stood before it.
    Passed(Lease),
}

impl Request {
    /// Whether it may hold a tenure in turn with its neighbours in the queue: who asks for more than the
    /// lock, or wants the waiters counted, has the store take part.
    fn joins(&self) -> bool {
        let LockOptions { renew, max_hold, owner, max_queue, .. } = &*self.options;
        self.kind == Kind::Exclusive
            && !self.apart
            && *renew
            && max_hold.is_none()
            && owner.is_none()
            && *max_queue >= MAX_QUEUE
    }

    /// Whether people see the same of both, which are of one client.
    pub(super) fn is_shown_as(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.options, &other.options)
            || self.options.note == other.options.note
                && self.options.deadlock_priority == other.options.deadlock_priority
    }
}

/// What an attempt works with.
#[derive(Clone)]
pub(crate) struct Attempt {
    pub(super) live: Arc<Live>,
    /// An end of the client that came since takes it, wherever it waits: not each of those who ask is known to the
    /// desk at every moment.
    pub(super) since: u64,
}

impl Deref for Attempt {
    type Target = Live;
    fn deref(&self) -> &Live {
        &self.live
    }
}

impl Attempt {
    pub(crate) fn new(live: Arc<Live>) -> Self {
        let since = live.desk.ends();
        Self { live, since }
    }

    /// Acquires the lock. Returns `None` if it is busy and the request does not wait.
    pub(crate) async fn acquire(&self, request: &Request) -> Result<Option<Lease>> {
        let sys = &self.runtime.sys;
        let give_up = request.options.wait.until(sys);
        self.desk.await_cleanup(&request.name, give_up).await;
        let result = self.acquire_until(request, give_up).await;
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Timeout) {
            // Other clients should not see the waiter either, once its caller has seen the timeout.
            self.desk.await_cleanup(&request.name, sys.now() + DEQUEUE_TIMEOUT).await;
        }
        result
    }

    async fn acquire_until(&self, request: &Request, give_up: BootTime) -> Result<Option<Lease>> {
        let Request { name, kind, options, .. } = request;
        let sys = &self.runtime.sys;
        if options.order == Order::Throughput {
            return cohort::acquire(self, request, give_up).await;
        }
        let turn = match options.owner {
            Some(owner) if *kind == Kind::Exclusive => {
                // What doesn't wait for others doesn't wait for itself either.
                let until = if options.wait == Patience::None { sys.now() } else { give_up };
                match self.desk.reentry.enter(sys, name, owner, until).await {
                    Entered::Again(held) => {
                        return Ok(Some(Lease::new(held, Arc::clone(&self.live))));
                    }
                    Entered::First(turn) => Some(turn),
                    Entered::TimedOut if options.wait == Patience::None => return Ok(None),
                    Entered::TimedOut => return Err(self.desk.wait_expired(name)),
                }
            }
            _ => None,
        };
        let (held, behind) = match self.take(request, give_up, None).await? {
            Some(Taken::Granted(held, behind)) => (held, behind),
            Some(Taken::Passed(lease)) => return Ok(Some(lease)),
            None => return Ok(None),
        };
        if let Some(turn) = turn {
            turn.held(&held);
        }
        if behind.tokens.is_empty() || !request.joins() {
            return Ok(Some(Lease::new(held, Arc::clone(&self.live))));
        }
        let fence = held.fence();
        let run = Arc::new(Run::new(&self.desk.lines, &held, behind, sys.now()));
        // Those who held it before leave the queue with it, however it ends.
        let ending = Arc::downgrade(&run);
        held.on_lost(None, move |_| {
            let Some(run) = ending.upgrade() else { return };
            drop(run.end());
            run.leave();
        });
        Ok(Some(Lease::in_turn(held, Arc::clone(&self.live), After::Run(run), fence)))
    }

    /// Takes the lock from the store; for a cohort, with so many fences.
    pub(super) async fn take(
        &self,
        request: &Request,
        give_up: BootTime,
        cohort: Option<u32>,
    ) -> Result<Option<Taken>> {
        let (sys, options) = (&self.runtime.sys, &request.options);
        let joins = cohort.is_none() && request.joins();
        // Where an ask is a round trip, several are to share it.
        let shares = joins
            && options.wait != Patience::None
            && !self.desk.store().capabilities().local_clock;
        let lines = &self.desk.lines;
        let (company, _place) = if shares {
            lines.come(sys, &request.name, give_up).await
        } else {
            (Company::None, None)
        };
        let mut ask = ask_of(self, request);
        if let Some(wait) = &mut ask.wait {
            wait.fences = cohort.unwrap_or(1);
            wait.company = company;
        }
        let mut unsure = Unsure::new(self, &ask)?;
        let mut strays = false;
        // Whether a grant came that needs to be confirmed.
        let mut handed = false;
        let mut retry = Retry::new(sys, ask.wait.map(|_| give_up));
        let (fence, deadline, claimed, behind) = loop {
            // One whose ask may still be on its way must leave a tombstone, which a neighbour's end does not.
            match self.ask(&ask, joins && !strays, give_up).await {
                Ok(Some(Outcome::Granted { fence, deadline, claimed, stray, behind })) => {
                    strays |= stray;
                    let left = deadline.since(sys.now());
                    if left >= ENOUGH || (!claimed && !left.is_zero()) {
                        // A fixed term needs its whole length confirmed before it is used.
                        if !claimed || options.renew {
                            break (fence, deadline, claimed, behind);
                        }
                    }
                    // A claim is confirmed by asking again, for the ask is idempotent. An answer
                    // that came after its own lease is given back.
                    if !claimed {
                        if let Some(owner) = ask.owner {
                            // The store has it still: the owner must not be taken to wait for itself.
                            self.desk.reentry.was_over(&ask.name, owner, fence);
                        }
                        if ask.wait.is_none() {
                            return Err(too_late(&ask.name));
                        }
                        if give_up <= sys.now() {
                            return Err(self.desk.wait_expired(&ask.name));
                        }
                        unsure = self.start_over(&mut ask)?;
                    }
                    handed = true;
                }
                Ok(Some(Outcome::Passed(lease))) => {
                    // Where it was lost on the way, the place in the queue is still the same.
                    if let (true, Some(run)) = (lease.taken(None), lease.run()) {
                        run.has(unsure);
                        return Ok(Some(Taken::Passed(lease)));
                    }
                }
                // Requests are idempotent, so the retry keeps the attempt id.
                Err(error) if error.kind() == ErrorKind::StoreUnavailable => {
                    strays = true;
                    retry.backoff(&self.desk, &ask.name, error).await?;
                }
                // Its tenure ended before the attempt knew of it: a slept-through claim.
                Ok(Some(Outcome::Refused(error))) if error.kind() == ErrorKind::Cancelled => {
                    unsure = self.start_over(&mut ask)?;
                }
                Ok(Some(Outcome::Failed(error))) => return Err(error),
                Ok(Some(Outcome::Refused(error))) | Err(error) => {
                    // The store may have given the lock to one that was told so.
                    if !strays && !handed && nothing_done(error.kind()) {
                        unsure.disarm();
                    }
                    return Err(error);
                }
                Ok(None) => {
                    // An ask that was never answered may come after this one, and find the lock free.
                    if !strays {
                        unsure.disarm();
                    }
                    return Ok(None);
                }
            }
        };
        let terms = Terms {
            fence,
            ttl: options.ttl,
            deadline,
            renew: options.renew,
            max_hold: options.max_hold,
            owner: options.owner,
            strays,
        };
        let (store, hold) = (Arc::clone(self.desk.store()), Hold::of(&ask));
        let now = sys.now();
        // A third of what is left: a push that came late has less than the claim. Also where it may go from hand
        // to hand: that is soon over, and then it is to be seen whether the last of them took it.
        let soon = claimed || cohort.is_some_and(|fences| fences > 1);
        let confirm_in = soon.then(|| (deadline.since(now) / 3).min(CLAIM / 3));
        let held = self.runtime.watchdog.watch(now, store, hold, terms, confirm_in);
        // Not before: the end of the client must find it in one of the two places.
        if !unsure.disarm() {
            self.runtime.watchdog.lose(&held, LostReason::Shutdown);
            return Err(shut_down(&ask.name));
        }
        Ok(Some(Taken::Granted(held, behind)))
    }

    /// A new token, at the end of the queue: an old one never holds a second tenure. An error where
    /// the client's end took the attempt.
    fn start_over(&self, ask: &mut Ask) -> Result<Unsure> {
        if !self.desk.goes_on(&ask.token) {
            return Err(shut_down(&ask.name));
        }
        ask.token = self.desk.token();
        Unsure::new(self, ask)
    }

    /// Asks once and, if it is queued, waits. None where it is taken and the ask doesn't wait.
    async fn ask(&self, ask: &Ask, joins: bool, give_up: BootTime) -> Result<Option<Outcome>> {
        let sys = &self.runtime.sys;
        let sent = sys.now();
        let outcome = ask.wait.map(|_| self.desk.register(ask, joins, sent)).transpose()?;
        let asks = std::slice::from_ref(ask);
        let request = self.desk.store().acquire(asks, How::EachAlone);
        // An answer that takes longer leaves too little of the lease; after its end it is of no use at all.
        let limit = give_up.min(sent + REQUEST_TIMEOUT.max(ask.ttl / 2));
        let timeout = response_timeout(&self.desk, ask.wait.map(|_| give_up));
        let answers = self.desk.patiently(sent, limit, timeout, request).await;
        let answer = match answers {
            Some(Ok(answers)) => answers.into_iter().next(),
            Some(Err(error)) => {
                self.desk.remove(&ask.token);
                return Err(error);
            }
            None => {
                self.desk.remove(&ask.token);
                if ask.wait.is_some() && sys.now() >= give_up {
                    return Err(self.desk.wait_expired(&ask.name));
                }
                return Err(unanswered(&ask.name));
            }
        };
        match (answer, outcome) {
            (Some(Answer::Busy { .. }), None) => Ok(None),
            (Some(Answer::Queued { first, look_again_in, .. }), Some(outcome)) => {
                self.desk.queued(&ask.token, look_again_in, first);
                let waited = match ask.owner {
                    None => within(sys, give_up, outcome).await.map(Err),
                    Some(owner) => {
                        let cycle = Box::pin(cycle::closed(&self.desk, owner, ask.token));
                        // The outcome goes first: what was granted in the end is no deadlock.
                        let waited = within(sys, give_up, unless(outcome, cycle)).await;
                        if let Some(graph) = self.desk.store().waits_for() {
                            graph.over(owner, ask.token, &ask.name);
                        }
                        waited
                    }
                };
                match waited {
                    Some(Err(Ok(outcome))) => Ok(Some(outcome)),
                    Some(Err(Err(_))) => {
                        Err(Error::new(ErrorKind::ShutDown, "the client was shut down"))
                    }
                    Some(Ok(cycle)) => Err(Error::deadlock(&ask.name, cycle)),
                    None => Err(self.desk.wait_expired(&ask.name)),
                }
            }
            (Some(answer), _) => {
                self.desk.remove(&ask.token);
                Ok(Some(settle(ask, sent, answer)))
            }
            (None, _) => Err(Error::new(ErrorKind::Internal, "the store gave no answer")),
        }
    }
}

/// A new attempt at what is requested.
pub(super) fn ask_of(live: &Live, request: &Request) -> Ask {
    let sys = &live.runtime.sys;
    let profile = live.who.profile(sys.moment(), &request.options);
    ask_with(live.desk.token(), request, Arc::new(profile))
}

/// The same with this `token`, which people see as `profile`.
pub(super) fn ask_with(token: Token, request: &Request, profile: Arc<Profile>) -> Ask {
    let Request { name, kind, options, .. } = request;
    Ask {
        name: name.clone(),
        kind: *kind,
        token,
        ttl: options.ttl,
        grace: grace(options.ttl),
        wait: options.queueing(),
        owner: options.owner,
        profile,
    }
}

pub(super) fn unanswered(name: &Name) -> Error {
    Error::new(
        ErrorKind::StoreUnavailable,
        format!("the store did not answer the request for lock {name} in time"),
    )
}

pub(super) fn too_late(name: &Name) -> Error {
    Error::new(
        ErrorKind::StoreUnavailable,
        format!("lock {name} was granted, but the answer came after its lease"),
    )
}

/// Whether the store's refusal means that it knows nothing of the attempt.
pub(super) fn nothing_done(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::InvalidInput
            | ErrorKind::Unsupported
            | ErrorKind::QueueFull
            | ErrorKind::Cancelled
            | ErrorKind::StoreFailed
    )
}

/// What ends an attempt at the store, with a tombstone against a request still on its way. A server that stands still
/// may have been sent one, and begins its tenure when it goes on: for half a minute that is undone, however short the
/// ttl.
pub(crate) fn burial(sys: &Sys, desk: &Arc<Desk>, hold: Hold) -> Burial {
    let until = sys.now() + (hold.ttl + hold.grace).max(STOPPED);
    Burial {
        store: Arc::clone(desk.store()),
        hold,
        cancel: Cancel::Tombstone(TOMBSTONE),
        until,
        desk: Some(Arc::clone(desk)),
    }
}

/// Stands for tokens that the store may know: dropped while armed, it has the reaper end the attempts
/// there, with a tombstone against a request that is still on its way; unless the client's end has done
/// so.
pub(crate) struct Unsure<H: AsRef<[Hold]> = [Hold; 1]>(Inherited<Armed<H>>);

struct Armed<H: AsRef<[Hold]>> {
    live: Arc<Live>,
    holds: H,
}

impl Unsure {
    pub(super) fn new(attempt: &Attempt, ask: &Ask) -> Result<Self> {
        Self::of(attempt, [Hold::of(ask)])
    }
}

impl<H: AsRef<[Hold]>> Unsure<H> {
    pub(super) fn of(attempt: &Attempt, holds: H) -> Result<Self> {
        attempt.desk.begin(holds.as_ref(), attempt.since)?;
        Ok(Self(Inherited::new(Armed { live: Arc::clone(&attempt.live), holds })))
    }

    /// What the store may know.
    pub(crate) fn holds(&self) -> &[Hold] {
        self.0.holds.as_ref()
    }

    /// Whether it was armed: false where the client's end was first.
    pub(crate) fn disarm(&mut self) -> bool {
        self.disarm_those(|_| true)
    }

    /// The same for those of the list whose places are `these`.
    pub(super) fn disarm_those(&mut self, these: impl Fn(usize) -> bool) -> bool {
        let holds = self.0.holds.as_ref().iter().enumerate().filter(|(place, _)| these(*place));
        self.0.live.desk.settled(holds.map(|(_, hold)| &hold.token))
    }
}

impl<H: AsRef<[Hold]>> Drop for Armed<H> {
    fn drop(&mut self) {
        // An exit that comes between the two must wait.
        let Live { runtime, desk, .. } = &*self.live;
        let _under_way = runtime.reaper.wait_for_mine(desk.store());
        for hold in self.holds.as_ref() {
            if desk.settled([&hold.token]) {
                runtime.reaper.bury(burial(&runtime.sys, desk, hold.clone()));
            }
        }
    }
}
