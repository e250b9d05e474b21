//! Sagas (Garcia-Molina and Salem, SIGMOD 1987): steps that either all succeed, or are compensated
//! in reverse order.
//!
//! Each saga has a lock, whose holder runs it, and a KV record of its progress. An attempt is
//! recorded before it begins, and its outcome before the next one begins. A process that resumes the
//! saga therefore knows every step that may have taken effect.

mod active;
mod info;
mod journal;
mod progress;
mod recovery;
mod run;
mod step;
mod task;

use std::time::Duration;

use active::Active;
pub use info::SagaInfo;
use journal::Journal;
use progress::{MAX_HEADER, Progress};
pub use progress::{SagaState, SagaStatus};
pub use recovery::SagaRecovery;
pub use run::SagaRun;
pub use step::{SagaRetry, SagaStep};
pub use task::{SagaFailure, SagaTask};

use serde_json::Value;

use super::record;
use crate::name::quote_truncated;
use crate::options::{MAX_WAIT, validate_ttl};
use crate::{Client, Error, Lease, Lock, LockOptions, MultiLock, Name, Result};

const DEFAULT_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// This is longer than a write is retried after a lost response.
const MIN_RETENTION: Duration = Duration::from_secs(60);
const MAX_STEPS: usize = 100;
/// The limit for a name and for an id, which together must fit into a lock name.
const MAX_NAME: usize = 256;
/// The namespace of the sagas' locks and records.
const SAGA_KIND: &str = "saga";
/// The namespace of the attempts' locks.
const ATTEMPT_KIND: &str = "saga-attempt";

/// The definition of a saga, with which sagas are started, resumed and inspected by their ids.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// use leasehold::recipes::{SagaFailure, SagaState, SagaStep};
/// let client = leasehold::connect("memory://")?;
/// let steps = [SagaStep::new("reserve").locks(["stock:7"]), SagaStep::new("charge")];
/// let run = client.saga("order", steps).start("42", Some(b"2 items")).await?;
/// let status = run.drive(async |task| match (task.step(), task.is_compensation()) {
///     ("charge", false) => Err(SagaFailure::permanent("card declined")),
///     _ => Ok(None),
/// }).await?;
/// assert_eq!(status.state, SagaState::Compensated);
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Saga {
    client: Client,
    name: String,
    steps: Vec<SagaStep>,
    ttl: Duration,
    retention: Duration,
}

impl Client {
    /// Creates the definition of a saga with 1 to 100 steps. `name` has 1 to 256 bytes and no `/`.
    /// The definition is validated on first use. Inspecting sagas requires no steps.
    pub fn saga(&self, name: impl Into<String>, steps: impl IntoIterator<Item = SagaStep>) -> Saga {
        Saga {
            client: self.clone(),
            name: name.into(),
            steps: steps.into_iter().collect(),
            ttl: self.defaults().ttl,
            retention: DEFAULT_RETENTION,
        }
    }
}

impl Saga {
    /// The maximum size of a saga's input and all its results together, in bytes.
    pub const MAX_DATA: usize = 32 << 10;

    /// Sets the ttl of all leases, after which the saga of a crashed process can be resumed. The
    /// default is the client's default ttl.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets how long a completed or compensated saga is kept, from 1 minute to 365 days. The default
    /// is 24 hours. Sagas in other states never expire.
    pub fn retention(mut self, retention: Duration) -> Self {
        self.retention = retention;
        self
    }

    /// Returns a copy in which `step` also requires the locks `names`. Use it for names that depend
    /// on the input. A saga's locks are stored when it starts, so resuming it does not need the copy.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if there is no such step.
    pub fn with_locks(
        &self,
        step: &str,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Self> {
        let mut saga = self.clone();
        let Some(found) = saga.steps.iter_mut().find(|it| it.name == step) else {
            return Err(self.invalid(&format!("there is no step {}", quote_truncated(step))));
        };
        found.locks.extend(names.into_iter().map(Into::into));
        Ok(saga)
    }

    /// Records a new saga, and returns its run. `id` has 1 to 256 bytes.
    ///
    /// It is idempotent: if the saga exists, this waits until no other process runs it, and continues
    /// it. The run of a finished saga has no tasks. The wait is the client's default wait. Inputs that
    /// are JSON are compared by value.
    ///
    /// # Errors
    /// * [`InvalidInput`](crate::ErrorKind::InvalidInput) if the definition or the id is invalid, the
    ///   input exceeds [`MAX_DATA`](Self::MAX_DATA), the names of the steps and their locks exceed
    ///   about 16 KiB, or the saga exists with another input or is unfinished with other steps.
    /// * [`Unsupported`](crate::ErrorKind::Unsupported) if the store has no KV support.
    /// * The errors of [`Lock::acquire`]. After a store error, the saga may exist.
    pub async fn start(&self, id: &str, input: Option<&[u8]>) -> Result<SagaRun> {
        let max = Self::MAX_DATA;
        let len = input.map_or(0, <[u8]>::len);
        if len > max {
            return Err(
                self.invalid(&format!("the input has {len} bytes: at most {max} are allowed"))
            );
        }
        let env = self.client.env()?;
        let new =
            Progress::new(env.attempt_id().to_hex(), env.timestamp().wall(), &self.steps, input);
        if new.encode()?.len() - len > MAX_HEADER {
            return Err(self.invalid("the names of the steps and their locks exceed 16 KiB"));
        }
        let lease = self.saga_lock(id)?.await?;
        let prepare = |stored: Option<Progress>| match stored {
            Some(stored) if !same_input(stored.input(), new.input()) => {
                Err(Error::invalid_input(format!(
                    "{} exists with another input: resume it, or use another id for a different saga",
                    self.describe(id)
                )))
            }
            stored => Ok(stored.unwrap_or_else(|| new.clone())),
        };
        SagaRun::new(Journal::claim(self, id, lease, prepare).await?)
    }

    /// Takes over an existing saga. Returns `None`, without waiting, if this or another
    /// process runs it, or if that process has crashed less than the [`ttl`](Self::ttl) ago.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the saga does not exist, or the errors of
    /// [`start`](Self::start).
    pub async fn resume(&self, id: &str) -> Result<Option<SagaRun>> {
        let lock = self.saga_lock(id)?;
        if Active::exists(&self.client.kv_client()?, &self.key(SAGA_KIND, id)?) {
            return Ok(None);
        }
        match lock.try_acquire().await? {
            Ok(lease) => self.take_over(id, lease, |stored| stored).await.map(Some),
            Err(crate::Busy) => Ok(None),
        }
    }

    /// Continues a [failed](SagaState::Failed) saga, with new attempts for the compensation that
    /// failed. A saga in another state continues unchanged. It waits like [`start`](Self::start).
    ///
    /// # Errors
    /// The errors of [`resume`](Self::resume).
    pub async fn retry(&self, id: &str) -> Result<SagaRun> {
        let retry = |stored: Progress| match stored.state {
            SagaState::Failed => stored.retry(),
            _ => stored,
        };
        self.take_over(id, self.saga_lock(id)?.await?, retry).await
    }

    /// Resumes and [drives](SagaRun::drive) each [unfinished](Self::unfinished) saga that no process
    /// is running, one after another, and returns the statuses of those that it has finished. Call it
    /// periodically. A saga that cannot be continued is logged and skipped.
    ///
    /// # Errors
    /// The errors of [`recovery`](Self::recovery) and [`SagaRecovery::next`].
    pub async fn recover(
        &self,
        mut handler: impl AsyncFnMut(&SagaTask) -> Result<Option<Vec<u8>>, SagaFailure>,
    ) -> Result<Vec<SagaStatus>> {
        let recovery = self.recovery().await?;
        let mut statuses = Vec::new();
        while let Some(run) = recovery.next().await? {
            statuses.push(run.drive_borrowed(&mut handler).await?);
        }
        statuses.retain(|status| !status.state.is_unfinished());
        Ok(statuses)
    }

    /// Begins a recovery whose runs the caller drives itself.
    ///
    /// # Errors
    /// The errors of [`unfinished`](Self::unfinished).
    pub async fn recovery(&self) -> Result<SagaRecovery> {
        Ok(SagaRecovery::new(self.clone(), self.unfinished().await?))
    }

    /// Returns the status of saga `id`, or `None` if it does not exist or has expired.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) for an invalid name or id, or any store error.
    pub async fn status(&self, id: &str) -> Result<Option<SagaStatus>> {
        let key = self.key(SAGA_KIND, id)?;
        let entry = self.client.kv_client()?.get(&key).await?;
        Ok(Progress::read(&key, entry.as_ref())?.map(|progress| progress.status(id)))
    }

    /// Returns all sagas of this name that have not expired, sorted by id. It reads all their records,
    /// and scans the keyspace on Redis. A damaged record is skipped with a warning.
    ///
    /// # Errors
    /// The errors of [`status`](Self::status).
    pub async fn list(&self) -> Result<Vec<SagaStatus>> {
        Ok(self.records().await?.iter().map(|(id, progress)| progress.status(id)).collect())
    }

    /// Returns the ids of the sagas that are running or compensating, whether or not a process is
    /// working on them. Sagas that were started with other steps are skipped with a warning.
    ///
    /// # Errors
    /// The errors of [`list`](Self::list), or those of an invalid definition.
    pub async fn unfinished(&self) -> Result<Vec<String>> {
        self.validate()?;
        let mut ids = Vec::new();
        for (id, progress) in self.records().await? {
            if progress.state.is_unfinished() {
                match self.check_steps(&id, &progress) {
                    Ok(()) => ids.push(id),
                    Err(error) => tracing::warn!(%error, "cannot resume a saga"),
                }
            }
        }
        Ok(ids)
    }

    async fn records(&self) -> Result<Vec<(String, Progress)>> {
        let kv_client = self.client.kv_client()?;
        let mut records = Vec::new();
        for (id, key, entry) in
            record::list(&kv_client, "sagas", &self.prefix(SAGA_KIND)?, "").await?
        {
            match Progress::read(&key, Some(&entry)) {
                Ok(progress) => records.extend(progress.map(|progress| (id, progress))),
                Err(error) => tracing::warn!(%error, "cannot read a saga"),
            }
        }
        Ok(records)
    }

    async fn take_over(
        &self,
        id: &str,
        lease: Lease,
        change: fn(Progress) -> Progress,
    ) -> Result<SagaRun> {
        let missing = || Error::invalid_input(format!("{} does not exist", self.describe(id)));
        let prepare = |stored: Option<Progress>| stored.map(change).ok_or_else(missing);
        SagaRun::new(Journal::claim(self, id, lease, prepare).await?)
    }

    fn saga_lock(&self, id: &str) -> Result<Lock> {
        self.validate()?;
        let lock = self.lock(self.key(SAGA_KIND, id)?);
        let options = LockOptions { wait: self.client.defaults().wait, ..lock.options().clone() };
        Ok(lock.with_options(options))
    }

    /// Returns a lock without the client's other defaults, such as an owner or `max_hold`, which
    /// would let two runs share it or end it in the middle of a saga.
    fn lock(&self, name: Name) -> Lock {
        let on_unavailable = self.client.defaults().on_unavailable;
        let options = LockOptions { ttl: self.ttl, on_unavailable, ..LockOptions::default() };
        Lock::new(self.client.clone(), Ok(name)).with_options(options)
    }

    fn prefix(&self, kind: &str) -> Result<String> {
        if !(1..=MAX_NAME).contains(&self.name.len()) || self.name.contains('/') {
            return Err(self.invalid("the name must have 1 to 256 bytes and no \"/\""));
        }
        Ok(format!("{}{kind}:{}/", Name::RESERVED_PREFIX, self.name))
    }

    fn key(&self, kind: &str, id: &str) -> Result<Name> {
        if !(1..=MAX_NAME).contains(&id.len()) {
            let id = quote_truncated(id);
            return Err(self.invalid(&format!("the id is {id}: 1 to 256 bytes are allowed")));
        }
        Name::new(self.prefix(kind)? + id)
    }

    /// Returns the retry policy of the current action or compensation.
    fn policy(&self, progress: &Progress) -> SagaRetry {
        let step = &self.steps[progress.step];
        if progress.state == SagaState::Running { step.retry } else { step.compensation_retry }
    }

    fn validate(&self) -> Result<()> {
        validate_ttl(self.ttl)?;
        let count = self.steps.len();
        let retention = self.retention;
        if !(1..=MAX_STEPS).contains(&count) {
            return Err(self.invalid(&format!("there are {count} steps: 1 to 100 are allowed")));
        }
        if !(MIN_RETENTION..=MAX_WAIT).contains(&retention) {
            let problem = format!("retention is {retention:?}: 1 minute to 365 days are allowed");
            return Err(self.invalid(&problem));
        }
        for (index, step) in self.steps.iter().enumerate() {
            step.validate()?;
            step.locks.iter().try_for_each(|name| Name::from_caller(name).map(drop))?;
            if self.steps[..index].iter().any(|earlier| earlier.name == step.name) {
                let name = quote_truncated(&step.name);
                return Err(self.invalid(&format!("two steps have the name {name}")));
            }
        }
        // A resumed saga acquires the locks of all its steps together.
        let locks = self.steps.iter().flat_map(|it| &it.locks).count();
        let max = MultiLock::MAX_LOCKS;
        if locks > max {
            return Err(
                self.invalid(&format!("there are {locks} locks: at most {max} are allowed"))
            );
        }
        Ok(())
    }

    fn check_steps(&self, id: &str, progress: &Progress) -> Result<()> {
        if progress.step_names().eq(self.steps.iter().map(|step| step.name.as_str())) {
            return Ok(());
        }
        Err(Error::invalid_input(format!(
            "{} was started with the steps {:?}: continue it with a definition that has those steps",
            self.describe(id),
            progress.step_names().collect::<Vec<_>>()
        )))
    }

    fn describe(&self, id: &str) -> String {
        format!("saga {} with id {}", quote_truncated(&self.name), quote_truncated(id))
    }

    fn invalid(&self, problem: &str) -> Error {
        Error::invalid_input(format!("saga {}: {problem}", quote_truncated(&self.name)))
    }
}

/// Languages encode equal values as different JSON: keys have another order, or 30 becomes 30.0.
fn same_input(a: Option<&[u8]>, b: Option<&[u8]>) -> bool {
    let parse = |bytes: Option<&[u8]>| serde_json::from_slice::<Value>(bytes?).ok();
    a == b || parse(a).zip(parse(b)).is_some_and(|(a, b)| same_json(&a, &b))
}

fn same_json(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) if a.is_f64() || b.is_f64() => {
            a.as_f64() == b.as_f64()
        }
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same_json(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len()
                && a.iter().all(|(key, a)| b.get(key).is_some_and(|b| same_json(a, b)))
        }
        _ => a == b,
    }
}
