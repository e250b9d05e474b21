//! Several locks, all or none.
//!
//! Two traps. Who holds one lock while it waits for another can wait in a circle: so locks are waited
//! for in the order of their names, which is the same for everybody. And who asks for a thousand locks
//! one by one makes a thousand round trips: so all that are free are taken in one step of the store, and
//! only those that are not are waited for, each in its queue.

use std::sync::Arc;
use std::time::Duration;

use super::apart;
use super::attempt::{Attempt, Request, Unsure, ask_with, nothing_done, too_late, unanswered};
use super::cohort::unsupported;
use super::desk::{Outcome, settle, shut_down};
use super::outage::{Retry, response_timeout};
use crate::lease::release_together;
use crate::options::{Order, Patience, REQUEST_TIMEOUT, TOMBSTONE};
use crate::runtime::{MAX_FLUSH_WAIT, all, within};
use crate::store::{Answer, Ask, Cancel, Hold, How};
use crate::sys::BootTime;
use crate::watchdog::Terms;
use crate::{Error, ErrorKind, Lease, LockOptions, LostReason, Profile, Result};

/// What an ask for several came to.
enum Tried {
    Granted(Vec<Lease>),
    /// All that come before this one are free.
    Taken(usize),
    /// One was had and has ended before the answer came: the ask went twice, by a proxy.
    Ended,
}

impl Attempt {
    /// Takes all of `requests`, whose names differ and whose places are in `order` by their names, or
    /// none; their own waits don't count. None where one is taken and nothing is waited for. The leases
    /// come in the order of the requests.
    pub(crate) async fn acquire_all(
        &self,
        requests: Vec<Request>,
        order: &[usize],
        wait: Patience,
    ) -> Result<Option<Vec<Lease>>> {
        in_order(&requests)?;
        let mut listed: Vec<_> = requests.into_iter().map(Some).collect();
        let sorted: Vec<_> = order.iter().filter_map(|place| listed[*place].take()).collect();
        let sys = &self.runtime.sys;
        let give_up = wait.until(sys);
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
                (true, Some(name)) if wait == Patience::None => return Err(too_late(&name)),
                (true, Some(name)) if sys.now() >= give_up => {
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

    /// What each of `requests` comes to, in one request of the store; nothing is waited for.
    pub(crate) async fn try_each(
        &self,
        requests: &[Request],
    ) -> Result<Vec<Result<Option<Lease>>>> {
        in_order(requests)?;
        let sys = &self.runtime.sys;
        let mut give_up = sys.now() + REQUEST_TIMEOUT;
        // An owner's own lock is no obstacle, which only the way of a single one knows.
        let owned = |request: &&Request| request.options.owner.is_some();
        let others: Vec<Request> = requests.iter().filter(|it| !owned(it)).cloned().collect();
        let mut others = self.try_others(&others, give_up).await?.into_iter();
        let mut each = Vec::with_capacity(requests.len());
        for request in requests {
            if owned(&request) {
                let mut request = request.clone();
                Arc::make_mut(&mut request.options).wait = Patience::None;
                // One silence is that of all; but many answers may take their time.
                let done = within(sys, give_up, self.acquire(&request)).await;
                if let Some(Ok(_)) = done {
                    give_up = sys.now() + REQUEST_TIMEOUT;
                }
                each.push(done.unwrap_or_else(|| Err(unanswered(&request.name))));
            } else {
                each.extend(others.next());
            }
        }
        Ok(each)
    }

    async fn try_others(
        &self,
        requests: &[Request],
        give_up: BootTime,
    ) -> Result<Vec<Result<Option<Lease>>>> {
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        let mut each = self.ask_each(requests, give_up).await?;
        for (request, done) in requests.iter().zip(&mut each) {
            // It was had and has ended before the answer came, as `Tried::Ended`.
            while matches!(done, Err(error) if error.kind() == ErrorKind::Cancelled) {
                let again = self.ask_each(std::slice::from_ref(request), give_up).await;
                *done = again.and_then(|mut one| one.remove(0));
            }
        }
        Ok(each)
    }

    async fn ask_each(
        &self,
        requests: &[Request],
        give_up: BootTime,
    ) -> Result<Vec<Result<Option<Lease>>>> {
        let Asked { asks, mut guard, answers, sent, strays } =
            self.ask_many(requests, How::EachAlone, false, give_up).await?;
        let now = self.runtime.sys.now();
        let each = asks.iter().zip(answers).zip(requests);
        let each: Vec<Result<Option<Lease>>> = each
            .map(|((ask, answer), request)| match answer? {
                granted @ Answer::Granted { .. } => {
                    self.hold(request, ask, granted, (sent, now), strays).map(Some)
                }
                Answer::Busy { .. } => Ok(None),
                other => Err(refusal(ask, sent, other)),
            })
            .collect();
        let leases = each.iter().flatten().flatten();
        self.hand_over(&mut guard, leases, |place| match &each[place] {
            Ok(lease) => lease.is_some() || !strays,
            // Of a tenure that was had and has ended, an ask may still be on its way.
            Err(error) => {
                nothing_done(error.kind()) && error.kind() != ErrorKind::Cancelled && !strays
            }
        })?;
        Ok(each)
    }

    /// The watchdog has the leases, and the store knows nothing of the rest of those whose places are
    /// `these`. An error where the client's end took them.
    fn hand_over<'l>(
        &self,
        guard: &mut Unsure<Vec<Hold>>,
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

    /// Puts the leases of `requests` into `held`, in order, until one is lost and can't be had again. False
    /// where one is taken and nothing is waited for.
    async fn take_in_order(
        &self,
        requests: &[Request],
        wait: Patience,
        give_up: BootTime,
        held: &mut Vec<Lease>,
    ) -> Result<bool> {
        let sys = &self.runtime.sys;
        // An owner's own lock is no obstacle, which only the way of a single one knows.
        let atomic = self.desk.store().capabilities().atomic_multi
            && requests.iter().all(|request| request.options.owner.is_none());
        let mut waited = false;
        while self.regain(&requests[..held.len()], atomic, (wait, give_up), held).await? {
            let rest = &requests[held.len()..];
            let mut free = if atomic { rest.len() } else { 0 };
            while free > 0 {
                match self.take_at_once(&rest[..free], wait, give_up).await? {
                    Tried::Granted(leases) => {
                        held.extend(leases);
                        break;
                    }
                    Tried::Taken(_) if wait == Patience::None => return Ok(false),
                    // What is before it may have been taken meanwhile, by one that has not all.
                    Tried::Taken(first) => free = first,
                    Tried::Ended if sys.now() >= give_up => {
                        return Err(self.desk.wait_expired(&rest[0].name));
                    }
                    // With new tokens, as an attempt for one that slept through its claim.
                    Tried::Ended => {}
                }
            }
            let Some(mut next) = requests.get(held.len()).cloned() else {
                if waited {
                    within(sys, give_up, self.freshen(held)).await;
                }
                break;
            };
            let rest = match wait {
                Patience::AtMost(_) => Patience::AtMost(give_up.since(sys.now())),
                other => other,
            };
            Arc::make_mut(&mut next.options).wait = rest;
            if rest == Patience::AtMost(Duration::ZERO) {
                return Err(self.desk.wait_expired(&next.name));
            }
            match self.acquire(&next).await? {
                Some(lease) => held.push(lease),
                None => return Ok(false),
            }
            waited = wait != Patience::None;
        }
        Ok(true)
    }

    /// Takes those of `held` again that were lost while others were waited for; whether all are held then. They
    /// are not waited for, which could close a circle. Without this a list of which one has a fixed term that is
    /// shorter than another's queue would never be had.
    async fn regain(
        &self,
        requests: &[Request],
        atomic: bool,
        (wait, give_up): (Patience, BootTime),
        held: &mut [Lease],
    ) -> Result<bool> {
        let lost: Vec<_> = (0..held.len()).filter(|place| !held[*place].is_held()).collect();
        if lost.is_empty() || wait == Patience::None {
            return Ok(lost.is_empty());
        }
        // The store keeps them for a while after their holder was told of the end.
        let (sys, store) = (&self.runtime.sys, self.desk.store());
        let old: Vec<_> = lost.iter().map(|place| held[*place].held().hold().clone()).collect();
        let strays = lost.iter().any(|place| held[*place].held().has_strays());
        let cancel = if strays { Cancel::Tombstone(TOMBSTONE) } else { Cancel::No };
        let ended = store.release(&old, cancel);
        within(sys, give_up.min(sys.now() + REQUEST_TIMEOUT), ended).await;
        let again: Vec<_> = lost.iter().map(|place| requests[*place].clone()).collect();
        let found = if atomic {
            match self.take_at_once(&again, wait, give_up).await {
                Ok(Tried::Granted(leases)) => leases,
                Err(error) if !error.kind().retryable() => return Err(error),
                Ok(_) | Err(_) => return Ok(false),
            }
        } else {
            let mut found = Vec::with_capacity(again.len());
            for mut request in again {
                Arc::make_mut(&mut request.options).wait = Patience::None;
                match within(sys, give_up, self.acquire(&request)).await {
                    Some(Ok(Some(lease))) => found.push(lease),
                    Some(Err(error)) if !error.kind().retryable() => return Err(error),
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
        requests: &[Request],
        wait: Patience,
        give_up: BootTime,
    ) -> Result<Tried> {
        let waits = wait != Patience::None;
        let Asked { asks, mut guard, answers, sent, strays } =
            self.ask_many(requests, How::AllOrNothing, waits, give_up).await?;
        let answers = answers.into_iter().collect::<Result<Vec<Answer>>>()?;
        if answers.iter().all(|answer| matches!(answer, Answer::Granted { .. })) {
            let now = self.runtime.sys.now();
            let each = asks.iter().zip(answers).zip(requests);
            let leases = each.map(|((ask, answer), request)| {
                self.hold(request, ask, answer, (sent, now), strays)
            });
            let leases: Vec<Lease> = match leases.collect::<Result<_>>() {
                // The answer came after the lease: the process stood still.
                Err(error) if waits && error.kind().retryable() => return Ok(Tried::Ended),
                leases => leases?,
            };
            self.hand_over(&mut guard, leases.iter(), |_| true)?;
            return Ok(Tried::Granted(leases));
        }
        if answers.contains(&Answer::Cancelled) {
            // The others may be had: their guard ends them.
            return Ok(Tried::Ended);
        }
        if !strays {
            guard.disarm();
        }
        let mut first = None;
        for (index, (ask, answer)) in asks.iter().zip(answers).enumerate() {
            match answer {
                Answer::Busy { holder: None } => {}
                Answer::Busy { .. } => first = first.or(Some(index)),
                other => return Err(refusal(ask, sent, other)),
            }
        }
        Ok(Tried::Taken(first.unwrap_or(0)))
    }

    /// Sends `requests` as one batch. If the call `waits`, an outage is retried until `give_up`.
    async fn ask_many(
        &self,
        requests: &[Request],
        how: How,
        waits: bool,
        give_up: BootTime,
    ) -> Result<Asked> {
        let sys = &self.runtime.sys;
        let cleanup_deadline = give_up.min(sys.now() + MAX_FLUSH_WAIT);
        for request in requests {
            self.desk.await_cleanup(&request.name, cleanup_deadline).await;
        }
        let mut asks = Vec::with_capacity(requests.len());
        let mut before: Option<(&Request, Arc<Profile>)> = None;
        for (request, token) in requests.iter().zip(sys.tokens(requests.len())) {
            // Most are shown alike: a thousand need not be described a thousand times.
            let profile = match &before {
                Some((like, profile)) if like.is_shown_as(request) => Arc::clone(profile),
                _ => Arc::new(self.who.profile(sys.moment(), &request.options)),
            };
            before = Some((request, Arc::clone(&profile)));
            let ask = Ask { wait: None, ..ask_with(token, request, profile) };
            asks.push(ask);
        }
        let mut guard = Unsure::of(self, asks.iter().map(Hold::of).collect::<Vec<_>>())?;
        let store = self.desk.store();
        let ask = async || match how {
            How::EachAlone => apart::acquire(store, &asks).await,
            how => Ok(store.acquire(&asks, how).await?.into_iter().map(Ok).collect()),
        };
        let (name, deadline) = (&requests[0].name, waits.then_some(give_up));
        let (mut retry, mut strays) = (Retry::new(sys, deadline), false);
        loop {
            let sent = sys.now();
            let limit = give_up.min(sent + response_timeout(&self.desk, deadline));
            let error = match within(sys, limit, self.desk.availability.observe(ask())).await {
                Some(Ok(answers)) if answers.len() == asks.len() => {
                    return Ok(Asked { asks, guard, answers, sent, strays });
                }
                Some(Ok(_)) => Error::new(ErrorKind::Internal, "the store left answers out"),
                Some(Err(error)) => error,
                None if waits && sys.now() >= give_up => return Err(self.desk.wait_expired(name)),
                None => unanswered(name),
            };
            // A failure may have come when some were granted already, and Redis undoes nothing.
            if !strays && nothing_done(error.kind()) && error.kind() != ErrorKind::StoreFailed {
                guard.disarm();
            }
            strays = true;
            retry.backoff(&self.desk, name, error).await?;
        }
    }

    /// The lease of a grant that was `sent` for and came `now`.
    fn hold(
        &self,
        request: &Request,
        ask: &Ask,
        answer: Answer,
        (sent, now): (BootTime, BootTime),
        strays: bool,
    ) -> Result<Lease> {
        let Outcome::Granted { fence, deadline, .. } = settle(ask, sent, answer) else {
            return Err(Error::new(ErrorKind::Internal, "a grant is one"));
        };
        if deadline.since(now).is_zero() {
            return Err(too_late(&ask.name));
        }
        let &LockOptions { ttl, renew, max_hold, owner, .. } = &*request.options;
        let terms = Terms { fence, ttl, deadline, renew, max_hold, owner, strays };
        let store = Arc::clone(self.desk.store());
        let held = self.runtime.watchdog.watch(now, store, Hold::of(ask), terms, None);
        Ok(Lease::new(held, Arc::clone(&self.live)))
    }
}

/// Refuses a lock whose waiters have an order of their own: one that comes in the middle of a list would
/// have to be passed on while the others are held.
fn in_order(requests: &[Request]) -> Result<()> {
    match requests.iter().find(|request| request.options.order == Order::Throughput) {
        Some(request) => Err(unsupported(&request.name, "is for locks that are taken alone")),
        None => Ok(()),
    }
}

/// Several asks that were answered. What its guard is armed for when it is dropped is ended at the store.
struct Asked {
    asks: Vec<Ask>,
    guard: Unsure<Vec<Hold>>,
    answers: Vec<Result<Answer>>,
    sent: BootTime,
    /// Whether an earlier ask was never answered, and may still be on its way.
    strays: bool,
}

fn refusal(ask: &Ask, sent: BootTime, answer: Answer) -> Error {
    match settle(ask, sent, answer) {
        Outcome::Refused(error) | Outcome::Failed(error) => error,
        Outcome::Granted { .. } | Outcome::Passed(_) => {
            Error::new(ErrorKind::Internal, "a refusal is one")
        }
    }
}
