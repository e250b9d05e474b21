//! An audit sink that writes JSON Lines to a file.
//!
//! Each event is a single write in append mode, so the lines of different processes do not
//! interleave. The file is reopened for each event, which supports log rotation and is cheap
//! because events are rare. A full disk can leave a partial line, which corrupts the next event; in
//! that case the event is written again.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use super::{AuditEvent, AuditSink};
use crate::sys::directory::Directory;
use crate::{Error, ErrorKind, Result};

/// Appends each event to a file as one line of JSON, and syncs the file before returning.
///
/// Multiple processes on one host can share the file. If it does not exist, it is created with mode
/// 0600. On Unix, a path that leads through another user's link is rejected.
#[derive(Clone, Debug)]
pub struct AuditFile {
    path: PathBuf,
}

/// Returns options that create a file which only its owner can access. On Windows, a new file inherits
/// its directory's access list instead.
fn private_options() -> OpenOptions {
    #[cfg_attr(windows, allow(unused_mut))]
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

impl AuditFile {
    /// Creates a sink for the file at `path`. Opens the file once, to detect problems early.
    ///
    /// # Errors
    /// [`StoreFailed`](ErrorKind::StoreFailed) if the file cannot be opened for appending, and
    /// [`InvalidInput`](ErrorKind::InvalidInput) if `path` cannot be made absolute.
    pub fn open(path: impl AsRef<Path>) -> Result<Self> {
        let path = std::path::absolute(path.as_ref()).map_err(|cause| {
            Error::invalid_input(format!("invalid audit file path {:?}", path.as_ref()))
                .with_source(cause)
        })?;
        let file = Self { path };
        file.open_for_append()?;
        Ok(file)
    }

    fn open_for_append(&self) -> Result<File> {
        let file = Directory::open_file(&self.path, private_options().append(true).create(true));
        file.map_err(|cause| self.io_error("open", cause))
    }

    fn append(&self, file: &mut File, line: &[u8]) -> Result<()> {
        let written = file.write(line).map_err(|cause| self.io_error("write to", cause))?;
        if written < line.len() {
            // Writing the rest separately could place it after another process's line.
            let cause = std::io::Error::from(std::io::ErrorKind::WriteZero);
            return Err(self.io_error("write a complete line to", cause));
        }
        Ok(())
    }

    /// Returns whether the line of `length` bytes that was just written follows a partial line.
    ///
    /// This cannot be checked before the write, because an unterminated line may be another
    /// process's write in progress. Returns `false` for pipes, devices and unreadable files.
    fn follows_partial_line(&self, file: &mut File, length: usize) -> bool {
        if !file.metadata().is_ok_and(|it| it.is_file()) {
            return false;
        }
        let end = file.stream_position().unwrap_or_default();
        let Some(before) = end.checked_sub(length as u64 + 1) else { return false };
        let mut last = [b'\n'];
        let opened = Directory::open_file(&self.path, File::options().read(true));
        let read = opened.and_then(|mut file| {
            file.seek(SeekFrom::Start(before))?;
            file.read(&mut last)
        });
        read.is_ok() && last != [b'\n']
    }

    fn io_error(&self, operation: &str, cause: std::io::Error) -> Error {
        let message = format!("cannot {operation} the audit file {}", self.path.display());
        Error::new(ErrorKind::StoreFailed, message).with_source(cause)
    }
}

impl AuditSink for AuditFile {
    fn record(&self, event: &AuditEvent) -> Result<()> {
        let mut line = serde_json::to_vec(event).map_err(|cause| {
            Error::new(ErrorKind::Internal, "cannot serialize an audit event").with_source(cause)
        })?;
        line.push(b'\n');
        let mut file = self.open_for_append()?;
        self.append(&mut file, &line)?;
        if self.follows_partial_line(&mut file, line.len()) {
            // The first copy is unparsable, but it has terminated the partial line.
            self.append(&mut file, &line)?;
        }
        file.sync_data().map_err(|cause| self.io_error("sync", cause))
    }
}
