//! What this project's other crates and tests need besides the API. It may change at any time.
//!
//! A store must not use it.

pub use crate::acquire::Precondition;
pub use crate::client::close_together;
pub use crate::lease::Scope;
pub use crate::observability::audit::{Audit, AuditTarget};
pub use crate::observability::monitor::{LazyMonitor, Monitor};
pub use crate::options::duration_from_secs;
pub use crate::printable::needs_escaping;
pub use crate::runtime::spawn;
#[cfg(feature = "native")]
pub use crate::sys::{home::directory as home_directory, host_name};
#[cfg(feature = "native")]
pub use crate::watchdog::{flush_log, report_unreleased, stop_renewing};
#[cfg(feature = "manager")]
pub use crate::{
    lease::{LockUsage, UsageRegistry},
    options::parse_duration,
};

pub mod redact {
    pub use crate::redact::{has_secret_parameter, message, value};
}
