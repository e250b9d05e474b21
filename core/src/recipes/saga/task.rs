//! One attempt of an action or a compensation.

use std::fmt;
use std::sync::Arc;

use super::SagaState;
use super::journal::Journal;
use super::progress::Progress;
use crate::{Lease, MultiLease, Result};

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
    permanent: bool,
}

impl SagaFailure {
    /// Creates a failure that skips the remaining attempts, such as a declined payment.
    pub fn permanent(error: impl fmt::Display) -> Self {
        Self { message: error.to_string(), permanent: true }
    }
}

impl<E: fmt::Display> From<E> for SagaFailure {
    fn from(error: E) -> Self {
        Self { message: error.to_string(), permanent: false }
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

    /// Returns the saga's input.
    #[must_use]
    pub fn input(&self) -> &[u8] {
        self.progress.input()
    }

    /// Returns the name and the result of each step whose action succeeded, in order.
    pub fn results(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.progress.results()
    }

    /// Returns the result of `step`, if its action succeeded. The step that failed has no result, but
    /// is compensated too, because its action may have taken effect.
    #[must_use]
    pub fn result(&self, step: &str) -> Option<&[u8]> {
        self.results().find(|(name, _)| *name == step).map(|(_, result)| result)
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
    /// Returns false, and records nothing, if the attempt has timed out, lost a lease, or reported
    /// another outcome. In either case, continue with [`SagaRun::next`](crate::recipes::SagaRun::next).
    ///
    /// # Errors
    /// [`Lost`](crate::ErrorKind::Lost) if another process has taken the saga over,
    /// [`StateLost`](crate::ErrorKind::StateLost) if its record is gone, or any store error.
    pub async fn report(&self, outcome: Result<Vec<u8>, SagaFailure>) -> Result<bool> {
        if !self.leases.is_held() {
            return Ok(false);
        }
        let (from, saga) = (self.progress.clone(), &self.journal.saga);
        let to = match outcome {
            Ok(result) => from.succeed(&result),
            Err(SagaFailure { message, permanent: true }) => from.fail(&message, 0),
            Err(failure) => from.fail(&failure.message, saga.policy(&self.progress).max_attempts),
        };
        self.journal.commit(&self.progress, &to).await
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
