//! What operators see of sagas. It needs none of their definitions.

use std::time::SystemTime;

use super::progress::Progress;
use super::{SAGA_KIND, SagaState, SagaStatus};
use crate::client::KvClient;
use crate::recipes::record;
use crate::{Client, Name, Result};

/// A saga in the result of [`Client::list_sagas`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SagaInfo {
    /// The name of its definition.
    pub name: String,
    /// Its id and progress.
    pub status: SagaStatus,
    /// When it was started, by the clock of the process that started it.
    pub started_at: SystemTime,
    /// Whether it is unfinished although no process is running it. It stays so until it is
    /// [recovered](super::Saga::recover).
    pub is_abandoned: bool,
}

impl SagaInfo {
    /// Returns whether the saga is failed or abandoned, and so makes no progress by itself.
    #[must_use]
    pub fn needs_attention(&self) -> bool {
        self.is_abandoned || self.status.state == SagaState::Failed
    }

    /// Returns whether the saga is completed or compensated, so that nothing remains to be done.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        matches!(self.status.state, SagaState::Completed | SagaState::Compensated)
    }
}

impl Client {
    /// Lists the sagas of all definitions for which `NAME/ID` starts with `prefix`, in that order. It
    /// writes nothing, reads each of their records, and scans the keyspace on Redis. A damaged record is
    /// skipped with a warning.
    ///
    /// # Errors
    /// [`Unsupported`](crate::ErrorKind::Unsupported) if the store has no KV support, or any store error.
    pub async fn list_sagas(&self, prefix: &str) -> Result<Vec<SagaInfo>> {
        let kv_client = self.kv_client()?;
        let namespace = format!("{}{SAGA_KIND}:", Name::RESERVED_PREFIX);
        let mut sagas = Vec::new();
        for (path, key, entry) in record::list(&kv_client, "sagas", &namespace, prefix).await? {
            let Some((name, id)) = path.split_once('/') else { continue };
            match Progress::read(&key, Some(&entry)) {
                Ok(Some(progress)) => sagas.push(SagaInfo {
                    name: name.to_owned(),
                    status: progress.status(id),
                    started_at: progress.started_at,
                    is_abandoned: progress.state.is_unfinished()
                        && has_no_runner(&kv_client, &key, entry.version).await?,
                }),
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, "cannot read a saga"),
            }
        }
        Ok(sagas)
    }
}

/// Returns whether the saga's lock is free while its record is at `version`.
async fn has_no_runner(kv_client: &KvClient, key: &Name, version: u64) -> Result<bool> {
    if kv_client.inspect(key).await?.holder.is_some() {
        return Ok(false);
    }
    // The run may have finished and released its lock since the listing.
    Ok(kv_client.get(key).await?.is_some_and(|entry| entry.version == version))
}
