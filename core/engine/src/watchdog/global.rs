//! The process-wide [`Runtime`], which is created on first use and again in a forked child.

use std::sync::Arc;
use std::time::Duration;

use super::Runtime;
use crate::Result;
use crate::runtime::{block_on, default_env, timeout_at};
use crate::sys::ForkSafeOnce;

pub(super) static SHARED: ForkSafeOnce<Runtime> = ForkSafeOnce::new();

pub(crate) fn shared_runtime() -> Result<Arc<Runtime>> {
    SHARED.get_or_try_init(|| {
        super::exit::register_hook();
        default_env().map(Runtime::new)
    })
}

/// Releases all leases of this process. Call it before the process exits.
///
/// It cancels all waits, reports each lease to its holder as lost (`shutdown`), and blocks for at
/// most `timeout`. Returns whether it finished in that time. Locks can be acquired again afterwards.
///
/// A lock is freed once its [listeners](crate::Lease::on_lost) have returned, or after half of `timeout`.
pub fn release_all(timeout: Duration) -> bool {
    SHARED.get().is_none_or(|runtime| block_on(runtime.release_all(timeout)))
}

/// Like [`release_all`], but also rejects later acquires.
///
/// Use it if other threads keep running until the process exits.
pub fn shutdown(timeout: Duration) -> bool {
    SHARED.get().is_none_or(|runtime| block_on(runtime.shutdown(timeout)))
}

/// Stops renewing the leases that this process holds now, without releasing them.
///
/// For a process that has begun to exit while work may still run under its locks. If the exit then
/// hangs, the leases expire instead of being held forever.
pub fn stop_renewing() {
    if let Some(runtime) = SHARED.get() {
        runtime.watchdog.leases(|_| true).iter().for_each(|lease| lease.stop_renewing());
        // The caller has an exit hook of its own, which waits for the releases.
        runtime.skip_wait_at_exit(true);
    }
}

/// Logs the losses that have happened so far, and waits briefly until the log has them. A process that
/// exits right after a pause would otherwise never report that it has worked without its lock.
pub fn flush_log() {
    const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
    let Some(runtime) = SHARED.get() else { return };
    let env = &runtime.env;
    let (sender, flushed) = tokio::sync::oneshot::channel();
    let on_watchdog = Arc::clone(&runtime);
    // On the watchdog's thread, this cannot overtake a loss that the watchdog is reporting.
    env.spawn_watchdog(Box::pin(async move {
        on_watchdog.watchdog.expire_overdue();
        on_watchdog.env.log(move || _ = sender.send(()));
    }));
    block_on(timeout_at(env, env.now() + FLUSH_TIMEOUT, flushed));
}
