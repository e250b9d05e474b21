//! The clock that counts from the boot, and the boot's id.

use rustix::time::{ClockId, clock_gettime};

use crate::sys::BootTime;

#[cfg(any(target_os = "linux", target_os = "android"))]
const CLOCK: ClockId = ClockId::Boottime;
/// On Apple's systems it includes suspend, like `mach_continuous_time` and unlike CLOCK_UPTIME_RAW.
#[cfg(target_vendor = "apple")]
const CLOCK: ClockId = ClockId::Monotonic;

pub(in crate::sys) fn time() -> BootTime {
    let at = clock_gettime(CLOCK);
    BootTime::from_nanos(at.tv_sec.unsigned_abs() * 1_000_000_000 + at.tv_nsec.unsigned_abs())
}

#[cfg(all(feature = "sqlite", any(target_os = "linux", target_os = "android")))]
pub(in crate::sys) fn id() -> std::io::Result<String> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

/// A sandbox may deny the session's id. The boot's wall time then stands in, although it changes if
/// the clock is set.
#[cfg(all(feature = "sqlite", target_vendor = "apple"))]
pub(in crate::sys) fn id() -> std::io::Result<String> {
    if let Ok(text) = sysctl(c"kern.bootsessionuuid") {
        return Ok(String::from_utf8_lossy(&text).trim_end_matches('\0').to_owned());
    }
    let timeval = sysctl(c"kern.boottime")?;
    let seconds = timeval.first_chunk().ok_or(std::io::ErrorKind::InvalidData)?;
    Ok(i64::from_ne_bytes(*seconds).to_string())
}

#[cfg(all(feature = "sqlite", target_vendor = "apple"))]
#[allow(unsafe_code)]
fn sysctl(name: &std::ffi::CStr) -> std::io::Result<Vec<u8>> {
    let mut value = vec![0_u8; 64];
    let mut length = value.len();
    // SAFETY: the name ends with a NUL, and `length` is the size of the buffer.
    let status = unsafe {
        let buffer = value.as_mut_ptr().cast();
        libc::sysctlbyname(name.as_ptr(), buffer, &mut length, std::ptr::null_mut(), 0)
    };
    if status != 0 {
        return Err(std::io::Error::last_os_error());
    }
    value.truncate(length);
    Ok(value)
}
