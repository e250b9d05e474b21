//! Gives back what nobody waits for any more: dropped leases, abandoned attempts, failed releases.
//!
//! A destructor may not block, await or need a runtime, so it only sends here. What could not be
//! given back by its deadline is left to expire in the store, with one line in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};

use super::timeout_at;
use crate::acquire::Desk;
use crate::options::REQUEST_TIMEOUT;
use crate::store::{Cancel, LeaseRef, Store};
use crate::sys::{BootTime, Env};
use crate::{ErrorKind, Name};

const FIRST_RETRY: Duration = Duration::from_millis(50);
const LAST_RETRY: Duration = Duration::from_secs(2);
/// Holds released by one request.
const BATCH: usize = 1000;
/// The longest that a call is delayed by earlier background releases of the same lock.
pub(crate) const MAX_FLUSH_WAIT: Duration = Duration::from_millis(500);

/// Identifies a queued release: the store's address, the lock's name and a sequence number.
type JobKey = (usize, Name, u64);
type Job = (JobKey, ReleaseJob);

/// One thing to give back.
pub(crate) struct ReleaseJob {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) hold: LeaseRef,
    pub(crate) cancel: Cancel,
    /// When to stop trying: the store's own expiry has done it by then.
    pub(crate) until: BootTime,
    /// Where the attempt is still registered as a waiter.
    pub(crate) desk: Option<Arc<Desk>>,
}

/// The sending half; cheap to clone.
#[derive(Clone)]
pub(crate) struct Reaper {
    shared: Arc<Shared>,
}

struct Shared {
    env: Env,
    send: mpsc::UnboundedSender<Job>,
    receive: Mutex<Option<mpsc::UnboundedReceiver<Job>>>,
    /// The number of releases in flight, by the address of their store.
    in_flight: Mutex<BTreeMap<usize, usize>>,
    idle: Notify,
    next_job: AtomicU64,
    /// Releases whose first request has not completed yet.
    untried: Mutex<BTreeSet<JobKey>>,
    tried: Notify,
}

impl Reaper {
    #[allow(clippy::arc_with_non_send_sync, reason = "a WebAssembly host is single-threaded")]
    pub(crate) fn new(env: Env) -> Self {
        let (send, receive) = mpsc::unbounded_channel();
        let shared = Shared {
            env,
            send,
            receive: Mutex::new(Some(receive)),
            in_flight: Mutex::default(),
            idle: Notify::new(),
            next_job: AtomicU64::new(0),
            untried: Mutex::default(),
            tried: Notify::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Starts the receiving half. Called before the first attempt, never from a destructor.
    pub(crate) fn start(&self) {
        let receive = self.shared.receive.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(receive) = receive {
            self.shared.env.spawn(Box::pin(run(Arc::clone(&self.shared), receive)));
        }
    }

    /// Sends `job` to be done.
    pub(crate) fn enqueue(&self, job: ReleaseJob) {
        self.shared.begin(address(&job.store));
        let sequence = self.shared.next_job.fetch_add(1, Ordering::AcqRel);
        let key = (address(&job.store), job.hold.name.clone(), sequence);
        self.shared.untried().insert(key.clone());
        if let Err(mpsc::error::SendError((key, _))) = self.shared.send.send((key, job)) {
            self.shared.done(key.0, 1);
            self.shared.mark_tried([key]);
        }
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
        timeout_at(env, until.min(env.now() + MAX_FLUSH_WAIT), flushed).await;
    }

    /// Has [`Self::idle`] wait for something that another gives back, until it is dropped.
    pub(crate) fn track_in_flight(&self, store: &Arc<dyn Store>) -> InFlightGuard {
        self.shared.begin(address(store));
        InFlightGuard(Arc::clone(&self.shared), address(store))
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

/// A release that its caller waits for. The process must not end between the belief's end and the
/// store's answer.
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

async fn run(shared: Arc<Shared>, mut receive: mpsc::UnboundedReceiver<Job>) {
    let mut batch = Vec::new();
    loop {
        let count = receive.recv_many(&mut batch, BATCH).await;
        if count == 0 {
            return;
        }
        // In the order in which they came: the simulator's runs are to be the same each time.
        let mut groups: Vec<((usize, u128, bool), Vec<Job>)> = Vec::new();
        for (key, job) in batch.drain(..) {
            let attempt = job.desk.as_ref();
            if let Some(desk) = attempt {
                desk.remove(&job.hold.attempt_id);
            }
            let tombstone = match job.cancel {
                Cancel::No => 0,
                Cancel::Tombstone(span) => span.as_nanos().max(1),
            };
            let alike = (key.0, tombstone, attempt.is_some());
            match groups.iter_mut().find(|(of, _)| *of == alike) {
                Some((_, group)) => group.push((key, job)),
                None => groups.push((alike, vec![(key, job)])),
            }
        }
        for ((store, ..), group) in groups {
            let shared = Arc::clone(&shared);
            let env = shared.env.clone();
            env.spawn(Box::pin(async move {
                let count = group.len();
                give_back(&shared, group).await;
                shared.done(store, count);
            }));
        }
    }
}

/// Releases `group`, all leases or all attempts of one store, with one tombstone; again until the last deadline.
async fn give_back(shared: &Shared, jobs: Vec<Job>) {
    let env = &shared.env;
    let (mut keys, group): (Vec<JobKey>, Vec<ReleaseJob>) = jobs.into_iter().unzip();
    let Some(first) = group.first() else { return };
    let (store, cancel) = (Arc::clone(&first.store), first.cancel);
    let desk = first.desk.clone();
    let last = group.iter().map(|job| job.until).max().unwrap_or_default();
    let holds: Vec<LeaseRef> = group.into_iter().map(|job| job.hold).collect();
    let mut pause = FIRST_RETRY;
    loop {
        let limit = env.now() + REQUEST_TIMEOUT;
        let response = timeout_at(env, limit, store.release(&holds, cancel)).await;
        if let (Some(desk), Some(Ok(_))) = (&desk, &response) {
            // The cancelled attempt may have left its request unanswered, which looks like an outage.
            desk.availability.record_response(true);
        }
        shared.mark_tried(keys.drain(..));
        match response {
            Some(Ok(_)) => return,
            // What was held nobody else gives back, and what the server refuses now, as to a user whose rights are
            // being changed, it may grant later. An attempt that was refused most likely left nothing there.
            Some(Err(error))
                if !error.kind().is_retryable()
                    && (error.kind() != ErrorKind::StoreFailed || desk.is_some()) =>
            {
                let leases = holds.len();
                env.log(move || tracing::warn!(%error, leases, "release failed; they will expire"));
                return;
            }
            _ if env.now() >= last => {
                let leases = holds.len();
                env.log(move || tracing::warn!(leases, "release gave up; they have expired"));
                return;
            }
            _ => env.sleep_until(env.now() + env.jitter(pause)).await,
        }
        pause = (pause * 2).min(LAST_RETRY);
    }
}
