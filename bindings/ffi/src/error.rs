//! Errors as JSON, from which each language creates its exception.

use leasehold::{Error, ErrorKind};
use macro_rules_attribute::apply;

use crate::message::record;

/// An error. The stubs decode it with a function that each language writes by hand.
#[apply(record)]
pub(crate) struct Failure {
    /// The stable code, such as `LOCK_TIMEOUT`.
    code: &'static str,
    message: String,
    retryable: bool,
    /// Why the lease was lost, if the error reports that.
    reason: Option<&'static str>,
    /// The waits of a deadlock, starting with the caller's.
    cycle: Vec<String>,
    /// The messages of the causes, starting with the direct one.
    causes: Vec<String>,
}

impl From<&Error> for Failure {
    fn from(error: &Error) -> Self {
        Self {
            code: error.kind().code(),
            message: error.message().to_owned(),
            retryable: error.kind().is_retryable(),
            reason: error.lost_reason().map(leasehold::LostReason::code),
            cycle: error.cycle().to_vec(),
            causes: error.causes(),
        }
    }
}

/// Returns an object with `code`, `message`, `retryable`, `reason`, `cycle` and `causes`.
#[must_use]
pub fn error_json(error: &Error) -> String {
    serde_json::to_string(&Failure::from(error)).unwrap_or_default()
}

pub(crate) fn inherited(what: &str) -> Error {
    Error::new(ErrorKind::Forked, format!("{what} was inherited through fork"))
}

#[cfg(not(feature = "native"))]
pub(crate) fn no_files(what: &str) -> Error {
    Error::new(ErrorKind::Unsupported, format!("WebAssembly cannot open {what}"))
}
