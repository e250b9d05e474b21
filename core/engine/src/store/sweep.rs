//! Reports on the deletion of expired records, for stores whose servers do not delete them.

use crate::sys::Env;
use crate::{ErrorKind, Result};

/// No caller waits for a sweep, so only the log can show why a store keeps growing.
pub fn log_failed_sweep(env: &Env, result: Result<()>) {
    if let Err(error) = result
        && !matches!(error.kind(), ErrorKind::ShutDown | ErrorKind::StoreUnavailable)
    {
        env.log(move || tracing::warn!(%error, "could not delete expired records"));
    }
}
