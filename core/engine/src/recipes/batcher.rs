//! Combines the acquires of concurrent callers into one store request.
//!
//! A separate task sends the batch. If the first caller sent it, cancelling that caller would leave
//! the others hanging. A lease whose caller has been cancelled is dropped, which releases it.
//!
//! Requests in a batch never wait for a lock, because that would delay the whole batch. A caller
//! whose lock is busy joins the lock's queue afterwards, with a request of its own.

use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::acquire::Attempt;
use crate::acquire::LockSpec;
use crate::options::WaitTimeout;
use crate::runtime::timeout_at;
use crate::sys::BootTime;
use crate::sys::ForkSafeOnce;
use crate::{Busy, Client, Error, ErrorKind, Lease, Lock, MultiLock, Result};

/// Sends the acquires of concurrent callers to the store as one request.
///
/// A batch is sent when it is full or when its flush interval has elapsed, whichever comes first.
/// Batching delays each caller by at most that interval. Clones add to the same batch.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use leasehold::recipes::Batcher;
/// use leasehold::Client;
/// use std::time::Duration;
/// let client = leasehold::connect("memory://")?;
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
    flush_interval: Duration,
    pending: ForkSafeOnce<Pending>,
}

/// The batch that is being collected.
#[derive(Default)]
struct Pending(Mutex<State>);

#[derive(Default)]
struct State {
    batch_id: u64,
    callers: Vec<Caller>,
}

struct Caller {
    spec: LockSpec,
    sender: oneshot::Sender<Result<Option<Lease>>>,
}

impl Batcher {
    /// The batch size in the languages where it is optional.
    pub const DEFAULT_SIZE: usize = 100;
    /// The flush interval in the languages where it is optional.
    pub const DEFAULT_FLUSH_INTERVAL: Duration = Duration::from_millis(2);

    /// Creates a batcher whose batches hold at most `size` requests. A batch is sent at most
    /// `flush_interval` after its first request. An interval of zero batches only the requests that
    /// arrive before the sending task runs.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if `size` is not between 1 and 1,000.
    pub fn new(client: &Client, size: usize, flush_interval: Duration) -> Result<Self> {
        let max = MultiLock::MAX_LOCKS;
        if !(1..=max).contains(&size) {
            return Err(Error::invalid_input(format!(
                "batch size must be between 1 and {max}, got {size}"
            )));
        }
        let client = client.clone();
        let pending = ForkSafeOnce::new();
        Ok(Self { inner: Arc::new(Inner { client, size, flush_interval, pending }) })
    }

    /// Acquires `lock` if it is free when the batch is sent. Otherwise the inner result is [`Busy`].
    /// Dropping the future releases anything that it acquired.
    ///
    /// # Errors
    /// The errors of [`Lock::try_acquire`], and [`InvalidInput`](ErrorKind::InvalidInput) if the
    /// lock belongs to another client. An invalid request does not affect the rest of its batch.
    pub async fn try_acquire(&self, lock: Lock) -> Result<Result<Lease, Busy>> {
        let spec = lock.clone().into_spec_for(&self.inner.client)?;
        // Only the single-lock path implements reentrancy and local hand-off.
        if spec.options.owner.is_some() || !spec.options.fair {
            return lock.try_acquire().await;
        }
        let attempt = self.inner.client.attempt()?;
        let result = self.inner.collect(spec.clone());
        Ok(attempt.observe_call(&spec, result).await?.ok_or(Busy))
    }

    /// Acquires `lock`. If it is busy when the batch is sent, waits in the lock's queue as its
    /// `wait` option specifies. Dropping the future releases anything that it acquired.
    ///
    /// # Errors
    /// The errors of [`Lock::acquire`], and [`InvalidInput`](ErrorKind::InvalidInput) if the lock
    /// belongs to another client.
    pub async fn acquire(&self, lock: Lock) -> Result<Lease> {
        let env = lock.env()?;
        let spec = lock.clone().into_spec_for(&self.inner.client)?;
        let started = env.now();
        let wait = match spec.options.wait {
            WaitTimeout::After(timeout) if timeout.is_zero() => WaitTimeout::NoWait,
            wait => wait,
        };
        // The flush interval does not count against this deadline. A caller that does not wait is
        // bounded by the batch's request timeout.
        let deadline = match wait {
            WaitTimeout::After(timeout) => started + self.inner.flush_interval + timeout,
            WaitTimeout::NoWait | WaitTimeout::Unbounded => BootTime::NEVER,
        };
        let attempt = self.inner.client.attempt()?;
        let may_retry = || {
            let wait_left = match wait {
                WaitTimeout::After(timeout) => env.now() < started + timeout,
                other => other == WaitTimeout::Unbounded,
            };
            wait_left && attempt.store.availability().has_replied()
        };
        let result = timeout_at(&env, deadline, self.try_acquire(lock.clone())).await;
        match result {
            Some(Ok(Ok(lease))) => return Ok(lease),
            // The single acquire below retries for as long as the caller waits.
            Some(Err(error)) if error.kind() == ErrorKind::StoreUnavailable && may_retry() => {}
            Some(Err(error)) => return Err(error),
            Some(Ok(Err(Busy))) => {}
            None => return Err(attempt.wait_expired(&spec.name)),
        }
        match wait {
            WaitTimeout::Unbounded => lock.acquire().await,
            WaitTimeout::After(timeout) => {
                lock.wait(timeout.saturating_sub(env.now().since(started))).acquire().await
            }
            WaitTimeout::NoWait => lock.wait(Duration::ZERO).acquire().await,
        }
    }
}

impl Inner {
    async fn collect(&self, spec: LockSpec) -> Result<Option<Lease>> {
        let attempt = self.client.attempt()?;
        attempt.admit(spec.options.owner)?;
        let env = attempt.runtime.env.clone();
        let Ok(pending) = self.pending.get_or_try_init(|| Ok::<_, Infallible>(Pending::default()));
        let closed = closed_error(&spec);
        let (sender, response) = oneshot::channel();
        let (first, batch_id, full) = {
            let mut state = pending.state();
            state.callers.push(Caller { spec, sender });
            let full = state.callers.len() >= self.size;
            let first = state.callers.len() == 1;
            (first, state.batch_id, full.then(|| state.take()))
        };
        if let Some(callers) = full {
            env.spawn(Box::pin(send(attempt, callers)));
        } else if first {
            let flush_at = env.now() + self.flush_interval;
            let task_env = env.clone();
            env.spawn(Box::pin(async move {
                task_env.sleep_until(flush_at).await;
                let callers = {
                    let mut state = pending.state();
                    // The batch may have filled up and been sent already.
                    if state.batch_id == batch_id { state.take() } else { Vec::new() }
                };
                send(attempt, callers).await;
            }));
        }
        response.await.unwrap_or(Err(closed))
    }
}

impl Pending {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the collected callers and starts the next batch.
    fn take(&mut self) -> Vec<Caller> {
        self.batch_id += 1;
        std::mem::take(&mut self.callers)
    }
}

/// Sends the requests of the callers that are still waiting, and delivers each response.
async fn send(attempt: Attempt, mut callers: Vec<Caller>) {
    callers.retain(|caller| !caller.sender.is_closed());
    if callers.is_empty() {
        return;
    }
    let (specs, senders): (Vec<_>, Vec<_>) =
        callers.into_iter().map(|caller| (caller.spec, caller.sender)).unzip();
    match attempt.try_each(&specs).await {
        Ok(responses) => {
            for (sender, response) in senders.into_iter().zip(responses) {
                // If the caller is gone, the lease is dropped, which releases it.
                drop(sender.send(response));
            }
        }
        Err(error) => {
            for sender in senders {
                let copy = Error::new(error.kind(), error.message());
                let _ = sender.send(Err(copy.with_source(error.causes().join(": "))));
            }
        }
    }
}

fn closed_error(spec: &LockSpec) -> Error {
    let message = format!("the client was closed while acquiring lock {}", spec.name);
    Error::new(ErrorKind::ShutDown, message)
}

impl fmt::Debug for Batcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Batcher(at most {}, {:?})", self.inner.size, self.inner.flush_interval)
    }
}
