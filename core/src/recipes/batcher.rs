//! Many callers at once as one request.
//!
//! A thousand tasks that each take a lock of their own make a thousand requests in the time of one. The
//! trap is who sends the common one: were it the first caller, all would hang when that one is
//! dropped. So it is a task of its own, and a caller only waits for its part of the answer: a lease
//! that finds its caller gone is dropped, and so given back. The other trap is a caller that waits for
//! its lock: it would keep the others waiting. So nothing in a batch waits; who is to wait does so
//! afterwards, alone, in the lock's queue.

use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::acquire::Attempt;
use crate::acquire::LockSpec;
use crate::options::{Order, WaitTimeout};
use crate::runtime::timeout_at;
use crate::sys::BootTime;
use crate::sys::ForkSafeOnce;
use crate::{Client, Error, ErrorKind, Lease, Lock, MultiLock, Result};

/// Collects the requests of concurrent callers: as many as its size, or those of its flush interval,
/// whichever comes first, travel together. An interval costs each caller that time at most, and saves
/// the store a request for each but one of a batch. Clones collect together.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use leasehold::{Batcher, Client};
/// use std::time::Duration;
/// let client = Client::connect("memory://")?;
/// let batcher = Batcher::new(&client, 100, Duration::from_millis(2))?;
/// let lease = batcher.try_acquire(client.lock("invoice:42")).await?.expect("free");
/// assert!(lease.is_held());
/// # lease.release().await;
/// # Ok(()) }) }
/// ```
#[derive(Clone)]
pub struct Batcher {
    inner: Arc<Inner>,
}

struct Inner {
    client: Client,
    size: usize,
    flush: Duration,
    pending: ForkSafeOnce<Pending>,
}

/// The batch that is being collected.
#[derive(Default)]
struct Pending(Mutex<State>);

#[derive(Default)]
struct State {
    number: u64,
    callers: Vec<Caller>,
}

struct Caller {
    spec: LockSpec,
    to: oneshot::Sender<Result<Option<Lease>>>,
}

impl Batcher {
    /// Batches of at most `size`, 1 to 1,000, each sent `flush` after its first caller came at the
    /// latest. Zero sends what came in the same instant.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for another size.
    pub fn new(client: &Client, size: usize, flush: Duration) -> Result<Self> {
        let most = MultiLock::MAX_LOCKS;
        if !(1..=most).contains(&size) {
            return Err(Error::invalid_input(format!(
                "batches of {size}: they can be of 1 to {most}"
            )));
        }
        let (client, pending) = (client.clone(), ForkSafeOnce::new());
        Ok(Self { inner: Arc::new(Inner { client, size, flush, pending }) })
    }

    /// Takes `lock` if it is free when the batch is sent; none where another holds it. Dropping the
    /// future gives back whatever it obtained.
    ///
    /// # Errors
    /// As [`Lock::try_acquire`], and [`InvalidInput`](ErrorKind::InvalidInput) for a lock of another
    /// client. What is wrong with one request of a batch concerns no other.
    pub async fn try_acquire(&self, lock: Lock) -> Result<Option<Lease>> {
        let spec = lock.clone().request_of(&self.inner.client)?;
        // An owner's own lock is no obstacle, and a turn within this process none either: which only the
        // way of a single one knows.
        if spec.options.owner.is_some() || spec.options.order == Order::Throughput {
            return lock.try_acquire().await;
        }
        self.inner.collect(spec).await
    }

    /// Takes `lock`, and waits for it as it says where another holds it: in its queue, and no longer
    /// with the batch. Dropping the future gives back whatever it obtained.
    ///
    /// # Errors
    /// As [`Lock::acquire`], and [`InvalidInput`](ErrorKind::InvalidInput) for a lock of another
    /// client.
    pub async fn acquire(&self, lock: Lock) -> Result<Lease> {
        let (env, spec) = (lock.env()?, lock.clone().request_of(&self.inner.client)?);
        let (began, patience) = (env.now(), spec.options.wait);
        // The time that a batch is collected in doesn't count; and who doesn't wait has the batch's own limit.
        let until = match patience {
            WaitTimeout::After(span) => began + self.inner.flush + span,
            WaitTimeout::NoWait | WaitTimeout::Unbounded => BootTime::NEVER,
        };
        let attempt = self.inner.client.attempt()?;
        let may_retry = || {
            let wait_left = match patience {
                WaitTimeout::After(span) => env.now() < began + span,
                other => other == WaitTimeout::Unbounded,
            };
            wait_left && attempt.store.availability().was_reached()
        };
        let tried = timeout_at(&env, until, self.try_acquire(lock.clone())).await;
        match tried {
            Some(Ok(Some(lease))) => return Ok(lease),
            // The single acquire below retries for as long as the caller waits.
            Some(Err(error)) if error.kind() == ErrorKind::StoreUnavailable && may_retry() => {}
            Some(Err(error)) => return Err(error),
            Some(Ok(None)) => {}
            None => return Err(attempt.wait_expired(&spec.name)),
        }
        match patience {
            WaitTimeout::Unbounded => lock.acquire().await,
            WaitTimeout::After(span) => {
                lock.wait(span.saturating_sub(env.now().since(began))).acquire().await
            }
            WaitTimeout::NoWait => lock.wait(Duration::ZERO).acquire().await,
        }
    }
}

impl Inner {
    async fn collect(&self, spec: LockSpec) -> Result<Option<Lease>> {
        let attempt = self.client.attempt()?;
        let env = attempt.runtime.env.clone();
        let Ok(pending) = self.pending.get_or_try_init(|| Ok::<_, Infallible>(Pending::default()));
        let gone = ended(&spec);
        let (to, response) = oneshot::channel();
        let (first, number, full) = {
            let mut state = pending.state();
            state.callers.push(Caller { spec, to });
            let full = state.callers.len() >= self.size;
            let first = state.callers.len() == 1;
            (first, state.number, full.then(|| state.take()))
        };
        if let Some(callers) = full {
            env.spawn(Box::pin(send(attempt, callers)));
        } else if first {
            let flush_at = env.now() + self.flush;
            let task_sys = env.clone();
            env.spawn(Box::pin(async move {
                task_sys.sleep_until(flush_at).await;
                let callers = {
                    let mut state = pending.state();
                    // It may have become full, and another begun.
                    if state.number == number { state.take() } else { Vec::new() }
                };
                send(attempt, callers).await;
            }));
        }
        response.await.unwrap_or(Err(gone))
    }
}

impl Pending {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// What was collected; the next batch begins.
    fn take(&mut self) -> Vec<Caller> {
        self.number += 1;
        std::mem::take(&mut self.callers)
    }
}

/// Asks for all whose callers are still there, and gives each its answer.
async fn send(attempt: Attempt, mut callers: Vec<Caller>) {
    callers.retain(|caller| !caller.to.is_closed());
    if callers.is_empty() {
        return;
    }
    let (specs, to): (Vec<_>, Vec<_>) =
        callers.into_iter().map(|caller| (caller.spec, caller.to)).unzip();
    match attempt.try_acquire_each(&specs).await {
        // One that nobody receives is dropped: a lease is given back by that.
        Ok(responses) => to.into_iter().zip(responses).for_each(|(to, one)| drop(to.send(one))),
        Err(error) => {
            for to in to {
                let copy = Error::new(error.kind(), error.message());
                let _ = to.send(Err(copy.with_source(error.causes().join(": "))));
            }
        }
    }
}

fn ended(spec: &LockSpec) -> Error {
    let message = format!("the client was shut down while lock {} was asked for", spec.name);
    Error::new(ErrorKind::ShutDown, message)
}

impl fmt::Debug for Batcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Batcher(at most {}, {:?})", self.inner.size, self.inner.flush)
    }
}
