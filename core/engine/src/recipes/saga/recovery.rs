//! One pass over the unfinished sagas of a definition.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Mutex;

use super::{Saga, SagaRun};
use crate::sys::lock;
use crate::{Error, ErrorKind, Result};

/// The sagas that were unfinished when [`Saga::recovery`] was called.
///
/// A problem of one saga does not hold up the others. It is logged, and the saga stays unfinished: its
/// run has no further tasks, or it is not returned at all.
pub struct SagaRecovery {
    saga: Saga,
    ids: Mutex<VecDeque<String>>,
}

impl SagaRecovery {
    pub(super) fn new(saga: Saga, ids: Vec<String>) -> Self {
        Self { saga, ids: Mutex::new(ids.into()) }
    }

    /// Takes over the next saga that no process is running. Returns `None` after the last.
    ///
    /// # Errors
    /// [`ShutDown`](ErrorKind::ShutDown), or a store error.
    pub async fn next(&self) -> Result<Option<SagaRun>> {
        loop {
            let Some(id) = lock(&self.ids).pop_front() else { return Ok(None) };
            match self.saga.resume(&id).await {
                Ok(Some(run)) => return Ok(Some(run.recovering())),
                Ok(None) => {}
                Err(error) => skip(&self.saga, &id, error)?,
            }
        }
    }
}

/// Logs an `error` that concerns only saga `id`, and returns any other.
pub(super) fn skip(saga: &Saga, id: &str, error: Error) -> Result<()> {
    if !matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Lost | ErrorKind::StateLost) {
        return Err(error);
    }
    tracing::error!(saga = saga.name, id, %error, "could not recover a saga; it stays unfinished");
    Ok(())
}

impl fmt::Debug for SagaRecovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SagaRecovery").field("saga", &self.saga.name).finish_non_exhaustive()
    }
}
