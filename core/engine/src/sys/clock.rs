//! Boot time: nanoseconds since the machine started, counting the time it was suspended.
//!
//! `std::time::Instant` stops while a laptop sleeps (rust-lang/rust#87906), so a lease would look
//! valid after the lid was closed for an hour. Every deadline of this crate is a [`BootTime`].

use std::ops::{Add, Sub};
use std::time::{Duration, SystemTime};

/// A point on the boot clock (CLOCK_BOOTTIME, `mach_continuous_time`, Windows' interrupt time), in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct BootTime(u64);

impl BootTime {
    /// The far future, for "no deadline".
    pub const NEVER: Self = Self(u64::MAX);

    /// The point `nanos` nanoseconds after boot.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since boot.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the time from `earlier` to `self`, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Subtracts `duration`, saturating at boot.
    #[must_use]
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }
}

impl Add<Duration> for BootTime {
    type Output = Self;
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }
}

impl Sub for BootTime {
    type Output = Duration;
    fn sub(self, earlier: Self) -> Duration {
        self.since(earlier)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// A reading of both clocks. The wall time is used only for fencing tokens and diagnostics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timestamp {
    /// The boot time, on which all expiry is based.
    pub now: BootTime,
    /// Wall-clock microseconds since the Unix epoch. This can jump in either direction.
    pub wall_us: u64,
}

impl Timestamp {
    /// Returns the wall-clock time.
    #[must_use]
    pub fn wall(self) -> SystemTime {
        super::wall_time::from_micros(self.wall_us)
    }
}
