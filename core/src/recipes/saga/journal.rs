//! The writes of one run to its saga's record.
//!
//! A run first claims the record by writing its random id into it. After that, the writes of earlier
//! runs fail, even if they were delayed in the network. The id also lets a run recognize its own
//! write after a lost response.

use std::sync::Mutex;
use std::time::Duration;

use super::progress::{Progress, RECORD_TAG};
use super::{Saga, SagaState};
use crate::client::{KvClient, UpdateAction};
use crate::recipes::record;
use crate::sys::lock;
use crate::{Error, Lease, LostReason, Result};

pub(super) struct Journal {
    pub(super) saga: Saga,
    pub(super) id: String,
    /// The lease of the saga's own lock, whose name is also that of the record.
    pub(super) lease: Lease,
    pub(super) kv_client: KvClient,
    /// The record as it was last read or written.
    progress: Mutex<Progress>,
}

impl Journal {
    /// Claims the record that `prepare` returns, given the stored one. A finished saga is only read.
    pub(super) async fn claim(
        saga: &Saga,
        id: &str,
        lease: Lease,
        prepare: impl Fn(Option<Progress>) -> Result<Progress>,
    ) -> Result<Self> {
        let (kv_client, key) = (saga.client.kv_client()?, lease.name());
        let runner = kv_client.runtime.env.attempt_id().to_hex();
        let claim = kv_client.update(key, |entry| {
            let mut progress = prepare(Progress::read(key, entry)?)?;
            if progress.runner == runner || !progress.state.is_unfinished() {
                return Ok(UpdateAction::Done(progress));
            }
            saga.check_steps(id, &progress)?;
            lease.check(Duration::ZERO)?;
            progress.runner.clone_from(&runner);
            Ok(UpdateAction::Write(progress.encode()?, None, progress))
        });
        let progress = Mutex::new(claim.await?);
        Ok(Self { saga: saga.clone(), id: id.to_owned(), lease, kv_client, progress })
    }

    pub(super) fn progress(&self) -> Progress {
        lock(&self.progress).clone()
    }

    /// Replaces the record `from` with `to`. Returns false if this run has changed it otherwise, for
    /// example with a write that seemed to have failed.
    pub(super) async fn commit(&self, from: &Progress, to: &Progress) -> Result<bool> {
        let key = self.lease.name();
        let expires = matches!(to.state, SagaState::Completed | SagaState::Compensated);
        let ttl = expires.then_some(self.saga.retention);
        let update = self.kv_client.update(key, |entry| match Progress::read(key, entry)? {
            None => Err(record::vanished(RECORD_TAG, key)),
            Some(stored) if stored.runner != from.runner => {
                Err(Error::lost(key, LostReason::Superseded))
            }
            Some(stored) if stored != *from => Ok(UpdateAction::Done(stored)),
            Some(_) => {
                self.lease.check(Duration::ZERO)?;
                Ok(UpdateAction::Write(to.encode()?, ttl, to.clone()))
            }
        });
        let stored = update.await?;
        let applied = stored == *to;
        let mut cached = lock(&self.progress);
        // A slow response must not replace a newer record.
        if *cached == *from {
            *cached = stored;
        }
        drop(cached);
        if applied && to.state == SagaState::Failed {
            let status = to.status(&self.id);
            let (saga, id) = (&self.saga.name, &self.id);
            let (step, error) = (status.step, status.last_error);
            tracing::error!(saga, id, step, error, "a compensation failed; the saga needs a retry");
        }
        Ok(applied)
    }
}
