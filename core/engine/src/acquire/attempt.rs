//! One call to acquire a lock, as far as the client decides it: closing, cohorts and reentrancy.
//!
//! Futures that a free lock does not need are boxed, which keeps the others small.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::Precondition;
use super::backlog::Backlogs;
use super::cohort::{self, Cohorts};
use super::deadlock::DeadlockCounters;
use super::timeout::MAX_CONCURRENT_LOOKUPS;
use crate::lease::{ClientContext, EnterResult, Scope};
use crate::observability::{Call, DeadlockStats, Trace};
use crate::options::{LockOptions, WaitTimeout};
use crate::runtime::run_unless;
use crate::store::LockMode;
use crate::sys::{BootTime, BoxFuture};
use crate::watchdog::LeaseState;
use crate::{Error, ErrorKind, Lease, Name, OnUnavailable, Owner, Result};

/// A validated description of the lock to acquire.
#[derive(Clone)]
pub(crate) struct LockSpec {
    pub(crate) name: Name,
    pub(crate) mode: LockMode,
    pub(crate) options: Arc<LockOptions>,
    pub(crate) trace: Option<Trace>,
    pub(crate) precondition: Option<Arc<dyn Precondition>>,
    /// Whether the caller is meant to wait for long, so that doing so is not worth a warning.
    pub(crate) is_standby: bool,
    /// Present once the call has begun.
    pub(crate) call: Option<Arc<Call>>,
}

/// The state that the attempts of one client share.
pub(crate) struct Acquirer {
    pub(crate) context: Arc<ClientContext>,
    pub(super) backlogs: Backlogs,
    pub(super) cohorts: Arc<Cohorts>,
    pub(super) deadlocks: DeadlockCounters,
    /// Permits to look up the holder for a timeout error or a span.
    pub(super) lookups: Semaphore,
    /// Grants degraded leases. Created for the first one.
    pub(super) local: OnceLock<Arc<Self>>,
}

impl Acquirer {
    pub(crate) fn new(context: Arc<ClientContext>, deadlock_search_depth: u32) -> Self {
        let deadlocks = DeadlockCounters::new(deadlock_search_depth);
        Self {
            context,
            backlogs: Backlogs::default(),
            cohorts: Arc::default(),
            deadlocks,
            lookups: Semaphore::new(MAX_CONCURRENT_LOOKUPS),
            local: OnceLock::new(),
        }
    }

    pub(crate) fn deadlock_stats(&self) -> DeadlockStats {
        self.deadlocks.snapshot()
    }
}

/// One call to acquire. A shutdown after its creation cancels it.
#[derive(Clone)]
pub(crate) struct Attempt {
    pub(super) acquirer: Arc<Acquirer>,
    pub(super) shutdown: CancellationToken,
    scope: Scope,
}

impl Deref for Attempt {
    type Target = Arc<ClientContext>;

    fn deref(&self) -> &Self::Target {
        &self.acquirer.context
    }
}

impl Attempt {
    pub(crate) fn new(acquirer: Arc<Acquirer>) -> Self {
        let shutdown = acquirer.context.attempts.shutdown.token();
        Self { acquirer, shutdown, scope: Scope::current() }
    }

    /// Returns an error if the client is closing and takes this call for new work.
    pub(crate) fn admit(&self, owner: Option<Owner>) -> Result<()> {
        self.acquirer.context.admit(&self.scope, owner)
    }

    /// Returns an error if the caller is a recipe's callback that holds lock `name`.
    pub(super) fn reject_own_lock(&self, name: &Name) -> Result<()> {
        self.scope.reject_own_lock(self, name)
    }

    /// Acquires the lock. Returns `None` if it is busy and the request does not wait.
    pub(super) async fn acquire(&self, spec: &LockSpec) -> Result<Option<Lease>> {
        self.reject_own_lock(&spec.name)?;
        let env = &self.runtime.env;
        let deadline = spec.options.wait.until(env);
        if spec.options.on_unavailable == OnUnavailable::Wait || !self.breaker.is_open() {
            self.await_cleanup(&spec.name, deadline).await;
        }
        let acquire = async {
            if !spec.options.fair {
                return Box::pin(cohort::acquire(self, spec, deadline)).await;
            }
            let state = match spec.options.owner.filter(|_| spec.mode == LockMode::Exclusive) {
                Some(owner) => Box::pin(self.acquire_reentrant(spec, owner, deadline)).await?,
                None => self.request_with_outage_policy(spec, deadline, 1).await?,
            };
            Ok(state.map(|state| Lease::new(state, self)))
        };
        let acquire = self.while_admitted(spec.options.owner, acquire);
        let Err(result) = run_unless(acquire, self.watch_wait(spec)).await;
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Timeout) {
            return Err(Box::pin(self.timeout_error(&spec.name, spec.options.wait)).await);
        }
        result
    }

    /// `work` is type-erased, so that checking a caller's future for `Send` stays within the
    /// compiler's recursion limit.
    pub(super) async fn until_shutdown<T>(&self, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        run_unless(self.shutdown.cancelled(), work).await.unwrap_or_else(|()| Err(Error::closed()))
    }

    /// Like [`until_shutdown`](Self::until_shutdown), but also fails as soon as the call is no longer
    /// [admitted](Self::admit).
    pub(super) fn while_admitted<T>(
        &self,
        owner: Option<Owner>,
        work: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T>> {
        let stopped = run_unless(self.shutdown.cancelled(), self.rejected(&self.scope, owner));
        let to_error =
            |stopped: Result<Error, ()>| Err(stopped.unwrap_or_else(|()| Error::closed()));
        run_unless(stopped, work).map(move |result| result.unwrap_or_else(to_error))
    }

    /// Enters the lease that `owner` holds already, or acquires one that its later calls can enter.
    async fn acquire_reentrant(
        &self,
        spec: &LockSpec,
        owner: Owner,
        deadline: BootTime,
    ) -> Result<Option<Arc<LeaseState>>> {
        let LockSpec { name, options, .. } = spec;
        let env = &self.runtime.env;
        let waits = options.wait != WaitTimeout::NoWait;
        let until = if waits { deadline } else { env.now() };
        let accepts_degraded = options.on_unavailable == OnUnavailable::Local;
        let guard = match self.reentrancy.enter(env, name, owner, accepts_degraded, until).await {
            EnterResult::Again(state) => return Ok(Some(state)),
            EnterResult::First(guard) => guard,
            EnterResult::TimedOut if waits => return Err(self.wait_expired(name)),
            EnterResult::TimedOut => return Ok(None),
        };
        let state = self.request_with_outage_policy(spec, deadline, 1).await?;
        Ok(state.inspect(|state| guard.granted(state)))
    }
}
