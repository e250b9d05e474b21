//! Cache options, their defaults and their validation.

use std::time::Duration;

use derive_setters::Setters;

use crate::options::{MAX_TTL, MIN_TTL, validate_ttl};
use crate::{Error, LockOptions, Result, WaitTimeout};

const DEFAULT_LOCAL_TTL: Duration = Duration::from_secs(5);

/// Options for [`Client::cache`](crate::Client::cache). Durations are 10 ms to 365 days, unless
/// zero has a meaning.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Setters)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct CacheOptions {
    /// How long a value is fresh, by the store's clock.
    pub ttl: Duration,
    /// How long after its ttl a value is still served while it is reloaded. Default 0.
    pub stale_while_revalidate: Duration,
    /// The ttl of an absent value. Default: `ttl`. If zero, absent values are not cached.
    pub absent_ttl: Option<Duration>,
    /// How many entries the handle keeps in memory. Default 0, which disables the local tier.
    pub local_capacity: usize,
    /// How long an entry stays in the local tier at most. This bounds how long an old value is
    /// served if a notification is lost. Default 5 s.
    pub local_ttl: Duration,
    /// The ttl of a loader's lease, after which a dead loader is replaced. Default: the client's.
    pub lease_ttl: Option<Duration>,
    /// How long a loader or writer may run before it loses its lease. Default: the client's
    /// `max_hold`.
    pub load_timeout: Option<Duration>,
    /// How long to wait for another loader or writer; zero does not wait. Default: forever.
    pub wait: Option<Duration>,
    /// Whether a read during an outage is a miss, so that its loader runs and nothing is cached. By
    /// default it fails. Writes and invalidations always fail, and so does a client that has never
    /// reached its store.
    pub fail_open: bool,
}

impl CacheOptions {
    /// Returns the default options for values that are fresh for `ttl`.
    #[must_use]
    pub fn new(ttl: Duration) -> Self {
        Self {
            ttl,
            stale_while_revalidate: Duration::ZERO,
            absent_ttl: None,
            local_capacity: 0,
            local_ttl: DEFAULT_LOCAL_TTL,
            lease_ttl: None,
            load_timeout: None,
            wait: None,
            fail_open: false,
        }
    }

    pub(super) fn validate(&self) -> Result<()> {
        validate_ttl(self.ttl)?;
        let unless_zero = |duration: Duration| (!duration.is_zero()).then_some(duration);
        for (option, duration) in [
            ("stale_while_revalidate", unless_zero(self.stale_while_revalidate)),
            ("absent_ttl", self.absent_ttl.and_then(unless_zero)),
            ("local_ttl", Some(self.local_ttl)),
            ("lease_ttl", self.lease_ttl),
            ("load_timeout", self.load_timeout),
        ] {
            if let Some(duration) = duration.filter(|it| !(MIN_TTL..=MAX_TTL).contains(it)) {
                return Err(Error::invalid_input(format!(
                    "{option} is {duration:?}: 10 ms to 365 days are allowed"
                )));
            }
        }
        Ok(())
    }

    /// Returns the options of a key's lock. The client's default owner is not used, because it
    /// would let all of the client's loaders enter at once.
    pub(super) fn lock_options(&self, client: &LockOptions) -> Result<LockOptions> {
        let options = LockOptions {
            ttl: self.lease_ttl.unwrap_or(client.ttl),
            wait: self.wait.map_or(WaitTimeout::Unbounded, WaitTimeout::After),
            max_hold: self.load_timeout.or(client.max_hold),
            max_queue: client.max_queue,
            ..LockOptions::default()
        };
        options.validate().map(|()| options)
    }
}
