//! The clock, random numbers and threads of an operating system.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::sys::{BootTime, Clock, Rng, Timestamp, boot, sigpipe};

/// The system's boot clock, which includes the time for which the system was suspended.
#[derive(Clone, Copy, Debug)]
pub struct BootClock;

impl Clock for BootClock {
    fn now(&self) -> BootTime {
        boot::time()
    }

    #[allow(clippy::disallowed_methods, reason = "the one place that reads the wall clock")]
    fn timestamp(&self) -> Timestamp {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp { now: self.now(), wall_us: u64::try_from(wall.as_micros()).unwrap_or(u64::MAX) }
    }
}

/// The operating system's random number generator.
pub struct OsRandom;

impl Rng for OsRandom {
    #[allow(clippy::disallowed_methods, reason = "the native implementation of randomness")]
    fn fill(&self, bytes: &mut [u8]) {
        // There is no fallback, because a predictable id would let another client release the lock.
        getrandom::fill(bytes).expect("the operating system provides random bytes");
    }
}

/// Starts a named thread. It may start programs, and must not write to a connection.
///
/// # Errors
/// Fails if the operating system cannot create the thread.
#[allow(clippy::disallowed_methods, reason = "the one place that starts threads")]
pub fn thread(name: &str, body: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    let run = || {
        sigpipe::unblock();
        body();
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}

/// Returns an id for the current boot of this machine. Boot times are comparable only within one
/// boot.
///
/// # Errors
/// Fails if the id cannot be read from the operating system.
pub fn boot_id() -> std::io::Result<&'static str> {
    use once_cell::race::OnceBox;

    static BOOT: OnceBox<String> = OnceBox::new();
    BOOT.get_or_try_init(|| boot::id().map(Box::new)).map(String::as_str)
}

/// Returns this machine's host name, for diagnostics.
#[must_use]
pub fn host_name() -> String {
    gethostname::gethostname().to_string_lossy().into_owned()
}
