//! A clock that can skip ahead, with an executor that runs the skipped timers in order.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::runtime::{run_unless, timeout_at};
use crate::sys::{BootTime, BoxFuture, Clock, Env, Executor, Timestamp, lock};

pub(super) struct TestClock {
    real: Env,
    /// The skipped time, in nanoseconds.
    offset: AtomicU64,
    timers: Mutex<BTreeMap<BootTime, Vec<oneshot::Sender<()>>>>,
    /// Locked while tasks run. Tasks that they spawn wait in `spawned`.
    tasks: Mutex<FuturesUnordered<BoxFuture<'static, ()>>>,
    spawned: Mutex<Vec<BoxFuture<'static, ()>>>,
    signal: Arc<Signal>,
    stop: CancellationToken,
}

/// Records that a task can make progress, and wakes the driver.
#[derive(Default)]
struct Signal {
    woken: AtomicBool,
    driver: Notify,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.woken.store(true, Ordering::SeqCst);
        self.driver.notify_one();
    }
}

impl TestClock {
    /// Creates a clock, and a task on `real` that drives it as time passes.
    pub(super) fn start(real: Env) -> Arc<Self> {
        let (offset, timers, tasks, spawned, signal, stop) = Default::default();
        let clock = Arc::new(Self { real, offset, timers, tasks, spawned, signal, stop });
        clock.real.spawn(Box::pin(Arc::clone(&clock).drive()));
        clock
    }

    pub(super) fn stop_on_drop(&self) -> DropGuard {
        self.stop.clone().drop_guard()
    }

    async fn drive(self: Arc<Self>) {
        loop {
            self.advance(Duration::ZERO);
            let next = self.next_timer().map_or(BootTime::NEVER, |at| at.before(self.offset()));
            let wakeup = timeout_at(&self.real, next, self.signal.driver.notified());
            if run_unless(self.stop.cancelled(), wakeup).await.is_err() {
                lock(&self.tasks).clear();
                return drop(std::mem::take(&mut *lock(&self.spawned)));
            }
        }
    }

    /// Skips `duration`, stopping at each timer until no task can make progress.
    pub(super) fn advance(&self, duration: Duration) {
        let mut tasks = lock(&self.tasks);
        let final_offset = self.offset() + duration;
        loop {
            self.run_until_idle(&mut tasks);
            let real_now = self.real.now();
            let mut timers = lock(&self.timers);
            let Some(timer) =
                timers.first_entry().filter(|it| *it.key() <= real_now + final_offset)
            else {
                break;
            };
            let (at, senders) = timer.remove_entry();
            drop(timers);
            self.raise_offset(at.since(real_now));
            senders.into_iter().for_each(|sender| _ = sender.send(()));
        }
        self.raise_offset(final_offset);
        if !duration.is_zero() {
            self.signal.driver.notify_one();
        }
    }

    fn run_until_idle(&self, tasks: &mut FuturesUnordered<BoxFuture<'static, ()>>) {
        let waker = Waker::from(Arc::clone(&self.signal));
        while self.signal.woken.swap(false, Ordering::SeqCst) {
            tasks.extend(std::mem::take(&mut *lock(&self.spawned)));
            while tasks.poll_next_unpin(&mut Context::from_waker(&waker)) == Poll::Ready(Some(())) {
            }
        }
    }

    fn next_timer(&self) -> Option<BootTime> {
        lock(&self.timers).keys().next().copied()
    }

    fn offset(&self) -> Duration {
        Duration::from_nanos(self.offset.load(Ordering::Acquire))
    }

    fn raise_offset(&self, offset: Duration) {
        let nanos = u64::try_from(offset.as_nanos()).unwrap_or(u64::MAX);
        self.offset.fetch_max(nanos, Ordering::AcqRel);
    }
}

impl Clock for TestClock {
    fn timestamp(&self) -> Timestamp {
        let Timestamp { now, wall_us } = self.real.timestamp();
        let offset = self.offset();
        Timestamp { now: now + offset, wall_us: wall_us + offset.as_micros() as u64 }
    }
}

impl Executor for TestClock {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        lock(&self.spawned).push(task);
        self.signal.wake_by_ref();
    }

    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        self.spawn(task);
    }

    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()> {
        let (sender, receiver) = oneshot::channel();
        lock(&self.timers).entry(until).or_default().push(sender);
        self.signal.driver.notify_one();
        Box::pin(async { _ = receiver.await })
    }
}
