//! Releases leases when the process exits.
//!
//! Node's "exit" event is too early for that, because workers and the thread pool still run after it. The C
//! library's exit hook runs after Node has stopped both.

#![allow(unsafe_code, reason = "C functions, for which the standard library has no others")]

use std::ffi::c_int;
use std::sync::Once;
use std::time::Duration;

use napi::Env;
use napi::bindgen_prelude::{JsValue, Unknown};
use napi_derive::napi;

use crate::holdings;

/// How long the exit may be delayed. What could not be given back in time expires.
const GRACE: Duration = Duration::from_secs(1);

// SAFETY: declared as in stdlib.h, and safe to call from any thread with any function.
unsafe extern "C" {
    safe fn atexit(hook: extern "C" fn()) -> c_int;
    /// The way in which Bun ends on Linux. macOS has none.
    #[cfg(target_os = "linux")]
    safe fn at_quick_exit(hook: extern "C" fn()) -> c_int;
}

/// Has the process give everything back at its end. To be called when there is a thread-safe function, for whose sake
/// napi keeps this module loaded: to unload it would call the hook, under a lock that new threads need.
pub(crate) fn give_back_at_exit() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // Refused only without memory: then what is held expires.
        atexit(hook);
        #[cfg(target_os = "linux")]
        at_quick_exit(hook);
    });
}

/// The `globalThis` of Node itself, whatever sandbox the package was loaded in.
#[napi]
pub fn realm(env: Env) -> napi::Result<Unknown<'static>> {
    Ok(env.get_global()?.to_unknown())
}

/// Called on the "exit" event. If Node then hangs while it joins its thread pool, the leases expire.
#[napi]
pub fn begin_exit() {
    holdings::cancel_waiting();
    leasehold_bridge::stop_renewing();
}

extern "C" fn hook() {
    // In a thread of its own: the thread-locals of this one, which waiting needs, are gone.
    #[allow(clippy::disallowed_methods, reason = "sys::thread can't be waited for")]
    let thread = std::thread::Builder::new().spawn(|| leasehold_bridge::shutdown(GRACE));
    if let Ok(thread) = thread {
        let _ = thread.join();
    }
}
