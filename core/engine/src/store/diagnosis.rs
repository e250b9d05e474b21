//! The results of [`Client::diagnose`](crate::Client::diagnose). The checks are in each store's
//! `diagnose.rs`, and `docs/operations/doctor.md` lists them.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::{Error, ErrorKind};

/// The time for all checks of one store.
pub const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(30);
/// The smallest lock-delay. A larger clock step can end a lease before its holder's deadline.
const MAX_CLOCK_SKEW: Duration = Duration::from_millis(500);

/// How serious a [`Finding`] is. `Error` is the greatest value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Severity {
    /// Locks are not at risk, or a check could not run.
    Info,
    /// Locks work, but a crash, failover or configuration change can break them.
    Warning,
    /// Requests fail, or two clients can hold a lock even though no server has failed.
    Error,
}

impl Severity {
    /// Returns `info`, `warning` or `error`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

/// A problem with a store's configuration. Its texts contain no password.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Finding {
    /// How serious the problem is.
    pub severity: Severity,
    /// A stable identifier of the problem, such as `EVICTION_POLICY`.
    pub code: &'static str,
    /// What was found, and how it affects locks.
    pub message: String,
    /// How to correct it.
    pub fix: String,
}

impl Finding {
    /// Creates a finding.
    #[must_use]
    pub fn new(
        severity: Severity,
        code: &'static str,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self { severity, code, message: crate::printable::line(&message.into()), fix: fix.into() }
    }

    /// Reports the error that ended the checks.
    pub(crate) fn from_error(error: &Error) -> Self {
        let message = [vec![error.message().to_owned()], error.causes()].concat().join(": ");
        let (code, fix) = match error.kind() {
            // The error kind does not distinguish a replica from an outage, because both are retried.
            ErrorKind::StoreUnavailable if message.contains("connect to the primary") => {
                ("READ_ONLY", "use an address that always leads to the primary")
            }
            kind @ ErrorKind::StoreUnavailable => {
                (kind.code(), "check the URL, and that the server is running and reachable")
            }
            kind => (kind.code(), "correct this error, and then repeat the checks"),
        };
        Self::new(Severity::Error, code, message, fix)
    }

    /// Reports that `subject` is unknown, because the server rejected the request for it.
    #[doc(hidden)]
    pub fn skipped(subject: &str, reason: impl Display, fix: &str) -> Self {
        Self::new(Severity::Info, "CHECK_SKIPPED", format!("cannot check {subject}: {reason}"), fix)
    }

    /// Reports the account or cluster that the credentials have selected.
    #[doc(hidden)]
    pub fn reached(target: &str) -> Self {
        let fix = "check that every client of these locks reports the same place";
        Self::new(Severity::Info, "REACHED", format!("reached {target}"), fix)
    }

    /// Compares the server's clock with the local wall times before and after the request that read
    /// it, so that a slow response is not mistaken for skew. All are microseconds since the epoch.
    #[doc(hidden)]
    pub fn clock_skew(server_us: u64, local_us: RangeInclusive<u64>) -> Option<Self> {
        let (skew_us, direction) = match server_us.checked_sub(*local_us.end()) {
            Some(ahead) => (ahead, "ahead of"),
            None => (local_us.start().saturating_sub(server_us), "behind"),
        };
        let skew = Duration::from_micros(skew_us);
        (skew > MAX_CLOCK_SKEW).then(|| {
            let message = format!(
                "the server's clock is {skew:.1?} {direction} this host's; if it is wrong and is \
                 corrected in one step, leases end early or late"
            );
            let fix = "synchronize both clocks with NTP, and let it slew the server's clock";
            Self::new(Severity::Warning, "CLOCK_SKEW", message, fix)
        })
    }
}

/// Parses the numbers of a version such as `3.5.13` or `3.6.0-rc.1`.
pub fn parse_version(text: &str) -> Option<[u32; 3]> {
    let mut numbers = text.split(['.', '-', '+']).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_response_is_not_clock_skew() {
        let skew = |server_ms: u64| Finding::clock_skew(server_ms * 1000, 10_000_000..=20_000_000);
        assert_eq!([9_500, 15_000, 20_500].map(skew), [None, None, None]);
        assert!(skew(8_000).unwrap().message.contains("2.0s behind"));
        assert!(skew(23_000).unwrap().message.contains("3.0s ahead"));
    }
}
