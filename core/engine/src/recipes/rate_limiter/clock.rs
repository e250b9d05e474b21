//! A limiter's own time, which never goes back. `rate_limit.lua` has the rule for a store's clock.
//!
//! It is the reader's clock, unless that is behind the limiter's last admission: the store's clock has
//! stepped back, or a client with a fast clock was the last to write. An *offset* is then added, so
//! that the limiter goes on from where it was instead of waiting for the clock to catch up.
//!
//! Clients with different clocks must not turn each other's offsets into elapsed time. They therefore
//! check the result against the age of the entry, which the store measures for its ttl.

use std::time::Duration;

/// A clock that is behind by less than this just has to catch up. It exceeds the sum of twice
/// [`TTL_ERROR`] and [`MAX_DELAY`], so a larger change of the offset cannot pass for elapsed time.
const MAX_LAG: u64 = 3_000_000;
/// etcd rounds a ttl up, and the remaining time down, to whole seconds.
const TTL_ERROR: u64 = 1_000_000;
/// Allows for the time between a reading of the clock and the request that goes with it.
const MAX_DELAY: u64 = 500_000;

/// A reading of a clock, in microseconds.
#[derive(Clone, Copy)]
pub(super) enum Reading {
    Store(u64),
    /// The store reveals no clock.
    Client(u64),
}

impl Reading {
    pub(super) fn micros(self) -> u64 {
        let (Self::Store(now) | Self::Client(now)) = self;
        now
    }

    /// Returns the offset for a limiter that was written at its time `at`, with `offset`. `age` is the
    /// part of the entry's ttl that has passed.
    pub(super) fn offset(self, at: u64, offset: u64, age: Duration) -> u64 {
        let now = self.micros();
        if now >= at {
            return 0;
        }
        let age = age.as_micros() as u64;
        let (least_elapsed, latest) = match self {
            Self::Store(_) => (0, u64::MAX),
            Self::Client(_) => (age.saturating_sub(TTL_ERROR), at + age + TTL_ERROR + MAX_DELAY),
        };
        let is_plausible = (at.saturating_sub(MAX_LAG)..=latest).contains(&(now + offset));
        if is_plausible { offset } else { at + least_elapsed - now }
    }
}
