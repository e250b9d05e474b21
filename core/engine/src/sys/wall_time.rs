//! Converts between `SystemTime`, which the API uses, and the microseconds since the Unix epoch that
//! are stored.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Deserializer, Serializer};

/// The end of the year 9999. A stored time may be corrupt, and must not overflow any platform's
/// `SystemTime`.
const MAX_MICROS: u64 = 253_402_300_799_999_999;

/// Returns the time `micros` after the Unix epoch, or the end of the year 9999 if that is earlier.
#[must_use]
pub fn from_micros(micros: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(micros.min(MAX_MICROS))
}

/// Returns the microseconds from the Unix epoch to `time`, or 0 if `time` is earlier.
#[must_use]
pub fn to_micros(time: SystemTime) -> u64 {
    let elapsed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
}

/// Like [`from_micros`], where 0 means that the time is unknown.
pub(crate) fn from_known_micros(micros: u64) -> Option<SystemTime> {
    (micros > 0).then(|| from_micros(micros))
}

pub(crate) fn serialize<S: Serializer>(time: &SystemTime, output: S) -> Result<S::Ok, S::Error> {
    output.serialize_u64(to_micros(*time))
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<SystemTime, D::Error> {
    u64::deserialize(input).map(from_micros)
}

/// The serde adapter for a time that may be unknown, which is stored as 0.
pub(crate) mod optional {
    use super::{Deserialize, Deserializer, Serializer, SystemTime, from_known_micros, to_micros};

    pub(crate) fn serialize<S: Serializer>(
        time: &Option<SystemTime>,
        output: S,
    ) -> Result<S::Ok, S::Error> {
        output.serialize_u64(time.map_or(0, to_micros))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        input: D,
    ) -> Result<Option<SystemTime>, D::Error> {
        Ok(Option::deserialize(input)?.and_then(from_known_micros))
    }
}
