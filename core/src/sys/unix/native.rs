//! The clock, random numbers and threads of Linux and macOS.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::sys::{BootTime, Clock, Rng, Timestamp};

/// The system's boot clock. It is CLOCK_BOOTTIME on Linux. On macOS it is CLOCK_MONOTONIC, which
/// includes suspend there (like `mach_continuous_time`, unlike CLOCK_UPTIME_RAW).
#[derive(Clone, Copy, Debug)]
pub struct BootClock;

impl Clock for BootClock {
    fn now(&self) -> BootTime {
        #[cfg(target_os = "linux")]
        const ID: rustix::time::ClockId = rustix::time::ClockId::Boottime;
        #[cfg(not(target_os = "linux"))]
        const ID: rustix::time::ClockId = rustix::time::ClockId::Monotonic;
        let at = rustix::time::clock_gettime(ID);
        let (seconds, nanos) = (at.tv_sec.unsigned_abs(), at.tv_nsec.unsigned_abs());
        BootTime::from_nanos(seconds * 1_000_000_000 + nanos)
    }

    #[allow(clippy::disallowed_methods, reason = "the one place that reads the wall clock")]
    fn timestamp(&self) -> Timestamp {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp { now: self.now(), wall_us: u64::try_from(wall.as_micros()).unwrap_or(u64::MAX) }
    }
}

/// The operating system's random number generator.
pub(crate) struct OsRandom;

impl Rng for OsRandom {
    #[allow(clippy::disallowed_methods, reason = "the native implementation of randomness")]
    fn fill(&self, bytes: &mut [u8]) {
        // There is no fallback, because a predictable id would let another client release the lock.
        getrandom::fill(bytes).expect("the operating system provides random bytes");
    }
}

/// Starts a named thread.
///
/// # Errors
/// Fails if the operating system cannot create the thread.
#[allow(clippy::disallowed_methods, reason = "the one place that starts threads")]
pub fn thread(name: &str, body: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    std::thread::Builder::new().name(name.to_owned()).spawn(body).map(drop)
}

/// Returns an id for the current boot of this machine. Boot times are comparable only within one
/// boot.
///
/// # Errors
/// Fails if the id cannot be read from the operating system.
#[cfg(feature = "sqlite")]
pub(crate) fn boot_id() -> std::io::Result<&'static str> {
    use std::sync::OnceLock;

    static BOOT: OnceLock<String> = OnceLock::new();
    if let Some(id) = BOOT.get() {
        return Ok(id);
    }
    let id = read_boot_id()?;
    Ok(BOOT.get_or_init(|| id))
}

#[cfg(all(feature = "sqlite", target_os = "linux"))]
fn read_boot_id() -> std::io::Result<String> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

#[cfg(all(feature = "sqlite", not(target_os = "linux")))]
fn read_boot_id() -> std::io::Result<String> {
    let output = std::process::Command::new("/usr/sbin/sysctl")
        .args(["-n", "kern.bootsessionuuid"])
        .output()?;
    let id = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    if id.is_empty() { Err(std::io::Error::other("kern.bootsessionuuid is empty")) } else { Ok(id) }
}

/// Returns this machine's host name, for diagnostics.
#[must_use]
pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
