//! Multiple locks that are acquired, held and released together.

use std::ops::Deref;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use crate::lease::{Scope, release_together};
use crate::options::WaitTimeout;
use crate::runtime::run_unless;
use crate::watchdog::Dispatch;
use crate::{
    Busy, Client, Error, ErrorKind, Lease, Lock, LostReason, OnUnavailable, ReleaseStatus, Result,
};

/// A group of locks that are acquired together or not at all, created by [`Client::multi_lock`].
///
/// Free locks are acquired in one atomic operation if the store supports it. Busy locks are waited
/// for in name order, so two multi-locks cannot deadlock, however their lists overlap. While
/// waiting for one lock, the caller holds those that sort before it. If one of those is lost in the
/// meantime, all are released and acquired again.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let both = client.multi_lock([client.lock("account:1"), client.lock("account:2")]);
/// let leases = both.acquire().await?;
/// assert!(leases.is_held() && leases[1].name().as_str() == "account:2");
/// leases.release().await;
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "locks do nothing until they are acquired"]
pub struct MultiLock {
    client: Client,
    locks: Vec<Lock>,
    wait: WaitTimeout,
}

impl MultiLock {
    /// The maximum number of locks. It bounds the atomic operation, which blocks the store's other
    /// clients while it runs.
    pub const MAX_LOCKS: usize = 1000;

    pub(crate) fn new(client: Client, locks: Vec<Lock>) -> Self {
        let limit = |wait: &WaitTimeout| match *wait {
            WaitTimeout::NoWait => Duration::ZERO,
            WaitTimeout::After(limit) => limit,
            WaitTimeout::Unbounded => Duration::MAX,
        };
        let shortest = locks.iter().map(|lock| lock.options().wait).min_by_key(limit);
        Self { client, locks, wait: shortest.unwrap_or(WaitTimeout::Unbounded) }
    }

    /// Sets how long to wait for all locks in total. Default: the shortest `wait` of the locks.
    pub fn wait(mut self, limit: Duration) -> Self {
        self.wait = if limit.is_zero() { WaitTimeout::NoWait } else { WaitTimeout::After(limit) };
        self
    }

    /// Acquires all locks. Dropping the future releases anything that it obtained.
    ///
    /// # Errors
    /// [`Timeout`](ErrorKind::Timeout) if the wait expires.
    /// [`InvalidInput`](ErrorKind::InvalidInput) for an invalid name or option, a duplicate name,
    /// more than [`MAX_LOCKS`](Self::MAX_LOCKS) locks, or a lock of another client.
    /// [`Unsupported`](ErrorKind::Unsupported) if a lock is not [`fair`](crate::LockOptions::fair).
    /// Any store error. No lock is held after an error.
    pub async fn acquire(self) -> Result<MultiLease> {
        match self.acquire_all().await? {
            Some(leases) => Ok(leases),
            None => {
                Err(Error::new(ErrorKind::Timeout, "one of the locks is held by another holder"))
            }
        }
    }

    /// Acquires all locks without waiting. The inner result is [`Busy`] if any is busy, and nothing is then held.
    ///
    /// # Errors
    /// The errors of [`acquire`](Self::acquire), except for `Timeout`.
    pub async fn try_acquire(mut self) -> Result<Result<MultiLease, Busy>> {
        self.wait = WaitTimeout::NoWait;
        Ok(self.acquire_all().await?.ok_or(Busy))
    }

    /// Tries to acquire each lock independently, without waiting.
    ///
    /// Returns one result per lock, in list order: the lease, `None` if the lock is busy, or an
    /// error. The locks share one request, except that a lock with an [`owner`](Lock::owner) may
    /// be re-entered, and so is tried separately.
    /// Collect the leases into a [`MultiLease`] to release them in one request too.
    ///
    /// # Errors
    /// The errors of [`acquire`](Self::acquire) that affect the whole batch.
    pub async fn try_acquire_each(self) -> Result<Vec<Result<Option<Lease>>>> {
        let client = self.client.clone();
        let (specs, _) = self.into_specs()?;
        let attempt = client.attempt()?;
        specs.iter().try_for_each(|spec| attempt.admit(spec.options.owner))?;
        attempt.try_acquire_each(specs).await
    }

    /// Acquires all locks, runs `body`, and releases them.
    ///
    /// If a lease is lost, `body` is cancelled at its current await point. If `body` has already
    /// finished, its result is discarded.
    ///
    /// # Errors
    /// [`Lost`](ErrorKind::Lost) if a lease was lost, or the errors of [`acquire`](Self::acquire).
    pub async fn with_lock<T>(self, body: impl AsyncFnOnce(&MultiLease) -> T) -> Result<T> {
        let leases = self.acquire().await?;
        leases.iter().for_each(Lease::set_scoped);
        let work = Scope::current().with(leases.iter()).run(body(&leases));
        let result = run_unless(leases.lost(), work).await;
        match result {
            Ok(value) => {
                for (lease, status) in leases.iter().zip(leases.release().await) {
                    // The lease was lost while `body` ran, and only the release found out.
                    if let ReleaseStatus::Lost(reason) = status {
                        return Err(Error::lost(lease.name(), reason));
                    }
                }
                Ok(value)
            }
            Err((index, reason)) => Err(Error::lost(leases[index].name(), reason)),
        }
    }

    /// Acquires all locks, blocking the current thread. Do not call it from an async task; see
    /// [`Lock::acquire_blocking`].
    ///
    /// # Errors
    /// The errors of [`acquire`](Self::acquire).
    #[cfg(feature = "native")]
    pub fn acquire_blocking(self) -> Result<MultiLease> {
        crate::block_on(self.acquire())
    }

    async fn acquire_all(self) -> Result<Option<MultiLease>> {
        let client = self.client.clone();
        let wait = self.wait;
        let (specs, order) = self.into_specs()?;
        let leases = client.attempt()?.acquire_all(specs, &order, wait).await?;
        Ok(leases.map(MultiLease))
    }

    /// Validates the locks, and returns them together with their indices in name order.
    fn into_specs(self) -> Result<(Vec<crate::acquire::LockSpec>, Vec<usize>)> {
        let count = self.locks.len();
        let max = Self::MAX_LOCKS;
        if count > max {
            return Err(Error::invalid_input(format!(
                "cannot acquire {count} locks at once: at most {max} are allowed"
            )));
        }
        let client = &self.client;
        let locks = self.locks.into_iter().map(|lock| lock.into_spec_for(client));
        let mut specs = locks.collect::<Result<Vec<_>>>()?;
        // The call may be waiting for any of the locks when an outage begins.
        if specs.iter().any(|spec| spec.options.on_unavailable == OnUnavailable::Fail) {
            for spec in &mut specs {
                Arc::make_mut(&mut spec.options).on_unavailable = OnUnavailable::Fail;
            }
        }
        let name = |index: &usize| &specs[*index].name;
        let mut order: Vec<usize> = (0..specs.len()).collect();
        order.sort_unstable_by(|a, b| name(a).cmp(name(b)));
        match order.windows(2).find(|pair| name(&pair[0]) == name(&pair[1])) {
            Some(pair) => {
                Err(Error::invalid_input(format!("lock {} is in the list twice", name(&pair[0]))))
            }
            None => Ok((specs, order)),
        }
    }
}

/// The leases of a [`MultiLock`], in list order. Dropping it releases them in the background.
///
/// It dereferences to a slice of [`Lease`]s. [`MultiLock`] has an example.
#[derive(Debug)]
#[must_use = "the locks are released immediately if the leases are dropped"]
pub struct MultiLease(Vec<Lease>);

impl MultiLease {
    /// Returns whether all leases are held; see [`Lease::is_held`].
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.0.iter().all(Lease::is_held)
    }

    /// Returns the shortest remaining time of the leases, or [`Duration::MAX`] if there are none.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.0.iter().map(Lease::remaining).min().unwrap_or(Duration::MAX)
    }

    /// Checks that every lease is held and has at least `min_remaining` left.
    ///
    /// # Errors
    /// The error of [`Lease::check`] for the first lease that fails the check.
    pub fn check(&self, min_remaining: Duration) -> Result<()> {
        self.0.iter().try_for_each(|lease| lease.check(min_remaining))
    }

    /// Returns the reason of the first lost lease in the list, if there is one.
    #[must_use]
    pub fn lost_reason(&self) -> Option<LostReason> {
        self.0.iter().find_map(Lease::lost_reason)
    }

    /// Waits until any lease is lost, and returns its index and the reason. Work that needs all
    /// locks must then stop. Never completes if all leases are released.
    pub async fn lost(&self) -> (usize, LostReason) {
        let mut all: Vec<_> = self.0.iter().map(|lease| Box::pin(lease.lost())).collect();
        std::future::poll_fn(move |context| {
            let lost = all.iter_mut().enumerate().find_map(|(index, lost)| {
                match lost.as_mut().poll(context) {
                    Poll::Ready(reason) => Some((index, reason)),
                    Poll::Pending => None,
                }
            });
            lost.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Calls `listener` once, when the first loss occurs. See [`Lease::on_lost`].
    pub fn on_lost(&self, listener: impl FnOnce(LostReason) + Send + 'static) {
        self.add_listener(Dispatch::UserCode, listener);
    }

    /// See [`Lease::on_lost_inline`].
    #[doc(hidden)]
    pub fn on_lost_inline(&self, listener: impl FnOnce(LostReason) + Send + 'static) {
        self.add_listener(Dispatch::Inline, listener);
    }

    fn add_listener(&self, dispatch: Dispatch, listener: impl FnOnce(LostReason) + Send + 'static) {
        let listener = Arc::new(Mutex::new(Some(listener)));
        for lease in &self.0 {
            let listener = Arc::clone(&listener);
            lease.add_listener(dispatch, move |reason| {
                let taken = listener.lock().unwrap_or_else(PoisonError::into_inner).take();
                if let Some(listener) = taken {
                    listener(reason);
                }
            });
        }
    }

    /// Calls [`Lease::extend`] on each lease in turn.
    ///
    /// # Errors
    /// The first error of [`Lease::extend`]. The leases before the failed one remain extended.
    pub async fn extend(&self, ttl: Duration) -> Result<()> {
        for lease in &self.0 {
            lease.extend(ttl).await?;
        }
        Ok(())
    }

    /// Calls [`Lease::touch`] on each lease.
    pub fn touch(&self) {
        self.0.iter().for_each(Lease::touch);
    }

    /// Releases all leases in one batch, and returns the status of each. It waits no longer than
    /// [`Lease::release`].
    pub async fn release(&self) -> Vec<ReleaseStatus> {
        release_together(&self.0).await
    }

    /// Returns the individual leases.
    #[must_use]
    pub fn into_vec(self) -> Vec<Lease> {
        self.0
    }
}

impl From<Lease> for MultiLease {
    fn from(lease: Lease) -> Self {
        Self(vec![lease])
    }
}

impl FromIterator<Lease> for MultiLease {
    /// Groups leases that were acquired separately, so that they are released together.
    fn from_iter<I: IntoIterator<Item = Lease>>(leases: I) -> Self {
        Self(leases.into_iter().collect())
    }
}

impl Deref for MultiLease {
    type Target = [Lease];
    fn deref(&self) -> &[Lease] {
        &self.0
    }
}
