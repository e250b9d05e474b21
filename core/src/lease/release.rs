//! How a holder gives its lease back, and what it learns by that.
//!
//! The trap: a release whose answer nobody waits for must still arrive, or the lock is held for nobody. So what is
//! under way belongs to an [`Ending`], whose end hands it to the reaper.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Inner, Lease};
use crate::LostReason;
use crate::runtime::{Burial, Runtime, UnderWay, all, within};
use crate::store::{Cancel, Hold, Released, Renewal, Store};
use crate::sys::BootTime;
use crate::wait::{After, Live, Unsure};
use crate::watchdog::Held;

/// A release that takes longer goes on in the background.
const RELEASE_PATIENCE: Duration = Duration::from_secs(1);

/// What a release found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Release {
    /// This lease was given back; the lock itself is with the last lease of its tenure.
    Released,
    /// The store has not answered yet; the release goes on in the background until the lease's end.
    Background,
    /// There was nothing to give back any more: the tenure was over before, whoever had it since.
    Lost(LostReason),
    /// It was given back before.
    Repeated,
}

impl Release {
    /// What the releases of several locks come to: the worst of them, if that is what a caller would
    /// have to know. A loss first, then what is not answered yet; `Repeated` where all were.
    #[must_use]
    pub fn of_all(found: &[Self]) -> Self {
        let lost = found.iter().find(|it| matches!(it, Self::Lost(_)));
        let background = || found.iter().find(|it| **it == Self::Background);
        let released = || found.iter().find(|it| **it == Self::Released);
        let rest = if found.is_empty() { Self::Released } else { Self::Repeated };
        *lost.or_else(background).or_else(released).unwrap_or(&rest)
    }
}

impl Lease {
    /// Gives the lock back and says what became of it: with the last lease of its tenure, where the
    /// owner has several. Idempotent; touches no other's tenure. Waits
    /// for the store at most one second and not beyond the lease's end, then goes on in the
    /// background; so it does when this future is dropped.
    pub async fn release(&self) -> Release {
        if self.inner.forked() {
            return Release::Lost(LostReason::Forked);
        }
        let mut ending = match self.begin_release() {
            Ok(ending) => ending,
            Err(found) => return found,
        };
        let (held, runtime) = (self.held(), self.runtime());
        let holds: Vec<Hold> = ending.holds().collect();
        let tenure = [(holds.len() - 1, held.deadline())];
        let done = give_back(runtime, held.store(), (&holds, &tenure), held.cancel());
        let mut done = pin!(done);
        let found = poll_fn(|context| {
            let found = done.as_mut().poll(context);
            // The request is on its way: the next one's comes after it.
            ending.tell_next();
            found
        });
        let found = Release::of_all(&found.await);
        if found != Release::Background {
            ending.disarm();
        }
        self.learn(found);
        found
    }

    /// Ends the belief. What is already clear is the error.
    fn begin_release(&self) -> std::result::Result<Ending<'_>, Release> {
        if self.inner.forked() {
            return Err(Release::Lost(LostReason::Forked));
        }
        let Inner { held, live, released, after, .. } = &*self.inner;
        let runtime = &*live.runtime;
        let now = runtime.sys.now();
        if !self.is_released()
            && let Some(reason) = held.lost_reason_at(now)
        {
            return Err(Release::Lost(reason));
        }
        if released.swap(true, Ordering::SeqCst) {
            return Err(self.inner.gone.get().map_or(Release::Repeated, |it| Release::Lost(*it)));
        }
        self.inner.idle();
        if !held.leave() {
            held.tidy();
            return Err(Release::Released);
        }
        if after.as_ref().is_some_and(|after| after.pass(held, live, now)) {
            held.tidy();
            return Err(Release::Released);
        }
        // Before it leaves the watchdog's care: an exit gives back what is there, and waits for the rest.
        let under_way = runtime.reaper.wait_for_mine(held.store());
        if !held.end() {
            let found = held.lost_reason().map_or(Release::Repeated, Release::Lost);
            self.learn(found);
            return Err(found);
        }
        runtime.watchdog.forget(held);
        held.tidy();
        let turns = after.as_ref().map_or_else(Vec::new, After::end);
        let after = after.as_ref().map(|after| (after, &**live));
        Ok(Ending { held, runtime, after, turns, armed: true, _under_way: under_way })
    }

    /// What the release found, where it knew more than the holder.
    fn learn(&self, found: Release) {
        if let Release::Lost(reason) = found {
            let _ = self.inner.gone.set(reason);
        }
    }
}

/// A tenure whose release is not answered yet: if nobody waits for that any more, the reaper does.
struct Ending<'a> {
    held: &'a Arc<Held>,
    runtime: &'a Runtime,
    /// Where others wait for the tenure's end.
    after: Option<(&'a After, &'a Live)>,
    /// Those who held the tenure besides, and leave the queue with it.
    turns: Vec<Unsure>,
    armed: bool,
    // Dropped last: an exit must not come between.
    _under_way: UnderWay,
}

impl Ending<'_> {
    /// All that is to be given back; the tenure last, for then the lock is the next one's.
    fn holds(&self) -> impl Iterator<Item = Hold> {
        self.turns.iter().flat_map(Unsure::holds).chain([self.held.hold()]).cloned()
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

impl Drop for Ending<'_> {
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
/// of these, of which `tenures` are the places in `holds` and the deadlines: all in the background, or none.
async fn give_back(
    runtime: &Runtime,
    store: &Arc<dyn Store>,
    (holds, tenures): (&[Hold], &[(usize, BootTime)]),
    cancel: Cancel,
) -> Vec<Release> {
    let last = tenures.iter().map(|(_, deadline)| *deadline).max().unwrap_or_default();
    let limit = last.min(runtime.sys.now() + RELEASE_PATIENCE);
    let found = match within(&runtime.sys, limit, store.release(holds, cancel)).await {
        Some(Ok(found)) => found,
        unanswered => {
            if let Some(Err(error)) = unanswered {
                let name = &holds[0].name;
                tracing::warn!(%name, locks = holds.len(), %error, "release failed; trying again");
            }
            return vec![Release::Background; tenures.len()];
        }
    };
    let mut became = vec![Release::Released; tenures.len()];
    let now = runtime.sys.now();
    let gone = |at: &usize| {
        let (place, deadline) = tenures[*at];
        // One that ran out since may have done so while the release was on its way.
        found.get(place) == Some(&Released::NotHeld) && now < deadline
    };
    let gone: Vec<usize> = (0..tenures.len()).filter(gone).collect();
    if !gone.is_empty() {
        // They were over while their holders believed, and no renewal had told them yet. The store may know why.
        let lost: Vec<Hold> = gone.iter().map(|at| holds[tenures[*at].0].clone()).collect();
        let why = within(&runtime.sys, limit, store.renew(&lost)).await;
        let why = why.and_then(Result::ok).unwrap_or_default();
        for (index, at) in gone.into_iter().enumerate() {
            let reason = match why.get(index) {
                Some(Renewal::Gone(reason)) => *reason,
                _ => LostReason::Expired,
            };
            tracing::warn!(name = %lost[index].name, %reason, "lost before it was given back");
            became[at] = Release::Lost(reason);
        }
    }
    became
}

/// Gives back `leases` of one client, in one request, and says what became of each.
pub(crate) async fn release_together(leases: &[Lease]) -> Vec<Release> {
    let Some(first) = leases.iter().find(|lease| !lease.inner.forked()) else {
        return vec![Release::Lost(LostReason::Forked); leases.len()];
    };
    let mut endings = Vec::with_capacity(leases.len());
    let mut became = vec![Release::Background; leases.len()];
    for (place, lease) in leases.iter().enumerate() {
        match lease.begin_release() {
            Ok(ending) => endings.push((place, ending)),
            Err(found) => became[place] = found,
        }
    }
    let mut groups = Vec::new();
    while let Some((_, last)) = endings.last() {
        let (store, cancel) = (Arc::clone(last.held.store()), last.held.cancel());
        let alike = |(_, ending): &mut (usize, Ending<'_>)| {
            ending.held.cancel() == cancel && Arc::ptr_eq(ending.held.store(), &store)
        };
        let group: Vec<(usize, Ending<'_>)> = endings.extract_if(.., alike).collect();
        groups.push((group, store, cancel));
    }
    let runtime = first.runtime();
    // At the same time: a store that is silent is waited for once.
    let given = all(groups.into_iter().map(|(mut group, store, cancel)| async move {
        let (mut holds, mut tenures) = (Vec::new(), Vec::with_capacity(group.len()));
        for (_, ending) in &group {
            holds.extend(ending.holds());
            tenures.push((holds.len() - 1, ending.held.deadline()));
        }
        let found = give_back(runtime, &store, (&holds, &tenures), cancel).await;
        if !found.contains(&Release::Background) {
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

pub(super) fn send_to_reaper(held: &Arc<Held>, runtime: &Runtime) {
    runtime.reaper.bury(Burial {
        store: Arc::clone(held.store()),
        hold: held.hold().clone(),
        cancel: held.cancel(),
        // A renewal may have been sent just now, and not be answered yet.
        until: runtime.sys.now() + held.kept_for(),
        desk: None,
    });
}
