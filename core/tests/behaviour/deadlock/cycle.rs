//! Deadlocks across processes: each owner holds one lock and waits for the next owner's lock.

use std::process::Command;
use std::time::Duration;

use leasehold::{Client, block_on};
use leasehold_testkit::deployments::Target;
use leasehold_testkit::{Process, binary, scaled};

/// Repeatedly creates cycles of two to eight processes, and prints the
/// detection times.
pub(super) fn cycles_of_two_to_eight_processes_are_detected(target: &Target<'_>) {
    let url = target.url();
    let client = leasehold::connect(url).expect("client is created");
    let mut processes: Vec<Process> = (0..8)
        .map(|number: u32| {
            let mut command = Command::new(binary("leasehold-testkit", "owner"));
            Process::start(command.args([url, &number.to_string()]))
        })
        .collect();
    for owner in &mut processes {
        owner.wait_for("ready");
    }
    let mut all = Vec::new();
    for owners in 2..=processes.len() {
        let rounds = 0..scaled(2, 100);
        let elapsed: Vec<Duration> =
            rounds.map(|round| run_cycle(&client, &mut processes[..owners], round)).collect();
        println!("    a cycle of {owners} processes: {}", summarize(&elapsed));
        all.extend(elapsed);
    }
    println!("    detection time: {}", summarize(&all));
}

/// Creates one cycle and returns the time from the start of the last wait until its failure.
///
/// Only the last wait may fail, and its error must report the cycle length. The other waiters are
/// granted after the victim releases its lock.
#[allow(clippy::disallowed_methods, reason = "polls until another process is queued")]
fn run_cycle(client: &Client, cycle: &mut [Process], round: usize) -> Duration {
    let owners = cycle.len();
    let name = |index: usize| format!("cycle {round} of {owners}: {}", index % owners);
    let before: Vec<usize> = cycle.iter().map(failed_waits).collect();
    for (index, owner) in cycle.iter_mut().enumerate() {
        owner.send_line(&format!("take {}", name(index)));
        owner.wait_for("took");
    }
    for (index, owner) in cycle[..owners - 1].iter_mut().enumerate() {
        owner.send_line(&format!("want {}", name(index + 1)));
        owner.wait_for("wants");
        // Wait until the owner is queued, so that the last waiter is the youngest.
        while block_on(client.inspect(&name(index + 1))).expect("inspect succeeds").waiter_count
            == 0
        {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    let last = &mut cycle[owners - 1];
    last.send_line(&format!("want {}", name(owners)));
    let start = parse_timestamp(&last.wait_for("wants"));
    let line = last.wait_for("ended");
    let fields: Vec<&str> = line.split(' ').collect();
    assert_eq!((fields[0], fields[2]), ("DEADLOCK", &*owners.to_string()), "{line}");
    for index in 0..owners {
        assert!(line.contains(&format!("{:?}", name(index))), "{line} omits a lock of the cycle");
    }
    let elapsed = Duration::from_nanos(fields[1].parse::<u64>().expect("valid timestamp") - start);
    // The victim releases its lock, which unblocks the other owners one after another.
    last.send_line(&format!("drop {}", name(owners - 1)));
    last.wait_for("dropped");
    for index in (0..owners - 1).rev() {
        cycle[index].wait_for("got");
        for held in [index, index + 1] {
            cycle[index].send_line(&format!("drop {}", name(held)));
            cycle[index].wait_for("dropped");
        }
    }
    for (index, (owner, before)) in cycle.iter().zip(before).enumerate() {
        assert_eq!(
            failed_waits(owner) - before,
            usize::from(index + 1 == owners),
            "only the last owner is a victim"
        );
    }
    elapsed
}

/// Returns the number of waits of `owner` that have failed.
fn failed_waits(owner: &Process) -> usize {
    owner.lines().iter().filter(|line| line.starts_with("ended")).count()
}

fn summarize(times: &[Duration]) -> String {
    let mut sorted = times.to_vec();
    sorted.sort_unstable();
    let percentile = |fraction: f64| sorted[((sorted.len() - 1) as f64 * fraction) as usize];
    let (p50, p95, max) = (percentile(0.5), percentile(0.95), percentile(1.0));
    format!("{} samples, p50 {p50:.1?}, p95 {p95:.1?}, max {max:.1?}", sorted.len())
}

fn parse_timestamp(line: &str) -> u64 {
    line.rsplit(' ').next().and_then(|field| field.parse().ok()).expect("valid timestamp")
}
