//! Runs the simulator on consecutive seeds, or replays one seed with a trace.

use std::process::ExitCode;

use leasehold_testkit::sim::{SeedSweep, replay};

fn main() -> ExitCode {
    let (mut sweep, mut replay_seed, mut lines) = (SeedSweep::default(), None, 120);
    let mut args = std::env::args().skip(1);
    while let Some(flag) = args.next() {
        let value = args.next().and_then(|value| value.parse::<u64>().ok());
        match (flag.as_str(), value) {
            ("--schedules", Some(number)) => sweep.schedules = number,
            ("--seed", Some(number)) => sweep.seed = number,
            ("--jobs", Some(number)) => sweep.jobs = number.max(1),
            ("--seconds", Some(number)) => sweep.seconds = Some(number),
            ("--stop-after", Some(number)) => sweep.stop_after = number,
            ("--lines", Some(number)) => lines = number,
            ("--replay", Some(number)) => replay_seed = Some(number),
            _ => {
                eprintln!(
                    "usage: simulate [--schedules N] [--seed S] [--jobs J] [--seconds T] \
                     [--stop-after VIOLATIONS] [--replay SEED] [--lines N]"
                );
                return ExitCode::from(2);
            }
        }
    }
    if let Some(seed) = replay_seed {
        let passed = replay(seed, usize::try_from(lines).unwrap_or(usize::MAX));
        return if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let summary = sweep.run();
    println!("{summary}");
    if !summary.failed_seeds.is_empty() {
        return ExitCode::FAILURE;
    }
    // The absence of violations means little if most schedules did almost nothing.
    if summary.counted * 2 < summary.schedules.max(1) {
        eprintln!(
            "simulate: only {} of {} schedules had enough operations, grants and faults to count",
            summary.counted, summary.schedules
        );
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
