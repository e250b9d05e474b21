//! Writes one JSON line per client operation, with its call and return times on the boot clock.
//!
//! An operation with an unknown outcome may take effect at any later time, or never, so it has no
//! return time. If the time of the error were used instead, the checker would reject valid
//! histories.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use leasehold::ReleaseStatus;

use crate::oracle::boot_nanos;

/// An open history file.
#[derive(Debug)]
pub struct History(Mutex<BufWriter<File>>);

/// Records the operations on one lease.
#[derive(Debug)]
pub struct LeaseRecorder<'h> {
    history: &'h History,
    client: usize,
    lock: String,
    token: u64,
    /// The call time of the last operation that showed the lease to be held.
    last_held_at: u64,
}

impl History {
    /// Creates the file at `path`, and its parent directory if necessary.
    ///
    /// # Errors
    /// Fails if the directory or file cannot be created.
    pub fn create(path: &Path) -> io::Result<Self> {
        if let Some(dir) = path.parent() {
            std::fs::create_dir_all(dir)?;
        }
        Ok(Self(Mutex::new(BufWriter::new(File::create(path)?))))
    }

    /// Calls `acquire` and records the outcome for `client`, a unique client number.
    ///
    /// `acquire` returns the lease, or `None` if the lock was definitely not granted. An error is
    /// recorded as an unknown outcome. `token_of` returns the lease's fencing token.
    ///
    /// # Errors
    /// Returns the error from `acquire`.
    ///
    /// # Panics
    /// Panics if the file cannot be written.
    pub fn acquire<L, E>(
        &self,
        client: usize,
        lock: &str,
        acquire: impl FnOnce() -> Result<Option<L>, E>,
        token_of: impl FnOnce(&L) -> u64,
    ) -> Result<Option<(L, LeaseRecorder<'_>)>, E> {
        assert!(
            lock.bytes().all(|byte| byte.is_ascii_alphanumeric()),
            "lock names must be alphanumeric because they are not JSON-escaped"
        );
        let call = boot_nanos();
        let result = acquire();
        let end = boot_nanos();
        let (outcome, token) = match &result {
            Ok(Some(lease)) => ("ok", token_of(lease)),
            Ok(None) => ("fail", 0),
            Err(_) => ("unknown", 0),
        };
        let returned = (outcome != "unknown").then_some(end);
        self.write(client, lock, "acquire", outcome, token, call, returned);
        let lock = lock.to_owned();
        let recorder = LeaseRecorder { history: self, client, lock, token, last_held_at: call };
        Ok(result?.map(|lease| (lease, recorder)))
    }

    /// Flushes and closes the file.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn finish(self) -> io::Result<()> {
        self.0.into_inner().unwrap_or_else(PoisonError::into_inner).flush()
    }

    #[allow(clippy::too_many_arguments, reason = "one argument per JSON field")]
    fn write(
        &self,
        client: usize,
        lock: &str,
        op: &str,
        outcome: &str,
        token: u64,
        call: u64,
        end: Option<u64>,
    ) {
        let end = end.map_or_else(|| "null".to_owned(), |end| end.to_string());
        let mut file = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(
            file,
            r#"{{"client":{client},"lock":"{lock}","op":"{op}","outcome":"{outcome}","token":{token},"call":{call},"return":{end}}}"#
        )
        .expect("write the history");
    }
}

impl LeaseRecorder<'_> {
    /// Calls `is_held` and returns its result, recording it if it is true.
    pub fn check_held(&mut self, is_held: impl FnOnce() -> bool) -> bool {
        let call = boot_nanos();
        let held = is_held();
        if held {
            self.last_held_at = call;
            self.write("held", "ok", call, Some(boot_nanos()));
        }
        held
    }

    /// Calls `release` and records the outcome.
    pub fn release(self, release: impl FnOnce() -> ReleaseStatus) -> ReleaseStatus {
        let call = boot_nanos();
        let status = release();
        let end = boot_nanos();
        match status {
            ReleaseStatus::Released => self.write("release", "ok", call, Some(end)),
            // The lease may have expired at any time since the last successful check started. The
            // check's return time is too late, because the thread may have been paused before it
            // read the clock.
            ReleaseStatus::Pending | ReleaseStatus::AlreadyReleased => {
                self.write("release", "unknown", self.last_held_at, None);
            }
            ReleaseStatus::Lost(_) => self.write("lost", "ok", self.last_held_at, None),
            other => panic!("unknown status {other:?}"),
        }
        status
    }

    fn write(&self, op: &str, outcome: &str, call: u64, end: Option<u64>) {
        self.history.write(self.client, &self.lock, op, outcome, self.token, call, end);
    }
}

#[cfg(test)]
mod tests {
    use leasehold::LostReason;

    use super::*;

    /// A lease can expire between a successful check and its recorded return time, because a loaded
    /// machine can pause a thread for longer than a short ttl.
    #[test]
    fn loss_may_precede_return_of_last_check() {
        let file = std::env::temp_dir().join(format!("leasehold-history-{}", std::process::id()));
        let history = History::create(&file).unwrap();
        let result = history.acquire(1, "a", || Ok::<_, ()>(Some(())), |()| 7).unwrap();
        let (_, mut recorder) = result.unwrap();
        let mut checked_at = 0;
        assert!(recorder.check_held(|| {
            checked_at = boot_nanos();
            while boot_nanos() == checked_at {}
            true
        }));
        recorder.release(|| ReleaseStatus::Lost(LostReason::Expired));
        history.finish().unwrap();
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::remove_file(&file).unwrap();
        let lost = text.lines().last().unwrap();
        let call = lost.split_once(r#""call":"#).and_then(|(_, rest)| rest.split_once(','));
        let call: u64 = call.unwrap().0.parse().unwrap();
        assert!(
            lost.contains(r#""op":"lost""#) && call <= checked_at,
            "expected a loss that starts by {checked_at}, got {lost}"
        );
    }
}
