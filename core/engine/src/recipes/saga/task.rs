//! One attempt of an action or a compensation.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::SagaState;
use super::journal::Journal;
use super::progress::Progress;
use crate::{Error, Lease, LostReason, MultiLease, Result};

/// One attempt of a step's action or compensation, from [`SagaRun::next`](crate::recipes::SagaRun::next).
///
/// Do the work while its [`leases`](Self::leases) are held, [`report`](Self::report) the outcome, and
/// drop it. An attempt that ends without a report has failed.
#[must_use = "the attempt fails if the task is dropped without a report"]
pub struct SagaTask {
    pub(super) journal: Arc<Journal>,
    /// The record with which this attempt began.
    pub(super) progress: Progress,
    pub(super) leases: MultiLease,
}

/// Why an attempt failed. Any displayable error converts into a failure that is retried.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SagaFailure {
    message: String,
    kind: FailureKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FailureKind {
    Transient,
    Permanent,
    Undecodable,
}

impl SagaFailure {
    /// Creates a failure that skips the remaining attempts, such as a declined payment.
    pub fn permanent(error: impl fmt::Display) -> Self {
        Self { message: error.to_string(), kind: FailureKind::Permanent }
    }

    /// Creates a failure for an input or a result that this process cannot decode. The attempt does not
    /// count, and the run ends, so that a process with another version of the code can continue it.
    pub fn undecodable(error: impl fmt::Display) -> Self {
        Self { message: error.to_string(), kind: FailureKind::Undecodable }
    }
}

impl<E: fmt::Display> From<E> for SagaFailure {
    fn from(error: E) -> Self {
        Self { message: error.to_string(), kind: FailureKind::Transient }
    }
}

impl SagaTask {
    /// Returns the id with which the saga was started.
    #[must_use]
    pub fn saga_id(&self) -> &str {
        &self.journal.id
    }

    /// Returns the step's name.
    #[must_use]
    pub fn step(&self) -> &str {
        &self.journal.saga.steps[self.progress.step].name
    }

    /// Returns whether to run the step's compensation instead of its action.
    #[must_use]
    pub fn is_compensation(&self) -> bool {
        self.progress.state == SagaState::Compensating
    }

    /// Returns the number of this attempt, from 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.progress.attempts
    }

    /// Returns the saga's input, if it has one.
    #[must_use]
    pub fn input(&self) -> Option<&[u8]> {
        self.progress.input()
    }

    /// Returns the name and any result of each step whose action succeeded, in order.
    pub fn results(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        self.progress.results()
    }

    /// Returns the result of `step`, if its action succeeded and returned one. The step that failed has
    /// no result, but is compensated too, because its action may have taken effect.
    #[must_use]
    pub fn result(&self, step: &str) -> Option<&[u8]> {
        self.results().find(|(name, _)| *name == step).and_then(|(_, result)| result)
    }

    /// Returns a key that is the same for all attempts of this action or compensation, in any
    /// process, and different for every other. It has at most 40 ASCII characters.
    #[must_use]
    pub fn idempotency_key(&self) -> String {
        self.progress.idempotency_key(self.is_compensation())
    }

    /// Returns the idempotency key of the step's action, with which a compensation can find out
    /// what the action did.
    #[must_use]
    pub fn action_key(&self) -> String {
        self.progress.idempotency_key(false)
    }

    /// Returns a fencing token that is greater than those of all earlier attempts in this saga.
    ///
    /// # Errors
    /// [`Unsupported`](crate::ErrorKind::Unsupported) if the store issues no fencing tokens.
    pub fn fencing_token(&self) -> Result<u64> {
        self.leases[0].fencing_token()
    }

    /// Returns the leases of the locks that are held for this step and the earlier ones.
    pub fn locks(&self) -> &[Lease] {
        &self.leases[2..]
    }

    /// Returns all leases that the attempt depends on: its own, which is lost at the step's timeout,
    /// the saga's, and then the [`locks`](Self::locks). The work must stop if one is lost.
    pub fn leases(&self) -> &MultiLease {
        &self.leases
    }

    /// Records the attempt's outcome. The result of a compensation is ignored. A result that exceeds
    /// [`Saga::MAX_DATA`](crate::recipes::Saga::MAX_DATA) is a permanent failure.
    ///
    /// Returns false if the attempt has timed out, lost a lease, or reported another outcome. In either
    /// case, continue with [`SagaRun::next`](crate::recipes::SagaRun::next).
    ///
    /// An action that succeeds that late has failed permanently. It may have stopped early, so the
    /// saga cannot go on, and it may have done its work, so it is not repeated.
    ///
    /// # Errors
    /// [`Lost`](crate::ErrorKind::Lost) if another process has taken the saga over,
    /// [`StateLost`](crate::ErrorKind::StateLost) if its record is gone, or any store error. `next`
    /// then returns the same error.
    pub async fn report(&self, outcome: Result<Option<Vec<u8>>, SagaFailure>) -> Result<bool> {
        let is_in_time = self.leases.is_held();
        let outcome = if is_in_time { Some(outcome) } else { self.late(outcome) };
        let Some(outcome) = outcome else { return Ok(false) };
        let to = match &outcome {
            Ok(result) => self.progress.clone().succeed(result.as_deref()),
            Err(failure) => self.fail(failure),
        };
        let halt = |error: &Error| _ = self.journal.halted.set(error.clone());
        let applied = self.journal.commit(&self.progress, &to).await.inspect_err(halt)?;
        Ok(applied && is_in_time)
    }

    /// Returns what to record for an outcome that arrives after the attempt has ended.
    fn late<T>(&self, outcome: Result<T, SagaFailure>) -> Option<Result<T, SagaFailure>> {
        if !self.journal.lease.is_held() {
            return None;
        }
        let loss = self.leases.check(Duration::ZERO).err()?;
        let cause = if self.leases[0].lost_reason() == Some(LostReason::MaxHold) {
            format!("timed out after {:?}", self.journal.saga.steps[self.progress.step].timeout)
        } else {
            loss.to_string()
        };
        match outcome {
            Ok(_) if self.is_compensation() => None,
            Ok(_) => Some(Err(SagaFailure::permanent(format!("{cause}, and returned afterwards")))),
            Err(failure) => (failure.kind != FailureKind::Transient).then_some(Err(failure)),
        }
    }

    fn fail(&self, SagaFailure { message, kind }: &SagaFailure) -> Progress {
        let Journal { saga, id, halted, .. } = &*self.journal;
        let from = self.progress.clone();
        let max_attempts = match kind {
            FailureKind::Transient => saga.policy(&from).max_attempts,
            FailureKind::Permanent => 0,
            FailureKind::Undecodable => {
                let _ = halted.set(Error::invalid_input(format!(
                    "cannot decode the values of {} ({message}): continue it with a codec that can",
                    saga.describe(id)
                )));
                return from.take_back(message);
            }
        };
        tracing::warn!(
            saga = saga.name,
            id,
            step = self.step(),
            attempt = self.attempt(),
            error = crate::redact::message(message),
            "an attempt of a saga's step failed"
        );
        from.fail(message, max_attempts)
    }
}

impl fmt::Debug for SagaTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SagaTask")
            .field("saga_id", &self.saga_id())
            .field("step", &self.step())
            .field("is_compensation", &self.is_compensation())
            .field("attempt", &self.attempt())
            .finish_non_exhaustive()
    }
}
