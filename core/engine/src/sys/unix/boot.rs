//! The clock that counts from the boot, and the boot's id.

use crate::sys::BootTime;

#[cfg(any(target_os = "linux", target_os = "android"))]
pub(in crate::sys) fn time() -> BootTime {
    let at = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    BootTime::from_nanos(at.tv_sec.unsigned_abs() * 1_000_000_000 + at.tv_nsec.unsigned_abs())
}

/// CLOCK_MONOTONIC_RAW is `mach_continuous_time`, which includes suspend. Apple's CLOCK_MONOTONIC is
/// derived from the wall time, and can step back (erlang/otp#5825).
#[cfg(target_vendor = "apple")]
#[allow(unsafe_code)]
pub(in crate::sys) fn time() -> BootTime {
    let mut at = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid for the write. The call fails only for an unknown clock.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC_RAW, &mut at) };
    BootTime::from_nanos(at.tv_sec.unsigned_abs() * 1_000_000_000 + at.tv_nsec.unsigned_abs())
}

#[cfg(any(target_os = "linux", target_os = "android"))]
pub(in crate::sys) fn id() -> std::io::Result<String> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

/// A sandbox may deny the session's id. The boot's wall time then stands in, although it changes if
/// the clock is set.
#[cfg(target_vendor = "apple")]
pub(in crate::sys) fn id() -> std::io::Result<String> {
    if let Ok(text) = sysctl(c"kern.bootsessionuuid") {
        return Ok(String::from_utf8_lossy(&text).trim_end_matches('\0').to_owned());
    }
    let timeval = sysctl(c"kern.boottime")?;
    let seconds = timeval.first_chunk().ok_or(std::io::ErrorKind::InvalidData)?;
    Ok(i64::from_ne_bytes(*seconds).to_string())
}

#[cfg(target_vendor = "apple")]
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
