//! One schedule. Clients run a workload under faults, the faults stop, all calls must return, and
//! no state may be left behind.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::checker::{CheckResult, Checker};
use super::clock::DriftingClock;
use super::fault::FaultSet;
use super::mix::WorkloadMix;
use super::net::Network;
use super::scheduler::Scheduler;
use super::workload::Cluster;
use super::{MS, SECOND};
use crate::SeededRandom;

const MAX_FAULT_PERIOD: u64 = 150 * SECOND;
/// The limit on the fault period if a fault-free period follows it.
const SHORT_FAULT_PERIOD: u64 = 5 * SECOND;
const FAULT_FREE_PERIOD: u64 = 30 * SECOND;
/// The time within which all workers must finish after the faults and the workload have stopped.
const DRAIN_TIMEOUT: u64 = 90 * SECOND;
/// The time after which every leaked lease has reached its `max_hold`.
const LEAK_EXPIRY: u64 = 6 * SECOND;
/// The time after which only keys that are long-lived by design may remain.
const CLEANUP_PERIOD: u64 = 75 * SECOND;
/// The time after which no key may remain. Fencing tokens come from the server's clock, so they
/// need no permanent key.
const MAX_KEY_LIFETIME: u64 = 3 * 3600 * SECOND;

/// The result of one schedule.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) result: CheckResult,
    clients: usize,
    /// Whether the workload used more than single exclusive locks.
    pub(super) mixed: bool,
    pub(super) duration: u64,
    /// A hash of the history, which is equal for equal seeds.
    pub(super) fingerprint: u64,
}

impl Report {
    /// Returns true if the schedule did enough to be evidence. For example, a schedule without
    /// grants cannot violate mutual exclusion.
    pub(super) fn counts(&self) -> bool {
        let CheckResult { operations, coverage, .. } = &self.result;
        self.clients >= 3
            && *operations >= 200
            && coverage.grants() >= 10
            && coverage.fault_classes() >= 2
    }
}

/// Runs the schedule of `seed`, and records a trace if `traced` is set.
pub(super) fn run(seed: u64, traced: bool) -> Report {
    let random = SeededRandom::new(seed);
    let faults = FaultSet::new(&random);
    let clients = 3 + random.index(3);
    let clock = |_| DriftingClock {
        start: 1_000_000_000_000 + i128::from(random.below(1_000_000_000_000)),
        ppb: faults.random_drift_ppb(&random),
    };
    let clocks: Vec<_> = (0..clients).map(clock).collect();
    let mix = WorkloadMix::new(&random);
    let scheduler = Scheduler::new(random.next(), &clocks);
    let checker =
        Checker::new(Arc::clone(&scheduler), mix.locks.clone(), clients, faults.latency, traced);
    checker.trace(|| format!("seed {seed}: {clients} clients, {faults:?}, {mix:?}"));
    let mixed = mix.is_mixed();
    let net =
        Network::new(Arc::clone(&scheduler), Arc::clone(&checker), faults, clients, random.fork());
    let cluster = Cluster::new(Arc::clone(&net), mix, random.fork());
    let weak = Arc::downgrade(&cluster);
    net.on_restart(move |node| {
        if let Some(cluster) = weak.upgrade() {
            cluster.start_process(node);
        }
    });
    let has_fault_free_period = random.one_in(8);
    let simulate = AssertUnwindSafe(|| simulate(&cluster, clients, has_fault_free_period));
    if let Err(panic) = catch_unwind(simulate) {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
        checker.fail(format!("panic: {}", message.unwrap_or_default()));
    }
    let duration = scheduler.now();
    cluster.drop_leaked();
    scheduler.shut_down();
    net.shut_down();
    let mut hasher = DefaultHasher::new();
    (duration, checker.history_digest()).hash(&mut hasher);
    Report { result: checker.take_result(), clients, mixed, duration, fingerprint: hasher.finish() }
}

/// With `has_fault_free_period`, the faults stop early and the workload continues. That is needed
/// because most time bounds are strict only if there has been no recent fault.
fn simulate(cluster: &Arc<Cluster>, clients: usize, has_fault_free_period: bool) {
    let Cluster { scheduler, checker, net, .. } = &**cluster;
    schedule_periodic_checks(cluster);
    for node in 0..clients {
        cluster.start_process(node);
    }
    net.start_faults();
    let is_done = || checker.has_failed() || (!cluster.has_work() && scheduler.now() > 0);
    if has_fault_free_period {
        scheduler.run(SHORT_FAULT_PERIOD, is_done);
        net.stop_faults();
        cluster.reset_budget();
        scheduler.run(scheduler.now() + FAULT_FREE_PERIOD, is_done);
        cluster.stop();
    } else {
        scheduler.run(MAX_FAULT_PERIOD, is_done);
        cluster.stop();
        net.stop_faults();
    }
    let deadline = scheduler.now() + DRAIN_TIMEOUT;
    scheduler.run(deadline, || checker.has_failed() || cluster.active_workers() == 0);
    if checker.has_failed() {
        return;
    }
    if cluster.active_workers() > 0 {
        let (workers, seconds) = (cluster.active_workers(), DRAIN_TIMEOUT / SECOND);
        checker.fail(format!("O5: {workers} workers still run {seconds} s after the last fault"));
        return;
    }
    scheduler.run(scheduler.now() + LEAK_EXPIRY, || checker.has_failed());
    cluster.drop_leaked();
    scheduler.run(scheduler.now() + CLEANUP_PERIOD, || checker.has_failed());
    if !checker.has_failed() {
        check_leftovers(cluster, clients);
    }
}

/// Runs the time-based checks every 100 ms, or every second after the workers have finished.
fn schedule_periodic_checks(cluster: &Arc<Cluster>) {
    let weak = Arc::downgrade(cluster);
    let is_idle = cluster.is_stopped() && cluster.active_workers() == 0;
    let interval = if is_idle { SECOND } else { 100 * MS };
    cluster.scheduler.schedule(cluster.scheduler.now() + interval, move || {
        if let Some(cluster) = weak.upgrade() {
            cluster.checker.check_liveness();
            cluster.checker.check_all_leases();
            schedule_periodic_checks(&cluster);
        }
    });
}

/// O8: no lock, connection or task remains, and every remaining key expires, except for the last
/// fencing token of each slot.
fn check_leftovers(cluster: &Cluster, clients: usize) {
    let Cluster { scheduler, checker, net, .. } = cluster;
    // Keys live longer if the server's clock has stepped back.
    let rewind = checker.clock_rewind();
    let keys_after =
        |delay| net.keys_after(delay).into_iter().filter(|(key, _)| !key.ends_with("}:token"));
    for (key, ttl_ms) in keys_after(rewind) {
        if cluster.mix.locks.iter().any(|lock| lock.name == key) {
            checker.fail(format!("O8: {key} is still held at the end of the schedule"));
        }
        if ttl_ms.is_none() {
            checker.fail(format!("O8: {key} has no expiry"));
        }
    }
    for (key, ttl_ms) in keys_after(rewind + MAX_KEY_LIFETIME) {
        checker.fail(format!("O8: {key} outlives the maximum key lifetime by {ttl_ms:?} ms"));
    }
    let connections = net.open_connections();
    if connections > 0 {
        checker.fail(format!("O8: {connections} connections are open without a client"));
    }
    for node in 0..clients {
        // The runtime's reaper task lives as long as the process.
        let tasks = scheduler.task_count(node);
        if tasks > 1 {
            checker.fail(format!("O8: node {node} still has {tasks} tasks"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::fault::Fault;
    use crate::sim::net::Phase;

    /// The checker parses the scripts' keys itself. If their layout changed, it would see no
    /// waiters and the fairness check would always pass.
    #[test]
    fn checker_sees_queued_waiters() {
        assert!((1..=5).any(|seed| run(seed, false).result.coverage.fairness_checks > 0));
    }

    #[test]
    fn schedule_without_grants_does_not_count() {
        let mut report = Report { clients: 3, ..Report::default() };
        report.result.operations = 230;
        report.result.coverage.record_fault(Fault::Delay, Phase::Idle);
        report.result.coverage.record_fault(Fault::Cancel, Phase::Waiting);
        assert!(!report.counts());
        (0..10).for_each(|_| report.result.coverage.record_grant("exclusive"));
        assert!(report.counts());
    }
}
