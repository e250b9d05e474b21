//! The audit log of force releases and release requests.

mod audit;
#[cfg(feature = "native")]
mod file;

pub(crate) use audit::{Audit, AuditTarget};
pub use audit::{AuditAction, AuditEvent, AuditOutcome, AuditSink};
#[cfg(feature = "native")]
pub use file::AuditFile;
