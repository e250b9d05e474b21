//! Compares cycles with and without metrics, in Rust.

use std::time::Duration;

use crate::{Arguments, Job, Result, median, rust};

/// Each round is split into this many pairs of measurements, because the difference is small and the
/// speed of a machine drifts.
const PAIRS_PER_ROUND: u32 = 10;

/// Prints the table. The overhead is the median difference within a pair.
pub(crate) fn report(redis: &str, arguments: &Arguments) -> Result<()> {
    println!("| µs per cycle | without metrics | overhead | share |\n|---|--:|--:|--:|");
    let (mut run, duration) = (rust::runner()?, Duration::from_millis(arguments.millis) / 5);
    for (label, url, tasks) in [
        ("loopback Redis, 1 task", redis, 1),
        ("loopback Redis, 64 tasks", redis, 64),
        ("memory, 1 task", "memory://", 1),
    ] {
        let mut micros = |implementation| -> Result<f64> {
            Ok(1e6 / run(&Job { implementation, url, tasks, duration })?)
        };
        let pair = |_| Ok((micros("leasehold without metrics")?, micros("leasehold")?));
        let pairs: Vec<_> =
            (0..arguments.rounds * PAIRS_PER_ROUND).map(pair).collect::<Result<_>>()?;
        let base = median(pairs.iter().map(|(without, _)| *without).collect());
        let overhead = median(pairs.iter().map(|(without, with)| with - without).collect());
        println!("| {label} | {base:.1} | {overhead:.1} | {:.1} % |", 100.0 * overhead / base);
    }
    println!();
    Ok(())
}
