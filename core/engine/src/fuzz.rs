//! Fuzz targets for the engine's private parsers. `testkit/fuzz` runs them.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::lease::ticket::{checksum, decode_ticket, encode};
use crate::observability::TraceParent;
use crate::options::{parse_duration, validate_ttl};
use crate::recipes::Schedule;

/// A ticket round-trips, has a valid ttl, and is never quoted in an error.
///
/// The input lacks the checksum, which the fuzzer could not guess.
pub fn ticket(input: &str) -> bool {
    let secret = canary(input);
    let error = decode_ticket(&format!("{input}.{secret}")).expect_err("the checksum is wrong");
    assert!(!format!("{error:?}").contains(&secret), "{error:?}");

    let Ok(lease) = decode_ticket(&format!("{input}.{}", checksum(input))) else { return false };
    validate_ttl(lease.ttl).expect("the ttl is valid");
    let ticket = encode(&lease, lease.attempt_id);
    assert!(ticket.bytes().all(|byte| byte.is_ascii_graphic()), "{ticket:?}");
    let decoded = decode_ticket(&ticket).expect("the ticket is valid");
    assert_eq!((decoded.name, decoded.mode, decoded.ttl), (lease.name, lease.mode, lease.ttl));
    true
}

/// Durations and `traceparent` headers round-trip.
pub fn duration_or_trace_parent(input: &str) -> bool {
    let duration = parse_duration("ttl", input).inspect(|duration| {
        if validate_ttl(*duration).is_ok() {
            assert_eq!(parse_duration("ttl", &format!("{duration:?}")).ok(), Some(*duration));
        }
    });
    let parent = TraceParent::parse(input).inspect(|parent| assert_eq!(parent.as_str(), input));
    duration.is_ok() || parent.is_some()
}

/// The next tick is later than the given time, and is the same from any time in between.
///
/// The input's lines are the expression, the time zone, and the time in seconds since the Unix epoch.
pub fn cron(input: &str) -> bool {
    let [expression, zone, time] = input.split('\n').collect::<Vec<_>>()[..] else { return false };
    let (Ok(schedule), Ok(time)) = (Schedule::cron_in(expression, zone), time.parse::<u32>())
    else {
        return false;
    };
    let time = u64::from(time) * 1_000_000;
    let Some(tick) = schedule.next(time) else { return false };
    assert!(tick > time, "the tick after {time} is {tick}");
    for between in [time.midpoint(tick), tick - 1] {
        assert_eq!(schedule.next(between), Some(tick), "after {time} and after {between}");
    }
    true
}

/// Returns a secret to search the output for. It depends on `input`, because the fuzzer would learn a
/// constant and put it in a part of the input that may be shown.
pub fn canary(input: &str) -> String {
    let mut hasher = DefaultHasher::new();
    input.hash(&mut hasher);
    hasher.finish().to_le_bytes().map(|byte| char::from(b'g' + byte % 20)).iter().collect()
}
