//! Checks mutual exclusion independently of the library, using only files and the kernel's clock.
//!
//! Each lock holder runs a critical *section*: an unsynchronized read-modify-write of a shared
//! counter, with a log line at the start and at the end. Overlapping sections show up in the logs,
//! and usually also lose a counter update.
//!
//! # File format
//! Contenders in any language share one directory. It contains a `counter` file, and one
//! append-only `<name>.log` per contender:
//! ```text
//! S <start> <pid> <token> <contender>
//! E <start> <end> <pid> <token> <contender>
//! ```
//! Each line is written with a single `write`. Fields are separated by one space and contain no
//! spaces. Times are nanoseconds of `CLOCK_BOOTTIME` (`CLOCK_MONOTONIC` on macOS).
//!
//! A section consists of these steps:
//! 1. Append the S line.
//! 2. Read the decimal number in `counter`, or use 0 if the file is missing.
//! 3. Do the work, and write the number plus one.
//! 4. Read the clock, and append the E line.
//!
//! The contender releases the lock only after that. A section without an E line belongs to a killed
//! process, which may or may not have incremented the counter.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The log of one contender.
#[derive(Debug)]
pub struct Log {
    dir: PathBuf,
    file: File,
    contender: String,
}

/// A critical section in progress.
#[derive(Debug)]
pub struct Section<'l> {
    log: &'l mut Log,
    start: u64,
    token: u64,
    count: u64,
}

impl Log {
    /// Opens the log of `contender` in `dir`.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn open(dir: &Path, contender: &str) -> io::Result<Self> {
        let path = dir.join(format!("{contender}-{}.log", std::process::id()));
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        Ok(Self { dir: dir.to_owned(), file, contender: contender.replace(' ', "_") })
    }

    /// Starts a section under a lease with the fencing token `token`.
    ///
    /// # Errors
    /// If a file operation fails, or the counter is not a number.
    pub fn enter(&mut self, token: u64) -> io::Result<Section<'_>> {
        let start = boot_nanos();
        let line = format!("S {start} {} {token} {}\n", std::process::id(), self.contender);
        self.file.write_all(line.as_bytes())?;
        let count = read_count(&self.dir)?;
        Ok(Section { log: self, start, token, count })
    }
}

impl Section<'_> {
    /// Ends the section. Call this before releasing the lock.
    ///
    /// # Errors
    /// If a write fails.
    pub fn leave(self) -> io::Result<()> {
        fs::write(self.log.dir.join("counter"), (self.count + 1).to_string())?;
        let (start, end, pid) = (self.start, boot_nanos(), std::process::id());
        let line = format!("E {start} {end} {pid} {} {}\n", self.token, self.log.contender);
        self.log.file.write_all(line.as_bytes())
    }
}

/// Reads the boot clock directly from the kernel, in nanoseconds.
#[must_use]
pub fn boot_nanos() -> u64 {
    #[cfg(target_os = "linux")]
    const ID: rustix::time::ClockId = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    const ID: rustix::time::ClockId = rustix::time::ClockId::Monotonic;
    let at = rustix::time::clock_gettime(ID);
    at.tv_sec.unsigned_abs() * 1_000_000_000 + at.tv_nsec.unsigned_abs()
}

/// A section parsed from the logs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoggedSection {
    /// The start time.
    pub start: u64,
    /// The end time, or `None` if the process was killed during the section.
    pub end: Option<u64>,
    /// The process ID.
    pub pid: u32,
    /// The lease's fencing token.
    pub token: u64,
    /// The contender's name.
    pub contender: String,
}

/// The result of checking the logs and the counter.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CheckResult {
    /// All sections, ordered by start time.
    pub sections: Vec<LoggedSection>,
    /// Pairs of overlapping sections.
    pub overlaps: Vec<(LoggedSection, LoggedSection)>,
    /// Pairs of consecutive sections whose fencing token did not increase.
    pub token_regressions: Vec<(LoggedSection, LoggedSection)>,
    /// The final value of the counter.
    pub counter: u64,
    /// The number of completed sections.
    pub ended: u64,
    /// The number of sections whose process was killed.
    pub killed: u64,
}

/// Reads and checks all logs in `dir`.
///
/// # Errors
/// If a file cannot be read or is malformed.
pub fn check_logs(dir: &Path) -> io::Result<CheckResult> {
    let mut sections: BTreeMap<(u64, u32), LoggedSection> = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "log") {
            continue;
        }
        let text = fs::read_to_string(&path)?;
        // A process that was killed during a write can leave a partial last line.
        let complete = text.rfind('\n').map_or("", |end| &text[..end]);
        for line in complete.lines() {
            let section = parse(line).ok_or_else(|| {
                io::Error::other(format!("{}: {line:?} is not a valid log line", path.display()))
            })?;
            let slot =
                sections.entry((section.start, section.pid)).or_insert_with(|| section.clone());
            slot.end = slot.end.or(section.end);
        }
    }
    let sections: Vec<LoggedSection> = sections.into_values().collect();
    let mut result = CheckResult { counter: read_count(dir)?, ..CheckResult::default() };
    let mut latest: Option<&LoggedSection> = None;
    for section in &sections {
        if let Some(previous) = latest {
            if previous.end.is_some_and(|end| end > section.start) {
                result.overlaps.push((previous.clone(), section.clone()));
            }
            if section.token <= previous.token {
                result.token_regressions.push((previous.clone(), section.clone()));
            }
        }
        // Compare the next section with whichever of the two ends later.
        latest = match latest {
            Some(previous) if previous.end > section.end.max(Some(section.start)) => Some(previous),
            _ => Some(section),
        };
    }
    // A process is killed only once, so unfinished sections of two of its contenders overlapped at
    // that moment. A single contender can leave several, because it abandons a section when its
    // lease is lost.
    let mut killed: BTreeMap<u32, &LoggedSection> = BTreeMap::new();
    for section in sections.iter().filter(|section| section.end.is_none()) {
        if let Some(previous) = killed.insert(section.pid, section)
            && previous.contender != section.contender
        {
            result.overlaps.push((previous.clone(), section.clone()));
        }
    }
    result.ended = sections.iter().filter(|section| section.end.is_some()).count() as u64;
    result.killed = sections.len() as u64 - result.ended;
    result.sections = sections;
    Ok(result)
}

impl CheckResult {
    /// Returns whether no sections overlap, fencing tokens increase, and no counter update was
    /// lost.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        let counter_matches = (self.ended..=self.ended + self.killed).contains(&self.counter);
        self.overlaps.is_empty() && self.token_regressions.is_empty() && counter_matches
    }

    /// Returns the number of completed sections of each contender.
    #[must_use]
    pub fn counts_by_contender(&self) -> BTreeMap<&str, u64> {
        let mut counts = BTreeMap::new();
        for section in self.sections.iter().filter(|section| section.end.is_some()) {
            *counts.entry(section.contender.as_str()).or_default() += 1;
        }
        counts
    }

    /// Returns the longest time between the end of a section and the start of the next. This bounds
    /// how long the lock was free or orphaned while others were waiting.
    #[must_use]
    pub fn longest_gap(&self) -> Duration {
        let ends = self.sections.iter().map(|section| section.end.unwrap_or(section.start));
        let starts = self.sections.iter().skip(1).map(|section| section.start);
        let gaps = ends.zip(starts).map(|(end, start)| start.saturating_sub(end));
        Duration::from_nanos(gaps.max().unwrap_or_default())
    }

    /// Returns Jain's fairness index of the section counts: 1 is fair, and 1/n means that one
    /// contender got every grant.
    ///
    /// Only sections up to the point when the first contender finishes are counted. All contenders
    /// run the same number of sections, so the index of a whole run would always be 1.
    #[must_use]
    pub fn fairness(&self) -> f64 {
        let mut last: BTreeMap<&str, u64> = BTreeMap::new();
        for section in &self.sections {
            last.insert(&section.contender, section.start);
        }
        let until = last.values().copied().min().unwrap_or_default();
        let mut counts: BTreeMap<&str, f64> =
            last.keys().map(|contender| (*contender, 0.0)).collect();
        for section in self.sections.iter().take_while(|section| section.start <= until) {
            *counts.entry(&section.contender).or_default() += 1.0;
        }
        let (sum, squares) =
            counts.values().fold((0.0, 0.0), |(sum, squares), x| (sum + x, squares + x * x));
        if squares == 0.0 { 1.0 } else { sum * sum / (counts.len() as f64 * squares) }
    }
}

impl fmt::Display for CheckResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} sections by {} contenders, {} killed; overlaps {}, tokens out of order {}, \
             counter {} of {}, fairness (Jain) {:.3}, longest gap {:.3?}",
            self.sections.len(),
            self.counts_by_contender().len(),
            self.killed,
            self.overlaps.len(),
            self.token_regressions.len(),
            self.counter,
            self.ended,
            self.fairness(),
            self.longest_gap()
        )
    }
}

fn parse(line: &str) -> Option<LoggedSection> {
    let fields: Vec<&str> = line.split(' ').collect();
    let section = |end: Option<&str>, pid: &str, token: &str, contender: &str| {
        let end = match end {
            Some(text) => Some(text.parse().ok()?),
            None => None,
        };
        Some(LoggedSection {
            start: fields[1].parse().ok()?,
            end,
            pid: pid.parse().ok()?,
            token: token.parse().ok()?,
            contender: contender.to_owned(),
        })
    };
    match fields[..] {
        ["S", _, pid, token, contender] => section(None, pid, token, contender),
        ["E", _, end, pid, token, contender] => section(Some(end), pid, token, contender),
        _ => None,
    }
}

fn read_count(dir: &Path) -> io::Result<u64> {
    match fs::read_to_string(dir.join("counter")) {
        // An overlapping section has truncated the file and not written it yet.
        Ok(text) if text.is_empty() => Ok(0),
        Ok(text) => text.trim().parse().map_err(|_| {
            io::Error::other(format!("the counter {text:?} was corrupted by concurrent writes"))
        }),
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(other) => Err(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir_with(lines: &[&str], counter: u64) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for (index, line) in lines.iter().enumerate() {
            fs::write(dir.path().join(format!("{index}.log")), line).unwrap();
        }
        fs::write(dir.path().join("counter"), counter.to_string()).unwrap();
        dir
    }

    #[test]
    fn disjoint_sections_are_clean() {
        let lines = ["S 10 1 5 a\nE 10 20 1 5 a\nS 40 1 7 a\nE 40 50 1 7 a\n", "E 20 40 2 6 b\n"];
        let result = check_logs(dir_with(&lines, 3).path()).unwrap();
        assert!(result.is_clean(), "{result}");
        assert_eq!(result.counts_by_contender(), BTreeMap::from([("a", 2), ("b", 1)]));
    }

    #[test]
    fn long_section_overlaps_all_sections_inside_it() {
        let lines = ["E 10 100 1 5 a\n", "E 20 30 2 6 b\n", "E 40 50 3 7 c\n"];
        let result = check_logs(dir_with(&lines, 3).path()).unwrap();
        assert_eq!(result.overlaps.len(), 2, "{result}");
        assert!(!result.is_clean());
    }

    #[test]
    fn repeated_or_decreasing_token_is_detected() {
        let lines = ["E 10 20 1 5 a\nE 30 40 1 5 a\nE 50 60 1 4 a\n"];
        let result = check_logs(dir_with(&lines, 3).path()).unwrap();
        assert_eq!(result.token_regressions.len(), 2, "{result}");
    }

    #[test]
    fn lost_update_is_detected() {
        let lines = ["E 10 20 1 5 a\nE 30 40 1 6 a\n"];
        assert!(!check_logs(dir_with(&lines, 1).path()).unwrap().is_clean());
        assert!(!check_logs(dir_with(&lines, 3).path()).unwrap().is_clean());
    }

    #[test]
    fn killed_section_may_or_may_not_increment_the_counter() {
        let lines = ["E 10 20 1 5 a\nS 30 1 6 a\n", "E 60 70 2 7 b\nS 80 2"];
        for counter in [2, 3] {
            let result = check_logs(dir_with(&lines, counter).path()).unwrap();
            assert!(result.is_clean() && result.killed == 1, "{result}");
        }
        let inside = ["E 10 100 1 5 a\n", "S 50 2 6 b\n"];
        let result = check_logs(dir_with(&inside, 1).path()).unwrap();
        assert_eq!(result.overlaps.len(), 1, "the killed section started inside another: {result}");
    }

    #[test]
    fn two_unfinished_sections_in_one_process_overlap() {
        let both = ["S 10 1 5 a\n", "S 20 1 6 b\n", "S 30 2 7 c\n"];
        let result = check_logs(dir_with(&both, 0).path()).unwrap();
        assert_eq!(result.overlaps.len(), 1, "{result}");
        let abandoned = ["S 10 1 5 a\nS 20 1 6 a\n"];
        let result = check_logs(dir_with(&abandoned, 0).path()).unwrap();
        assert!(result.is_clean(), "{result}");
    }

    #[test]
    fn dominant_contender_lowers_fairness() {
        let many: String = (0..100).map(|i| format!("E {i}0 {i}1 1 {i} a\n")).collect();
        let lines = [many.as_str(), "E 5 6 2 0 b\nE 2000 2001 2 200 b\n"];
        let result = check_logs(dir_with(&lines, 102).path()).unwrap();
        assert!(result.fairness() < 0.6, "{result}");
    }

    #[test]
    fn malformed_line_is_an_error() {
        assert!(check_logs(dir_with(&["X 1 2 3\n"], 0).path()).is_err());
    }
}
