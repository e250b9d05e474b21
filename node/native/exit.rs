//! Releases leases when a worker or the process exits.
//!
//! A terminated worker runs no more JavaScript, so its environment's cleanup hook releases its leases.
//! For the process, Node's "exit" event is too early, because workers and the thread pool still run
//! after it. The C library's exit hook runs after Node has stopped both.
//!
//! On Windows, a library's exit hook runs only after all other threads have been killed. There the
//! cleanup hook waits for its releases instead, and after `process.exit()` the leases expire.

use std::cell::RefCell;
use std::time::Duration;

use leasehold_ffi::LeaseHandle;
use napi::Env;
use napi::bindgen_prelude::{JsValue, Unknown};
use napi_derive::napi;

/// The longest that the exit is delayed. A lease that is not released by then expires.
const TIMEOUT: Duration = Duration::from_secs(1);

thread_local! {
    /// The leases that this thread has received. Ended ones are removed before it reallocates.
    static LEASES: RefCell<Vec<LeaseHandle>> = RefCell::default();
}

/// Registers the exit hooks.
///
/// The hooks point into this module, so it must stay loaded. The caller ensures that by first
/// creating a napi `ThreadsafeFunction`.
pub(crate) fn register(env: &Env) -> napi::Result<()> {
    #[cfg(unix)]
    process::register();
    env.add_env_cleanup_hook((), |()| release_leases_of_thread()).map(drop)
}

fn release_leases_of_thread() {
    let releases: Vec<_> = LEASES.take().iter().map(LeaseHandle::release).collect();
    if cfg!(windows) {
        // After one timeout, the store is not going to confirm the others either.
        let _ = releases.iter().all(|release| release.wait_timeout(TIMEOUT));
    }
}

/// Records `lease`, so that it is released when the current JavaScript thread exits.
pub(crate) fn release_with_thread(lease: &LeaseHandle) {
    LEASES.with_borrow_mut(|leases| {
        if leases.len() == leases.capacity() {
            leases.retain(LeaseHandle::any_held);
            leases.reserve(leases.len());
        }
        leases.push(lease.clone());
    });
}

/// Returns Node's own `globalThis`, even if the package was loaded in a sandbox such as Jest's.
#[napi]
pub fn realm(env: Env) -> napi::Result<Unknown<'static>> {
    Ok(env.get_global()?.to_unknown())
}

/// Stops renewals on Node's "exit" event, so that the leases expire if Node then hangs while it
/// joins its thread pool.
#[napi]
pub fn stop_renewing() {
    leasehold_ffi::stop_renewing();
}

#[cfg(unix)]
#[allow(unsafe_code, reason = "the standard library has no exit hooks")]
mod process {
    use std::ffi::c_int;
    use std::sync::Once;

    // SAFETY: declared as in stdlib.h, and safe to call from any thread with any function.
    unsafe extern "C" {
        safe fn atexit(hook: extern "C" fn()) -> c_int;
        /// Bun exits this way on Linux. macOS does not have the function.
        #[cfg(target_os = "linux")]
        safe fn at_quick_exit(hook: extern "C" fn()) -> c_int;
    }

    pub(super) fn register() {
        static ONCE: Once = Once::new();
        ONCE.call_once(|| {
            // These calls fail only if memory is exhausted. The leases then expire after the exit.
            atexit(at_exit);
            #[cfg(target_os = "linux")]
            at_quick_exit(at_exit);
        });
    }

    extern "C" fn at_exit() {
        // Use a new thread, because `shutdown` needs thread-locals and this thread's are destroyed.
        #[allow(clippy::disallowed_methods, reason = "sys::thread cannot be joined")]
        let thread = std::thread::Builder::new().spawn(|| {
            leasehold_ffi::shutdown(super::TIMEOUT);
            leasehold_ffi::report_unreleased();
        });
        if let Ok(thread) = thread {
            let _ = thread.join();
        }
    }
}
