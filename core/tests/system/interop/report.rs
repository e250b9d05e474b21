//! Collects the tests' summaries, and writes them as a Markdown table.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use leasehold_testkit::interop::{LIBRARIES, Library};

use super::cases::CASES;
use super::fixture::Mode;

/// A placeholder that the next summary for the same cell replaces.
pub(super) const FAILED: &str = "FAILED";

#[derive(Debug, Default)]
pub(crate) struct Report(Mutex<BTreeMap<CellKey, Vec<String>>>);

/// The titles of a cell's row and column.
pub(super) type CellKey = (String, &'static str);

pub(super) fn row_title(library: &Library, mode: Mode) -> String {
    let option = match mode {
        Mode::Plain => "no dialect".to_owned(),
        Mode::Dialect => format!("`dialect={}`", library.dialect),
        Mode::Dual => format!("`dual={}`", library.dialect),
    };
    format!("{} {}, {option}", library.name, library.version)
}

impl Report {
    pub(super) fn record(&self, key: &CellKey, summary: &str) {
        let mut cells = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let cell = cells.entry(key.clone()).or_default();
        cell.retain(|entry| entry != FAILED);
        cell.push(summary.to_owned());
    }

    /// Writes `target/interop.md`, unless no test has run.
    pub(crate) fn write(&self) {
        let cells = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cells.is_empty() {
            return;
        }
        let cell = |row: &str, column: &'static str| {
            cells
                .get(&(row.to_owned(), column))
                .map_or_else(|| "–".to_owned(), |summaries| summaries.join("; "))
        };
        let mut text = String::from("| library |");
        for case in CASES {
            let _ = write!(text, " {} |", case.title);
        }
        text.push_str("\n|---|");
        text.push_str(&"---|".repeat(CASES.len()));
        let rows =
            LIBRARIES.iter().flat_map(|library| Mode::ALL.map(|mode| row_title(library, mode)));
        for row in rows {
            if !cells.keys().any(|(recorded, _)| *recorded == row) {
                continue;
            }
            let _ = write!(text, "\n| {row} |");
            for case in CASES {
                let _ = write!(text, " {} |", cell(&row, case.title));
            }
        }
        text.push_str("\n\n");
        for ((row, column), summaries) in cells.iter() {
            if CASES.iter().all(|case| case.title != *column) {
                for summary in summaries {
                    let _ = writeln!(text, "* {row} ({column}): {summary}");
                }
            }
        }
        let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().expect("the target directory");
        std::fs::write(target.join("interop.md"), text).expect("write the report");
    }
}
