//! Releases dropped leases and cancelled attempts in the background, and retries failed releases.
//!
//! A destructor must not block, await or depend on a runtime, so it only enqueues a job here. A
//! release that keeps failing is logged, and its lease is left to expire in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};

use super::{LeaseState, release_or_keep};
use crate::runtime::{Backoff, timeout_at};
use crate::store::{LeaseRef, ReleaseResponse, Store};
use crate::sys::{BootTime, Env, lock};
use crate::{Error, ErrorKind, Name};

const INITIAL_RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);
/// The maximum number of leases in one release request.
const MAX_BATCH: usize = 1000;
/// The longest that a call is delayed by earlier background releases of the same lock.
pub(crate) const MAX_FLUSH_WAIT: Duration = Duration::from_millis(500);

/// Identifies a queued release: the store's address, the lock's name and a sequence number.
type JobKey = (usize, Name, u64);
type Job = (JobKey, ReleaseJob);

/// A lease or attempt to release.
pub(super) struct ReleaseJob {
    pub(super) store: Arc<dyn Store>,
    pub(super) lease: LeaseRef,
    pub(super) keep_until: BootTime,
    pub(super) in_doubt: bool,
    /// False for an attempt that is not known to have been granted.
    pub(super) granted: bool,
    /// How long to retry. After that, the lease has expired in the store.
    pub(super) retry_for: Duration,
}

impl ReleaseJob {
    pub(super) fn of(lease: &LeaseState) -> Self {
        Self {
            store: Arc::clone(lease.store()),
            lease: lease.lease_ref().clone(),
            keep_until: lease.keep_until(),
            in_doubt: lease.is_in_doubt(),
            granted: true,
            retry_for: lease.max_store_ttl(),
        }
    }
}

/// A handle for enqueuing background releases. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Reaper {
    shared: Arc<Shared>,
}

struct Shared {
    env: Env,
    sender: mpsc::UnboundedSender<Job>,
    receiver: Mutex<Option<mpsc::UnboundedReceiver<Job>>>,
    /// The number of releases in flight, by the address of their store.
    in_flight: Mutex<BTreeMap<usize, usize>>,
    idle: Notify,
    next_job: AtomicU64,
    /// Releases whose first request has not completed yet.
    untried: Mutex<BTreeSet<JobKey>>,
    tried: Notify,
    /// Releases of granted leases that have not finished yet.
    unreleased: Mutex<BTreeSet<JobKey>>,
}

impl Reaper {
    pub(crate) fn new(env: Env) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        let shared = Shared {
            env,
            sender,
            receiver: Mutex::new(Some(receiver)),
            in_flight: Mutex::default(),
            idle: Notify::new(),
            next_job: AtomicU64::new(0),
            untried: Mutex::default(),
            tried: Notify::new(),
            unreleased: Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Spawns the task that runs the jobs. Called before the first attempt, never from a
    /// destructor.
    pub(crate) fn start(&self) {
        let receiver = self.shared.receiver.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(receiver) = receiver {
            self.shared.env.spawn(Box::pin(run(Arc::clone(&self.shared), receiver)));
        }
    }

    /// Enqueues a release without blocking.
    pub(super) fn enqueue(&self, job: ReleaseJob) {
        self.shared.begin(address(&job.store));
        let sequence = self.shared.next_job.fetch_add(1, Ordering::AcqRel);
        let key = (address(&job.store), job.lease.name.clone(), sequence);
        self.shared.untried().insert(key.clone());
        lock(&self.shared.unreleased).extend(job.granted.then(|| key.clone()));
        if let Err(mpsc::error::SendError((key, _))) = self.shared.sender.send((key, job)) {
            self.shared.done(key.0, 1);
            self.shared.mark_tried([key]);
        }
    }

    /// Releases a lease in the background.
    pub(crate) fn release(&self, lease: &LeaseState) {
        self.enqueue(ReleaseJob::of(lease));
    }

    /// Waits until each release of lock `name` that is queued now has been tried once. Gives up at
    /// `until`, or after [`MAX_FLUSH_WAIT`].
    pub(crate) async fn flush(&self, store: &Arc<dyn Store>, name: &Name, until: BootTime) {
        let Shared { env, next_job, tried, .. } = &*self.shared;
        let key = |sequence| (address(store), name.clone(), sequence);
        let queued = key(0)..key(next_job.load(Ordering::Acquire));
        let flushed = async {
            loop {
                let notified = tried.notified();
                if self.shared.untried().range(queued.clone()).next().is_none() {
                    return;
                }
                notified.await;
            }
        };
        timeout_at(env, until.min(env.now() + store.time_limit(MAX_FLUSH_WAIT)), flushed).await;
    }

    /// Makes [`idle`](Self::idle) wait until the guard is dropped, for a release that the caller
    /// performs or is about to enqueue.
    pub(crate) fn track_in_flight(&self, store: &Arc<dyn Store>) -> InFlightGuard {
        self.shared.begin(address(store));
        InFlightGuard(Arc::clone(&self.shared), address(store))
    }

    /// Returns false if no release is in flight. It never blocks, because Windows ends all other threads
    /// before it runs a library's exit hook.
    #[cfg(feature = "native")]
    pub(super) fn may_be_busy(&self) -> bool {
        !self.shared.in_flight.try_lock().is_ok_and(|in_flight| in_flight.is_empty())
    }

    /// Returns the locks whose release the store has not confirmed, each only once. It never blocks.
    #[cfg(feature = "native")]
    pub(super) fn take_unreleased(&self) -> Vec<Name> {
        let Ok(mut unreleased) = self.shared.unreleased.try_lock() else { return Vec::new() };
        std::mem::take(&mut *unreleased).into_iter().map(|(_, name, _)| name).collect()
    }

    /// Waits until no release is in flight for `store`, or for any store. Returns false at `until`.
    pub(crate) async fn idle(&self, store: Option<&Arc<dyn Store>>, until: BootTime) -> bool {
        let is_idle = || match store {
            Some(store) => !self.shared.in_flight().contains_key(&address(store)),
            None => self.shared.in_flight().is_empty(),
        };
        timeout_at(&self.shared.env, until, async {
            loop {
                let idle = self.shared.idle.notified();
                if is_idle() {
                    return;
                }
                idle.await;
            }
        })
        .await
        .is_some()
    }
}

/// Counts a release as in flight, so that a shutdown cannot finish after a lease has ended locally
/// but before the store has responded.
pub(crate) struct InFlightGuard(Arc<Shared>, usize);

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.done(self.1, 1);
    }
}

fn address(store: &Arc<dyn Store>) -> usize {
    Arc::as_ptr(store).addr()
}

impl Shared {
    fn untried(&self) -> MutexGuard<'_, BTreeSet<JobKey>> {
        self.untried.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn mark_tried(&self, keys: impl IntoIterator<Item = JobKey>) {
        for key in keys {
            self.untried().remove(&key);
        }
        self.tried.notify_waiters();
    }

    fn in_flight(&self) -> MutexGuard<'_, BTreeMap<usize, usize>> {
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn begin(&self, store: usize) {
        *self.in_flight().entry(store).or_default() += 1;
    }

    fn done(&self, store: usize, count: usize) {
        let mut in_flight = self.in_flight();
        let remaining = in_flight.entry(store).or_default();
        *remaining -= count;
        if *remaining == 0 {
            in_flight.remove(&store);
            drop(in_flight);
            self.idle.notify_waiters();
        }
    }
}

async fn run(shared: Arc<Shared>, mut receiver: mpsc::UnboundedReceiver<Job>) {
    let mut batch = Vec::new();
    loop {
        let count = receiver.recv_many(&mut batch, MAX_BATCH).await;
        if count == 0 {
            return;
        }
        // Keep the arrival order, so that simulations are reproducible.
        let mut groups: Vec<((usize, bool, bool), Vec<Job>)> = Vec::new();
        for (key, job) in batch.drain(..) {
            let group_key = (key.0, job.in_doubt, job.granted);
            match groups.iter_mut().find(|(other, _)| *other == group_key) {
                Some((_, group)) => group.push((key, job)),
                None => groups.push((group_key, vec![(key, job)])),
            }
        }
        for ((store, ..), group) in groups {
            let shared = Arc::clone(&shared);
            let env = shared.env.clone();
            env.spawn(Box::pin(async move {
                let keys: Vec<_> = group.iter().map(|(key, _)| key.clone()).collect();
                release_batch(&shared, group).await;
                for key in &keys {
                    lock(&shared.unreleased).remove(key);
                }
                shared.done(store, keys.len());
            }));
        }
    }
}

/// Releases jobs that share a store and flags, retrying until the store has expired them.
async fn release_batch(shared: &Shared, jobs: Vec<Job>) {
    let env = &shared.env;
    let (mut keys, jobs): (Vec<JobKey>, Vec<ReleaseJob>) = jobs.into_iter().unzip();
    let Some(ReleaseJob { store, in_doubt, granted, .. }) = jobs.first() else { return };
    let expiry = if store.capabilities().unrenewed_leases_expire {
        env.now() + jobs.iter().map(|job| job.retry_for).max().unwrap_or_default()
    } else {
        BootTime::NEVER
    };
    let mut leases: Vec<LeaseRef> = jobs.iter().map(|job| job.lease.clone()).collect();
    let mut keep_until: Vec<_> = jobs.iter().map(|job| job.keep_until).collect();
    let mut backoff = Backoff::new(INITIAL_RETRY_DELAY, MAX_RETRY_DELAY);
    let error = loop {
        let release = release_or_keep(&**store, env, &leases, &keep_until, *in_doubt);
        let response = store.unless_stalled(release).await;
        if response.is_ok() && !granted {
            // The cancelled attempt may have left its request unanswered, which looks like an outage.
            store.availability().record_response(true);
        }
        shared.mark_tried(keys.drain(..));
        match response {
            Ok(responses) => {
                let tried = leases.into_iter().zip(keep_until).zip(responses);
                let failed = tried.filter(|(_, response)| *response == ReleaseResponse::Failed);
                (leases, keep_until) = failed.map(|(job, _)| job).unzip();
                if leases.is_empty() {
                    return;
                }
                if env.now() >= expiry {
                    break Error::no_response();
                }
            }
            Err(error) if env.now() >= expiry || !may_succeed_later(&error, *granted) => {
                break error;
            }
            Err(_) => {}
        }
        env.sleep_until(store.availability().next_retry(&mut backoff)).await;
    };
    let leases = leases.len();
    env.log(move || tracing::warn!(%error, leases, "release failed; the leases will expire"));
}

/// A permission error may be temporary. A rejected attempt most likely left nothing behind.
fn may_succeed_later(error: &Error, granted: bool) -> bool {
    error.kind().is_retryable() || (error.kind() == ErrorKind::StoreFailed && granted)
}
