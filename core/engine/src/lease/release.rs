//! Releasing leases.
//!
//! A release must reach the store even if its caller stops waiting, or the lock would stay held
//! until it expires. A [`ReleaseGuard`] therefore passes every unfinished release to the reaper.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use smallvec::{SmallVec, smallvec};

use super::{Inner, Lease, Successors};
use crate::runtime::{Backoff, timeout_at};
use crate::store::{LeaseRef, ReleaseResponse, RenewResponse, Store};
use crate::sys::{BootTime, Env};
use crate::watchdog::{InFlightGuard, LeaseState, Runtime, release_or_keep};
use crate::{ErrorKind, LostReason, Result};

/// How long a caller waits for a release on a fast store, before it continues in the background.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
const INITIAL_RETRY_DELAY: Duration = Duration::from_millis(20);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(250);

/// One value for each lease of a release, of which there is usually one.
type PerLease<T> = SmallVec<[T; 1]>;

/// The outcome of releasing a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ReleaseStatus {
    /// The lease was released. A reentrant lock stays held until its owner's last lease is
    /// released.
    Released,
    /// The store has not confirmed the release. It is retried in the background until the lease
    /// expires.
    Pending,
    /// The lease was lost before the release, so another holder may have had the lock since.
    Lost(LostReason),
    /// The lease had already been released.
    AlreadyReleased,
}

impl ReleaseStatus {
    /// Combines the statuses of multiple releases into the most severe one.
    ///
    /// The order is `Lost`, `Pending`, `Released`, `AlreadyReleased`. An empty slice gives
    /// `Released`.
    #[must_use]
    pub fn combine(statuses: &[Self]) -> Self {
        let lost = statuses.iter().find(|it| matches!(it, Self::Lost(_)));
        let pending = || statuses.iter().find(|it| **it == Self::Pending);
        let released = || statuses.iter().find(|it| **it == Self::Released);
        let fallback = if statuses.is_empty() { Self::Released } else { Self::AlreadyReleased };
        *lost.or_else(pending).or_else(released).unwrap_or(&fallback)
    }
}

impl Lease {
    /// Releases the lease, and returns the outcome.
    ///
    /// It is idempotent and never affects another holder's lease. A reentrant lock stays held until
    /// its owner's last lease is released.
    ///
    /// It waits and retries for one second, or for four response times of a slow store, and not past the
    /// lease's deadline. After that, or if the future is dropped, the release continues in the background.
    pub async fn release(&self) -> ReleaseStatus {
        match self.begin_release() {
            Ok(guard) => self.finish_release(release_batch(smallvec![guard]).await[0]),
            Err(status) => status,
        }
    }

    /// Ends the lease locally. Returns the final status as `Err` if no request to the store is
    /// needed.
    pub(super) fn begin_release(&self) -> std::result::Result<ReleaseGuard<'_>, ReleaseStatus> {
        if self.inner.forked() {
            return Err(ReleaseStatus::Lost(LostReason::Forked));
        }
        let Inner { state, context, released, .. } = &*self.inner;
        let now = context.runtime.env.now();
        if !self.is_released()
            && let Some(reason) = state.lost_reason_at(now)
        {
            // The watchdog may not have called the listeners yet.
            self.inner.hold.get().inspect(|hold| hold.lost(reason));
            let is_last =
                !self.inner.released_after_loss.swap(true, Ordering::AcqRel) && state.leave();
            return is_last.then(|| self.end()).flatten().ok_or(ReleaseStatus::Lost(reason));
        }
        if released.swap(true, Ordering::SeqCst) {
            return Err(self
                .inner
                .lost_at_release
                .get()
                .map_or(ReleaseStatus::AlreadyReleased, |it| ReleaseStatus::Lost(*it)));
        }
        self.inner.mark_idle();
        if !state.leave() {
            state.prune_listeners();
            return Err(ReleaseStatus::Released);
        }
        if self.inner.hand_off() {
            state.prune_listeners();
            return Err(ReleaseStatus::Released);
        }
        self.end().ok_or_else(|| {
            let status =
                state.lost_reason().map_or(ReleaseStatus::AlreadyReleased, ReleaseStatus::Lost);
            self.record_loss(status);
            status
        })
    }

    /// Ends the lease after its last handle has left. Returns `None` if there is nothing to release.
    fn end(&self) -> Option<ReleaseGuard<'_>> {
        let runtime = &**self.runtime();
        // Track the release before unregistering the lease, so that a shutdown finds it in one of
        // the two places.
        let in_flight = runtime.reaper.track_in_flight(self.state().store());
        let state = self.inner.end().then(|| self.state())?;
        state.prune_listeners();
        let successors = self.inner.successors.as_deref();
        Some(ReleaseGuard { state, runtime, successors, armed: true, _in_flight: in_flight })
    }

    /// Returns the final status of a release to which the store has responded with `status`.
    fn finish_release(&self, status: ReleaseStatus) -> ReleaseStatus {
        self.inner.hold.get().inspect(|hold| hold.release_finished());
        // The release of a kept lock does not undo the loss that the holder was told of.
        let status = self.state().lost_reason().map_or(status, ReleaseStatus::Lost);
        self.record_loss(status);
        status
    }

    /// Records a loss that only the release discovered.
    pub(super) fn record_loss(&self, status: ReleaseStatus) {
        if let ReleaseStatus::Lost(reason) = status {
            let _ = self.inner.lost_at_release.set(reason);
            self.inner.hold.get().inspect(|hold| hold.lost(reason));
        }
    }
}

/// Drop guard for a release in flight. Unless it is disarmed, the reaper continues the release.
pub(super) struct ReleaseGuard<'a> {
    state: &'a Arc<LeaseState>,
    runtime: &'a Runtime,
    successors: Option<&'a dyn Successors>,
    armed: bool,
    // Dropped last, so that a shutdown waits for the job that `drop` enqueues.
    _in_flight: InFlightGuard,
}

impl ReleaseGuard<'_> {
    pub(super) fn disarm(&mut self) {
        self.armed = false;
    }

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
        let (indices, batch): (Vec<usize>, _) =
            guards.extract_if(.., |(_, guard)| key(guard) == first).unzip();
        batches.push(async move { indices.into_iter().zip(release_batch(batch).await) });
    }
    for (index, status) in join_all(batches).await.into_iter().flatten() {
        statuses[index] = leases[index].finish_release(status);
    }
    statuses
}

/// Repeats a release until the store responds. The reaper would too, but a serverless function is frozen
/// as soon as it has returned.
async fn release_with_retries(
    store: &dyn Store,
    env: &Env,
    leases: &[LeaseRef],
    keep_until: &[BootTime],
    in_doubt: bool,
) -> Result<Vec<ReleaseResponse>> {
    let mut backoff = None;
    let mut may_have_released = false;
    let mut responses = loop {
        let error = match release_or_keep(store, env, leases, keep_until, in_doubt).await {
            Ok(responses) => break responses,
            Err(error) => error,
        };
        match error.kind() {
            ErrorKind::StoreUnavailable => may_have_released = true,
            ErrorKind::StoreFailed => {}
            _ => return Err(error),
        }
        let backoff = backoff.get_or_insert_with(|| {
            let name = &leases[0].name;
            let locks = leases.len();
            tracing::info!(%name, locks, %error, "release failed; retrying");
            Backoff::new(INITIAL_RETRY_DELAY, MAX_RETRY_DELAY)
        });
        env.sleep_until(backoff.next(env)).await;
    };
    for response in &mut responses {
        if may_have_released && *response == ReleaseResponse::NotHeld {
            *response = ReleaseResponse::Released;
        }
    }
    Ok(responses)
}

/// Releases leases of one store, all or none of which are in doubt. It waits at most until the last of
/// their deadlines.
async fn release_batch(mut guards: PerLease<ReleaseGuard<'_>>) -> PerLease<ReleaseStatus> {
    let in_doubt = guards[0].state.is_in_doubt();
    let env = &guards[0].runtime.env;
    let store = guards[0].state.store();
    let leases: PerLease<LeaseRef> =
        guards.iter().map(|guard| guard.state.lease_ref().clone()).collect();
    let last = guards.iter().map(|guard| guard.state.deadline()).max().unwrap_or_default();
    let deadline = last.min(env.now() + store.time_limit(RELEASE_TIMEOUT));
    let keep_until: PerLease<_> = guards.iter().map(|guard| guard.state.keep_until()).collect();
    let release = release_with_retries(&**store, env, &leases, &keep_until, in_doubt);
    let mut release = pin!(timeout_at(env, deadline, release));
    let response = poll_fn(|context| {
        let response = release.as_mut().poll(context);
        // After the first poll, so that a successor's request follows the release.
        guards.iter_mut().for_each(ReleaseGuard::notify_successors);
        response
    });
    let Some(Ok(responses)) = response.await else {
        return smallvec![ReleaseStatus::Pending; leases.len()];
    };
    let mut statuses: PerLease<_> = smallvec![ReleaseStatus::Pending; leases.len()];
    for (index, response) in responses.iter().enumerate().take(leases.len()) {
        if *response != ReleaseResponse::Failed {
            guards[index].disarm();
            statuses[index] = ReleaseStatus::Released;
        }
    }

    // A lease past its deadline may have expired while the release was in flight.
    let now = env.now();
    let was_lost = |index: &usize| {
        responses.get(*index) == Some(&ReleaseResponse::NotHeld)
            && now < guards[*index].state.deadline()
    };
    let lost: Vec<usize> = (0..leases.len()).filter(was_lost).collect();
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
        let advice = reason.advice();
        tracing::warn!(name = %leases[index].name, %reason, "lease was lost before its release{advice}");
        statuses[index] = ReleaseStatus::Lost(reason);
    }
    statuses
}
