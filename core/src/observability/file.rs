//! The audit file: one JSON document a line.
//!
//! The traps are lines of two processes that mix, a file that was rotated away, and a disk that was full:
//! it may have taken a line without its end, and the next event would be lost in the same line. Each event
//! is one write to a file opened for appending, which the kernel doesn't split among writers; the file is
//! opened anew for each, for they are rare; and what landed behind a part of a line is written once more.

use std::fs::{File, OpenOptions};
use std::io::{Seek, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::{AuditEvent, AuditSink};
use crate::{Error, ErrorKind, Result};

/// Appends each event to a file, as one line of JSON, and has it on the disk before it goes on. Several
/// processes of one host may use the same file. It is made with mode 0600 where there is none.
#[derive(Clone, Debug)]
pub struct AuditFile {
    path: PathBuf,
}

impl AuditFile {
    /// The file at `path`. Opens it once, so that one that can't be written is found now.
    ///
    /// # Errors
    /// [`StoreFailed`](ErrorKind::StoreFailed) where it can't be opened for appending.
    pub fn open(path: impl AsRef<Path>) -> Result<Self> {
        let path = std::path::absolute(path.as_ref()).map_err(|cause| {
            Error::invalid_input(format!("the path of the audit file {}", path.as_ref().display()))
                .with_source(cause)
        })?;
        let file = Self { path };
        file.opened()?;
        Ok(file)
    }

    fn opened(&self) -> Result<File> {
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(&self.path);
        file.map_err(|cause| self.failed("can't be opened", cause))
    }

    fn append(&self, file: &mut File, line: &[u8]) -> Result<()> {
        let written = file.write(line).map_err(|cause| self.failed("can't be written", cause))?;
        if written < line.len() {
            // The rest in a second write could land behind another's line.
            let cause = std::io::Error::from(std::io::ErrorKind::WriteZero);
            return Err(self.failed("took only a part of a line", cause));
        }
        Ok(())
    }

    /// Whether the line of this length that was just written stands behind a part of one. Before the write
    /// nobody can tell: what has no end yet may be another's line that is being written. Pipes and devices
    /// have no place to look at; and a file that may not be read is taken as it is.
    fn follows_a_part(&self, file: &mut File, length: usize) -> bool {
        if !file.metadata().is_ok_and(|it| it.is_file()) {
            return false;
        }
        let end = file.stream_position().unwrap_or_default();
        let Some(before) = end.checked_sub(length as u64 + 1) else { return false };
        let mut last = [b'\n'];
        let read = File::open(&self.path).and_then(|it| it.read_at(&mut last, before));
        read.is_ok() && last != [b'\n']
    }

    fn failed(&self, what: &str, cause: std::io::Error) -> Error {
        let message = format!("the audit file {} {what}", self.path.display());
        Error::new(ErrorKind::StoreFailed, message).with_source(cause)
    }
}

impl AuditSink for AuditFile {
    fn record(&self, event: &AuditEvent) -> Result<()> {
        let mut line = serde_json::to_vec(event).map_err(|cause| {
            Error::new(ErrorKind::Internal, "an audit event can't be written").with_source(cause)
        })?;
        line.push(b'\n');
        let mut file = self.opened()?;
        self.append(&mut file, &line)?;
        if self.follows_a_part(&mut file, line.len()) {
            // That line no reader understands; it has an end now.
            self.append(&mut file, &line)?;
        }
        file.sync_data().map_err(|cause| self.failed("can't be brought to the disk", cause))
    }
}
