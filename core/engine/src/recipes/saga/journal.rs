//! The writes of one run to its saga's record.
//!
//! A run first claims the record by writing its random id into it. After that, the writes of earlier
//! runs fail, even if they were delayed in the network. The id also lets a run recognize its own
//! write after a lost response.

use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use super::active::Active;
use super::progress::{Progress, RECORD_TAG};
use super::{Saga, SagaState};
use crate::client::{KvClient, UpdateAction};
use crate::recipes::record;
use crate::sys::fork::ForkLocal;
use crate::sys::lock;
use crate::{Error, Lease, LostReason, Result};

/// The least time for which a write is retried in an outage.
const MIN_WRITE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Journal {
    pub(super) saga: Saga,
    pub(super) id: String,
    /// The lease of the saga's own lock, whose name is also that of the record.
    pub(super) lease: Lease,
    pub(super) kv_client: KvClient,
    /// The record as it was last read or written.
    progress: Mutex<Progress>,
    /// Why the run cannot continue, if a task has found that out.
    pub(super) halted: OnceLock<Error>,
    /// Present until the run is released.
    active: Mutex<Option<ForkLocal<Active>>>,
}

impl Journal {
    /// Claims the record that `prepare` returns, given the stored one. A finished saga is only read.
    pub(super) async fn claim(
        saga: &Saga,
        id: &str,
        lease: Lease,
        prepare: impl Fn(Option<Progress>) -> Result<Progress>,
    ) -> Result<Self> {
        let kv_client = saga.client.kv_client()?;
        let key = lease.name();
        let active = lease
            .while_held(Active::enter(&kv_client, key))
            .await
            .map_err(|it| Error::lost(key, it))?;
        lease.set_callback("saga step");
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
        Ok(Self {
            saga: saga.clone(),
            id: id.to_owned(),
            lease,
            kv_client,
            progress,
            halted: OnceLock::new(),
            active: Mutex::new(Some(active)),
        })
    }

    /// Lets this process run the saga again. A garbage collector may drop the journal much later.
    pub(super) fn close(&self) {
        lock(&self.active).take();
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
        // An outcome that is not recorded repeats its task, so try for as long as the lease can last.
        let timeout = self.saga.ttl.max(MIN_WRITE_TIMEOUT);
        let kv_client = self.kv_client.until(self.kv_client.runtime.env.now() + timeout);
        let update = kv_client.update(key, |entry| match Progress::read(key, entry)? {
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
            let saga = &self.saga.name;
            let id = &self.id;
            let step = status.step;
            let error = status.last_error;
            tracing::error!(saga, id, step, error, "a compensation failed; the saga needs a retry");
        }
        Ok(applied)
    }
}
