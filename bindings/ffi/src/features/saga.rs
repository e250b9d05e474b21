//! Sagas.
//!
//! `OpenSaga` returns the definition's handle. `StartSaga`, `ResumeSaga`, `RetrySaga` and
//! `NextRecoveredSaga` return the lease of a run, which a wrapper drives in one way:
//!
//! ```text
//! try:
//!     while task := run.NextSagaTask:
//!         run the function that task.DescribeSagaTask names, as `outcome.rs` describes
//!         ignore its error: the next request fails if the run cannot continue
//!     return run.GetSagaOutcome
//! finally: run.release()
//! ```

use futures_util::future::BoxFuture;
use leasehold::recipes::{Saga, SagaRecovery, SagaRetry, SagaRun, SagaTask};
use leasehold::{Client, ReleaseStatus, Result};
use macro_rules_attribute::apply;
use tokio::sync::OnceCell;

use crate::lease::{Acquired, Selection};
use crate::message::{Acquisition, Request, Spec, Visitor, input, record};
use crate::payload::Bytes;
use crate::values::unknown_variant;
use crate::values::{DurationText, optional};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenSaga>();
    visitor.acquisition::<StartSaga>();
    visitor.acquisition::<ResumeSaga>();
    visitor.acquisition::<RetrySaga>();
    visitor.request::<GetSagaStatus>();
    visitor.request::<ListSagas>();
    visitor.spec::<OpenSagaRecovery>();
    visitor.acquisition::<NextRecoveredSaga>();
    visitor.acquisition::<NextSagaTask>();
    visitor.request::<GetSagaOutcome>();
    visitor.request::<DescribeSagaTask>();
}

/// The state of a saga.
#[apply(record)]
enum SagaState {
    /// Actions remain to be run.
    Running,
    /// An action has failed, and compensations remain to be run.
    Compensating,
    /// Every action has succeeded.
    Completed,
    /// An action has failed, and every step that had started was compensated.
    Compensated,
    /// A compensation has failed. The saga stays in this state until it is retried.
    Failed,
}

/// The result of a step whose action succeeded.
#[apply(record)]
struct SagaStepResult {
    /// The step's name.
    step: String,
    /// What its action returned, unless that was nothing.
    value: Option<Bytes>,
}

/// A snapshot of one saga.
#[apply(record)]
struct SagaStatus {
    /// The id with which it was started.
    id: String,
    /// Its state.
    state: SagaState,
    /// The step that is due, or whose compensation failed. Absent if it is completed or compensated.
    step: Option<String>,
    /// The number of attempts of that action or compensation so far.
    attempts: u32,
    /// The input with which it was started, if it has one.
    input: Option<Bytes>,
    /// The results of the actions that succeeded, in order.
    results: Vec<SagaStepResult>,
    /// The step whose action failed, which caused the compensation.
    failed_step: Option<String>,
    /// The error of that action's last attempt.
    cause: Option<String>,
    /// The error of the last failed attempt of `step`.
    last_error: Option<String>,
}

impl From<leasehold::recipes::SagaStatus> for SagaStatus {
    fn from(status: leasehold::recipes::SagaStatus) -> Self {
        let result =
            |(step, value): (_, Option<_>)| SagaStepResult { step, value: value.map(Bytes) };
        Self {
            id: status.id,
            state: match status.state {
                leasehold::recipes::SagaState::Running => SagaState::Running,
                leasehold::recipes::SagaState::Compensating => SagaState::Compensating,
                leasehold::recipes::SagaState::Completed => SagaState::Completed,
                leasehold::recipes::SagaState::Compensated => SagaState::Compensated,
                leasehold::recipes::SagaState::Failed => SagaState::Failed,
                other => unknown_variant(other),
            },
            step: status.step,
            attempts: status.attempts,
            input: status.input.map(Bytes),
            results: status.results.into_iter().map(result).collect(),
            failed_step: status.failed_step,
            cause: status.cause,
            last_error: status.last_error,
        }
    }
}

/// A retry policy. By default, an action has 3 attempts and a compensation 10, with delays that
/// double from 100 ms to 10 s.
#[apply(input)]
struct SagaRetrySpec {
    max_attempts: Option<u32>,
    initial_delay: Option<DurationText>,
    max_delay: Option<DurationText>,
}

fn retry(spec: Option<SagaRetrySpec>, base: SagaRetry) -> Result<SagaRetry> {
    let Some(spec) = spec else { return Ok(base) };
    let initial_delay = optional("initial_delay", spec.initial_delay.as_ref())?;
    let mut retry = base;
    retry.max_attempts = spec.max_attempts.unwrap_or(base.max_attempts);
    retry.initial_delay = initial_delay.unwrap_or(base.initial_delay);
    retry.max_delay = optional("max_delay", spec.max_delay.as_ref())?.unwrap_or(base.max_delay);
    Ok(retry)
}

/// One step of a saga. Its locks are given in `StartSaga`, because they can depend on the input.
#[apply(input)]
struct SagaStepSpec {
    name: String,
    /// Whether the user supplied a compensation.
    has_compensation: bool,
    /// Releases the step's locks after its action, instead of at the end of the saga.
    release_early: Option<bool>,
    /// The time limit of one attempt. Default 60 s.
    timeout: Option<DurationText>,
    /// How long an attempt waits for its locks. Default 60 s.
    lock_wait: Option<DurationText>,
    retry: Option<SagaRetrySpec>,
    compensation_retry: Option<SagaRetrySpec>,
}

impl SagaStepSpec {
    fn resolve(self) -> Result<leasehold::recipes::SagaStep> {
        let mut step = leasehold::recipes::SagaStep::new(self.name)
            .retry(retry(self.retry, SagaRetry::ACTION)?)
            .compensation_retry(retry(self.compensation_retry, SagaRetry::COMPENSATION)?);
        if !self.has_compensation {
            step = step.without_compensation();
        }
        if self.release_early == Some(true) {
            step = step.release_early();
        }
        if let Some(timeout) = self.timeout {
            step = step.timeout(timeout.parse("timeout")?);
        }
        if let Some(limit) = self.lock_wait {
            step = step.lock_wait(limit.parse("lock_wait")?);
        }
        Ok(step)
    }
}

/// Opens the definition of a saga on a client. Inspecting sagas requires no steps.
#[apply(input)]
struct OpenSaga {
    name: String,
    steps: Vec<SagaStepSpec>,
    /// The ttl of all leases. Default: the client's.
    ttl: Option<DurationText>,
    /// How long a completed or compensated saga is kept. Default 24 hours.
    retention: Option<DurationText>,
}

impl Spec for OpenSaga {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let steps: Result<Vec<_>> = self.steps.into_iter().map(SagaStepSpec::resolve).collect();
        let mut saga = parent.get::<Client>()?.saga(self.name, steps?);
        if let Some(ttl) = self.ttl {
            saga = saga.ttl(ttl.parse("ttl")?);
        }
        if let Some(retention) = self.retention {
            saga = saga.retention(retention.parse("retention")?);
        }
        Ok(parent.with(saga))
    }
}

impl Acquired for SagaRun {
    fn selection(&self) -> Selection<'_> {
        Selection::One(self.lease())
    }

    fn release(&self) -> BoxFuture<'_, ReleaseStatus> {
        Box::pin(SagaRun::release(self))
    }
}

impl Acquired for SagaTask {
    fn selection(&self) -> Selection<'_> {
        Selection::All(self.leases())
    }
}

fn run_of(handle: &Handle) -> Result<&SagaRun> {
    handle.get::<LeaseHandle>()?.downcast("the lease of a saga")
}

fn task_of(handle: &Handle) -> Result<&SagaTask> {
    handle.get::<LeaseHandle>()?.downcast("the lease of a saga task")
}

/// The locks that one step requires.
#[apply(input)]
struct SagaStepLocks {
    step: String,
    names: Vec<String>,
}

/// Starts a saga through its definition, and always returns the lease of its run. If the id exists,
/// it waits until no other process runs that saga, and continues it.
#[apply(input)]
struct StartSaga {
    id: String,
    input: Option<Bytes>,
    locks: Vec<SagaStepLocks>,
}

impl Acquisition for StartSaga {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let mut saga = handle.get::<Saga>()?.clone();
        for SagaStepLocks { step, names } in self.locks {
            saga = saga.with_locks(&step, names)?;
        }
        let input = self.input.as_ref().map(|bytes| &bytes.0[..]);
        Ok(Some(LeaseHandle::new(saga.start(&self.id, input).await?)))
    }
}

/// Takes over a saga through its definition. Returns the lease of its run, or no lease if another
/// process runs it.
#[apply(input)]
struct ResumeSaga {
    id: String,
}

impl Acquisition for ResumeSaga {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        Ok(handle.get::<Saga>()?.resume(&self.id).await?.map(LeaseHandle::new))
    }
}

/// Continues a failed saga through its definition, and always returns the lease of its run.
#[apply(input)]
struct RetrySaga {
    id: String,
}

impl Acquisition for RetrySaga {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        Ok(Some(LeaseHandle::new(handle.get::<Saga>()?.retry(&self.id).await?)))
    }
}

/// Returns the status of a saga of a definition, if it exists.
#[apply(input)]
struct GetSagaStatus {
    id: String,
}

impl Request for GetSagaStatus {
    type Response = Option<SagaStatus>;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<Option<SagaStatus>> {
        Ok(handle.get::<Saga>()?.status(&self.id).await?.map(SagaStatus::from))
    }
}

/// Returns all sagas of a definition, sorted by id.
#[apply(input)]
struct ListSagas {}

impl Request for ListSagas {
    type Response = Vec<SagaStatus>;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<Vec<SagaStatus>> {
        Ok(handle.get::<Saga>()?.list().await?.into_iter().map(SagaStatus::from).collect())
    }
}

/// Opens one pass over the unfinished sagas of a definition.
#[apply(input)]
struct OpenSagaRecovery {}

impl Spec for OpenSagaRecovery {
    fn open(self, parent: &Handle) -> Result<Handle> {
        Ok(parent.with(OnceCell::<SagaRecovery>::new()))
    }
}

/// Takes over the next saga of a recovery. Returns the lease of its run, or no lease after the last.
#[apply(input)]
struct NextRecoveredSaga {}

impl Acquisition for NextRecoveredSaga {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let saga = handle.get::<Saga>()?;
        let recovery = handle.get::<OnceCell<SagaRecovery>>()?.get_or_try_init(|| saga.recovery());
        Ok(recovery.await?.next().await?.map(LeaseHandle::new))
    }
}

/// Returns a run's next task as a multi-lock lease, or no lease once the saga has finished. The
/// previous task's function must have ended, and its lease must have been released. The last parts of the lease are the context's `locks`.
///
/// The lease is lost at the step's timeout, and with any lock that the task needs. That is not an
/// error: release it and request the next task, which fails if the run cannot continue.
#[apply(input)]
struct NextSagaTask {}

impl Acquisition for NextSagaTask {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        Ok(run_of(&handle)?.next().await?.map(LeaseHandle::new))
    }
}

/// Returns the status of a run that has no more tasks, without contacting the store. It is absent only
/// if a recovery has skipped the saga.
#[apply(input)]
struct GetSagaOutcome {}

impl Request for GetSagaOutcome {
    type Response = Option<SagaStatus>;

    async fn run(self, handle: Handle) -> Result<Option<SagaStatus>> {
        let status = run_of(&handle)?.status();
        Ok((!status.state.is_unfinished()).then(|| status.into()))
    }
}

/// A lock that a saga holds.
#[apply(record)]
struct SagaLock {
    /// The lock's name.
    name: String,
    /// The fencing token of its lease, unless the store issues none.
    fencing_token: Option<u64>,
}

/// One attempt of a step's action or compensation.
#[apply(record)]
struct SagaContext {
    /// The id with which the saga was started.
    saga_id: String,
    /// The step's name.
    step: String,
    /// Whether this is an attempt of the compensation instead of the action.
    is_compensation: bool,
    /// The number of this attempt, from 1.
    attempt: u32,
    /// The same for all attempts of this action or compensation, and different for every other.
    idempotency_key: String,
    /// The idempotency key of the step's action, with which a compensation can find its effects.
    action_key: String,
    /// Greater than the tokens of all earlier attempts in this saga, unless the store issues none.
    fencing_token: Option<u64>,
    /// The saga's input, if it has one.
    input: Option<Bytes>,
    /// The results of the actions that succeeded, in order. The step that failed has none, but is
    /// compensated too.
    results: Vec<SagaStepResult>,
    /// The locks that are held for this step and the earlier ones.
    locks: Vec<SagaLock>,
}

/// Describes a task, without contacting the store.
#[apply(input)]
struct DescribeSagaTask {}

impl Request for DescribeSagaTask {
    type Response = SagaContext;

    async fn run(self, handle: Handle) -> Result<SagaContext> {
        let task = task_of(&handle)?;
        let copy = |value: &[u8]| Bytes(value.to_vec());
        let result = |(step, value): (&str, Option<&[u8]>)| SagaStepResult {
            step: step.to_owned(),
            value: value.map(copy),
        };
        let lock = |lease: &leasehold::Lease| SagaLock {
            name: lease.name().as_str().to_owned(),
            fencing_token: lease.fencing_token().ok(),
        };
        Ok(SagaContext {
            saga_id: task.saga_id().to_owned(),
            step: task.step().to_owned(),
            is_compensation: task.is_compensation(),
            attempt: task.attempt(),
            idempotency_key: task.idempotency_key(),
            action_key: task.action_key(),
            fencing_token: task.fencing_token().ok(),
            input: task.input().map(copy),
            results: task.results().map(result).collect(),
            locks: task.locks().iter().map(lock).collect(),
        })
    }
}
