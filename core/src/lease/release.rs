//! How a holder gives its lease back, and what it learns by that.
//!
//! The trap: a release whose answer nobody waits for must still arrive, or the lock is held for nobody. So what is
//! under way belongs to an [`ReleaseGuard`], whose end hands it to the reaper.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;

use super::{Inner, Lease, Successors};
use crate::LostReason;
use crate::runtime::timeout_at;
use crate::store::{LeaseRef, ReleaseResponse, RenewResponse};
use crate::watchdog::{InFlightGuard, LeaseState, Runtime};

/// A release that takes longer goes on in the background.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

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
        release_together(std::slice::from_ref(self)).await[0]
    }

    /// Ends the belief. What is already clear is the error.
    fn begin_release(&self) -> std::result::Result<ReleaseGuard<'_>, ReleaseStatus> {
        if self.inner.forked() {
            return Err(ReleaseStatus::Lost(LostReason::Forked));
        }
        let Inner { held, live, released, successors, .. } = &*self.inner;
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
        if self.inner.hand_off() {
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
        let successors = successors.as_deref();
        Ok(ReleaseGuard { state: held, runtime, successors, armed: true, _in_flight: in_flight })
    }

    /// What the release found, where it knew more than the holder.
    fn learn(&self, found: ReleaseStatus) {
        if let ReleaseStatus::Lost(reason) = found {
            let _ = self.inner.gone.set(reason);
        }
    }
}

/// Drop guard for a release in flight. Unless it is disarmed, the reaper continues the release.
struct ReleaseGuard<'a> {
    state: &'a Arc<LeaseState>,
    runtime: &'a Runtime,
    successors: Option<&'a dyn Successors>,
    armed: bool,
    // Dropped last, so that a shutdown waits for the job that `drop` enqueues.
    _in_flight: InFlightGuard,
}

impl ReleaseGuard<'_> {
    fn notify_successors(&mut self) {
        self.successors.take().into_iter().for_each(Successors::on_release);
    }
}

impl Drop for ReleaseGuard<'_> {
    fn drop(&mut self) {
        if self.armed {
            self.runtime.reaper.release(self.state);
        }
        self.notify_successors();
    }
}

/// Releases leases in one batch per store, and returns the status of each.
pub(crate) async fn release_together(leases: &[Lease]) -> Vec<ReleaseStatus> {
    let mut statuses = vec![ReleaseStatus::Pending; leases.len()];
    let mut guards = Vec::with_capacity(leases.len());
    for (index, lease) in leases.iter().enumerate() {
        match lease.begin_release() {
            Ok(guard) => guards.push((index, guard)),
            Err(status) => statuses[index] = status,
        }
    }
    let key = |guard: &ReleaseGuard<'_>| {
        (Arc::as_ptr(guard.state.store()).addr(), guard.state.is_in_doubt())
    };
    let mut batches = Vec::new();
    while let Some(first) = guards.first().map(|(_, guard)| key(guard)) {
        let (indices, batch): (Vec<usize>, Vec<_>) =
            guards.extract_if(.., |(_, guard)| key(guard) == first).unzip();
        batches.push(async move { indices.into_iter().zip(release_batch(batch, first.1).await) });
    }
    for (index, status) in join_all(batches).await.into_iter().flatten() {
        leases[index].learn(status);
        statuses[index] = status;
    }
    statuses
}

/// Releases leases of one store, waiting at most until the last of their deadlines.
async fn release_batch(mut guards: Vec<ReleaseGuard<'_>>, in_doubt: bool) -> Vec<ReleaseStatus> {
    let (env, store) = (&guards[0].runtime.env, guards[0].state.store());
    let leases: Vec<LeaseRef> =
        guards.iter().map(|guard| guard.state.lease_ref().clone()).collect();
    let last = guards.iter().map(|guard| guard.state.deadline()).max().unwrap_or_default();
    let deadline = last.min(env.now() + RELEASE_TIMEOUT);
    let mut release = pin!(timeout_at(env, deadline, store.release(&leases, in_doubt)));
    let response = poll_fn(|context| {
        let response = release.as_mut().poll(context);
        // After the first poll, so that a successor's request follows the release.
        guards.iter_mut().for_each(ReleaseGuard::notify_successors);
        response
    });
    let responses = match response.await {
        Some(Ok(responses)) => responses,
        failed => {
            if let Some(Err(error)) = failed {
                let (name, locks) = (&leases[0].name, leases.len());
                tracing::warn!(%name, locks, %error, "release failed; retrying");
            }
            return vec![ReleaseStatus::Pending; leases.len()];
        }
    };
    guards.iter_mut().for_each(|guard| guard.armed = false);

    // A lease past its deadline may have expired while the release was in flight.
    let now = env.now();
    let was_lost = |index: &usize| {
        responses.get(*index) == Some(&ReleaseResponse::NotHeld)
            && now < guards[*index].state.deadline()
    };
    let lost: Vec<usize> = (0..leases.len()).filter(was_lost).collect();
    let mut statuses = vec![ReleaseStatus::Released; leases.len()];
    if lost.is_empty() {
        return statuses;
    }
    // A renewal reports why they ended.
    let lost_leases: Vec<LeaseRef> = lost.iter().map(|index| leases[*index].clone()).collect();
    let reasons = timeout_at(env, deadline, store.renew(&lost_leases)).await;
    let mut reasons = reasons.and_then(Result::ok).unwrap_or_default().into_iter();
    for index in lost {
        let reason = match reasons.next() {
            Some(RenewResponse::Lost(reason)) => reason,
            _ => LostReason::Expired,
        };
        tracing::warn!(name = %leases[index].name, %reason, "lease was lost before its release");
        statuses[index] = ReleaseStatus::Lost(reason);
    }
    statuses
}
