//! The settings of one rule in a configuration, and their deserialization.

use std::fmt;
use std::time::Duration;

use derive_setters::Setters;
use leasehold_engine::internal::{duration_from_secs, parse_duration};
use serde::de::{Error as _, Visitor};
use serde::{Deserialize, Deserializer};

use crate::{LockOptions, OnUnavailable, WaitTimeout};

/// The type of lock that a name refers to.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum LockType {
    /// A lock with one holder at a time.
    #[default]
    Exclusive,
    /// A read-write lock.
    RwLock,
    /// A semaphore with a fixed number of permits.
    Semaphore,
}

/// The settings for a name, for a prefix, or for the defaults.
///
/// An unset field comes from the configuration's defaults, and then from the clients' default
/// [`LockOptions`]. The default kind is [`LockType::Exclusive`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize, Setters)]
#[serde(deny_unknown_fields, default)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct LockConfig {
    /// The name of a store or of a group of shards in the configuration.
    #[setters(into)]
    pub store: Option<String>,
    /// The lock type. In TOML, `exclusive`, `rwlock` or `semaphore`.
    pub kind: Option<LockType>,
    /// The number of permits, at least 1. It is required for semaphores and invalid for other
    /// types.
    pub capacity: Option<u32>,
    /// [`LockOptions::ttl`]. In TOML, a duration is a number of seconds or a string such as
    /// `"30s"`.
    #[serde(deserialize_with = "duration")]
    pub ttl: Option<Duration>,
    /// [`LockOptions::wait`]. In TOML, a duration, `forever` or `none`. Zero means `none`.
    #[serde(deserialize_with = "wait_timeout")]
    pub wait: Option<WaitTimeout>,
    /// [`LockOptions::renew`].
    pub renew: Option<bool>,
    /// [`LockOptions::max_hold`].
    #[serde(deserialize_with = "duration")]
    pub max_hold: Option<Duration>,
    /// [`LockOptions::min_hold`].
    #[serde(deserialize_with = "duration")]
    pub min_hold: Option<Duration>,
    /// [`LockOptions::priority`].
    pub priority: Option<i32>,
    /// [`LockOptions::deadlock_priority`].
    pub deadlock_priority: Option<i32>,
    /// [`LockOptions::max_queue`].
    pub max_queue: Option<u32>,
    /// [`LockOptions::fair`].
    pub fair: Option<bool>,
    /// [`LockOptions::on_unavailable`]. In TOML, `wait`, `fail` or `local`. `local` is valid only in a
    /// rule for exclusive locks, not in the defaults.
    pub on_unavailable: Option<OnUnavailable>,
    /// [`LockOptions::note`].
    #[setters(into)]
    pub note: Option<String>,
}

impl LockConfig {
    /// Returns these settings with unset fields taken from `defaults`.
    pub(super) fn or(&self, defaults: &Self) -> Self {
        let text = |own: &Option<String>, default: &Option<String>| {
            own.as_ref().or(default.as_ref()).cloned()
        };
        Self {
            store: text(&self.store, &defaults.store),
            kind: self.kind.or(defaults.kind),
            capacity: self.capacity.or(defaults.capacity),
            ttl: self.ttl.or(defaults.ttl),
            wait: self.wait.or(defaults.wait),
            renew: self.renew.or(defaults.renew),
            max_hold: self.max_hold.or(defaults.max_hold),
            min_hold: self.min_hold.or(defaults.min_hold),
            priority: self.priority.or(defaults.priority),
            deadlock_priority: self.deadlock_priority.or(defaults.deadlock_priority),
            max_queue: self.max_queue.or(defaults.max_queue),
            fair: self.fair.or(defaults.fair),
            on_unavailable: self.on_unavailable.or(defaults.on_unavailable),
            note: text(&self.note, &defaults.note),
        }
    }

    /// Returns the lock options for these settings, with unset fields taken from `base`.
    pub(super) fn options(&self, base: &LockOptions) -> LockOptions {
        let mut options = base.clone();
        options.ttl = self.ttl.unwrap_or(base.ttl);
        options.wait = self.wait.unwrap_or(base.wait);
        options.renew = self.renew.unwrap_or(base.renew);
        options.max_hold = self.max_hold.or(base.max_hold);
        options.min_hold = self.min_hold.unwrap_or(base.min_hold);
        options.note = self.note.clone().unwrap_or_else(|| base.note.clone());
        options.priority = self.priority.unwrap_or(base.priority);
        options.deadlock_priority = self.deadlock_priority.or(base.deadlock_priority);
        options.max_queue = self.max_queue.unwrap_or(base.max_queue);
        options.fair = self.fair.unwrap_or(base.fair);
        options.on_unavailable = self.on_unavailable.unwrap_or(base.on_unavailable);
        options
    }
}

impl LockType {
    /// Returns the type's name as it is written in a configuration.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Exclusive => "exclusive",
            Self::RwLock => "rwlock",
            Self::Semaphore => "semaphore",
        }
    }
}

pub(super) fn duration<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Duration>, D::Error> {
    match deserializer.deserialize_any(DurationVisitor)? {
        DurationValue::Seconds(duration) => Ok(Some(duration)),
        DurationValue::Text(text) => {
            parse_duration("the duration", &text).map(Some).map_err(D::Error::custom)
        }
    }
}

fn wait_timeout<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<WaitTimeout>, D::Error> {
    let duration = match deserializer.deserialize_any(DurationVisitor)? {
        DurationValue::Text(text) if text == "forever" => {
            return Ok(Some(WaitTimeout::Unbounded));
        }
        DurationValue::Text(text) if text == "none" => return Ok(Some(WaitTimeout::NoWait)),
        DurationValue::Text(text) => parse_duration("wait", &text).map_err(D::Error::custom)?,
        DurationValue::Seconds(duration) => duration,
    };
    Ok(Some(if duration.is_zero() { WaitTimeout::NoWait } else { WaitTimeout::After(duration) }))
}

/// Accepts a number of seconds or a string.
struct DurationVisitor;

enum DurationValue {
    Seconds(Duration),
    Text(String),
}

impl Visitor<'_> for DurationVisitor {
    type Value = DurationValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number of seconds, or text such as \"30s\"")
    }

    fn visit_i64<E: serde::de::Error>(self, value: i64) -> Result<DurationValue, E> {
        self.visit_f64(value as f64)
    }

    fn visit_u64<E: serde::de::Error>(self, value: u64) -> Result<DurationValue, E> {
        self.visit_f64(value as f64)
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<DurationValue, E> {
        duration_from_secs("the duration", value).map(DurationValue::Seconds).map_err(E::custom)
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<DurationValue, E> {
        Ok(DurationValue::Text(text.to_owned()))
    }
}
