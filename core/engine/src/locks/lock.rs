//! The lock builder. All lock types share it, so each option is set and validated in one place.

use std::sync::Arc;
use std::time::Duration;

use crate::acquire::{Attempt, LockSpec, Precondition, local_unsupported};
use crate::lease::UsageGuard;
use crate::observability::{Trace, Tracer};
use crate::options::WaitTimeout;
use crate::store::LockMode;
use crate::sys::{BootTime, BoxFuture, Env};
use crate::{
    Client, Error, ErrorKind, Lease, LockOptions, Name, OnUnavailable, Owner, ReleaseStatus, Result,
};

/// A handle on a lock, on one side of a read-write lock, or on permits of a semaphore.
///
/// Set its options, then await it or call [`acquire`](Self::acquire) or
/// [`with_lock`](Self::with_lock). Options that are not set come from the client's defaults.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use std::time::Duration;
/// let client = leasehold::connect("memory://")?;
/// let lease = client.lock("invoice:42").ttl(Duration::from_secs(30)).await?;
/// assert!(lease.is_held() && lease.fencing_token()? > 0);
/// lease.release().await;
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a lock does nothing until it is awaited"]
pub struct Lock {
    client: Client,
    name: Result<Name, String>,
    mode: LockMode,
    /// Shared with the client's defaults until an option is set, which keeps the handle small.
    options: Arc<LockOptions>,
    usage: Option<Arc<UsageGuard>>,
    precondition: Option<Arc<dyn Precondition>>,
    /// Overrides the client's tracer.
    tracer: Option<Arc<dyn Tracer>>,
    is_standby: bool,
}

/// The outcome of a call that does not wait, if another holder has the lock.
///
/// It is the error of a `Result` rather than `None`, so that the compiler warns about a caller that
/// goes on without looking at the outcome:
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// async fn clean_up(client: leasehold::Client) -> leasehold::Result<()> {
///     client.lock("cleanup").try_acquire().await?;
///     Ok(())
/// }
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the lock is busy")]
pub struct Busy;

impl Lock {
    pub(crate) fn new(client: Client, name: Result<Name>) -> Self {
        let options = client.shared_defaults();
        let name = name.map_err(|error| error.message().to_owned());
        Self {
            client,
            name,
            mode: LockMode::Exclusive,
            options,
            usage: None,
            precondition: None,
            tracer: None,
            is_standby: false,
        }
    }

    pub(crate) fn mode(mut self, mode: LockMode) -> Self {
        self.mode = mode;
        self
    }

    /// Declares that the caller is meant to wait for long, as a candidate of an election is.
    #[cfg(feature = "recipes")]
    pub(crate) fn standby(mut self) -> Self {
        self.is_standby = true;
        self
    }

    /// Counts this lock's attempts and leases in the manager's usage registry.
    #[cfg(feature = "manager")]
    #[doc(hidden)]
    pub fn counted(mut self, usage: UsageGuard) -> Self {
        self.usage = Some(Arc::new(usage));
        self
    }

    /// Sets a check that must pass before the store is asked for this lock.
    #[cfg(feature = "manager")]
    #[doc(hidden)]
    pub fn requiring(mut self, precondition: Arc<dyn Precondition>) -> Self {
        self.precondition = Some(precondition);
        self
    }

    /// Sets how long the lease lasts without a renewal. Default 30 s; 10 ms to 365 days.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options_mut().ttl = ttl;
        self
    }

    /// Sets how long to wait for a busy lock. Default: forever, with a warning in the log after 10 s.
    /// Zero tries once, without joining the queue.
    pub fn wait(mut self, limit: Duration) -> Self {
        self.options_mut().wait =
            if limit.is_zero() { WaitTimeout::NoWait } else { WaitTimeout::After(limit) };
        self
    }

    /// Sets whether the watchdog renews the lease. Default true. Otherwise the lease expires after
    /// its ttl unless it is [extended](Lease::extend).
    pub fn renew(mut self, renew: bool) -> Self {
        self.options_mut().renew = renew;
        self
    }

    /// Sets the maximum time to hold the lock, regardless of renewals. [`Lease::touch`] restarts
    /// it. Default: no limit.
    pub fn max_hold(mut self, limit: Duration) -> Self {
        self.options_mut().max_hold = Some(limit);
        self
    }

    /// Sets the minimum time for which the lock stays held. See [`LockOptions::min_hold`].
    pub fn min_hold(mut self, duration: Duration) -> Self {
        self.options_mut().min_hold = duration;
        self
    }

    /// Sets the identity for reentrancy and deadlock detection.
    ///
    /// While this owner holds the lock exclusively, acquiring it again through the same client
    /// returns another [`Lease`] with the same fencing token. The lock is released when the last of
    /// these leases is released.
    pub fn owner(mut self, owner: Owner) -> Self {
        self.options_mut().owner = Some(owner);
        self
    }

    /// Sets the priority in the queue. Higher priorities are granted first, and equal ones in
    /// arrival order. Default 0. It is also the default of
    /// [`deadlock_priority`](Self::deadlock_priority).
    pub fn priority(mut self, priority: i32) -> Self {
        self.options_mut().priority = priority;
        self
    }

    /// Sets the priority for choosing a deadlock victim. The wait with the lowest value fails, and
    /// among equal values the most recent one, so use a higher value for work that is expensive to
    /// repeat. It does not affect the queue. Default: the [`priority`](Self::priority).
    pub fn deadlock_priority(mut self, priority: i32) -> Self {
        self.options_mut().deadlock_priority = Some(priority);
        self
    }

    /// Sets the number of existing waiters at which acquiring fails with
    /// [`QueueFull`](ErrorKind::QueueFull) instead of waiting. Default 10,000.
    pub fn max_queue(mut self, waiters: u32) -> Self {
        self.options_mut().max_queue = waiters;
        self
    }

    /// Sets whether waiters are served in arrival order across processes. Default true. See
    /// [`LockOptions::fair`].
    pub fn fair(mut self, fair: bool) -> Self {
        self.options_mut().fair = fair;
        self
    }

    /// Sets what acquiring does while the store is unavailable. Default: it waits.
    pub fn on_unavailable(mut self, policy: OnUnavailable) -> Self {
        self.options_mut().on_unavailable = policy;
        self
    }

    /// Sets free text that is shown when the lock is inspected, at most 256 bytes.
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.options_mut().note = note.into();
        self
    }

    /// Reports this lock's spans to `tracer`. Default: the [client's](crate::ClientOptions::tracer).
    pub fn tracer(mut self, tracer: Arc<dyn Tracer>) -> Self {
        self.tracer = Some(tracer);
        self
    }

    /// Replaces all options.
    pub fn with_options(mut self, options: LockOptions) -> Self {
        self.options = Arc::new(options);
        self
    }

    fn options_mut(&mut self) -> &mut LockOptions {
        Arc::make_mut(&mut self.options)
    }

    /// Returns the current options.
    #[must_use]
    pub fn options(&self) -> &LockOptions {
        &self.options
    }

    /// Acquires the lock. Dropping the future releases anything that it obtained.
    ///
    /// # Errors
    /// [`Timeout`](ErrorKind::Timeout) if the wait expires,
    /// [`InvalidInput`](ErrorKind::InvalidInput) for an invalid name or option,
    /// [`QueueFull`](ErrorKind::QueueFull) if there are too many waiters,
    /// [`Deadlock`](ErrorKind::Deadlock) if this wait is the victim of a deadlock, or any store
    /// error.
    pub async fn acquire(self) -> Result<Lease> {
        let (attempt, mut spec, usage) = self.begin()?;
        match attempt.acquire_and_report(&mut spec).await? {
            Some(lease) => Ok(lease.counted(usage)),
            None => Err(Box::pin(attempt.timeout_error(&spec.name, spec.options.wait)).await),
        }
    }

    /// Waits for a degraded lease in the client's private store, which outlasts an outage.
    pub(crate) async fn acquire_privately(mut self) -> Result<Lease> {
        let options = self.options_mut();
        (options.wait, options.on_unavailable) = (WaitTimeout::Unbounded, OnUnavailable::Wait);
        let (attempt, mut spec, _) = self.begin()?;
        let lease =
            attempt.local().acquire_and_report(&mut spec).await?.ok_or_else(Error::closed)?;
        Ok(lease.into_degraded())
    }

    /// Acquires the lock without waiting. The inner result is [`Busy`] if another holder has it.
    ///
    /// ```
    /// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
    /// # let client = leasehold::connect("memory://")?;
    /// match client.lock("cleanup").try_acquire().await? {
    ///     Ok(lease) => println!("cleaning up under {}", lease.name()),
    ///     Err(leasehold::Busy) => println!("another process is cleaning up"),
    /// }
    /// # Ok(()) }) }
    /// ```
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for an invalid name or option, or any store error.
    pub async fn try_acquire(mut self) -> Result<Result<Lease, Busy>> {
        self.options_mut().wait = WaitTimeout::NoWait;
        let (attempt, mut spec, usage) = self.begin()?;
        Ok(attempt
            .acquire_and_report(&mut spec)
            .await?
            .map(|lease| lease.counted(usage))
            .ok_or(Busy))
    }

    /// Acquires the lock, runs `body`, and releases the lock.
    ///
    /// If the lease is lost, `body` is cancelled at its current await point. If `body` has already
    /// finished, its result is discarded.
    ///
    /// # Errors
    /// [`Lost`](ErrorKind::Lost) if the lease was lost, or the errors of
    /// [`acquire`](Self::acquire).
    pub async fn with_lock<T>(self, body: impl AsyncFnOnce(&Lease) -> T) -> Result<T> {
        let lease = self.acquire().await?;
        let result = lease.while_held(lease.scope(body(&lease))).await;
        match result {
            Ok(value) => match lease.release().await {
                // The lease was lost while `body` ran, and only the release found out.
                ReleaseStatus::Lost(reason) => Err(Error::lost(lease.name(), reason)),
                _ => Ok(value),
            },
            Err(reason) => Err(Error::lost(lease.name(), reason)),
        }
    }

    /// Acquires the lock, blocking the current thread. It needs no async runtime.
    ///
    /// Do not call it from an async task, because the task that holds the lock may need the blocked
    /// thread to release it.
    ///
    /// # Errors
    /// The errors of [`acquire`](Self::acquire).
    #[cfg(feature = "native")]
    pub fn acquire_blocking(self) -> Result<Lease> {
        crate::block_on(self.acquire())
    }

    /// Checks that the store can identify every holder by its fencing token, as an election
    /// requires. That rules out reentrant leases, which share a token, and local hand-offs and
    /// degraded leases, which the store does not see.
    pub(crate) fn validate_for_election(&mut self, name: &Name) -> Result<()> {
        if self.options.owner.is_some() {
            let message = format!("election {name} does not support the owner option");
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        if self.options.on_unavailable == OnUnavailable::Local {
            return Err(local_unsupported(name, "is not supported for elections"));
        }
        if self.options.fair {
            Ok(())
        } else {
            Err(crate::acquire::unsupported(name, "is not supported for elections"))
        }
    }

    /// Changes the capacity of the semaphore with this name.
    pub(crate) async fn resize(&self, from: u32, to: u32) -> Result<u64> {
        let name = self.name.clone().map_err(Error::invalid_input)?;
        if let Some(precondition) = &self.precondition {
            precondition.check().await?;
        }
        self.client.kv_client()?.resize(&name, from, to).await
    }

    /// Returns the client's clock and executor.
    pub(crate) fn env(&self) -> Result<Env> {
        Ok(self.client.attempt()?.runtime.env.clone())
    }

    /// Returns the deadline of a wait that starts now.
    pub(crate) fn wait_deadline(&self, env: &Env) -> BootTime {
        self.options.wait.until(env)
    }

    /// Shortens a finite wait to the time that remains until `until`.
    pub(crate) fn with_remaining_wait(mut self, until: BootTime, env: &Env) -> Self {
        if let WaitTimeout::After(_) = self.options.wait {
            self.options_mut().wait = WaitTimeout::After(until.since(env.now()));
        }
        self
    }

    fn begin(mut self) -> Result<(Attempt, LockSpec, Option<UsageGuard>)> {
        if self.options.wait == WaitTimeout::After(Duration::ZERO) {
            self.options_mut().wait = WaitTimeout::NoWait;
        }
        let attempt = self.client.attempt()?;
        let usage = self.usage.as_ref().and_then(|it| it.new_waiter(&attempt.runtime.env));
        Ok((attempt, self.into_spec()?, usage))
    }

    /// Validates the lock as part of a multi-lock or a batch of `client`.
    pub(crate) fn into_spec_for(self, client: &Client) -> Result<LockSpec> {
        if !self.client.is(client) {
            let name = self.name.map_err(Error::invalid_input)?;
            return Err(Error::invalid_input(format!("lock {name} belongs to another client")));
        }
        let spec = self.into_spec()?;
        if spec.options.on_unavailable == OnUnavailable::Local {
            return Err(local_unsupported(
                &spec.name,
                "is not supported in a multi-lock or a batch",
            ));
        }
        Ok(spec)
    }

    fn into_spec(self) -> Result<LockSpec> {
        self.options.validate()?;
        let name = self.name.map_err(Error::invalid_input)?;
        if !self.options.min_hold.is_zero() {
            let capabilities = self.client.capabilities()?;
            if !capabilities.transfer {
                return Err(capabilities.unsupported("min_hold", &name));
            }
            capabilities.ensure_within_max_ttl("min_hold", self.options.min_hold, &name)?;
            if !self.options.fair {
                return Err(crate::acquire::unsupported(&name, "cannot be combined with min_hold"));
            }
        }
        if self.options.on_unavailable == OnUnavailable::Local
            && (self.mode != LockMode::Exclusive || !self.options.fair)
        {
            return Err(local_unsupported(&name, "requires an exclusive lock with fair=true"));
        }
        let trace = self.tracer.as_ref().or(self.client.tracer()).and_then(Trace::current);
        let Self { mode, options, precondition, is_standby, .. } = self;
        Ok(LockSpec { name, mode, options, trace, precondition, is_standby, call: None })
    }
}

impl IntoFuture for Lock {
    type Output = Result<Lease>;
    type IntoFuture = BoxFuture<'static, Result<Lease>>;
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.acquire())
    }
}
