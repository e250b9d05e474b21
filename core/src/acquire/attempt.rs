//! One try to take a lock, from the first ask to the lease. Whatever await point it is dropped at,
//! what it obtained is given back.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use super::after::After;
use super::cohort;
use super::deadlock;
use super::desk::{Behind, Desk, Outcome, settle, shut_down};
use super::live::ClientContext;
use super::outage::{Retry, response_timeout};
use super::reentrancy::EnterResult;
use super::run::Run;
use crate::options::{
    DEFAULT_MAX_WAITERS, HANDOFF_TTL, LockOptions, Order, REQUEST_TIMEOUT, TOMBSTONE_TTL,
    WaitTimeout, lock_delay,
};
use crate::runtime::{ReleaseJob, timeout_at, unless};
use crate::store::{
    AcquireRequest, AcquireResponse, BatchMode, Cancel, Company, LeaseRef, LockMode,
};
use crate::sys::fork::ForkLocal;
use crate::sys::{AttemptId, BootTime, Env};
use crate::watchdog::{LeaseParams, LeaseState};
use crate::{ClientInfo, Error, ErrorKind, Lease, LostReason, Name, Result};

/// A hand-off is given to the user at once only with this much belief left.
const ENOUGH: Duration = Duration::from_millis(500);
/// How long a timed-out call waits for its queue entry to be removed before it reports the timeout.
const DEQUEUE_TIMEOUT: Duration = Duration::from_millis(50);
/// For so long a server may stand still.
const STOPPED: Duration = Duration::from_secs(30);

/// What is asked for.
#[derive(Clone)]
pub(crate) struct LockSpec {
    pub(crate) name: Name,
    pub(crate) mode: LockMode,
    pub(crate) options: Arc<LockOptions>,
    /// Whether the store is to know each holder by its fence.
    pub(crate) apart: bool,
}

/// How a lock was taken.
pub(super) enum Taken {
    /// By a tenure of its own, with those who stood behind it and may have it next.
    Granted(Arc<LeaseState>, Behind),
    /// In turn, under the tenure of one who stood before it.
    Passed(Lease),
}

impl LockSpec {
    /// Whether it may hold a tenure in turn with its neighbours in the queue: who asks for more than the
    /// lock, or wants the waiters counted, has the store take part.
    fn joins(&self) -> bool {
        let LockOptions { renew, max_hold, owner, max_queue, .. } = &*self.options;
        self.mode == LockMode::Exclusive
            && !self.apart
            && *renew
            && max_hold.is_none()
            && owner.is_none()
            && *max_queue >= DEFAULT_MAX_WAITERS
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
    pub(super) live: Arc<ClientContext>,
    /// An end of the client that came since takes it, wherever it waits: not each of those who ask is known to the
    /// desk at every moment.
    pub(super) since: u64,
}

impl Deref for Attempt {
    type Target = ClientContext;
    fn deref(&self) -> &ClientContext {
        &self.live
    }
}

impl Attempt {
    pub(crate) fn new(live: Arc<ClientContext>) -> Self {
        let since = live.desk.ends();
        Self { live, since }
    }

    /// Acquires the lock. Returns `None` if it is busy and the request does not wait.
    pub(crate) async fn acquire(&self, spec: &LockSpec) -> Result<Option<Lease>> {
        let env = &self.runtime.env;
        let give_up = spec.options.wait.until(env);
        self.desk.await_cleanup(&spec.name, give_up).await;
        let result = self.acquire_until(spec, give_up).await;
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Timeout) {
            // Other clients should not see the waiter either, once its caller has seen the timeout.
            self.desk.await_cleanup(&spec.name, env.now() + DEQUEUE_TIMEOUT).await;
        }
        result
    }

    async fn acquire_until(&self, spec: &LockSpec, give_up: BootTime) -> Result<Option<Lease>> {
        let LockSpec { name, mode, options, .. } = spec;
        let env = &self.runtime.env;
        if options.order == Order::Throughput {
            return cohort::acquire(self, spec, give_up).await;
        }
        let turn = match options.owner {
            Some(owner) if *mode == LockMode::Exclusive => {
                // What doesn't wait for others doesn't wait for itself either.
                let until = if options.wait == WaitTimeout::NoWait { env.now() } else { give_up };
                match self.desk.reentrancy.enter(env, name, owner, until).await {
                    EnterResult::Again(held) => {
                        return Ok(Some(Lease::new(held, Arc::clone(&self.live))));
                    }
                    EnterResult::First(turn) => Some(turn),
                    EnterResult::TimedOut if options.wait == WaitTimeout::NoWait => {
                        return Ok(None);
                    }
                    EnterResult::TimedOut => return Err(self.desk.wait_expired(name)),
                }
            }
            _ => None,
        };
        let (held, behind) = match self.take(spec, give_up, None).await? {
            Some(Taken::Granted(held, behind)) => (held, behind),
            Some(Taken::Passed(lease)) => return Ok(Some(lease)),
            None => return Ok(None),
        };
        if let Some(turn) = turn {
            turn.held(&held);
        }
        if behind.attempt_ids.is_empty() || !spec.joins() {
            return Ok(Some(Lease::new(held, Arc::clone(&self.live))));
        }
        let fencing_token = held.fencing_token();
        let run = Arc::new(Run::new(&self.desk.lines, &held, behind, env.now()));
        // Those who held it before leave the queue with it, however it ends.
        let ending = Arc::downgrade(&run);
        held.on_lost(None, move |_| {
            let Some(run) = ending.upgrade() else { return };
            drop(run.end());
            run.leave();
        });
        Ok(Some(Lease::in_turn(held, Arc::clone(&self.live), After::Run(run), fencing_token)))
    }

    /// Takes the lock from the store; for a cohort, with so many fences.
    pub(super) async fn take(
        &self,
        spec: &LockSpec,
        give_up: BootTime,
        cohort: Option<u32>,
    ) -> Result<Option<Taken>> {
        let (env, options) = (&self.runtime.env, &spec.options);
        let joins = cohort.is_none() && spec.joins();
        // Where an ask is a round trip, several are to share it.
        let shares = joins
            && options.wait != WaitTimeout::NoWait
            && !self.desk.store().capabilities().local_clock;
        let lines = &self.desk.lines;
        let (company, _place) =
            if shares { lines.come(env, &spec.name, give_up).await } else { (Company::None, None) };
        let mut request = ask_of(self, spec);
        if let Some(wait) = &mut request.wait {
            wait.token_count = cohort.unwrap_or(1);
            wait.company = company;
        }
        let mut unsure = AttemptGuard::new(self, &request)?;
        let mut in_doubt = false;
        // Whether a grant came that needs to be confirmed.
        let mut handed = false;
        let mut retry = Retry::new(env, request.wait.map(|_| give_up));
        let (fencing_token, deadline, provisional, behind) = loop {
            // One whose ask may still be on its way must leave a tombstone, which a neighbour's end does not.
            match self.request(&request, joins && !in_doubt, give_up).await {
                Ok(Some(Outcome::Granted {
                    fencing_token,
                    deadline,
                    provisional,
                    stray,
                    behind,
                })) => {
                    in_doubt |= stray;
                    let left = deadline.since(env.now());
                    if left >= ENOUGH || (!provisional && !left.is_zero()) {
                        // A fixed term needs its whole length confirmed before it is used.
                        if !provisional || options.renew {
                            break (fencing_token, deadline, provisional, behind);
                        }
                    }
                    // A claim is confirmed by asking again, for the ask is idempotent. An answer
                    // that came after its own lease is given back.
                    if !provisional {
                        if let Some(owner) = request.owner {
                            // The store has it still: the owner must not be taken to wait for itself.
                            self.desk.reentrancy.was_over(&request.name, owner, fencing_token);
                        }
                        if request.wait.is_none() {
                            return Err(too_late(&request.name));
                        }
                        if give_up <= env.now() {
                            return Err(self.desk.wait_expired(&request.name));
                        }
                        unsure = self.start_over(&mut request)?;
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
                    in_doubt = true;
                    retry.backoff(&self.desk, &request.name, error).await?;
                }
                // Its tenure ended before the attempt knew of it: a slept-through claim.
                Ok(Some(Outcome::Refused(error))) if error.kind() == ErrorKind::Cancelled => {
                    unsure = self.start_over(&mut request)?;
                }
                Ok(Some(Outcome::Failed(error))) => return Err(error),
                Ok(Some(Outcome::Refused(error))) | Err(error) => {
                    // The store may have given the lock to one that was told so.
                    if !in_doubt && !handed && is_definite_failure(error.kind()) {
                        unsure.disarm();
                    }
                    return Err(error);
                }
                Ok(None) => {
                    // An ask that was never answered may come after this one, and find the lock free.
                    if !in_doubt {
                        unsure.disarm();
                    }
                    return Ok(None);
                }
            }
        };
        let terms = LeaseParams {
            fencing_token,
            ttl: options.ttl,
            deadline,
            renew: options.renew,
            max_hold: options.max_hold,
            owner: options.owner,
            in_doubt,
        };
        let (store, hold) = (Arc::clone(self.desk.store()), LeaseRef::of(&request));
        let now = env.now();
        // A third of what is left: a push that came late has less than the claim. Also where it may go from hand
        // to hand: that is soon over, and then it is to be seen whether the last of them took it.
        let soon = provisional || cohort.is_some_and(|token_count| token_count > 1);
        let confirm_in = soon.then(|| (deadline.since(now) / 3).min(HANDOFF_TTL / 3));
        let held = self.runtime.watchdog.register(now, store, hold, terms, confirm_in);
        // Not before: the end of the client must find it in one of the two places.
        if !unsure.disarm() {
            self.runtime.watchdog.lose(&held, LostReason::Shutdown);
            return Err(shut_down(&request.name));
        }
        Ok(Some(Taken::Granted(held, behind)))
    }

    /// A new token, at the end of the queue: an old one never holds a second tenure. An error where
    /// the client's end took the attempt.
    fn start_over(&self, request: &mut AcquireRequest) -> Result<AttemptGuard> {
        if !self.desk.goes_on(&request.attempt_id) {
            return Err(shut_down(&request.name));
        }
        request.attempt_id = self.desk.attempt_id();
        AttemptGuard::new(self, request)
    }

    /// Asks once and, if it is queued, waits. None where it is taken and the ask doesn't wait.
    async fn request(
        &self,
        request: &AcquireRequest,
        joins: bool,
        give_up: BootTime,
    ) -> Result<Option<Outcome>> {
        let env = &self.runtime.env;
        let sent = env.now();
        let outcome = request.wait.map(|_| self.desk.register(request, joins, sent)).transpose()?;
        let requests = std::slice::from_ref(request);
        let spec = self.desk.store().acquire(requests, BatchMode::Independent);
        // An answer that takes longer leaves too little of the lease; after its end it is of no use at all.
        let limit = give_up.min(sent + REQUEST_TIMEOUT.max(request.ttl / 2));
        let timeout = response_timeout(&self.desk, request.wait.map(|_| give_up));
        let responses = self.desk.patiently(sent, limit, timeout, spec).await;
        let response = match responses {
            Some(Ok(responses)) => responses.into_iter().next(),
            Some(Err(error)) => {
                self.desk.remove(&request.attempt_id);
                return Err(error);
            }
            None => {
                self.desk.remove(&request.attempt_id);
                if request.wait.is_some() && env.now() >= give_up {
                    return Err(self.desk.wait_expired(&request.name));
                }
                return Err(unanswered(&request.name));
            }
        };
        match (response, outcome) {
            (Some(AcquireResponse::Busy { .. }), None) => Ok(None),
            (Some(AcquireResponse::Queued { is_head: first, retry_after, .. }), Some(outcome)) => {
                self.desk.queued(&request.attempt_id, retry_after, first);
                let waited = match request.owner {
                    None => timeout_at(env, give_up, outcome).await.map(Err),
                    Some(owner) => {
                        let cycle =
                            Box::pin(deadlock::detect(&self.desk, owner, request.attempt_id));
                        // The outcome goes first: what was granted in the end is no deadlock.
                        let waited = timeout_at(env, give_up, unless(outcome, cycle)).await;
                        if let Some(graph) = self.desk.store().wait_graph() {
                            graph.remove_edge(owner, request.attempt_id, &request.name);
                        }
                        waited
                    }
                };
                match waited {
                    Some(Err(Ok(outcome))) => Ok(Some(outcome)),
                    Some(Err(Err(_))) => {
                        Err(Error::new(ErrorKind::ShutDown, "the client was shut down"))
                    }
                    Some(Ok(cycle)) => Err(Error::deadlock(&request.name, cycle)),
                    None => Err(self.desk.wait_expired(&request.name)),
                }
            }
            (Some(response), _) => {
                self.desk.remove(&request.attempt_id);
                Ok(Some(settle(request, sent, response)))
            }
            (None, _) => Err(Error::new(ErrorKind::Internal, "the store gave no answer")),
        }
    }
}

/// A new attempt at what is requested.
pub(super) fn ask_of(live: &ClientContext, spec: &LockSpec) -> AcquireRequest {
    let env = &live.runtime.env;
    let client_info = live.who.client_info(env.timestamp(), &spec.options);
    ask_with(live.desk.attempt_id(), spec, Arc::new(client_info))
}

/// The same with this `attempt_id`, which people see as `client_info`.
pub(super) fn ask_with(
    attempt_id: AttemptId,
    spec: &LockSpec,
    client_info: Arc<ClientInfo>,
) -> AcquireRequest {
    let LockSpec { name, mode, options, .. } = spec;
    AcquireRequest {
        name: name.clone(),
        mode: *mode,
        attempt_id,
        ttl: options.ttl,
        lock_delay: lock_delay(options.ttl),
        wait: options.queueing(),
        owner: options.owner,
        client_info,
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
pub(super) fn is_definite_failure(mode: ErrorKind) -> bool {
    matches!(
        mode,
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
pub(crate) fn burial(env: &Env, desk: &Arc<Desk>, hold: LeaseRef) -> ReleaseJob {
    let until = env.now() + (hold.ttl + hold.lock_delay).max(STOPPED);
    ReleaseJob {
        store: Arc::clone(desk.store()),
        hold,
        cancel: Cancel::Tombstone(TOMBSTONE_TTL),
        until,
        desk: Some(Arc::clone(desk)),
    }
}

/// Stands for tokens that the store may know: dropped while armed, it has the reaper end the attempts
/// there, with a tombstone against a request that is still on its way; unless the client's end has done
/// so.
pub(crate) struct AttemptGuard<H: AsRef<[LeaseRef]> = [LeaseRef; 1]>(ForkLocal<Armed<H>>);

struct Armed<H: AsRef<[LeaseRef]>> {
    live: Arc<ClientContext>,
    holds: H,
}

impl AttemptGuard {
    pub(super) fn new(attempt: &Attempt, request: &AcquireRequest) -> Result<Self> {
        Self::of(attempt, [LeaseRef::of(request)])
    }
}

impl<H: AsRef<[LeaseRef]>> AttemptGuard<H> {
    pub(super) fn of(attempt: &Attempt, holds: H) -> Result<Self> {
        attempt.desk.begin(holds.as_ref(), attempt.since)?;
        Ok(Self(ForkLocal::new(Armed { live: Arc::clone(&attempt.live), holds })))
    }

    /// What the store may know.
    pub(crate) fn holds(&self) -> &[LeaseRef] {
        self.0.holds.as_ref()
    }

    /// Whether it was armed: false where the client's end was first.
    pub(crate) fn disarm(&mut self) -> bool {
        self.disarm_those(|_| true)
    }

    /// The same for those of the list whose places are `these`.
    pub(super) fn disarm_those(&mut self, these: impl Fn(usize) -> bool) -> bool {
        let holds = self.0.holds.as_ref().iter().enumerate().filter(|(place, _)| these(*place));
        self.0.live.desk.settled(holds.map(|(_, hold)| &hold.attempt_id))
    }
}

impl<H: AsRef<[LeaseRef]>> Drop for Armed<H> {
    fn drop(&mut self) {
        // An exit that comes between the two must wait.
        let ClientContext { runtime, desk, .. } = &*self.live;
        let _in_flight = runtime.reaper.track_in_flight(desk.store());
        for hold in self.holds.as_ref() {
            if desk.settled([&hold.attempt_id]) {
                runtime.reaper.enqueue(burial(&runtime.env, desk, hold.clone()));
            }
        }
    }
}
