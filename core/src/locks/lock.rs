//! What is asked for before there is a lease: one builder for all kinds, so that each option is said
//! and checked in one place.

use std::sync::Arc;
use std::time::Duration;

use crate::acquire::{Attempt, LockSpec};
use crate::lease::UsageGuard;
use crate::options::WaitTimeout;
use crate::store::LockMode;
use crate::sys::{BootTime, BoxFuture, Env};
use crate::{
    Client, Error, ErrorKind, Lease, LockOptions, Name, Order, Owner, ReleaseStatus, Result,
};

/// A lock to be taken, or a part of one: await it, [`acquire`](Self::acquire) it or [`with_lock`](Self::with_lock) under it.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use std::time::Duration;
/// let client = leasehold::Client::connect("memory://")?;
/// let lease = client.lock("invoice:42").ttl(Duration::from_secs(30)).await?;
/// assert!(lease.is_held() && lease.fencing_token() > 0);
/// lease.release().await;
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a lock does nothing until it is awaited"]
pub struct Lock {
    client: Client,
    name: Result<Name, String>,
    mode: LockMode,
    /// Those of the client, unless it has its own: a lock is moved often on its way to the store.
    options: Arc<LockOptions>,
    in_use: Option<Arc<UsageGuard>>,
}

impl Lock {
    pub(crate) fn new(client: Client, name: Result<Name>) -> Self {
        let options = client.shared_defaults();
        let name = name.map_err(|error| error.message().to_owned());
        Self { client, name, mode: LockMode::Exclusive, options, in_use: None }
    }

    pub(crate) fn mode(mut self, mode: LockMode) -> Self {
        self.mode = mode;
        self
    }

    /// Has its attempts and leases counted.
    #[cfg(feature = "manager")]
    pub(crate) fn counted(mut self, in_use: UsageGuard) -> Self {
        self.in_use = Some(Arc::new(in_use));
        self
    }

    /// How long the lease lasts without a renewal. Default 30 s.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.change().ttl = ttl;
        self
    }

    /// How long to wait. Default: for ever. Zero takes no place in the queue.
    pub fn wait(mut self, limit: Duration) -> Self {
        self.change().wait =
            if limit.is_zero() { WaitTimeout::NoWait } else { WaitTimeout::After(limit) };
        self
    }

    /// A lease that is never renewed: it ends after its ttl, whatever happens.
    pub fn non_renewing(mut self) -> Self {
        self.change().renew = false;
        self
    }

    /// The longest tenure, however often renewed. [`Lease::touch`] starts it anew.
    pub fn max_hold(mut self, limit: Duration) -> Self {
        self.change().max_hold = Some(limit);
        self
    }

    /// The identity for re-entry and deadlock detection. While a lease of this owner holds the lock
    /// exclusively, another acquire by it through the same client gives one more lease of the same
    /// tenure, with the same fence; the lock is given back with the last of them.
    pub fn owner(mut self, owner: Owner) -> Self {
        self.change().owner = Some(owner);
        self
    }

    /// Larger goes first in the queue; equal is by arrival. Default 0. It is the default of
    /// [`deadlock_priority`](Self::deadlock_priority), too.
    pub fn priority(mut self, priority: i32) -> Self {
        self.change().priority = priority;
        self
    }

    /// Of the waits in a deadlock the one with the smallest is ended, of equal ones the youngest: give
    /// a unit of work that is dear to repeat more. Has no say in the queue. Default: the priority.
    pub fn deadlock_priority(mut self, priority: i32) -> Self {
        self.change().deadlock_priority = Some(priority);
        self
    }

    /// The longest queue to join: behind more waiters the attempt is refused at once with
    /// [`QueueFull`](ErrorKind::QueueFull). Default 10,000.
    pub fn max_queue(mut self, waiters: u32) -> Self {
        self.change().max_queue = waiters;
        self
    }

    /// In what order those who wait get the lock. Default: by arrival, whatever process they are in.
    pub fn order(mut self, order: Order) -> Self {
        self.change().order = order;
        self
    }

    /// Free text for people who look at the lock, at most 256 bytes.
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.change().note = note.into();
        self
    }

    /// All options at once.
    pub fn options(mut self, options: LockOptions) -> Self {
        self.options = Arc::new(options);
        self
    }

    fn change(&mut self) -> &mut LockOptions {
        Arc::make_mut(&mut self.options)
    }

    /// The options as said so far.
    #[must_use]
    pub fn get_options(&self) -> &LockOptions {
        &self.options
    }

    /// Takes the lock. Dropping the future gives back whatever it obtained.
    ///
    /// # Errors
    /// [`Timeout`](ErrorKind::Timeout) where the wait ran out, [`InvalidInput`](ErrorKind::InvalidInput)
    /// for a wrong name or option, and as the store fails.
    pub async fn acquire(self) -> Result<Lease> {
        let (attempt, request, waits) = self.begin()?;
        match attempt.acquire(&request).await? {
            Some(lease) => Ok(lease.counted(waits)),
            None => Err(Error::new(
                ErrorKind::Timeout,
                format!("lock {} is held by another", request.name),
            )),
        }
    }

    /// Takes the lock if it is free now; none where another holds it.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire), but for the wait.
    pub async fn try_acquire(mut self) -> Result<Option<Lease>> {
        self.change().wait = WaitTimeout::NoWait;
        let (attempt, request, waits) = self.begin()?;
        Ok(attempt.acquire(&request).await?.map(|lease| lease.counted(waits)))
    }

    /// Runs `body` under the lock and gives it back. When the lease is lost first, `body` is
    /// dropped where it awaits, or what it returns is, and the loss is the error.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire); [`Lost`](ErrorKind::Lost) where the lease was lost.
    pub async fn with_lock<T>(self, body: impl AsyncFnOnce(&Lease) -> T) -> Result<T> {
        let lease = self.acquire().await?;
        let done = lease.while_held(body(&lease)).await;
        match done {
            Ok(value) => match lease.release().await {
                // It was over before the body was, which nobody had looked at.
                ReleaseStatus::Lost(reason) => Err(Error::lost(lease.name(), reason)),
                _ => Ok(value),
            },
            Err(reason) => Err(Error::lost(lease.name(), reason)),
        }
    }

    /// [`acquire`](Self::acquire) in this thread, with no runtime of the caller's. Not in an async task: it
    /// blocks the thread, which the task that holds the lock may need to give it back.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire).
    #[cfg(feature = "native")]
    pub fn acquire_blocking(self) -> Result<Lease> {
        crate::block_on(self.acquire())
    }

    /// Has the store know each holder by its fence, which none shares with another. An error for an order in
    /// which it can't, and for an owner, who would have the same one again.
    pub(crate) fn known_to_the_store(&mut self, name: &Name) -> Result<()> {
        if self.options.owner.is_some() {
            let message = format!("{name} is an election: an owner can't lead once more");
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        match self.options.order {
            Order::Fifo => Ok(()),
            Order::Throughput => {
                Err(crate::acquire::unsupported(name, "has no one holder to show"))
            }
        }
    }

    /// Changes how many permits the semaphore of this name has.
    pub(crate) async fn resize(&self, from: u32, to: u32) -> Result<u64> {
        let name = self.name.clone().map_err(Error::invalid_input)?;
        self.client.kv_client()?.resize(&name, from, to).await
    }

    /// The clock of its client.
    pub(crate) fn env(&self) -> Result<Env> {
        Ok(self.client.attempt()?.runtime.env.clone())
    }

    /// When a wait that begins now is over.
    pub(crate) fn waits_until(&self, env: &Env) -> BootTime {
        self.options.wait.until(env)
    }

    /// The same for one that has waited for something else before, of the wait that is over at `until`.
    pub(crate) fn for_what_is_left(mut self, until: BootTime, env: &Env) -> Self {
        if let WaitTimeout::After(_) = self.options.wait {
            self.change().wait = WaitTimeout::After(until.since(env.now()));
        }
        self
    }

    fn begin(mut self) -> Result<(Attempt, LockSpec, Option<UsageGuard>)> {
        if self.options.wait == WaitTimeout::After(Duration::ZERO) {
            self.change().wait = WaitTimeout::NoWait;
        }
        let attempt = self.client.attempt()?;
        let waits = self.in_use.as_ref().and_then(|it| it.waits(&attempt.runtime.env));
        Ok((attempt, self.request()?, waits))
    }

    /// What is asked for, if it is in order and of `client`.
    pub(crate) fn request_of(self, client: &Client) -> Result<LockSpec> {
        if !self.client.is(client) {
            let name = self.name.map_err(Error::invalid_input)?;
            return Err(Error::invalid_input(format!("lock {name} is of another client")));
        }
        self.request()
    }

    fn request(self) -> Result<LockSpec> {
        self.options.validate()?;
        let name = self.name.map_err(Error::invalid_input)?;
        Ok(LockSpec { name, mode: self.mode, options: self.options })
    }
}

impl IntoFuture for Lock {
    type Output = Result<Lease>;
    type IntoFuture = BoxFuture<'static, Result<Lease>>;
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.acquire())
    }
}
