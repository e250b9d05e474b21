//! Measures eight processes that contend for one lock on Redis, in each language.

use std::time::Duration;

use leasehold_testkit::server::RedisServer;

use crate::worker::Worker;
use crate::{Arguments, Result, cpu_time, median, ratio_range};

const PROCESSES: usize = 8;

/// A language, the function that starts its worker, and the implementations that it compares.
type Group = (&'static str, fn() -> Result<Worker>, &'static [&'static str]);

/// Redisson's waiters are notified, so it has no retry delay.
const GROUPS: &[Group] = &[
    ("Python", || Worker::python("threads"), &["leasehold", "redis-py", "redis-py+1ms"]),
    (
        "Node",
        Worker::node,
        &["leasehold", "redis-semaphore", "redis-semaphore+1ms", "redlock", "redlock+1ms"],
    ),
    ("Go", Worker::go, &["leasehold", "redsync", "redsync+1ms"]),
    ("Rust", Worker::rust, &["leasehold", "rslock", "rslock+1ms"]),
    ("JVM", Worker::jvm, &["leasehold", "Redisson", "Redisson-fenced"]),
];

/// The grants per second, the p99 and the longest wait in ms, and the server's µs per grant.
type Figures = [f64; 4];

/// Prints the table.
pub(crate) fn report(url: &str, server: &RedisServer, arguments: &Arguments) -> Result<()> {
    println!(
        "| {PROCESSES} processes | | grants per second | p99 wait, ms | longest wait, ms | server µs per grant \
         | leasehold's ratio, grants | p99 wait | server µs |\n|---|---|--:|--:|--:|--:|--:|--:|--:|"
    );
    let duration = 4 * Duration::from_millis(arguments.millis);
    for &(label, start, implementations) in
        GROUPS.iter().filter(|group| arguments.includes(group.0))
    {
        let workers: Result<Vec<_>> = (0..PROCESSES).map(|_| start()).collect();
        let Ok(mut workers) = workers.inspect_err(|error| eprintln!("skipped {label}: {error}"))
        else {
            continue;
        };
        let mut rows = vec![<[Vec<f64>; 4]>::default(); implementations.len()];
        // An extra first round warms up connections and JIT compilers.
        for round in 0..=arguments.rounds {
            for (row, implementation) in rows.iter_mut().zip(implementations) {
                let job = format!("{implementation} {url} contend {}", duration.as_millis());
                let figures = measure(&mut workers, &job, duration, server)?;
                if round > 0 {
                    row.iter_mut().zip(figures).for_each(|(column, figure)| column.push(figure));
                }
            }
        }
        for (row, implementation) in rows.iter().zip(implementations) {
            let name = implementation.replace("+1ms", " at 1 ms");
            let medians = row.clone().map(|column| format!("{:.0}", median(column))).join(" | ");
            let ratios =
                [0, 1, 3].map(|column| ratio_range(&rows[0][column], &row[column])).join(" | ");
            println!("| {label} | {name} | {medians} | {ratios} |");
        }
    }
    println!();
    Ok(())
}

/// When the time is up, each process finishes its current wait. Those grants do not count towards the rate,
/// because the lock is idle while the last pollers sleep.
fn measure(
    workers: &mut [Worker],
    job: &str,
    duration: Duration,
    server: &RedisServer,
) -> Result<Figures> {
    let cpu_before = cpu_time(server);
    workers.iter_mut().try_for_each(|worker| worker.write_line(job))?;
    let replies = workers.iter_mut().map(Worker::read_line).collect::<Result<Vec<_>>>()?;
    let cpu_used = cpu_time(server) - cpu_before;

    let waits = replies.iter().flat_map(|reply| reply.split_whitespace()).map(str::parse);
    let mut waits = waits.collect::<Result<Vec<f64>, _>>()?;
    waits.sort_by(f64::total_cmp);
    let longest = *waits.last().ok_or("no process got the lock")?;
    let p99 = waits[waits.len() * 99 / 100];
    let grants = waits.len() as f64;
    let rate = (grants - PROCESSES as f64) / duration.as_secs_f64();
    Ok([rate, 1e3 * p99, 1e3 * longest, 1e6 * cpu_used / grants])
}
