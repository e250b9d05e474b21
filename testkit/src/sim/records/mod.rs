//! Simulates the record protocol: production clients on a backend whose writes are delayed, repeated and
//! unanswered, and whose hosts' clocks differ. Clients are paused and crash, and sweep each other's records.

#[cfg(test)]
mod expiry;
mod network;
mod oracle;
mod server;
mod workload;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::raw::Runtime;
use leasehold::raw::sys::lock;
use leasehold::{Client, ClientOptions};
use leasehold_record::{RecordStore, Settings, SweepSettings};

use self::network::SimBackend;
use self::oracle::Oracle;
pub(super) use self::server::Server;
use self::workload::Worker;
use super::SECOND;
use super::clock::DriftingClock;
use super::scheduler::{Incarnation, Scheduler};
use crate::SeededRandom;

const NODES: usize = 3;
const WORKERS_PER_NODE: usize = 2;
/// How long the workers run under faults.
const ACTIVE: u64 = 150 * SECOND;
/// How long they then have to finish, and requests to arrive.
const SETTLING: u64 = 90 * SECOND;
const CLOCK_SKEW: Duration = Duration::from_secs(1);
/// Much shorter than in production, so that a schedule has sweeps. It still exceeds a commit's timeout.
const RETENTION: Duration = Duration::from_secs(15);

/// What all parts of a schedule share.
struct World {
    scheduler: Arc<Scheduler>,
    random: SeededRandom,
    server: Mutex<Server>,
    oracle: Mutex<Oracle>,
    /// One in this many requests has a fault.
    fault_rate: u64,
    /// When the store is slow, and what that adds to each request and response.
    slow_period: (Range<u64>, u64),
    /// How far the clock of one of the store's two hosts is ahead.
    host_skew: Duration,
    /// For each node, how long it stalls between the arrival of a response and its use.
    stalls: [Option<Duration>; NODES + 1],
    /// For each node, how long the store takes between reading a record and dating its response.
    store_stalls: [Duration; NODES + 1],
    /// For each node, how far ahead the host is that it reaches, beyond `host_skew`.
    clock_errors: Mutex<[Duration; NODES + 1]>,
    /// Tickets that no worker has resumed yet, each with its lock and its fencing token.
    tickets: Mutex<Vec<(String, &'static str, u64)>>,
}

/// How often each kind of event occurred in some schedules.
#[derive(Clone, Copy, Default, Debug)]
pub struct Counts {
    /// Leases that were granted.
    pub grants: u64,
    /// Tickets that were resumed.
    pub transfers: u64,
    /// Leases that were lost.
    pub losses: u64,
    /// Entries that were written.
    pub entry_writes: u64,
    /// Requests that had a fault.
    pub faults: u64,
    /// Records that a sweep deleted.
    pub deletions: u64,
}

/// Runs the schedule of `seed`, and adds its events to `counts`.
///
/// # Errors
/// The first violation of a guarantee.
pub fn run(seed: u64, counts: &mut Counts) -> Result<(), String> {
    let world = Arc::new(World::new(seed, *counts));
    let scheduler = Arc::clone(&world.scheduler);
    (0..NODES).for_each(|node| world.start_process(node));
    world.schedule_process_faults();
    let has_failed = || lock(&world.oracle).violation.is_some();
    scheduler.run(ACTIVE + SETTLING, has_failed);
    lock(&world.oracle).check_orphans(&lock(&world.server), &scheduler);

    let is_done = Arc::new(AtomicBool::new(false));
    let last = scheduler.incarnation(NODES);
    let check = workload::try_each_lock_once(Arc::clone(&world), world.client(last));
    let done = Arc::clone(&is_done);
    scheduler.spawn(last, Box::pin(async move { done.store(check.await, Ordering::Relaxed) }));
    scheduler.run(ACTIVE + 2 * SETTLING, || is_done.load(Ordering::Relaxed) || has_failed());
    if !is_done.load(Ordering::Relaxed) {
        lock(&world.oracle).fail(&scheduler, "O5 a new process cannot take a free lock in one try");
    }
    scheduler.shut_down();
    let mut oracle = lock(&world.oracle);
    *counts = oracle.counts;
    oracle.violation.take().map_or(Ok(()), Err)
}

impl World {
    fn new(seed: u64, counts: Counts) -> Self {
        let random = SeededRandom::new(seed);
        let clock = || DriftingClock {
            start: i128::from(SECOND + random.below(1000 * SECOND)),
            ppb: random.below(1_000_000) as i64 - 500_000,
        };
        let clocks: Vec<_> = (0..=NODES).map(|_| clock()).collect();
        Self {
            scheduler: Scheduler::new(seed, &clocks),
            server: Mutex::default(),
            oracle: Mutex::new(Oracle::new(counts)),
            fault_rate: random.choose(&[5, 15, 50]),
            slow_period: (ACTIVE / 2..random.below(ACTIVE), random.below(2 * SECOND)),
            host_skew: CLOCK_SKEW,
            stalls: Default::default(),
            store_stalls: Default::default(),
            clock_errors: Mutex::default(),
            tickets: Mutex::default(),
            random,
        }
    }

    fn is_active(&self) -> bool {
        self.scheduler.now() < ACTIVE
    }

    fn added_delay(&self) -> u64 {
        let (period, delay) = &self.slow_period;
        if period.contains(&self.scheduler.now()) { *delay } else { 0 }
    }

    fn client(self: &Arc<Self>, process: Incarnation) -> Client {
        let env = self.scheduler.env(process);
        let backend = Arc::new(SimBackend { world: Arc::clone(self), process, env: env.clone() });
        let sweep = SweepSettings { retention: RETENTION, interval: RETENTION / 5, one_in: 1 };
        let settings = Settings { clock_skew: CLOCK_SKEW, sweep: Some(sweep) };
        let store = Arc::new(RecordStore::new("simulated", backend, settings, &env));
        let options = ClientOptions::default().runtime(Arc::new(Runtime::new(env)));
        Client::from_store(store, options).expect("the options are valid")
    }

    fn start_process(self: &Arc<Self>, node: usize) {
        let process = self.scheduler.incarnation(node);
        let client = self.client(process);
        for _ in 0..WORKERS_PER_NODE {
            let worker = Worker { world: Arc::clone(self), process, client: client.clone() };
            self.scheduler.spawn(process, Box::pin(worker.run()));
        }
    }

    fn schedule_process_faults(self: &Arc<Self>) {
        for _ in 0..self.random.below(8) {
            let world = Arc::clone(self);
            self.scheduler.schedule(self.random.below(ACTIVE), move || {
                let node = world.random.index(NODES);
                if world.random.one_in(3) {
                    world.scheduler.crash(node);
                    world.start_process(node);
                } else {
                    let pause = world.random.below(30 * SECOND);
                    world.scheduler.pause(node, world.scheduler.now() + pause);
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_keep_the_guarantees() {
        let first = crate::seed();
        let schedules = crate::scaled(60, 3000);
        let mut counts = Counts::default();
        for seed in (0..schedules as u64).map(|index| first.wrapping_add(index)) {
            run(seed, &mut counts).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        }
        println!("{schedules} schedules: {counts:?}");
        let Counts { grants, transfers, losses, entry_writes, faults, deletions } = counts;
        let all = [grants, transfers, losses, entry_writes, faults, deletions];
        assert!(all.iter().all(|count| *count >= schedules as u64 / 2), "{counts:?}");
    }
}
