//! Lock options, their defaults and their validation.

use std::time::Duration;

use derive_setters::Setters;

use crate::sys::{BootTime, Env};
use crate::{ClientInfo, Error, OnUnavailable, Owner, Result};

/// The minimum ttl. The safety margins for clock error would use up a shorter lease.
pub const MIN_TTL: Duration = Duration::from_millis(10);
/// The maximum ttl.
pub const MAX_TTL: Duration = Duration::from_secs(365 * 24 * 3600);
/// The maximum finite wait.
pub const MAX_WAIT: Duration = Duration::from_secs(365 * 24 * 3600);
/// The default ttl.
pub const DEFAULT_TTL: Duration = Duration::from_secs(30);
/// A call without a limit that has waited for this long, for a lock or for the store, logs a warning.
pub(crate) const LONG_WAIT: Duration = Duration::from_secs(10);
/// How often a waiter sends a heartbeat to keep its position in the queue.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the store keeps a waiter that sends no heartbeat.
pub const WAITER_TTL: Duration = Duration::from_millis(2500);
/// How long a waiter has to confirm a hand-off.
pub const HANDOFF_TTL: Duration = Duration::from_millis(1500);
/// The longest ttl that a hand-off grants in one step. A waiter that is paused or partitioned just
/// before the hand-off then blocks the lock for that long.
pub(crate) const MAX_DIRECT_HANDOFF_TTL: Duration = Duration::from_secs(30);
/// How many waiters a client puts into one lock's queue. Further callers wait in the client.
pub const MAX_QUEUED: usize = 32;
/// The default of [`LockOptions::max_queue`].
pub(crate) const DEFAULT_MAX_WAITERS: u32 = 10_000;
/// The default of [`deadlock_search_depth`](crate::ClientOptions::deadlock_search_depth).
pub(crate) const DEFAULT_DEADLOCK_SEARCH_DEPTH: u32 = 64;
/// The most renewals in flight to a store that has no batches.
pub const MAX_SEPARATE_RENEWALS: usize = 64;
/// How long a fast store may be silent before a request fails. It is the floor of a
/// [time limit](Env::time_limit).
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for each round trip of a new connection. It is shorter, so that its error is the one reported.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The largest response that a client accepts. A larger one is from a damaged or hostile server.
pub const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// How long the store rejects delayed requests of an attempt that has ended.
pub const TOMBSTONE_TTL: Duration = Duration::from_secs(10);

/// How long to wait for a busy lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum WaitTimeout {
    /// Wait until the lock is granted.
    #[default]
    Unbounded,
    /// Wait at most this long.
    After(Duration),
    /// Try once, without joining the queue.
    NoWait,
}

impl WaitTimeout {
    /// Returns the deadline of a wait that starts now. `NoWait` allows time for one request.
    pub(crate) fn until(self, env: &Env) -> BootTime {
        match self {
            Self::Unbounded => BootTime::NEVER,
            Self::After(timeout) => env.now() + timeout,
            Self::NoWait => env.now() + REQUEST_TIMEOUT,
        }
    }
}

/// Options for acquiring a lock. The defaults are a renewed 30 s lease and an unbounded wait.
///
/// A [`Lock`](crate::Lock) has a setter for each option. This type is for options that several locks
/// share, such as a [client's defaults](crate::ClientOptions::defaults).
///
/// ```
/// use std::time::Duration;
/// use leasehold::{Client, LockOptions, WaitTimeout};
/// let nightly = LockOptions::default().wait(WaitTimeout::NoWait).max_hold(Duration::from_secs(600));
/// let lock = leasehold::connect("memory://")?.lock("backup").with_options(nightly);
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Setters)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct LockOptions {
    /// How long the lease lasts without a renewal. Default 30 s; 10 ms to 365 days.
    pub ttl: Duration,
    /// How long to wait for a busy lock. Default: forever. A finite wait is at most 365 days.
    pub wait: WaitTimeout,
    /// Whether the watchdog renews the lease after each third of its ttl. Default true. If false,
    /// the lease expires after its ttl.
    pub renew: bool,
    /// The maximum time to hold the lock, regardless of renewals, so that a stuck holder cannot
    /// keep it forever. Default: no limit; 10 ms to 365 days.
    pub max_hold: Option<Duration>,
    /// The minimum time for which the lock stays held after its grant. Default 0; at most the ttl.
    ///
    /// An earlier release returns immediately, and leaves the lock to expire in the store, even if
    /// the process exits. Together with a wait of zero, this makes a short job run once although
    /// several hosts start it at slightly different times (ShedLock's `lockAtLeastFor`).
    pub min_hold: Duration,
    /// The identity for reentrancy and deadlock detection. Default: none.
    pub owner: Option<Owner>,
    /// Free text that is shown when the lock is inspected, at most 256 bytes. Default empty.
    #[setters(into)]
    pub note: String,
    /// The priority in the queue. Higher priorities are granted first. Default 0.
    pub priority: i32,
    /// Selects the victim of a deadlock: the wait with the lowest value fails, and among equal
    /// values the most recent one. Default: `priority`.
    pub deadlock_priority: Option<i32>,
    /// The number of existing waiters at which acquiring fails with
    /// [`QueueFull`](crate::ErrorKind::QueueFull) instead of waiting. Default 10,000.
    pub max_queue: u32,
    /// Whether waiters are granted the lock by priority and arrival across all processes. Default
    /// true.
    ///
    /// If false, the waiters of a client queue locally, and one of them waits in the store on behalf
    /// of all. A release hands the lock to the next local waiter without a request to the store.
    /// After 1,024 holders, 50 ms or half the ttl, whichever comes first, the lock is released in the
    /// store and the client queues again behind the other clients.
    ///
    /// Each holder has its own lease and fencing token. The store lists the first of them as the
    /// holder, with the largest token that they may use.
    ///
    /// False requires an exclusive lock without an owner or `min_hold`, and a store that derives
    /// fencing tokens from its clock. Otherwise acquiring fails with
    /// [`Unsupported`](crate::ErrorKind::Unsupported).
    pub fair: bool,
    /// What an acquire does while the store is unavailable. Default: it waits.
    pub on_unavailable: OnUnavailable,
}

impl Default for LockOptions {
    fn default() -> Self {
        Self {
            ttl: DEFAULT_TTL,
            wait: WaitTimeout::Unbounded,
            renew: true,
            max_hold: None,
            min_hold: Duration::ZERO,
            owner: None,
            note: String::new(),
            priority: 0,
            deadlock_priority: None,
            max_queue: DEFAULT_MAX_WAITERS,
            fair: true,
            on_unavailable: OnUnavailable::Wait,
        }
    }
}

impl LockOptions {
    /// Validates all options.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if an option is out of range.
    pub fn validate(&self) -> Result<()> {
        validate_ttl(self.ttl)?;
        if let WaitTimeout::After(wait) = self.wait
            && wait > MAX_WAIT
        {
            return Err(Error::invalid_input(format!(
                "wait is {wait:?}: at most 365 days are allowed"
            )));
        }
        if let Some(limit) = self.max_hold
            && !(MIN_TTL..=MAX_TTL).contains(&limit)
        {
            return Err(Error::invalid_input(format!(
                "max_hold is {limit:?}: 10 ms to 365 days are allowed"
            )));
        }
        if self.min_hold > self.ttl {
            let Self { min_hold, ttl, .. } = self;
            return Err(Error::invalid_input(format!(
                "min_hold is {min_hold:?}, but may not exceed the ttl of {ttl:?}: raise the ttl"
            )));
        }
        if self.note.len() > ClientInfo::MAX_NOTE {
            return Err(Error::invalid_input(format!(
                "the note has {} bytes: at most {} are allowed",
                self.note.len(),
                ClientInfo::MAX_NOTE
            )));
        }
        Ok(())
    }
}

/// Validates a ttl.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) unless it is between [`MIN_TTL`] and
/// [`MAX_TTL`].
pub(crate) fn validate_ttl(ttl: Duration) -> Result<()> {
    if (MIN_TTL..=MAX_TTL).contains(&ttl) {
        return Ok(());
    }
    Err(Error::invalid_input(format!("ttl is {ttl:?}: 10 ms to 365 days are allowed")))
}

/// Validates a client's deadlock search depth.
pub(crate) fn validate_depth(depth: u32) -> Result<u32> {
    if (1..=10_000).contains(&depth) {
        return Ok(depth);
    }
    Err(Error::invalid_input(format!("deadlock_search_depth is {depth}: 1 to 10,000 are allowed")))
}

/// Returns how long the store keeps a lease beyond its ttl: 10 % of the ttl, and at least 500 ms.
///
/// This is Chubby's lock-delay (Burrows, OSDI 2006), implemented without server support.
#[must_use]
pub fn lock_delay(ttl: Duration) -> Duration {
    (ttl / 10).max(Duration::from_millis(500))
}

/// Converts a number of seconds to a duration. `what` names the option in error messages.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) if `value` is NaN, infinite, negative or too
/// large.
pub fn duration_from_secs(what: &str, value: f64) -> Result<Duration> {
    if !value.is_finite() || value < 0.0 {
        return Err(Error::invalid_input(format!(
            "{what} is {value}: expected a finite, non-negative number of seconds"
        )));
    }
    Duration::try_from_secs_f64(value).map_err(|cause| {
        Error::invalid_input(format!("{what} is {value} seconds")).with_source(cause)
    })
}

/// Parses a duration such as `30s`, `500ms` or `1h 5m`. A number without a unit means seconds,
/// and a day has 24 hours. `what` names the option in error messages.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) if `text` is not a valid duration.
#[cfg(feature = "manager")]
pub fn parse_duration(what: &str, text: &str) -> Result<Duration> {
    let trimmed = text.trim();
    if let Ok(number) = trimmed.parse::<f64>() {
        return duration_from_secs(what, number);
    }
    // The parser takes a comma for a decimal point, so it would read `1,500ms` as 1.5 ms.
    let duration = (!trimmed.contains(',')).then(|| parse_with_units(trimmed)).flatten();
    duration.ok_or_else(|| {
        Error::invalid_input(format!(
            "{what} is {}: expected a duration such as 500ms, 30s, 1h 5m or 2d, or a number of seconds",
            crate::name::quote_truncated(text)
        ))
    })
}

/// Rejects negative durations, and months and years because they have no fixed length.
#[cfg(feature = "manager")]
fn parse_with_units(text: &str) -> Option<Duration> {
    let span = jiff::fmt::friendly::SpanParser::new().parse_span(text).ok()?;
    span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_seconds_are_reported_with_their_value() {
        for (value, expected) in [
            (-1.0, "-1"),
            (f64::NAN, "NaN"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (1e300, "1000"),
        ] {
            let error = duration_from_secs("ttl", value).unwrap_err();
            assert_eq!(error.kind(), crate::ErrorKind::InvalidInput);
            assert!(error.message().starts_with(&format!("ttl is {expected}")), "{error}");
        }
        assert_eq!(duration_from_secs("ttl", 1.5).unwrap(), Duration::from_millis(1500));
    }

    #[cfg(feature = "manager")]
    #[test]
    fn parses_durations() {
        for (text, millis) in [
            ("30", 30_000),
            ("0", 0),
            (" 2.5 ", 2_500),
            ("500ms", 500),
            ("30s", 30_000),
            ("1h 5m", 3_900_000),
            ("1e3", 1_000_000),
            ("1.5 min", 90_000),
            ("1w 1d", 8 * 86_400_000),
        ] {
            assert_eq!(
                parse_duration("wait", text).unwrap(),
                Duration::from_millis(millis),
                "{text}"
            );
        }
        let malformed = ["", "nan", "ten", "5 parsecs", "5s5"];
        let negative = ["-5", "-5s", "5s ago"];
        let too_long = ["inf", "1e400", "1e20", "18446744073709551615.5s 0.5s"];
        let ambiguous = ["1,500ms", "5 5s", "1M", "1 year"];
        for text in [&malformed[..], &negative, &too_long, &ambiguous].concat() {
            let error = parse_duration("wait", text).unwrap_err();
            assert!(error.message().starts_with("wait is "), "{text}: {error}");
        }
    }

    /// Zero never means forever, and large values do not overflow.
    #[test]
    fn rejects_ttl_out_of_range() {
        for ttl in [Duration::ZERO, Duration::from_millis(9), MAX_TTL * 2, Duration::MAX] {
            let error = validate_ttl(ttl).unwrap_err();
            assert!(error.message().contains(&format!("{ttl:?}")), "{error}");
        }
        for ttl in [MIN_TTL, Duration::from_millis(999), MAX_TTL] {
            validate_ttl(ttl).unwrap();
        }
        assert!(
            duration_from_secs("ttl", 9_223_372_036_854_775_808.0).and_then(validate_ttl).is_err()
        );
    }
}
