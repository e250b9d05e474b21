//! Several locks, all or none.
//!
//! Two traps. Who holds one lock while it waits for another can wait in a circle: so locks are waited
//! for in the order of their names, which is the same for everybody. And who asks for a thousand locks
//! one by one makes a thousand round trips: so all that are free are taken in one step of the store, and
//! only those that are not are waited for, each in its queue.

use std::sync::Arc;
use std::time::Duration;

use super::apart;
use super::attempt::{
    Attempt, AttemptGuard, LockSpec, ask_with, is_definite_failure, too_late, unanswered,
};
use super::cohort::unsupported;
use super::desk::{Outcome, settle, shut_down};
use super::outage::{Retry, response_timeout};
use crate::lease::release_together;
use crate::options::{Order, REQUEST_TIMEOUT, TOMBSTONE_TTL, WaitTimeout};
use crate::runtime::{MAX_FLUSH_WAIT, all, timeout_at};
use crate::store::{AcquireRequest, AcquireResponse, BatchMode, Cancel, LeaseRef};
use crate::sys::BootTime;
use crate::watchdog::LeaseParams;
use crate::{ClientInfo, Error, ErrorKind, Lease, LockOptions, LostReason, Result};

/// What an ask for several came to.
enum Tried {
    Granted(Vec<Lease>),
    /// All that come before this one are free.
    Taken(usize),
    /// One was had and has ended before the answer came: the ask went twice, by a proxy.
    Ended,
}

impl Attempt {
    /// Takes all of `specs`, whose names differ and whose places are in `order` by their names, or
    /// none; their own waits don't count. None where one is taken and nothing is waited for. The leases
    /// come in the order of the requests.
    pub(crate) async fn acquire_all(
        &self,
        specs: Vec<LockSpec>,
        order: &[usize],
        wait: WaitTimeout,
    ) -> Result<Option<Vec<Lease>>> {
        in_order(&specs)?;
        let mut listed: Vec<_> = specs.into_iter().map(Some).collect();
        let sorted: Vec<_> = order.iter().filter_map(|place| listed[*place].take()).collect();
        let env = &self.runtime.env;
        let give_up = wait.until(env);
        let mut held = Vec::with_capacity(sorted.len());
        loop {
            let done = self.take_in_order(&sorted, wait, give_up, &mut held).await;
            let lost = held.iter().find(|lease| !lease.is_held()).map(|lease| lease.name().clone());
            if let (Ok(true), None) = (&done, &lost) {
                break;
            }
            release_together(&held).await;
            held.clear();
            match (done?, lost) {
                // Its term ran out, or the store was out of reach, while another was waited for. All of
                // them anew: it comes before those that are had, and must not be waited for after them.
                (true, Some(name)) if wait == WaitTimeout::NoWait => return Err(too_late(&name)),
                (true, Some(name)) if env.now() >= give_up => {
                    return Err(self.desk.wait_expired(&name));
                }
                (true, _) => {}
                (false, _) => return Ok(None),
            }
        }
        let mut leases: Vec<_> = held.iter().map(|_| None).collect();
        for (place, lease) in order.iter().zip(held) {
            leases[*place] = Some(lease);
        }
        Ok(Some(leases.into_iter().flatten().collect()))
    }

    /// What each of `specs` comes to, in one request of the store; nothing is waited for.
    pub(crate) async fn try_acquire_each(
        &self,
        specs: &[LockSpec],
    ) -> Result<Vec<Result<Option<Lease>>>> {
        in_order(specs)?;
        let env = &self.runtime.env;
        let mut give_up = env.now() + REQUEST_TIMEOUT;
        // An owner's own lock is no obstacle, which only the way of a single one knows.
        let owned = |spec: &&LockSpec| spec.options.owner.is_some();
        let others: Vec<LockSpec> = specs.iter().filter(|it| !owned(it)).cloned().collect();
        let mut others = self.try_others(&others, give_up).await?.into_iter();
        let mut each = Vec::with_capacity(specs.len());
        for spec in specs {
            if owned(&spec) {
                let mut spec = spec.clone();
                Arc::make_mut(&mut spec.options).wait = WaitTimeout::NoWait;
                // One silence is that of all; but many answers may take their time.
                let done = timeout_at(env, give_up, self.acquire(&spec)).await;
                if let Some(Ok(_)) = done {
                    give_up = env.now() + REQUEST_TIMEOUT;
                }
                each.push(done.unwrap_or_else(|| Err(unanswered(&spec.name))));
            } else {
                each.extend(others.next());
            }
        }
        Ok(each)
    }

    async fn try_others(
        &self,
        specs: &[LockSpec],
        give_up: BootTime,
    ) -> Result<Vec<Result<Option<Lease>>>> {
        if specs.is_empty() {
            return Ok(Vec::new());
        }
        let mut each = self.ask_each(specs, give_up).await?;
        for (spec, done) in specs.iter().zip(&mut each) {
            // It was had and has ended before the answer came, as `Tried::Ended`.
            while matches!(done, Err(error) if error.kind() == ErrorKind::Cancelled) {
                let again = self.ask_each(std::slice::from_ref(spec), give_up).await;
                *done = again.and_then(|mut one| one.remove(0));
            }
        }
        Ok(each)
    }

    async fn ask_each(
        &self,
        specs: &[LockSpec],
        give_up: BootTime,
    ) -> Result<Vec<Result<Option<Lease>>>> {
        let Asked { requests, mut guard, responses, sent, in_doubt } =
            self.ask_many(specs, BatchMode::Independent, false, give_up).await?;
        let now = self.runtime.env.now();
        let each = requests.iter().zip(responses).zip(specs);
        let each: Vec<Result<Option<Lease>>> = each
            .map(|((request, response), spec)| match response? {
                granted @ AcquireResponse::Granted { .. } => {
                    self.hold(spec, request, granted, (sent, now), in_doubt).map(Some)
                }
                AcquireResponse::Busy { .. } => Ok(None),
                other => Err(refusal(request, sent, other)),
            })
            .collect();
        let leases = each.iter().flatten().flatten();
        self.hand_over(&mut guard, leases, |place| match &each[place] {
            Ok(lease) => lease.is_some() || !in_doubt,
            // Of a tenure that was had and has ended, an ask may still be on its way.
            Err(error) => {
                is_definite_failure(error.kind())
                    && error.kind() != ErrorKind::Cancelled
                    && !in_doubt
            }
        })?;
        Ok(each)
    }

    /// The watchdog has the leases, and the store knows nothing of the rest of those whose places are
    /// `these`. An error where the client's end took them.
    fn hand_over<'l>(
        &self,
        guard: &mut AttemptGuard<Vec<LeaseRef>>,
        leases: impl Iterator<Item = &'l Lease>,
        these: impl Fn(usize) -> bool,
    ) -> Result<()> {
        // Not before: the end of the client must find each in one of the two places.
        if guard.disarm_those(these) {
            return Ok(());
        }
        let mut ended = Ok(());
        for lease in leases {
            self.runtime.watchdog.lose(lease.held(), LostReason::Shutdown);
            ended = Err(shut_down(lease.name()));
        }
        ended
    }

    /// Puts the leases of `specs` into `held`, in order, until one is lost and can't be had again. False
    /// where one is taken and nothing is waited for.
    async fn take_in_order(
        &self,
        specs: &[LockSpec],
        wait: WaitTimeout,
        give_up: BootTime,
        held: &mut Vec<Lease>,
    ) -> Result<bool> {
        let env = &self.runtime.env;
        // An owner's own lock is no obstacle, which only the way of a single one knows.
        let atomic = self.desk.store().capabilities().atomic_multi
            && specs.iter().all(|spec| spec.options.owner.is_none());
        let mut waited = false;
        while self.regain(&specs[..held.len()], atomic, (wait, give_up), held).await? {
            let rest = &specs[held.len()..];
            let mut free = if atomic { rest.len() } else { 0 };
            while free > 0 {
                match self.take_at_once(&rest[..free], wait, give_up).await? {
                    Tried::Granted(leases) => {
                        held.extend(leases);
                        break;
                    }
                    Tried::Taken(_) if wait == WaitTimeout::NoWait => return Ok(false),
                    // What is before it may have been taken meanwhile, by one that has not all.
                    Tried::Taken(first) => free = first,
                    Tried::Ended if env.now() >= give_up => {
                        return Err(self.desk.wait_expired(&rest[0].name));
                    }
                    // With new tokens, as an attempt for one that slept through its claim.
                    Tried::Ended => {}
                }
            }
            let Some(mut next) = specs.get(held.len()).cloned() else {
                if waited {
                    timeout_at(env, give_up, self.freshen(held)).await;
                }
                break;
            };
            let rest = match wait {
                WaitTimeout::After(_) => WaitTimeout::After(give_up.since(env.now())),
                other => other,
            };
            Arc::make_mut(&mut next.options).wait = rest;
            if rest == WaitTimeout::After(Duration::ZERO) {
                return Err(self.desk.wait_expired(&next.name));
            }
            match self.acquire(&next).await? {
                Some(lease) => held.push(lease),
                None => return Ok(false),
            }
            waited = wait != WaitTimeout::NoWait;
        }
        Ok(true)
    }

    /// Takes those of `held` again that were lost while others were waited for; whether all are held then. They
    /// are not waited for, which could close a circle. Without this a list of which one has a fixed term that is
    /// shorter than another's queue would never be had.
    async fn regain(
        &self,
        specs: &[LockSpec],
        atomic: bool,
        (wait, give_up): (WaitTimeout, BootTime),
        held: &mut [Lease],
    ) -> Result<bool> {
        let lost: Vec<_> = (0..held.len()).filter(|place| !held[*place].is_held()).collect();
        if lost.is_empty() || wait == WaitTimeout::NoWait {
            return Ok(lost.is_empty());
        }
        // The store keeps them for a while after their holder was told of the end.
        let (env, store) = (&self.runtime.env, self.desk.store());
        let old: Vec<_> = lost.iter().map(|place| held[*place].held().hold().clone()).collect();
        let in_doubt = lost.iter().any(|place| held[*place].held().is_in_doubt());
        let cancel = if in_doubt { Cancel::Tombstone(TOMBSTONE_TTL) } else { Cancel::No };
        let ended = store.release(&old, cancel);
        timeout_at(env, give_up.min(env.now() + REQUEST_TIMEOUT), ended).await;
        let again: Vec<_> = lost.iter().map(|place| specs[*place].clone()).collect();
        let found = if atomic {
            match self.take_at_once(&again, wait, give_up).await {
                Ok(Tried::Granted(leases)) => leases,
                Err(error) if !error.kind().is_retryable() => return Err(error),
                Ok(_) | Err(_) => return Ok(false),
            }
        } else {
            let mut found = Vec::with_capacity(again.len());
            for mut spec in again {
                Arc::make_mut(&mut spec.options).wait = WaitTimeout::NoWait;
                match timeout_at(env, give_up, self.acquire(&spec)).await {
                    Some(Ok(Some(lease))) => found.push(lease),
                    Some(Err(error)) if !error.kind().is_retryable() => return Err(error),
                    _ => return Ok(false),
                }
            }
            found
        };
        for (place, lease) in lost.into_iter().zip(found) {
            held[place] = lease;
        }
        Ok(true)
    }

    /// Nothing was done yet under those that were had first: their terms begin now, and not when the last one
    /// began to be waited for. An owner may have had them before, and goes on with what it has.
    async fn freshen(&self, held: &[Lease]) {
        let fresh = held.iter().filter(|lease| lease.owner().is_none());
        let each = fresh.map(async |lease| {
            lease.touch();
            if !lease.held().renews() {
                // Where it can't be, what is left of it is its term.
                let _ = self.runtime.watchdog.renew_now(lease.held()).await;
            }
            Ok(Vec::<()>::new())
        });
        let _ = all(each).await;
    }

    async fn take_at_once(
        &self,
        specs: &[LockSpec],
        wait: WaitTimeout,
        give_up: BootTime,
    ) -> Result<Tried> {
        let waits = wait != WaitTimeout::NoWait;
        let Asked { requests, mut guard, responses, sent, in_doubt } =
            self.ask_many(specs, BatchMode::Atomic, waits, give_up).await?;
        let responses = responses.into_iter().collect::<Result<Vec<AcquireResponse>>>()?;
        if responses.iter().all(|response| matches!(response, AcquireResponse::Granted { .. })) {
            let now = self.runtime.env.now();
            let each = requests.iter().zip(responses).zip(specs);
            let leases = each.map(|((request, response), spec)| {
                self.hold(spec, request, response, (sent, now), in_doubt)
            });
            let leases: Vec<Lease> = match leases.collect::<Result<_>>() {
                // The answer came after the lease: the process stood still.
                Err(error) if waits && error.kind().is_retryable() => return Ok(Tried::Ended),
                leases => leases?,
            };
            self.hand_over(&mut guard, leases.iter(), |_| true)?;
            return Ok(Tried::Granted(leases));
        }
        if responses.contains(&AcquireResponse::Cancelled) {
            // The others may be had: their guard ends them.
            return Ok(Tried::Ended);
        }
        if !in_doubt {
            guard.disarm();
        }
        let mut first = None;
        for (index, (request, response)) in requests.iter().zip(responses).enumerate() {
            match response {
                AcquireResponse::Busy { holder: None } => {}
                AcquireResponse::Busy { .. } => first = first.or(Some(index)),
                other => return Err(refusal(request, sent, other)),
            }
        }
        Ok(Tried::Taken(first.unwrap_or(0)))
    }

    /// Sends `specs` as one batch. If the call `waits`, an outage is retried until `give_up`.
    async fn ask_many(
        &self,
        specs: &[LockSpec],
        how: BatchMode,
        waits: bool,
        give_up: BootTime,
    ) -> Result<Asked> {
        let env = &self.runtime.env;
        let cleanup_deadline = give_up.min(env.now() + MAX_FLUSH_WAIT);
        for spec in specs {
            self.desk.await_cleanup(&spec.name, cleanup_deadline).await;
        }
        let mut requests = Vec::with_capacity(specs.len());
        let mut before: Option<(&LockSpec, Arc<ClientInfo>)> = None;
        for (spec, attempt_id) in specs.iter().zip(env.attempt_ids(specs.len())) {
            // Most are shown alike: a thousand need not be described a thousand times.
            let client_info = match &before {
                Some((like, client_info)) if like.is_shown_as(spec) => Arc::clone(client_info),
                _ => Arc::new(self.who.client_info(env.timestamp(), &spec.options)),
            };
            before = Some((spec, Arc::clone(&client_info)));
            let request = AcquireRequest { wait: None, ..ask_with(attempt_id, spec, client_info) };
            requests.push(request);
        }
        let mut guard =
            AttemptGuard::of(self, requests.iter().map(LeaseRef::of).collect::<Vec<_>>())?;
        let store = self.desk.store();
        let request = async || match how {
            BatchMode::Independent => apart::acquire(store, &requests).await,
            how => Ok(store.acquire(&requests, how).await?.into_iter().map(Ok).collect()),
        };
        let (name, deadline) = (&specs[0].name, waits.then_some(give_up));
        let (mut retry, mut in_doubt) = (Retry::new(env, deadline), false);
        loop {
            let sent = env.now();
            let limit = give_up.min(sent + response_timeout(&self.desk, deadline));
            let error = match timeout_at(env, limit, self.desk.availability.observe(request()))
                .await
            {
                Some(Ok(responses)) if responses.len() == requests.len() => {
                    return Ok(Asked { requests, guard, responses, sent, in_doubt });
                }
                Some(Ok(_)) => Error::new(ErrorKind::Internal, "the store left answers out"),
                Some(Err(error)) => error,
                None if waits && env.now() >= give_up => return Err(self.desk.wait_expired(name)),
                None => unanswered(name),
            };
            // A failure may have come when some were granted already, and Redis undoes nothing.
            if !in_doubt
                && is_definite_failure(error.kind())
                && error.kind() != ErrorKind::StoreFailed
            {
                guard.disarm();
            }
            in_doubt = true;
            retry.backoff(&self.desk, name, error).await?;
        }
    }

    /// The lease of a grant that was `sent` for and came `now`.
    fn hold(
        &self,
        spec: &LockSpec,
        request: &AcquireRequest,
        response: AcquireResponse,
        (sent, now): (BootTime, BootTime),
        in_doubt: bool,
    ) -> Result<Lease> {
        let Outcome::Granted { fencing_token, deadline, .. } = settle(request, sent, response)
        else {
            return Err(Error::new(ErrorKind::Internal, "a grant is one"));
        };
        if deadline.since(now).is_zero() {
            return Err(too_late(&request.name));
        }
        let &LockOptions { ttl, renew, max_hold, owner, .. } = &*spec.options;
        let terms = LeaseParams { fencing_token, ttl, deadline, renew, max_hold, owner, in_doubt };
        let store = Arc::clone(self.desk.store());
        let held = self.runtime.watchdog.register(now, store, LeaseRef::of(request), terms, None);
        Ok(Lease::new(held, Arc::clone(&self.live)))
    }
}

/// Refuses a lock whose waiters have an order of their own: one that comes in the middle of a list would
/// have to be passed on while the others are held.
fn in_order(specs: &[LockSpec]) -> Result<()> {
    match specs.iter().find(|spec| spec.options.order == Order::Throughput) {
        Some(spec) => Err(unsupported(&spec.name, "is for locks that are taken alone")),
        None => Ok(()),
    }
}

/// Several asks that were answered. What its guard is armed for when it is dropped is ended at the store.
struct Asked {
    requests: Vec<AcquireRequest>,
    guard: AttemptGuard<Vec<LeaseRef>>,
    responses: Vec<Result<AcquireResponse>>,
    sent: BootTime,
    /// Whether an earlier ask was never answered, and may still be on its way.
    in_doubt: bool,
}

fn refusal(request: &AcquireRequest, sent: BootTime, response: AcquireResponse) -> Error {
    match settle(request, sent, response) {
        Outcome::Refused(error) | Outcome::Failed(error) => error,
        Outcome::Granted { .. } | Outcome::Passed(_) => {
            Error::new(ErrorKind::Internal, "a refusal is one")
        }
    }
}
