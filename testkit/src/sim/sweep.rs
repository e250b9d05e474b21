//! Runs the schedules of consecutive seeds on multiple threads, and sums up the results.

#![allow(clippy::disallowed_methods, reason = "measures the simulator's speed in real time")]

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::coverage::Coverage;
use super::schedule::{Report, run};

/// The configuration of a run over consecutive seeds.
#[derive(Clone, Debug)]
pub struct SeedSweep {
    /// The number of schedules.
    pub schedules: u64,
    /// The first seed.
    pub seed: u64,
    /// The number of threads.
    pub jobs: u64,
    /// A limit on the real time of the run.
    pub seconds: Option<u64>,
    /// The number of violations after which the run stops.
    pub stop_after: u64,
}

impl Default for SeedSweep {
    fn default() -> Self {
        Self { schedules: 1000, seed: 1, jobs: 2, seconds: None, stop_after: 5 }
    }
}

/// The result of a [`SeedSweep`].
#[derive(Debug, Default)]
pub struct SweepSummary {
    /// The seeds that violated a guarantee, in ascending order.
    pub failed_seeds: Vec<u64>,
    /// The number of schedules that ran.
    pub schedules: u64,
    /// The number of schedules with enough operations, grants and faults to count.
    pub counted: u64,
    /// The number of schedules that used more than single exclusive locks.
    mixed: u64,
    operations: u64,
    coverage: Coverage,
    virtual_ns: u128,
    elapsed: Duration,
    first_seed: u64,
    last_seed: u64,
}

impl SeedSweep {
    /// Runs the schedules, and prints each violation when it is found.
    #[must_use]
    pub fn run(&self) -> SweepSummary {
        let (start, next) = (Instant::now(), AtomicU64::new(0));
        let (first_seed, last_seed) = (self.seed, self.seed);
        let summary = Mutex::new(SweepSummary { first_seed, last_seed, ..SweepSummary::default() });
        let lock_summary = || summary.lock().unwrap_or_else(PoisonError::into_inner);
        let should_stop = || {
            lock_summary().failed_seeds.len() as u64 >= self.stop_after
                || self.seconds.is_some_and(|limit| start.elapsed() >= Duration::from_secs(limit))
        };
        let work = || loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if index >= self.schedules || should_stop() {
                return;
            }
            let seed = self.seed.wrapping_add(index);
            let report = run(seed, false);
            lock_summary().add(seed, &report);
        };
        std::thread::scope(|scope| {
            for _ in 1..self.jobs {
                scope.spawn(work);
            }
            work();
        });
        let mut summary = summary.into_inner().unwrap_or_else(PoisonError::into_inner);
        summary.elapsed = start.elapsed();
        summary.failed_seeds.sort_unstable();
        summary
    }
}

impl SweepSummary {
    fn add(&mut self, seed: u64, report: &Report) {
        self.schedules += 1;
        self.counted += u64::from(report.counts());
        self.mixed += u64::from(report.mixed);
        self.operations += report.result.operations;
        self.virtual_ns += u128::from(report.duration);
        self.coverage.merge(&report.result.coverage);
        self.last_seed = self.last_seed.max(seed);
        if let Some(violation) = &report.result.violation {
            // `scripts/mutants` parses this line.
            println!("seed {seed}: {violation}");
            self.failed_seeds.push(seed);
        }
    }
}

impl fmt::Display for SweepSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.elapsed.as_secs_f64().max(0.001);
        writeln!(f, "{}", self.coverage)?;
        writeln!(
            f,
            "{} schedules (seeds {} to {}), {} count, {} with mixed lock types, {} operations, \
             {:.1} h of virtual time in {seconds:.1} s: {:.0} schedules per second",
            self.schedules,
            self.first_seed,
            self.last_seed,
            self.counted,
            self.mixed,
            self.operations,
            self.virtual_ns as f64 / 3.6e12,
            self.schedules as f64 / seconds,
        )?;
        match self.failed_seeds.first() {
            None => write!(f, "no violation"),
            Some(seed) => write!(
                f,
                "{} violations; `simulate --replay {seed}` shows the first",
                self.failed_seeds.len()
            ),
        }
    }
}

/// Runs one seed and prints the last `lines` lines of its trace. Returns true if it found no
/// violation.
#[must_use]
pub fn replay(seed: u64, lines: usize) -> bool {
    let Report { result, fingerprint, .. } = run(seed, true);
    for line in &result.trace[result.trace.len().saturating_sub(lines)..] {
        println!("{line}");
    }
    println!(
        "seed {seed}: {} operations, fingerprint {fingerprint:016x}, {}",
        result.operations,
        result.violation.as_deref().unwrap_or("no violation")
    );
    result.violation.is_none()
}
