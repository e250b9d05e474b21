//! A wall clock for child processes that a test can set wrong. It needs Linux and a C compiler, and has
//! no effect on Go programs, which do not read the time through the C library.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

/// The clock of the processes that are started with its [`env`](Self::env).
#[derive(Debug)]
pub struct ShiftedClock(TempDir);

impl ShiftedClock {
    /// Creates a clock that is right.
    ///
    /// # Errors
    /// If it is not available on this machine.
    pub fn new() -> Result<Self, String> {
        if !cfg!(target_os = "linux") {
            return Err("shifting a process's clock needs Linux".to_owned());
        }
        let build = || {
            let dir = tempfile::tempdir()?;
            // Some servers run as another user.
            fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o755))?;
            fs::write(dir.path().join("clock.c"), include_str!("shifted_clock.c"))?;
            let arguments = ["-shared", "-fPIC", "-o", "clock.so", "clock.c"];
            let output = Command::new("cc").args(arguments).current_dir(dir.path()).output()?;
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok(Self(dir))
        };
        build().map_err(|error: std::io::Error| format!("cannot build the shifted clock: {error}"))
    }

    /// Returns the environment variables with which a process uses this clock.
    #[must_use]
    pub fn env(&self) -> [(&'static str, PathBuf); 2] {
        let dir = self.0.path();
        [("LD_PRELOAD", dir.join("clock.so")), ("LEASEHOLD_CLOCK_SHIFT", dir.join("shift"))]
    }

    /// Steps the clock to `seconds` ahead of the right time.
    ///
    /// # Panics
    /// If its directory is not writable.
    pub fn set(&self, seconds: i64) {
        let next = self.0.path().join("next");
        symlink(seconds.to_string(), &next).expect("create a link");
        fs::rename(next, self.0.path().join("shift")).expect("replace the link");
    }
}
