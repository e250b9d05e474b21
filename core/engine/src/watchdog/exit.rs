//! Finishes the releases that have begun when the process exits.
//!
//! A lease that is dropped as `main` returns only queues its release. Leases that are still held are left
//! to expire, because other threads may be working under them.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::global::SHARED;
use crate::sys::exit::at_exit;
use crate::sys::sigpipe;

const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Registers the hook, unless this process or its parent has.
pub(super) fn register_hook() {
    static IS_REGISTERED: AtomicBool = AtomicBool::new(false);
    if !IS_REGISTERED.swap(true, Ordering::AcqRel) {
        at_exit(finish_releases);
    }
}

/// It polls, because blocking on a future needs thread-local values.
#[allow(clippy::disallowed_methods, reason = "an exit hook has no executor to wait with")]
extern "C" fn finish_releases() {
    // A forked child does not see its parent's runtime.
    let Some(runtime) = SHARED.get() else { return };
    if runtime.skips_wait_at_exit() {
        return;
    }
    let deadline = runtime.env.now() + EXIT_TIMEOUT;
    while runtime.reaper.may_be_busy() && runtime.env.now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
    report_unreleased();
}

/// Reports the locks that an exiting process has failed to release.
///
/// It writes to standard error, because the application's logger has stopped by then.
pub fn report_unreleased() {
    let names = SHARED.get().map(|runtime| runtime.reaper.take_unreleased()).unwrap_or_default();
    let Some((first, others)) = names.split_first() else { return };
    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let line = format!(
        "leasehold: the store did not confirm the release of lock {first}{more} before the exit; \
         a lock that was not released stays held until its ttl expires\n"
    );
    sigpipe::block();
    let _ = std::io::stderr().write_all(line.as_bytes());
}
