//! The event loop. It runs the tasks of all nodes on one thread, in an order that depends only on
//! the seed.
//!
//! Each node has its own clock. A paused node runs no tasks while its clock advances. A crash drops
//! all tasks of a node. Their destructors still run, but a crashed process must have no effects, so
//! the scheduler ignores spawns and wake-ups from an old [`Incarnation`].

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use leasehold::BoxFuture;
use leasehold::raw::{BootTime, Clock, Env, Executor, Rng, Timestamp};

use super::clock::DriftingClock;
use crate::SeededRandom;

type Task = BoxFuture<'static, ()>;
/// An event's time, and a sequence number that orders simultaneous events.
type EventKey = (u64, u64);

pub(crate) struct Scheduler {
    state: Mutex<State>,
}

struct State {
    now: u64,
    sequence: u64,
    events: BTreeMap<EventKey, TimedEvent>,
    nodes: Vec<Node>,
    /// The operation whose future is being polled.
    current_op: Option<usize>,
    /// The attempt ids that operations have generated, in order.
    attempt_ids: Vec<(usize, [u8; 16])>,
    random: SeededRandom,
}

enum TimedEvent {
    Wake(Waker),
    Call(Box<dyn FnOnce() + Send>),
}

struct Node {
    clock: DriftingClock,
    incarnation: u64,
    paused_until: u64,
    random: SeededRandom,
    ready: Vec<u64>,
    tasks: BTreeMap<u64, TaskSlot>,
}

struct TaskSlot {
    /// `None` while the task is being polled.
    task: Option<Task>,
    waker: Waker,
    queued: bool,
}

/// One run of a node's process, from its start to its crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Incarnation {
    pub(crate) node: usize,
    pub(crate) number: u64,
}

impl Scheduler {
    /// Creates a scheduler with one node for each clock.
    pub(crate) fn new(seed: u64, clocks: &[DriftingClock]) -> Arc<Self> {
        let random = SeededRandom::new(seed);
        let node = |clock: &DriftingClock| Node {
            clock: *clock,
            incarnation: 0,
            paused_until: 0,
            random: random.fork(),
            ready: Vec::new(),
            tasks: BTreeMap::new(),
        };
        let nodes = clocks.iter().map(node).collect();
        let state = State {
            now: 0,
            sequence: 0,
            events: BTreeMap::new(),
            nodes,
            current_op: None,
            attempt_ids: Vec::new(),
            random,
        };
        Arc::new(Self { state: Mutex::new(state) })
    }

    /// Returns the global time.
    pub(crate) fn now(&self) -> u64 {
        self.state().now
    }

    /// Returns the reading of a node's boot clock.
    pub(crate) fn local_now(&self, node: usize) -> BootTime {
        let state = self.state();
        let reading = state.nodes[node].clock.reading_at(state.now);
        BootTime::from_nanos(u64::try_from(reading).unwrap_or_default())
    }

    /// Converts a node's local time to global time.
    pub(crate) fn to_global(&self, node: usize, local: u64) -> u64 {
        self.state().nodes[node].clock.time_of(i128::from(local))
    }

    /// Calls `action` at time `at`, after the events that are already scheduled for that time.
    pub(crate) fn schedule(&self, at: u64, action: impl FnOnce() + Send + 'static) {
        let mut state = self.state();
        let at = at.max(state.now);
        state.add_event(at, TimedEvent::Call(Box::new(action)));
    }

    pub(crate) fn incarnation(&self, node: usize) -> Incarnation {
        Incarnation { node, number: self.state().nodes[node].incarnation }
    }

    pub(crate) fn is_alive(&self, process: Incarnation) -> bool {
        self.incarnation(process.node) == process
    }

    pub(crate) fn pause(&self, node: usize, until: u64) {
        let mut state = self.state();
        let paused_until = &mut state.nodes[node].paused_until;
        *paused_until = (*paused_until).max(until);
        // The empty event makes the loop poll the node when the pause ends.
        state.add_event(until, TimedEvent::Call(Box::new(|| {})));
    }

    pub(crate) fn resume(&self, node: usize) {
        self.state().nodes[node].paused_until = 0;
    }

    /// Drops the node's tasks and starts its next incarnation.
    pub(crate) fn crash(&self, node: usize) {
        let tasks = {
            let mut state = self.state();
            let node = &mut state.nodes[node];
            node.incarnation += 1;
            node.paused_until = 0;
            node.ready.clear();
            std::mem::take(&mut node.tasks)
        };
        drop(tasks);
    }

    pub(crate) fn task_count(&self, node: usize) -> usize {
        self.state().nodes[node].tasks.len()
    }

    /// Spawns `task` in `process`, or drops it if the process has crashed.
    pub(crate) fn spawn(self: &Arc<Self>, process: Incarnation, task: Task) {
        if !self.is_alive(process) {
            return;
        }
        let mut state = self.state();
        state.sequence += 1;
        let id = state.sequence;
        let waker = Waker::from(Arc::new(TaskWaker { scheduler: Arc::clone(self), process, id }));
        let node = &mut state.nodes[process.node];
        node.tasks.insert(id, TaskSlot { task: Some(task), waker, queued: true });
        node.ready.push(id);
    }

    /// Returns the clock, random number generator and executor of `process`.
    pub(crate) fn env(self: &Arc<Self>, process: Incarnation) -> Env {
        let env = Arc::new(SimEnv { scheduler: Arc::clone(self), process });
        Env::new(Arc::clone(&env) as _, Arc::clone(&env) as _, env)
    }

    /// Sleeps until global time `at`.
    pub(crate) fn sleep_until(self: &Arc<Self>, at: u64) -> Sleep {
        Sleep { scheduler: Arc::clone(self), at, key: None }
    }

    /// Awaits `future`, and attributes the attempt ids that it generates to operation `op`.
    pub(crate) async fn run_as_op<F: Future>(&self, op: usize, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| {
            let outer = self.state().current_op.replace(op);
            let poll = future.as_mut().poll(context);
            self.state().current_op = outer;
            poll
        })
        .await
    }

    /// Returns the attempt ids generated since the last call, each with its operation.
    pub(crate) fn take_attempt_ids(&self) -> Vec<(usize, [u8; 16])> {
        std::mem::take(&mut self.state().attempt_ids)
    }

    /// Runs until time `until`, or until `is_done` returns true.
    pub(crate) fn run(&self, until: u64, is_done: impl Fn() -> bool) {
        while !is_done() {
            if self.poll_random_task() {
                continue;
            }
            let mut state = self.state();
            let Some(next) = state.events.first_entry().filter(|next| next.key().0 <= until) else {
                state.now = state.now.max(until);
                return;
            };
            let ((at, _), event) = next.remove_entry();
            state.now = state.now.max(at);
            drop(state);
            match event {
                TimedEvent::Wake(waker) => waker.wake(),
                TimedEvent::Call(action) => action(),
            }
        }
    }

    /// Polls one runnable task, chosen at random because real threads have no fixed order either.
    /// Returns false if no task is runnable.
    fn poll_random_task(&self) -> bool {
        let mut state = self.state();
        let now = state.now;
        let mut choice = match state.nodes.iter().map(|node| node.runnable(now)).sum() {
            0 => return false,
            1 => 0,
            total => state.random.index(total),
        };
        let mut index = 0;
        while choice >= state.nodes[index].runnable(now) {
            choice -= state.nodes[index].runnable(now);
            index += 1;
        }
        let node = &mut state.nodes[index];
        let incarnation = node.incarnation;
        let id = node.ready.swap_remove(choice);
        let Some(slot) = node.tasks.get_mut(&id) else { return true };
        slot.queued = false;
        let Some(mut task) = slot.task.take() else { return true };
        let waker = slot.waker.clone();
        drop(state);
        let is_ready = task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
        // Drop a finished task outside the mutex, because its destructors may set timers or spawn.
        let finished = {
            let mut state = self.state();
            let node = &mut state.nodes[index];
            match node.tasks.get_mut(&id) {
                Some(slot) if !is_ready && node.incarnation == incarnation => {
                    slot.task = Some(task);
                    None
                }
                _ => Some((node.tasks.remove(&id), task)),
            }
        };
        drop(finished);
        true
    }

    /// Drops all tasks and events, to break their reference cycles with the scheduler.
    pub(crate) fn shut_down(&self) {
        // Destructors may add more tasks and events.
        loop {
            let mut state = self.state();
            let tasks: Vec<_> =
                state.nodes.iter_mut().map(|node| std::mem::take(&mut node.tasks)).collect();
            let events = std::mem::take(&mut state.events);
            drop(state);
            if events.is_empty() && tasks.iter().all(BTreeMap::is_empty) {
                return;
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn add_event(&mut self, at: u64, event: TimedEvent) -> EventKey {
        self.sequence += 1;
        let key = (at, self.sequence);
        self.events.insert(key, event);
        key
    }
}

impl Node {
    /// Returns the number of tasks that can run at time `now`.
    fn runnable(&self, now: u64) -> usize {
        if self.paused_until > now { 0 } else { self.ready.len() }
    }
}

struct TaskWaker {
    scheduler: Arc<Scheduler>,
    process: Incarnation,
    id: u64,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        let mut state = self.scheduler.state();
        let node = &mut state.nodes[self.process.node];
        if node.incarnation == self.process.number
            && let Some(slot) = node.tasks.get_mut(&self.id)
            && !slot.queued
        {
            slot.queued = true;
            node.ready.push(self.id);
        }
    }
}

struct SimEnv {
    scheduler: Arc<Scheduler>,
    process: Incarnation,
}

impl Clock for SimEnv {
    fn timestamp(&self) -> Timestamp {
        let now = self.now();
        // Clients use the wall clock only for diagnostics.
        Timestamp { now, wall_us: 1_767_225_600_000_000 + now.as_nanos() / 1000 }
    }

    fn now(&self) -> BootTime {
        self.scheduler.local_now(self.process.node)
    }
}

impl Rng for SimEnv {
    fn fill(&self, bytes: &mut [u8]) {
        let mut state = self.scheduler.state();
        state.nodes[self.process.node].random.fill(bytes);
        // A multi-lock generates the ids of all its attempts in one call.
        if let (Some(op), (ids, [])) = (state.current_op, bytes.as_chunks()) {
            state.attempt_ids.extend(ids.iter().map(|id| (op, *id)));
        }
    }
}

impl Executor for SimEnv {
    fn spawn(&self, task: Task) {
        self.scheduler.spawn(self.process, task);
    }

    fn spawn_watchdog(&self, task: Task) {
        self.spawn(task);
    }

    fn sleep_until(&self, until: BootTime) -> Task {
        let at = self.scheduler.to_global(self.process.node, until.as_nanos());
        Box::pin(self.scheduler.sleep_until(at))
    }

    /// Returns a simulated host name and pid. The real ones would change the length of requests,
    /// and so where they are fragmented, and a seed would replay differently on another host.
    fn process(&self) -> (String, u32) {
        (format!("n{}", self.process.node), self.process.number as u32 + 1)
    }
}

pub(crate) struct Sleep {
    scheduler: Arc<Scheduler>,
    at: u64,
    key: Option<EventKey>,
}

impl Future for Sleep {
    type Output = ();
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let mut state = this.scheduler.state();
        if state.now >= this.at {
            return Poll::Ready(());
        }
        let event = TimedEvent::Wake(context.waker().clone());
        let replaced = match this.key {
            Some(key) => state.events.insert(key, event),
            None => {
                this.key = Some(state.add_event(this.at, event));
                None
            }
        };
        drop(state);
        drop(replaced);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            let event = self.scheduler.state().events.remove(&key);
            drop(event);
        }
    }
}
