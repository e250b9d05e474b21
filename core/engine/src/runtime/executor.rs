//! The process-wide tokio runtimes: a pool for store traffic, the watchdog thread, on which no other
//! request can delay a renewal, and the threads for user code, which may block.

#![allow(clippy::disallowed_methods, reason = "the native implementation of spawning and sleeping")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

use crate::sys::{
    BootClock, BootTime, BoxFuture, Clock, Env, Executor, ForkSafeOnce, OsRandom, sigpipe,
};
use crate::{Error, ErrorKind, Result};

/// Tokio's clock does not advance during system suspend, so a long sleep checks the boot clock at
/// these intervals. `is_held()` does not depend on them.
const MAX_WATCHDOG_SLEEP: Duration = Duration::from_secs(1);
const MAX_IO_SLEEP: Duration = Duration::from_secs(60);
/// A second thread mostly wakes the first one up. `LEASEHOLD_THREADS` sets another number.
const DEFAULT_IO_THREADS: usize = 1;
/// Further log lines are dropped while this many wait to be written.
const LOG_QUEUE_LEN: usize = 1000;

/// A forked child has none of these threads, and starts its own.
static SHARED: ForkSafeOnce<(Env, Arc<Threads>)> = ForkSafeOnce::new();

struct Threads {
    io: Pool,
    watchdog: Pool,
    /// Started on first use. User code runs on its blocking threads, and may use its reactor.
    user_code: ForkSafeOnce<Pool>,
    log: OnceLock<SyncSender<BoxFuture<'static, ()>>>,
}

/// A tokio runtime that may be dropped inside a task. That happens to the loser if two tasks are
/// the first to use leasehold at the same time.
struct Pool {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Pool {
    fn start(name: &str, threads: usize, on_thread_start: fn()) -> Result<Self> {
        let mut builder = Builder::new_multi_thread();
        builder
            .worker_threads(threads)
            .thread_name(name)
            .on_thread_start(on_thread_start)
            .enable_all();
        // Tokio panics if the operating system refuses a thread.
        let runtime = catch_unwind(AssertUnwindSafe(|| builder.build()))
            .unwrap_or_else(|_| Err(std::io::ErrorKind::WouldBlock.into()))
            .map_err(|cause| {
                Error::new(ErrorKind::Internal, "cannot start the background threads")
                    .with_source(cause)
            })?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Executor for Threads {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.io.handle.spawn(task);
    }

    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        self.watchdog.handle.spawn(task);
    }

    fn spawn_user_code(&self, task: BoxFuture<'static, ()>) {
        let start = || Pool::start("leasehold-user", 1, sigpipe::unblock);
        match self.user_code.get_or_try_init(start) {
            Ok(pool) => drop(pool.handle.spawn_blocking(|| super::block_on(task))),
            // The system refuses a thread, and a holder must still learn of its loss.
            Err(_) => self.spawn(task),
        }
    }

    fn log(&self, line: BoxFuture<'static, ()>) {
        let _ = self.log.get_or_init(start_log_thread).try_send(line);
    }

    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()> {
        // The watchdog uses its own timers, because the pool may be overloaded.
        let on_watchdog =
            Handle::try_current().is_ok_and(|it| it.id() == self.watchdog.handle.id());
        let (handle, max_sleep) = if on_watchdog {
            (self.watchdog.handle.clone(), MAX_WATCHDOG_SLEEP)
        } else {
            (self.io.handle.clone(), MAX_IO_SLEEP)
        };
        Box::pin(async move {
            while BootClock.now() < until {
                let sleep = {
                    let _context = handle.enter();
                    tokio::time::sleep(until.since(BootClock.now()).min(max_sleep))
                };
                sleep.await;
            }
        })
    }
}

/// Starts the thread that calls the application's logger, which may block or panic.
fn start_log_thread() -> SyncSender<BoxFuture<'static, ()>> {
    let (sender, lines) = sync_channel(LOG_QUEUE_LEN);
    let _ = crate::sys::thread("leasehold-log", move || {
        for line in lines {
            let _ = catch_unwind(AssertUnwindSafe(|| super::block_on(line)));
        }
    });
    sender
}

fn shared() -> Result<Arc<(Env, Arc<Threads>)>> {
    SHARED.get_or_try_init(|| {
        let configured = std::env::var("LEASEHOLD_THREADS").ok().and_then(|it| it.parse().ok());
        let io_threads = configured.unwrap_or(DEFAULT_IO_THREADS).clamp(1, 64);
        let threads = Arc::new(Threads {
            io: Pool::start("leasehold-io", io_threads, sigpipe::block)?,
            watchdog: Pool::start("leasehold-renew", 1, sigpipe::block)?,
            user_code: ForkSafeOnce::new(),
            log: OnceLock::new(),
        });
        let env = Env::new(Arc::new(BootClock), Arc::new(OsRandom), Arc::clone(&threads) as _);
        Ok((env, threads))
    })
}

/// Returns the operating system's clock and randomness, with the shared threads.
///
/// # Errors
/// [`Internal`](ErrorKind::Internal) if the threads cannot be started.
pub fn default_env() -> Result<Env> {
    Ok(shared()?.0.for_store())
}

/// Runs `task` on the shared pool. It must not block or run user code.
///
/// # Errors
/// [`Internal`](ErrorKind::Internal) if the threads cannot be started.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
    shared()?.1.io.handle.spawn(task);
    Ok(())
}

/// Runs `task` on the runtime of the calling task, which must be the pool or the watchdog.
pub fn spawn_here(task: impl Future<Output = ()> + Send + 'static) {
    Handle::current().spawn(task);
}

/// Returns the pool's handle, for registering a socket.
pub fn io_handle() -> Result<Handle> {
    Ok(shared()?.1.io.handle.clone())
}
