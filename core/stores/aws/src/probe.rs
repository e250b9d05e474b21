//! Checks that a server other than AWS's enforces the conditions of a write. Several ignore the headers
//! that they do not know, and would give a lock to every client that asks.

use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::Endpoint;
use leasehold_record::Version;
use tokio::sync::OnceCell;

/// A version that no record has, in the form of an ETag.
pub(crate) const WRONG_VERSION: &str = "\"00000000000000000000000000000000\"";

/// The check of one store's server.
pub(crate) struct Probe {
    endpoint: Option<Endpoint>,
    passed: OnceCell<()>,
}

impl Probe {
    /// Without an `endpoint`, the server is AWS's own and needs no check.
    pub(crate) fn new(endpoint: Option<Endpoint>) -> Self {
        Self { endpoint, passed: OnceCell::new() }
    }

    /// Runs the check, unless it has passed. `write` writes a reserved record on a condition, as a backend
    /// does, and returns whether the server has accepted that. All clients share the record, which stays.
    pub(crate) async fn ensure_passed<F: Future<Output = Result<bool>>>(
        &self,
        write: impl Fn(Option<Version>) -> F,
    ) -> Result<()> {
        let Some(endpoint) = &self.endpoint else { return Ok(()) };
        let refuse = |condition: &str| {
            let message = format!(
                "the server at {endpoint} ignores the condition that {condition}, so two clients \
                 could hold one lock: upgrade it, or use another store"
            );
            Err(Error::new(ErrorKind::Unsupported, message))
        };
        let check = async || {
            if write(None).await? && write(None).await? {
                return refuse("a record does not exist yet");
            }
            if write(Some(Version(WRONG_VERSION.into()))).await? {
                return refuse("a record has not changed");
            }
            Ok(())
        };
        self.passed.get_or_try_init(check).await.copied()
    }
}
