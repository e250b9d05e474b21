//! How a holder gives its lease back, and what it learns by that.
//!
//! The trap: a release whose answer nobody waits for must still arrive, or the lock is held for nobody. So what is
//! under way belongs to an [`ReleaseGuard`], whose end hands it to the reaper.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Inner, Lease};
use crate::LostReason;
use crate::acquire::{After, AttemptGuard, ClientContext};
use crate::runtime::{InFlightGuard, ReleaseJob, Runtime, all, timeout_at};
use crate::store::{Cancel, LeaseRef, ReleaseResponse, RenewResponse, Store};
use crate::sys::BootTime;
use crate::watchdog::LeaseState;

/// A release that takes longer goes on in the background.
const RELEASE_PATIENCE: Duration = Duration::from_secs(1);

/// What a release found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReleaseStatus {
    /// This lease was given back; the lock itself is with the last lease of its tenure.
    Released,
    /// The store has not answered yet; the release goes on in the background until the lease's end.
    Pending,
    /// There was nothing to give back any more: the tenure was over before, whoever had it since.
    Lost(LostReason),
    /// It was given back before.
    AlreadyReleased,
}

impl ReleaseStatus {
    /// What the releases of several locks come to: the worst of them, if that is what a caller would
    /// have to know. A loss first, then what is not answered yet; `Repeated` where all were.
    #[must_use]
    pub fn combine(found: &[Self]) -> Self {
        let lost = found.iter().find(|it| matches!(it, Self::Lost(_)));
        let background = || found.iter().find(|it| **it == Self::Pending);
        let released = || found.iter().find(|it| **it == Self::Released);
        let rest = if found.is_empty() { Self::Released } else { Self::AlreadyReleased };
        *lost.or_else(background).or_else(released).unwrap_or(&rest)
    }
}

impl Lease {
    /// Gives the lock back and says what became of it: with the last lease of its tenure, where the
    /// owner has several. Idempotent; touches no other's tenure. Waits
    /// for the store at most one second and not beyond the lease's end, then goes on in the
    /// background; so it does when this future is dropped.
    pub async fn release(&self) -> ReleaseStatus {
        if self.inner.forked() {
            return ReleaseStatus::Lost(LostReason::Forked);
        }
        let mut ending = match self.begin_release() {
            Ok(ending) => ending,
            Err(found) => return found,
        };
        let (held, runtime) = (self.held(), self.runtime());
        let holds: Vec<LeaseRef> = ending.holds().collect();
        let lease = [(holds.len() - 1, held.deadline())];
        let done = give_back(runtime, held.store(), (&holds, &lease), held.cancel());
        let mut done = pin!(done);
        let found = poll_fn(|context| {
            let found = done.as_mut().poll(context);
            // The request is on its way: the next one's comes after it.
            ending.tell_next();
            found
        });
        let found = ReleaseStatus::combine(&found.await);
        if found != ReleaseStatus::Pending {
            ending.disarm();
        }
        self.learn(found);
        found
    }

    /// Ends the belief. What is already clear is the error.
    fn begin_release(&self) -> std::result::Result<ReleaseGuard<'_>, ReleaseStatus> {
        if self.inner.forked() {
            return Err(ReleaseStatus::Lost(LostReason::Forked));
        }
        let Inner { held, live, released, after, .. } = &*self.inner;
        let runtime = &*live.runtime;
        let now = runtime.env.now();
        if !self.is_released()
            && let Some(reason) = held.lost_reason_at(now)
        {
            return Err(ReleaseStatus::Lost(reason));
        }
        if released.swap(true, Ordering::SeqCst) {
            return Err(self
                .inner
                .gone
                .get()
                .map_or(ReleaseStatus::AlreadyReleased, |it| ReleaseStatus::Lost(*it)));
        }
        self.inner.idle();
        if !held.leave() {
            held.tidy();
            return Err(ReleaseStatus::Released);
        }
        if after.as_ref().is_some_and(|after| after.pass(held, live, now)) {
            held.tidy();
            return Err(ReleaseStatus::Released);
        }
        // Before it leaves the watchdog's care: an exit gives back what is there, and waits for the rest.
        let in_flight = runtime.reaper.track_in_flight(held.store());
        if !held.end() {
            let found =
                held.lost_reason().map_or(ReleaseStatus::AlreadyReleased, ReleaseStatus::Lost);
            self.learn(found);
            return Err(found);
        }
        runtime.watchdog.unregister(held);
        held.tidy();
        let turns = after.as_ref().map_or_else(Vec::new, After::end);
        let after = after.as_ref().map(|after| (after, &**live));
        Ok(ReleaseGuard { held, runtime, after, turns, armed: true, _in_flight: in_flight })
    }

    /// What the release found, where it knew more than the holder.
    fn learn(&self, found: ReleaseStatus) {
        if let ReleaseStatus::Lost(reason) = found {
            let _ = self.inner.gone.set(reason);
        }
    }
}

/// A tenure whose release is not answered yet: if nobody waits for that any more, the reaper does.
struct ReleaseGuard<'a> {
    held: &'a Arc<LeaseState>,
    runtime: &'a Runtime,
    /// Where others wait for the tenure's end.
    after: Option<(&'a After, &'a ClientContext)>,
    /// Those who held the tenure besides, and leave the queue with it.
    turns: Vec<AttemptGuard>,
    armed: bool,
    // Dropped last: an exit must not come between.
    _in_flight: InFlightGuard,
}

impl ReleaseGuard<'_> {
    /// All that is to be given back; the tenure last, for then the lock is the next one's.
    fn holds(&self) -> impl Iterator<Item = LeaseRef> {
        self.turns.iter().flat_map(AttemptGuard::holds).chain([self.held.hold()]).cloned()
    }

    fn tell_next(&mut self) {
        if let Some((after, live)) = self.after.take() {
            after.next(&self.held.hold().name, live);
        }
    }

    /// The store has it all.
    fn disarm(&mut self) {
        self.armed = false;
        for mut turn in self.turns.drain(..) {
            turn.disarm();
        }
    }
}

impl Drop for ReleaseGuard<'_> {
    fn drop(&mut self) {
        // Before the tenure: it would be theirs, who had it already.
        self.turns.clear();
        if self.armed {
            send_to_reaper(self.held, self.runtime);
        }
        self.tell_next();
    }
}

/// Releases `holds` at `store`, and waits for the answer, at most until the last deadline of the tenures. What became
/// of these, of which `leases` are the places in `holds` and the deadlines: all in the background, or none.
async fn give_back(
    runtime: &Runtime,
    store: &Arc<dyn Store>,
    (holds, leases): (&[LeaseRef], &[(usize, BootTime)]),
    cancel: Cancel,
) -> Vec<ReleaseStatus> {
    let last = leases.iter().map(|(_, deadline)| *deadline).max().unwrap_or_default();
    let limit = last.min(runtime.env.now() + RELEASE_PATIENCE);
    let found = match timeout_at(&runtime.env, limit, store.release(holds, cancel)).await {
        Some(Ok(found)) => found,
        unanswered => {
            if let Some(Err(error)) = unanswered {
                let name = &holds[0].name;
                tracing::warn!(%name, locks = holds.len(), %error, "release failed; trying again");
            }
            return vec![ReleaseStatus::Pending; leases.len()];
        }
    };
    let mut became = vec![ReleaseStatus::Released; leases.len()];
    let now = runtime.env.now();
    let gone = |at: &usize| {
        let (place, deadline) = leases[*at];
        // One that ran out since may have done so while the release was on its way.
        found.get(place) == Some(&ReleaseResponse::NotHeld) && now < deadline
    };
    let gone: Vec<usize> = (0..leases.len()).filter(gone).collect();
    if !gone.is_empty() {
        // They were over while their holders believed, and no renewal had told them yet. The store may know why.
        let lost: Vec<LeaseRef> = gone.iter().map(|at| holds[leases[*at].0].clone()).collect();
        let reason = timeout_at(&runtime.env, limit, store.renew(&lost)).await;
        let reason = reason.and_then(Result::ok).unwrap_or_default();
        for (index, at) in gone.into_iter().enumerate() {
            let reason = match reason.get(index) {
                Some(RenewResponse::Lost(reason)) => *reason,
                _ => LostReason::Expired,
            };
            tracing::warn!(name = %lost[index].name, %reason, "lost before it was given back");
            became[at] = ReleaseStatus::Lost(reason);
        }
    }
    became
}

/// Gives back `leases` of one client, in one request, and says what became of each.
pub(crate) async fn release_together(leases: &[Lease]) -> Vec<ReleaseStatus> {
    let Some(first) = leases.iter().find(|lease| !lease.inner.forked()) else {
        return vec![ReleaseStatus::Lost(LostReason::Forked); leases.len()];
    };
    let mut endings = Vec::with_capacity(leases.len());
    let mut became = vec![ReleaseStatus::Pending; leases.len()];
    for (place, lease) in leases.iter().enumerate() {
        match lease.begin_release() {
            Ok(ending) => endings.push((place, ending)),
            Err(found) => became[place] = found,
        }
    }
    let mut groups = Vec::new();
    while let Some((_, last)) = endings.last() {
        let (store, cancel) = (Arc::clone(last.held.store()), last.held.cancel());
        let alike = |(_, ending): &mut (usize, ReleaseGuard<'_>)| {
            ending.held.cancel() == cancel && Arc::ptr_eq(ending.held.store(), &store)
        };
        let group: Vec<(usize, ReleaseGuard<'_>)> = endings.extract_if(.., alike).collect();
        groups.push((group, store, cancel));
    }
    let runtime = first.runtime();
    // At the same time: a store that is silent is waited for once.
    let given = all(groups.into_iter().map(|(mut group, store, cancel)| async move {
        let (mut holds, mut deadlines) = (Vec::new(), Vec::with_capacity(group.len()));
        for (_, ending) in &group {
            holds.extend(ending.holds());
            deadlines.push((holds.len() - 1, ending.held.deadline()));
        }
        let found = give_back(runtime, &store, (&holds, &deadlines), cancel).await;
        if !found.contains(&ReleaseStatus::Pending) {
            group.iter_mut().for_each(|(_, ending)| ending.disarm());
        }
        Ok(group.iter().map(|(place, _)| *place).zip(found).collect())
    }));
    for (place, found) in given.await.unwrap_or_default() {
        leases[place].learn(found);
        became[place] = found;
    }
    became
}

pub(super) fn send_to_reaper(held: &Arc<LeaseState>, runtime: &Runtime) {
    runtime.reaper.enqueue(ReleaseJob {
        store: Arc::clone(held.store()),
        hold: held.hold().clone(),
        cancel: held.cancel(),
        // A renewal may have been sent just now, and not be answered yet.
        until: runtime.env.now() + held.max_store_ttl(),
        desk: None,
    });
}
