//! Runs code when the process exits.

#![allow(unsafe_code)]

/// Calls `hook` when `main` has returned. The thread's thread-local values may be gone by then.
pub(crate) fn at_exit(hook: extern "C" fn()) {
    // SAFETY: `hook` is a static function. If this library is unloaded, the C runtime calls it first.
    unsafe { libc::atexit(hook) };
}
