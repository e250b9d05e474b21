//! The times at which a job is due. Times are computed in microseconds since the Unix epoch.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};
use serde::{Deserialize, Serialize};

use super::cron_variants::ambiguity;
use crate::options::{MAX_TTL, MIN_TTL};
use crate::sys::wall_time;
use crate::{Error, ErrorKind, Result};

/// The most ticks of a cron expression that are counted, because each is a search.
const MAX_COUNTED: usize = 10_000;

/// The times at which a [`Job`](super::Job) is due, called its ticks.
///
/// Ticks do not depend on when a process starts, so all processes compute the same ones.
///
/// ```
/// use std::time::{Duration, UNIX_EPOCH};
/// let nightly = leasehold::recipes::Schedule::cron("0 2 * * *")?;
/// assert_eq!(nightly.next_after(UNIX_EPOCH), Some(UNIX_EPOCH + Duration::from_secs(2 * 3600)));
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Schedule(Kind);

#[derive(Clone, Debug)]
enum Kind {
    Every { period_us: u64 },
    Cron { cron: Arc<Cron>, zone: TimeZone, definition: Definition },
}

/// The stored form of a schedule.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Definition {
    Every { period_us: u64 },
    Cron { expression: String, timezone: String },
}

impl Definition {
    pub(super) fn parse(&self) -> Result<Schedule> {
        match self {
            Self::Every { period_us } => Schedule::every(Duration::from_micros(*period_us)),
            Self::Cron { expression, timezone } => Schedule::cron_in(expression, timezone),
        }
    }
}

impl fmt::Display for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [(u64, &str); 5] = [
            (86_400_000_000, "d"),
            (3_600_000_000, "h"),
            (60_000_000, "m"),
            (1_000_000, "s"),
            (1_000, "ms"),
        ];
        match self {
            Self::Every { period_us } => {
                let unit = UNITS.into_iter().find(|(size, _)| period_us.is_multiple_of(*size));
                let (size, unit) = unit.unwrap_or((1, "us"));
                write!(f, "every {}{unit}", period_us / size)
            }
            Self::Cron { expression, timezone } => write!(f, "{expression} {timezone}"),
        }
    }
}

impl Schedule {
    /// Creates a schedule with a tick at every multiple of `period` since the Unix epoch.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) unless `period` is from 10 ms to 365 days.
    pub fn every(period: Duration) -> Result<Self> {
        if !(MIN_TTL..=MAX_TTL).contains(&period) {
            let message = format!("the period is {period:?}: 10 ms to 365 days are allowed");
            return Err(Error::invalid_input(message));
        }
        Ok(Self(Kind::Every { period_us: period.as_micros() as u64 }))
    }

    /// Parses a cron expression in UTC: five fields, six with leading seconds, or an alias such as
    /// `@daily`.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the expression is malformed, never matches, or
    /// has six fields that Spring, Quartz or EventBridge would read differently.
    pub fn cron(expression: &str) -> Result<Self> {
        Self::cron_in(expression, "UTC")
    }

    /// Parses a cron expression in `timezone`: a name such as `Europe/Berlin`, an offset such as
    /// `+05:30`, or a POSIX rule such as `CET-1CEST,M3.5.0,M10.5.0/3`.
    ///
    /// If daylight saving time skips a fixed time of day, its tick is at the end of the gap. If it
    /// repeats one, only the first is a tick.
    ///
    /// # Errors
    /// The errors of [`cron`](Self::cron), [`InvalidInput`](ErrorKind::InvalidInput) for an unknown
    /// time zone, and [`Unsupported`](ErrorKind::Unsupported) for a name other than `UTC` in
    /// WebAssembly, which has no time zone database.
    pub fn cron_in(expression: &str, timezone: &str) -> Result<Self> {
        let invalid = |problem: String| {
            Error::invalid_input(format!(
                "the cron expression {expression:?} is invalid ({problem}): expected minute, hour, \
                 day, month and weekday, such as \"0 2 * * *\""
            ))
        };
        if let Some(problem) = ambiguity(expression) {
            let message =
                format!("the cron expression {expression:?} is ambiguous, because {problem}");
            return Err(Error::invalid_input(message));
        }
        let parser = CronParser::builder()
            // Without years, a schedule never ends.
            .year(Year::Disallowed)
            // This is the closest rule to Vixie cron's.
            .fixed_time_rule(FixedTimeRule::NoWildcard)
            // Spring and Quartz write `*/15` as `0/15`.
            .sloppy_ranges(true);
        let cron = parser.build().parse(expression).map_err(|cause| invalid(cause.to_string()))?;
        let schedule = Self(Kind::Cron {
            cron: Arc::new(cron),
            zone: parse_timezone(timezone)?,
            definition: Definition::Cron {
                expression: expression.to_owned(),
                timezone: timezone.to_owned(),
            },
        });
        match schedule.next(0) {
            Some(_) => Ok(schedule),
            None => Err(invalid("it matches no date".to_owned())),
        }
    }

    /// Returns the first tick after `time`, or `None` if it is beyond the year 9999.
    #[must_use]
    pub fn next_after(&self, time: SystemTime) -> Option<SystemTime> {
        let tick_us = self.next(wall_time::to_micros(time))?;
        Some(wall_time::from_micros(tick_us)).filter(|tick| wall_time::to_micros(*tick) == tick_us)
    }

    /// Returns the first tick after `time_us`.
    pub(crate) fn next(&self, time_us: u64) -> Option<u64> {
        match &self.0 {
            Kind::Every { period_us } => (time_us - time_us % period_us).checked_add(*period_us),
            Kind::Cron { cron, zone, .. } => {
                micros(&cron.find_next_occurrence(&whole_second(time_us, zone)?, false).ok()?)
            }
        }
    }

    /// Returns the number of ticks after `after_us`, up to and including `until_us`.
    pub(super) fn count(&self, after_us: u64, until_us: u64) -> u64 {
        if let Kind::Every { period_us } = self.0 {
            return (until_us / period_us).saturating_sub(after_us / period_us);
        }
        let ticks = std::iter::successors(self.next(after_us), |tick| self.next(*tick));
        ticks.take_while(|tick| *tick <= until_us).take(MAX_COUNTED).count() as u64
    }

    pub(super) fn definition(&self) -> Definition {
        match &self.0 {
            Kind::Every { period_us } => Definition::Every { period_us: *period_us },
            Kind::Cron { definition, .. } => definition.clone(),
        }
    }

    /// Returns the last tick at or before `time_us`.
    pub(super) fn latest(&self, time_us: u64) -> Option<u64> {
        match &self.0 {
            Kind::Every { period_us } => Some(time_us - time_us % period_us),
            Kind::Cron { cron, zone, .. } => {
                micros(&cron.find_previous_occurrence(&whole_second(time_us, zone)?, true).ok()?)
            }
        }
    }
}

fn whole_second(time_us: u64, zone: &TimeZone) -> Option<ZonedDateTime> {
    let time = Timestamp::from_second(i64::try_from(time_us / 1_000_000).ok()?).ok()?;
    Some(time.to_zoned_datetime(zone.clone()))
}

fn micros(time: &ZonedDateTime) -> Option<u64> {
    u64::try_from(time.timestamp().as_microsecond()).ok()
}

fn parse_timezone(text: &str) -> Result<TimeZone> {
    const ALTERNATIVES: &str =
        "an offset such as \"+05:30\", or a POSIX rule such as \"CET-1CEST,M3.5.0,M10.5.0/3\"";
    let zone = if text == "UTC" {
        Some(TimeZone::UTC)
    } else if text.starts_with(['+', '-']) {
        parse_offset(text).map(TimeZone::fixed)
    } else if text.contains(',') {
        // A POSIX zone without a rule is rejected, because "UTC+2" would mean two hours behind UTC.
        TimeZone::posix(text).ok()
    } else if cfg!(feature = "native") {
        TimeZone::get(text).ok()
    } else {
        let message =
            format!("this build has no time zone database to look up {text:?}: use {ALTERNATIVES}");
        return Err(Error::new(ErrorKind::Unsupported, message));
    };
    zone.ok_or_else(|| {
        Error::invalid_input(format!(
            "the timezone {text:?} is unknown: expected a name such as \"Europe/Berlin\", \
             {ALTERNATIVES}"
        ))
    })
}

/// Parses `+HH:MM` or `-HH:MM`.
fn parse_offset(text: &str) -> Option<Offset> {
    let (hours, minutes) = text[1..].split_once(':')?;
    let field = |text: &str, limit| text.parse::<u8>().ok().filter(|it| *it < limit).map(i32::from);
    let seconds = field(hours, 24)? * 3600 + field(minutes, 60)? * 60;
    Offset::from_seconds(if text.starts_with('-') { -seconds } else { seconds }).ok()
}
