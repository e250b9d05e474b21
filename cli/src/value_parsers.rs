//! Parsers for the argument values that several subcommands accept.

use clap::builder::{OsStringValueParser, TypedValueParser};

/// Parses a UTF-8 argument. The error message includes the invalid value.
pub(crate) fn text() -> impl TypedValueParser<Value = String> {
    OsStringValueParser::new().try_map(|value| {
        value.into_string().map_err(|value| format!("{value:?} is not valid UTF-8"))
    })
}

/// Parses `COUNT/CAPACITY`, such as `2/10`.
pub(crate) fn permits() -> impl TypedValueParser<Value = (u32, u32)> {
    text().try_map(|value| {
        let parts = value.split_once('/').map(|(count, capacity)| {
            Some((count.parse::<u32>().ok()?, capacity.parse::<u32>().ok()?))
        });
        match parts.flatten() {
            Some((count, capacity)) if 0 < count && count <= capacity => Ok((count, capacity)),
            _ => Err("expected COUNT/CAPACITY with 1 <= COUNT <= CAPACITY, such as 2/10"),
        }
    })
}

/// Parses a duration, such as `30s` or `1h 5m`.
pub(crate) fn duration() -> impl TypedValueParser<Value = std::time::Duration> {
    text().try_map(|value| leasehold::internal::parse_duration("the duration", &value))
}
