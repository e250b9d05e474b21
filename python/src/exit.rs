//! Releases leases when the interpreter exits.
//!
//! An `atexit` hook would run too early: other hooks and daemon threads still execute Python code
//! after it, possibly under a lock. `Py_AtExit` runs at the very end of finalization.

use std::time::Duration;

/// The longest that the exit is delayed. A lease that is not released by then expires.
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) extern "C" fn release_all() {
    leasehold_ffi::release_all(TIMEOUT);
    leasehold_ffi::report_unreleased();
}

#[allow(unsafe_code, reason = "pyo3 has no safe wrapper for Py_AtExit")]
pub(crate) fn register() {
    // SAFETY: module initialisation holds the GIL, the hook calls no Python API, and extension modules
    // are never unloaded. If Python's table of hooks is full, leases expire instead.
    unsafe { pyo3::ffi::Py_AtExit(Some(release_all)) };
}
