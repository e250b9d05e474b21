//! A saga's progress: its record in the store, and the transitions of that record.

use std::collections::BTreeSet;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::{Saga, SagaStep};
use crate::recipes::record;
use crate::store::KvEntry;
use crate::sys::wall_time;
use crate::{Error, ErrorKind, Name, Result, redact};

pub(super) const RECORD_TAG: &str = "saga";
/// The limit for the names of steps and locks. With [`Saga::MAX_DATA`] and two errors, which JSON can
/// make six times as long, every later record fits into an entry.
pub(super) const MAX_HEADER: usize = 16 << 10;
const MAX_ERROR: usize = 1 << 10;

/// The state of a saga.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum SagaState {
    /// Actions remain to be run.
    Running,
    /// An action has failed, and compensations remain to be run.
    Compensating,
    /// Every action has succeeded.
    Completed,
    /// An action has failed, and every step that had started was compensated.
    Compensated,
    /// A compensation has failed. The saga stays in this state until it is
    /// [retried](crate::recipes::Saga::retry).
    Failed,
}

impl SagaState {
    /// Returns the state in lower case, such as `compensating`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Compensating => "compensating",
            Self::Completed => "completed",
            Self::Compensated => "compensated",
            Self::Failed => "failed",
        }
    }

    /// Returns whether the saga is running or compensating.
    #[must_use]
    pub fn is_unfinished(self) -> bool {
        matches!(self, Self::Running | Self::Compensating)
    }
}

/// A snapshot of one saga.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[must_use = "the saga may have been compensated, or may have failed: check `state`"]
pub struct SagaStatus {
    /// The id with which it was started.
    pub id: String,
    /// Its state.
    pub state: SagaState,
    /// The step that is due, or whose compensation failed. `None` if it is completed or compensated.
    pub step: Option<String>,
    /// The number of attempts of that action or compensation so far.
    pub attempts: u32,
    /// The input with which it was started, if it has one.
    pub input: Option<Vec<u8>>,
    /// The name and any result of each step whose action succeeded, in order.
    pub results: Vec<(String, Option<Vec<u8>>)>,
    /// The step whose action failed, which caused the compensation.
    pub failed_step: Option<String>,
    /// The error of that action's last attempt, truncated to 1 KiB.
    pub cause: Option<String>,
    /// The error of the last failed attempt of `step`, truncated to 1 KiB.
    pub last_error: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    /// Random, so that a saga that reuses the id of an expired one has other idempotency keys.
    nonce: String,
    #[serde(rename = "started_us", with = "wall_time")]
    pub(super) started_at: SystemTime,
    /// The random id of the only run that may change the record.
    pub(super) runner: String,
    pub(super) state: SagaState,
    steps: Vec<StepLocks>,
    /// The index of the current step.
    pub(super) step: usize,
    pub(super) attempts: u32,
    /// Whether an attempt has begun and has no outcome yet.
    pub(super) in_flight: bool,
    /// The number of steps whose actions have begun, and so may have taken effect.
    begun: usize,
    cause: Option<String>,
    last_error: Option<String>,
    /// The lengths of the parts of `data`. An absent value is no codec's concern, so that all
    /// languages store it alike.
    lengths: Vec<Option<usize>>,
    /// The input, followed by the results.
    #[serde(skip)]
    data: Vec<u8>,
}

/// Lock names can depend on the input, so a process that resumes the saga reads them from here.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct StepLocks {
    name: String,
    locks: Vec<String>,
    release_early: bool,
}

impl Progress {
    pub(super) fn new(
        nonce: String,
        started_at: SystemTime,
        steps: &[SagaStep],
        input: Option<&[u8]>,
    ) -> Self {
        let locks = |step: &SagaStep| StepLocks {
            name: step.name.clone(),
            locks: step.locks.clone(),
            release_early: step.release_early,
        };
        Self {
            nonce,
            started_at,
            runner: String::new(),
            state: SagaState::Running,
            steps: steps.iter().map(locks).collect(),
            step: 0,
            attempts: 0,
            in_flight: false,
            begun: 0,
            cause: None,
            last_error: None,
            lengths: vec![input.map(<[u8]>::len)],
            data: input.unwrap_or_default().to_vec(),
        }
    }

    pub(super) fn read(key: &Name, entry: Option<&KvEntry>) -> Result<Option<Self>> {
        let Some((header, data)) = record::read::<Self>(RECORD_TAG, key, entry)? else {
            return Ok(None);
        };
        let length =
            header.lengths.iter().flatten().try_fold(0_usize, |sum, it| sum.checked_add(*it));
        if header.step >= header.steps.len() || length != Some(data.len()) {
            let message = format!("the stored value of {key} is not a valid {RECORD_TAG} record");
            return Err(Error::new(ErrorKind::StoreFailed, message));
        }
        Ok(Some(Self { data, ..header }))
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>> {
        record::write(RECORD_TAG, self, &self.data)
    }

    pub(super) fn step_names(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().map(|step| step.name.as_str())
    }

    pub(super) fn input(&self) -> Option<&[u8]> {
        self.parts().next().flatten()
    }

    pub(super) fn results(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        self.step_names().zip(self.parts().skip(1))
    }

    fn parts(&self) -> impl Iterator<Item = Option<&[u8]>> {
        let mut rest = &self.data[..];
        self.lengths.iter().map(move |length| rest.split_off(..(*length)?))
    }

    pub(super) fn idempotency_key(&self, compensation: bool) -> String {
        format!("{}-{}{}", self.nonce, self.step, if compensation { "-undo" } else { "" })
    }

    /// Returns the locks to hold now. They are the same for a step's action and its compensation.
    pub(super) fn required_locks(&self) -> BTreeSet<&str> {
        if !self.state.is_unfinished() {
            return BTreeSet::new();
        }
        let retained = self.steps[..self.step].iter().filter(|step| !step.release_early);
        let steps = retained.chain([&self.steps[self.step]]);
        steps.flat_map(|step| &step.locks).map(String::as_str).collect()
    }

    pub(super) fn status(&self, id: &str) -> SagaStatus {
        let name = |index: usize| self.steps.get(index).map(|step| step.name.clone());
        let has_step = !matches!(self.state, SagaState::Completed | SagaState::Compensated);
        let results: Vec<_> = self
            .results()
            .map(|(step, result)| (step.to_owned(), result.map(<[u8]>::to_vec)))
            .collect();
        SagaStatus {
            id: id.to_owned(),
            state: self.state,
            step: name(self.step).filter(|_| has_step),
            attempts: self.attempts,
            input: self.input().map(<[u8]>::to_vec),
            failed_step: name(results.len()).filter(|_| self.cause.is_some()),
            results,
            cause: self.cause.clone(),
            last_error: self.last_error.clone(),
        }
    }

    /// Records that an attempt begins.
    pub(super) fn begin(mut self) -> Self {
        (self.attempts, self.in_flight) = (self.attempts.saturating_add(1), true);
        self.begun = self.begun.max(self.step + 1);
        self
    }

    /// Records that the current action or compensation is done.
    pub(super) fn succeed(mut self, result: Option<&[u8]>) -> Self {
        if self.state == SagaState::Compensating {
            let remaining = self.step;
            return self.compensate(remaining);
        }
        let total = self.data.len() + result.map_or(0, <[u8]>::len);
        let max = Saga::MAX_DATA;
        if total > max {
            let error =
                format!("the input and the results have {total} bytes: at most {max} are allowed");
            return self.fail(&error, 0);
        }
        self.lengths.push(result.map(<[u8]>::len));
        self.data.extend_from_slice(result.unwrap_or_default());
        if self.step + 1 == self.steps.len() {
            self.move_to(SagaState::Completed, 0)
        } else {
            let next = self.step + 1;
            self.move_to(SagaState::Running, next)
        }
    }

    /// Records that an attempt failed, and gives up if there have been `max_attempts`.
    pub(super) fn fail(mut self, error: &str, max_attempts: u32) -> Self {
        // An attempt that did not get its locks has not been counted yet.
        self.attempts = self.attempts.saturating_add(u32::from(!self.in_flight));
        self.in_flight = false;
        self.last_error = Some(stored_text(error));
        if self.attempts < max_attempts {
            return self;
        }
        if self.state == SagaState::Compensating {
            return Self { state: SagaState::Failed, ..self };
        }
        self.cause = self.last_error.take();
        let begun = self.begun;
        self.compensate(begun)
    }

    /// Records that the attempt could not run in this process, and so does not count.
    pub(super) fn take_back(mut self, error: &str) -> Self {
        self.attempts = self.attempts.saturating_sub(1);
        self.in_flight = false;
        self.last_error = Some(stored_text(error));
        self
    }

    /// Gives the failed compensation a new set of attempts.
    pub(super) fn retry(self) -> Self {
        Self { state: SagaState::Compensating, attempts: 0, ..self }
    }

    /// Moves to the last of the first `steps` steps, which remain to be compensated.
    fn compensate(self, steps: usize) -> Self {
        match steps.checked_sub(1) {
            Some(last) => self.move_to(SagaState::Compensating, last),
            None => self.move_to(SagaState::Compensated, 0),
        }
    }

    fn move_to(self, state: SagaState, step: usize) -> Self {
        Self { state, step, attempts: 0, in_flight: false, last_error: None, ..self }
    }
}

/// Returns the start of `error`, without the credentials of any URL in it.
fn stored_text(error: &str) -> String {
    let mut text = redact::message(error);
    text.truncate(text.floor_char_boundary(MAX_ERROR));
    text
}
