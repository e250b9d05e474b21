//! Access to the file lock that serializes the writers of a SQLite store.
//!
//! A process that is paused during a transaction keeps this lock and blocks all other clients.
//! Tests of other failures must therefore pause a process between transactions.

use std::fs::File;
use std::path::Path;

use rustix::fs::{FlockOperation, flock};

use crate::Process;

/// Holds the writer lock, so that every client's transactions block until it is dropped.
#[derive(Debug)]
pub struct WriterLockGuard(#[allow(dead_code, reason = "held for its lock")] File);

impl WriterLockGuard {
    /// Acquires the writer lock of the database at `path`, after any running transaction finishes.
    ///
    /// # Panics
    /// If no client has opened the database yet.
    #[must_use]
    pub fn acquire(path: &Path) -> Self {
        let file = open_lock_file(path);
        flock(&file, FlockOperation::LockExclusive).expect("acquire the writer lock");
        Self(file)
    }
}

/// Pauses `process` at a moment when it is not in a transaction on the database at `path`.
pub fn pause_between_transactions(process: &Process, path: &Path) {
    loop {
        process.pause();
        // Closing the file releases the lock again.
        if flock(open_lock_file(path), FlockOperation::NonBlockingLockExclusive).is_ok() {
            return;
        }
        process.resume();
    }
}

fn open_lock_file(database: &Path) -> File {
    let mut path = database.as_os_str().to_owned();
    path.push("-flock");
    File::open(&path).expect("open the database's lock file")
}
