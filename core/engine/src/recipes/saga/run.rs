//! Running one saga: its locks, its retries and the order of its tasks.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::journal::Journal;
use super::progress::Progress;
use super::recovery::skip;
use super::{SagaFailure, SagaState, SagaStatus, SagaTask};
use crate::lease::{Scope, release_together};
use crate::runtime::run_unless;
use crate::sys::lock;
use crate::watchdog::LeaseState;
use crate::{Error, ErrorKind, Lease, LostReason, Name, Owner, ReleaseStatus, Result};

/// The exclusive right to run one saga, and the locks that its steps hold.
///
/// Call [`drive`](Self::drive), or call [`next`](Self::next) until it returns `None`. Dropping the
/// run releases its locks, and leaves an unfinished saga to be resumed.
#[must_use = "a saga makes no progress unless it is driven"]
pub struct SagaRun {
    /// The leases of the steps' locks, or `None` after the release.
    held: Mutex<Option<Vec<Lease>>>,
    journal: Arc<Journal>,
    /// Lets deadlock detection see that one run holds some locks and waits for others.
    owner: Owner,
    /// The lease of this run's latest attempt. The mutex serializes calls of `next`.
    last_attempt: tokio::sync::Mutex<Option<Arc<LeaseState>>>,
    /// Whether it is one of the runs of a recovery.
    is_recovering: bool,
}

impl SagaRun {
    pub(super) fn new(journal: Journal) -> Result<Self> {
        let owner = journal.saga.client.new_owner()?;
        let held = Mutex::new(Some(Vec::new()));
        let last_attempt = tokio::sync::Mutex::default();
        Ok(Self { held, journal: Arc::new(journal), owner, last_attempt, is_recovering: false })
    }

    pub(super) fn recovering(self) -> Self {
        Self { is_recovering: true, ..self }
    }

    /// Returns the lease that keeps other processes from running this saga.
    pub fn lease(&self) -> &Lease {
        &self.journal.lease
    }

    /// Returns the saga's status as this run last saw it, without contacting the store.
    pub fn status(&self) -> SagaStatus {
        self.journal.progress().status(&self.journal.id)
    }

    /// Calls `handler` for each task until the saga is completed, compensated or failed, and returns
    /// its status. At a timeout or the loss of a lease, `handler` is cancelled at its current await
    /// point.
    ///
    /// The saga may have been compensated, so ignoring the status is a warning:
    ///
    /// ```compile_fail
    /// #![deny(unused_must_use)]
    /// async fn order(run: leasehold::recipes::SagaRun) -> leasehold::Result<()> {
    ///     run.drive(async |_| Ok(None)).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// The errors of [`next`](Self::next). An error of `handler` is recorded instead of returned.
    pub async fn drive(
        self,
        mut handler: impl AsyncFnMut(&SagaTask) -> Result<Option<Vec<u8>>, SagaFailure>,
    ) -> Result<SagaStatus> {
        self.drive_borrowed(&mut handler).await
    }

    /// Passing `&mut handler` to `drive` would keep the compiler from proving the future `Send`.
    pub(super) async fn drive_borrowed(
        &self,
        handler: &mut impl AsyncFnMut(&SagaTask) -> Result<Option<Vec<u8>>, SagaFailure>,
    ) -> Result<SagaStatus> {
        while let Some(task) = self.next().await? {
            let work = Scope::current().with(&*task.leases).run((*handler)(&task));
            if let Ok(outcome) = run_unless(task.leases.lost(), work).await {
                // `next` returns its error.
                let _ = task.report(outcome).await;
            }
            task.leases.release().await;
        }
        self.release().await;
        Ok(self.status())
    }

    /// Waits for the retry delay and the locks of the next attempt, records that it begins, and
    /// returns it. Returns `None` once the saga is completed, compensated or failed.
    ///
    /// # Errors
    /// * [`Lost`](ErrorKind::Lost) if this run's lease has ended, or any store error. The saga can
    ///   then be resumed.
    /// * [`StateLost`](ErrorKind::StateLost) if the store has lost the saga's record.
    /// * [`InvalidInput`](ErrorKind::InvalidInput) if the previous task is still held, or could not
    ///   [decode](SagaFailure::undecodable) the saga's values.
    pub async fn next(&self) -> Result<Option<SagaTask>> {
        match self.next_task().await {
            Err(error) if self.is_recovering => {
                skip(&self.journal.saga, &self.journal.id, error).map(|()| None)
            }
            result => result,
        }
    }

    async fn next_task(&self) -> Result<Option<SagaTask>> {
        let journal = &self.journal;
        let mut last_attempt = self.last_attempt.lock().await;
        if last_attempt.as_ref().is_some_and(|attempt| attempt.is_held()) {
            return Err(Error::invalid_input(format!(
                "{} has a task in progress: release it before requesting the next",
                journal.saga.describe(&journal.id)
            )));
        }
        if let Some(error) = journal.halted.get() {
            return Err(error.clone());
        }
        loop {
            let progress = journal.progress();
            if !progress.state.is_unfinished() {
                self.release_unneeded(&progress).await;
                return Ok(None);
            }
            self.lease().check(Duration::ZERO)?;
            let step = &journal.saga.steps[progress.step];
            let policy = journal.saga.policy(&progress);
            let next = if progress.in_flight {
                let error = self.interruption(last_attempt.as_deref(), step.timeout);
                progress.clone().fail(&error, policy.max_attempts)
            } else if progress.state == SagaState::Compensating && !step.has_compensation {
                progress.clone().succeed(None)
            } else {
                let attempt = Scope::current().with([self.lease()]).run(self.attempt(&progress));
                let attempt = self.lease().while_held(attempt).await;
                match attempt.map_err(|reason| Error::lost(self.lease().name(), reason))? {
                    Ok(Some(task)) => {
                        *last_attempt = Some(Arc::clone(task.leases[0].state()));
                        return Ok(Some(task));
                    }
                    Ok(None) => continue,
                    Err(error) if is_contention(&error) => {
                        progress.clone().fail(error.message(), policy.max_attempts)
                    }
                    Err(error) => return Err(error),
                }
            };
            journal.commit(&progress, &next).await?;
        }
    }

    /// Releases the steps' locks and the saga's lease. A task that is still held keeps them until it
    /// is dropped.
    pub async fn release(&self) -> ReleaseStatus {
        self.journal.close();
        let held = lock(&self.held).take().unwrap_or_default();
        futures_util::future::join(release_together(&held), self.lease().release()).await.1
    }

    /// Begins an attempt. Returns `None` if a lease was lost or the record changed in the meantime.
    async fn attempt(&self, progress: &Progress) -> Result<Option<SagaTask>> {
        let Journal { saga, id, kv_client, .. } = &*self.journal;
        let env = &kv_client.runtime.env;
        let step = &saga.steps[progress.step];
        self.release_unneeded(progress).await;
        let delay = saga.policy(progress).delay(progress.attempts);
        if !delay.is_zero() {
            env.sleep_until(env.now() + env.jitter(delay)).await;
        }
        self.acquire_missing(progress, step.lock_wait).await?;
        // A lease of its own ends the attempt at its timeout, while the run keeps the other locks.
        let attempt = saga.lock(saga.key(super::ATTEMPT_KIND, id)?).max_hold(step.timeout).await?;
        let mut leases = vec![Some(attempt), self.lease().share()];
        leases.extend(lock(&self.held).iter().flatten().map(Lease::share));
        let Some(leases) = leases.into_iter().collect() else { return Ok(None) };
        let begun = progress.clone().begin();
        let task = SagaTask { journal: Arc::clone(&self.journal), progress: begun, leases };
        let applied = self.journal.commit(progress, &task.progress).await?;
        // The write does not count towards the timeout.
        task.leases[0].touch();
        Ok(applied.then_some(task))
    }

    /// Releases the locks that are not required any more, and forgets those that were lost.
    async fn release_unneeded(&self, progress: &Progress) {
        let required = progress.required_locks();
        let unneeded = |it: &mut Lease| !it.is_held() || !required.contains(it.name().as_str());
        let leases = lock(&self.held).as_mut().map(|it| it.extract_if(.., unneeded).collect());
        let leases: Vec<Lease> = leases.unwrap_or_default();
        release_together(&leases).await;
    }

    async fn acquire_missing(&self, progress: &Progress, wait: Duration) -> Result<()> {
        let saga = &self.journal.saga;
        let mut missing = progress.required_locks();
        for lease in lock(&self.held).iter().flatten() {
            missing.remove(lease.name().as_str());
        }
        if missing.is_empty() {
            return Ok(());
        }
        let locks = missing.iter().map(|name| Ok(saga.lock(Name::new(name)?).owner(self.owner)));
        let locks = locks.collect::<Result<Vec<_>>>()?;
        let leases = saga.client.multi_lock(locks).wait(wait).acquire().await?;
        leases.iter().for_each(|lease| lease.set_callback("saga step"));
        if let Some(held) = &mut *lock(&self.held) {
            held.extend(leases.into_vec());
        }
        Ok(())
    }

    /// Explains why the attempt in the record has no outcome.
    fn interruption(&self, attempt: Option<&LeaseState>, timeout: Duration) -> String {
        let Some(attempt) = attempt else {
            return "the attempt was interrupted, and the saga was resumed".to_owned();
        };
        let held = lock(&self.held);
        let lost = held.iter().flatten().find_map(|it| Some((it.name(), it.lost_reason()?)));
        match (attempt.lost_reason(), lost) {
            (Some(LostReason::MaxHold), _) => format!("timed out after {timeout:?}"),
            (_, Some((name, reason))) => Error::lost(name, reason).to_string(),
            (Some(reason), None) => format!("the attempt's lease was lost: {reason}"),
            (None, None) => "the attempt was abandoned without a result".to_owned(),
        }
    }
}

/// Returns whether other holders kept an attempt from getting its locks.
fn is_contention(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Timeout | ErrorKind::Deadlock | ErrorKind::QueueFull)
}

impl fmt::Debug for SagaRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SagaRun").field("lease", self.lease()).finish_non_exhaustive()
    }
}
