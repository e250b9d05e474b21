//! A virtual clock that only the test advances, and a single-threaded executor that uses it.
//!
//! Tests of long timeouts finish immediately, and can check the exact instant of a deadline. Boot
//! time is monotonic, while wall time can be stepped.
//!
//! [`VirtualRuntime::run`] advances the clock whenever all tasks are idle. That is wrong for a
//! store with its own threads, which may be about to wake a task. For such a store, use
//! [`VirtualRuntime::block_on`], which waits in real time and never advances the clock.
//!
//! Tasks run in FIFO order, which tests rely on. The simulator has a separate scheduler, with
//! multiple nodes and a random order.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use leasehold::BoxFuture;
use leasehold::raw::{BootTime, Clock, Env, Executor, Timestamp};

use crate::SeededRandom;

/// The task id of the future passed to `run` or `block_on`. Spawned tasks count from 1.
const MAIN: u64 = 0;
/// 2026-01-01, in microseconds since the Unix epoch.
const INITIAL_WALL_US: i64 = 1_767_225_600_000_000;
/// The longest real time for which `block_on` waits for a wake-up from another thread.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// An executor whose clock advances only under the test's control. Clones share their state.
#[derive(Clone)]
pub struct VirtualRuntime {
    inner: Arc<Inner>,
    random: Arc<SeededRandom>,
    _shutdown: Arc<ShutdownGuard>,
}

struct Inner {
    state: Mutex<State>,
    task_ready: Condvar,
}

/// Drops all tasks and timers with the last handle, to break their reference cycles with `Inner`.
struct ShutdownGuard(Arc<Inner>);

type Task = BoxFuture<'static, ()>;

struct State {
    now: BootTime,
    wall_us: i64,
    ready: VecDeque<u64>,
    tasks: HashMap<u64, Option<Task>>,
    timers: BTreeMap<(BootTime, u64), Waker>,
    last_id: u64,
}

impl VirtualRuntime {
    /// Creates a runtime with a boot time of 1,000 s, and random numbers from `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let inner = Arc::new(Inner {
            state: Mutex::new(State {
                now: BootTime::from_nanos(1_000_000_000_000),
                wall_us: INITIAL_WALL_US,
                ready: VecDeque::new(),
                tasks: HashMap::new(),
                timers: BTreeMap::new(),
                last_id: MAIN,
            }),
            task_ready: Condvar::new(),
        });
        let shutdown = Arc::new(ShutdownGuard(Arc::clone(&inner)));
        Self { inner, random: Arc::new(SeededRandom::new(seed)), _shutdown: shutdown }
    }

    /// Returns the clock, random number generator and executor for the library.
    #[must_use]
    pub fn env(&self) -> Env {
        let env = Arc::new(VirtualEnv(Arc::clone(&self.inner)));
        Env::new(Arc::clone(&env) as _, Arc::clone(&self.random) as _, env)
    }

    /// Returns the random number generator, for the test's own use.
    #[must_use]
    pub fn random(&self) -> &SeededRandom {
        &self.random
    }

    /// Returns the boot time.
    #[must_use]
    pub fn now(&self) -> BootTime {
        self.inner.state().now
    }

    /// Returns the boot time and the wall time.
    #[must_use]
    pub fn timestamp(&self) -> Timestamp {
        self.inner.state().timestamp()
    }

    /// Advances the clock. Timers fire in order, and the tasks that each one wakes run before the
    /// next.
    pub fn advance(&self, duration: Duration) {
        let target = self.now() + duration;
        self.settle();
        while self.inner.fire_next(target) {
            self.settle();
        }
        self.inner.state().advance_to(target);
        self.settle();
    }

    /// Advances the clock without running tasks, like a process pause or a system suspend. Overdue
    /// timers fire at the next [`settle`](Self::settle) or run.
    pub fn pause(&self, duration: Duration) {
        let mut state = self.inner.state();
        let target = state.now + duration;
        state.advance_to(target);
    }

    /// Steps the wall clock by `seconds`. Boot time is unaffected.
    pub fn step_wall(&self, seconds: i64) {
        self.inner.state().wall_us += seconds * 1_000_000;
    }

    /// Sets the wall clock, in microseconds since the Unix epoch. Boot time is unaffected.
    pub fn set_wall_us(&self, wall_us: u64) {
        self.inner.state().wall_us = i64::try_from(wall_us).unwrap_or(i64::MAX);
    }

    /// Runs the background tasks until all are idle, without advancing the clock.
    pub fn settle(&self) {
        self.inner.fire_due();
        while self.poll_next_task() {
            self.inner.fire_due();
        }
    }

    /// Runs `future` and the background tasks. Whenever all are idle, the clock advances to the
    /// next timer.
    ///
    /// # Panics
    /// If all tasks are idle and no timer is set, which indicates a lost wake-up.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.drive(future, |inner| {
            let idle = inner.state().ready.is_empty();
            assert!(
                !idle || inner.fire_next(BootTime::NEVER),
                "all tasks are idle and no timer is set: a wake-up was lost"
            );
        })
    }

    /// Runs `future` and the background tasks without advancing the clock. Whenever all are idle,
    /// waits in real time for a wake-up from a store's own thread.
    ///
    /// # Panics
    /// If no task is woken for a minute.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.drive(future, |inner| {
            let state = inner.state();
            let (state, waited) = inner
                .task_ready
                .wait_timeout_while(state, HANG_TIMEOUT, |state| state.ready.is_empty())
                .unwrap_or_else(PoisonError::into_inner);
            drop(state);
            assert!(!waited.timed_out(), "no task was woken for {HANG_TIMEOUT:?}");
        })
    }

    /// Polls `future` once, then runs the background tasks until all are idle. Use it to drop a
    /// future between two polls.
    pub fn poll_once<T>(&self, future: Pin<&mut (impl Future<Output = T> + ?Sized)>) -> Poll<T> {
        let waker = self.waker(MAIN);
        let polled = future.poll(&mut Context::from_waker(&waker));
        self.settle();
        polled
    }

    fn drive<T>(&self, future: impl Future<Output = T>, on_idle: impl Fn(&Inner)) -> T {
        let mut future = pin!(future);
        let waker = self.waker(MAIN);
        let mut context = Context::from_waker(&waker);
        let mut woken = true;
        loop {
            if woken && let Poll::Ready(value) = future.as_mut().poll(&mut context) {
                return value;
            }
            woken = false;
            self.inner.fire_due();
            let next = self.inner.state().ready.pop_front();
            match next {
                Some(MAIN) => woken = true,
                Some(id) => self.poll_task(id),
                None => on_idle(&self.inner),
            }
        }
    }

    /// Polls one ready background task. Returns false if there is none.
    fn poll_next_task(&self) -> bool {
        let Some(id) = self.inner.state().ready.pop_front() else { return false };
        if id != MAIN {
            self.poll_task(id);
        }
        true
    }

    fn poll_task(&self, id: u64) {
        let taken = self.inner.state().tasks.get_mut(&id).and_then(Option::take);
        let Some(mut task) = taken else { return };
        let waker = self.waker(id);
        let done = task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
        // Drop a finished task outside the mutex, because its destructors may set timers or spawn.
        let finished = {
            let mut state = self.inner.state();
            if done {
                state.tasks.remove(&id);
                Some(task)
            } else {
                state.tasks.insert(id, Some(task));
                None
            }
        };
        drop(finished);
    }

    fn waker(&self, id: u64) -> Waker {
        Waker::from(Arc::new(TaskWaker { inner: Arc::clone(&self.inner), id }))
    }
}

impl fmt::Debug for VirtualRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VirtualRuntime at {:?}", self.now())
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        let (tasks, timers) = {
            let mut state = self.0.state();
            (std::mem::take(&mut state.tasks), std::mem::take(&mut state.timers))
        };
        drop((tasks, timers));
    }
}

impl Inner {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fires the timers that are due. Wakers lock the mutex, so they run outside it.
    fn fire_due(&self) {
        let due = self.state().take_due();
        due.into_iter().for_each(Waker::wake);
    }

    /// Advances to the next timer and fires it. Returns false if none is due by `target`.
    fn fire_next(&self, target: BootTime) -> bool {
        let mut state = self.state();
        let Some((at, _)) = state.timers.keys().next().copied() else { return false };
        if at > target {
            return false;
        }
        state.advance_to(at);
        drop(state);
        self.fire_due();
        true
    }
}

impl State {
    fn timestamp(&self) -> Timestamp {
        Timestamp { now: self.now, wall_us: u64::try_from(self.wall_us).unwrap_or_default() }
    }

    fn advance_to(&mut self, to: BootTime) {
        let duration = to.since(self.now);
        self.now = self.now.max(to);
        self.wall_us += i64::try_from(duration.as_micros()).unwrap_or(i64::MAX / 2);
    }

    fn take_due(&mut self) -> Vec<Waker> {
        let mut due = Vec::new();
        while let Some(first) = self.timers.first_entry() {
            if first.key().0 > self.now {
                break;
            }
            due.push(first.remove());
        }
        due
    }
}

struct VirtualEnv(Arc<Inner>);

impl Clock for VirtualEnv {
    fn timestamp(&self) -> Timestamp {
        self.0.state().timestamp()
    }
}

impl Executor for VirtualEnv {
    fn spawn(&self, task: BoxFuture<'static, ()>) {
        let mut state = self.0.state();
        state.last_id += 1;
        let id = state.last_id;
        state.tasks.insert(id, Some(task));
        state.ready.push_back(id);
        drop(state);
        self.0.task_ready.notify_all();
    }

    fn spawn_watchdog(&self, task: BoxFuture<'static, ()>) {
        // The watchdog needs no thread of its own, because polling a task takes no virtual time.
        self.spawn(task);
    }

    fn sleep_until(&self, until: BootTime) -> BoxFuture<'static, ()> {
        Box::pin(Sleep { inner: Arc::clone(&self.0), until, id: None })
    }
}

struct Sleep {
    inner: Arc<Inner>,
    until: BootTime,
    id: Option<u64>,
}

impl Future for Sleep {
    type Output = ();
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let mut state = this.inner.state();
        if state.now >= this.until {
            return Poll::Ready(());
        }
        let id = *this.id.get_or_insert_with(|| {
            state.last_id += 1;
            state.last_id
        });
        state.timers.insert((this.until, id), context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let timer = self.inner.state().timers.remove(&(self.until, id));
            drop(timer);
        }
    }
}

struct TaskWaker {
    inner: Arc<Inner>,
    id: u64,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        let mut state = self.inner.state();
        if !state.ready.contains(&self.id) {
            state.ready.push_back(self.id);
        }
        drop(state);
        self.inner.task_ready.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[test]
    fn timers_fire_in_order_and_on_time() {
        let runtime = VirtualRuntime::new(1);
        let (start, env) = (runtime.now(), runtime.env());
        let fired = Arc::<Mutex<Vec<Duration>>>::default();
        for millis in [30, 10, 20] {
            let (env, fired) = (env.clone(), Arc::clone(&fired));
            runtime.env().spawn(Box::pin(async move {
                env.sleep_until(start + Duration::from_millis(millis)).await;
                fired.lock().unwrap().push(env.now().since(start));
            }));
        }
        runtime.advance(Duration::from_millis(20));
        assert_eq!(*fired.lock().unwrap(), [10, 20].map(Duration::from_millis));
        runtime.pause(Duration::from_millis(100));
        assert_eq!(fired.lock().unwrap().len(), 2, "nothing runs during a pause");
        runtime.settle();
        assert_eq!(
            fired.lock().unwrap().last(),
            Some(&Duration::from_millis(120)),
            "the timer fires late"
        );
    }

    #[test]
    fn run_advances_to_next_timer() {
        let runtime = VirtualRuntime::new(1);
        let (start, env) = (runtime.now(), runtime.env());
        runtime.run(env.sleep_until(start + Duration::from_secs(86_400)));
        assert_eq!(runtime.now().since(start), Duration::from_secs(86_400));
    }

    #[test]
    #[should_panic(expected = "a wake-up was lost")]
    fn run_panics_on_lost_wake_up() {
        VirtualRuntime::new(1).run(pending::<()>());
    }

    #[test]
    fn wall_clock_step_does_not_change_boot_time() {
        let runtime = VirtualRuntime::new(1);
        let before = runtime.timestamp();
        runtime.step_wall(-3600);
        let after = runtime.timestamp();
        assert_eq!(after.now, before.now);
        assert_eq!(after.wall_us, before.wall_us - 3_600_000_000);
        runtime.advance(Duration::from_secs(1));
        assert_eq!(runtime.timestamp().wall_us, after.wall_us + 1_000_000);
    }

    #[test]
    fn seed_determines_attempt_ids() {
        let attempt_ids = |seed| [0; 3].map(|_: u8| VirtualRuntime::new(seed).env().attempt_id());
        assert_eq!(attempt_ids(7), attempt_ids(7));
        assert_ne!(attempt_ids(7), attempt_ids(8));
    }
}
