//! The clock that counts from the boot, and the boot's id.

#![allow(unsafe_code)]

use windows_sys::Win32::System::WindowsProgramming::QueryInterruptTimePrecise;

use crate::sys::BootTime;

/// Unlike the unbiased interrupt time, this one includes sleep and hibernation.
pub(in crate::sys) fn time() -> BootTime {
    let mut ticks = 0;
    // SAFETY: the pointer is valid for the write.
    unsafe { QueryInterruptTimePrecise(&mut ticks) };
    BootTime::from_nanos(ticks * 100)
}

/// Returns the boot's original wall time. If the clock is set, the kernel adds the step to both the
/// boot time and its bias (`KeSetSystemTime`).
pub(in crate::sys) fn id() -> std::io::Result<String> {
    use windows_sys::Wdk::System::SystemInformation::{
        NtQuerySystemInformation, SystemTimeOfDayInformation,
    };

    // SYSTEM_TIMEOFDAY_INFORMATION, of which the SDK declares only the size.
    let mut fields = [0_u64; 6];
    // SAFETY: the length is the buffer's, and the last argument is optional.
    let status = unsafe {
        let buffer = fields.as_mut_ptr().cast();
        let length = size_of::<[u64; 6]>() as u32;
        NtQuerySystemInformation(SystemTimeOfDayInformation, buffer, length, std::ptr::null_mut())
    };
    if status < 0 {
        return Err(std::io::Error::other(format!("NTSTATUS {status:#x}")));
    }
    let [boot_time, _, _, _, bias, _] = fields;
    Ok(format!("{:x}", boot_time.wrapping_sub(bias)))
}
