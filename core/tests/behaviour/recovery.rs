//! Measures how long a lock is unavailable after a failure, for the table in `docs/correctness.md`.

use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use leasehold::block_on;
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Target;
use leasehold_testkit::proxy::Fault;

use crate::common::support::{SHORT_TTL, TIMEOUT, TTL, acquire, connect, start_holder};

const ROUNDS: usize = 5;

pub(crate) const CASES: &[crate::Case] =
    cases![[Processes, Proxy, Restart, Tokens]: recovery_times;];

/// Prints the table's row for one store. Each cell is the median and the maximum, in seconds.
fn recovery_times(store: &Target<'_>) {
    let rounds = (0..ROUNDS).map(|round| {
        let lock = |failure| format!("{failure} {round}");
        let (loss, takeover) = after_partition(store, &lock("partition"));
        [after_kill(store, &lock("kill")), loss, takeover, after_restart(store, &lock("restart"))]
    });
    let rounds: Vec<[Duration; 4]> = rounds.collect();
    let cells = [0, 1, 2, 3].map(|column| {
        let mut times: Vec<f64> = rounds.iter().map(|round| round[column].as_secs_f64()).collect();
        times.sort_by(f64::total_cmp);
        format!("{:.2} ({:.2})", times[ROUNDS / 2], times[ROUNDS - 1])
    });
    println!("\n| {} | {} |", store.name(), cells.join(" | "));
}

/// Returns the time from the death of a holder to the next grant.
fn after_kill(store: &Target<'_>, name: &str) -> Duration {
    let (mut holder, _) = start_holder(store.url(), name);
    holder.kill();
    let start = Instant::now();
    let successor = acquire(&connect(store.url()), name, TTL);
    let elapsed = start.elapsed();
    block_on(successor.release());
    elapsed
}

/// Returns the times from the partition of a holder to its loss callback, and to the next grant.
fn after_partition(store: &Target<'_>, name: &str) -> (Duration, Duration) {
    let (url, proxies) = store.behind_proxies();
    let lease = acquire(&connect(&url), name, SHORT_TTL);
    let (sender, lost_at) = channel();
    lease.on_lost(move |_| sender.send(Instant::now()).expect("a receiver"));
    proxies.iter().for_each(|proxy| proxy.set_all(Fault::BlackHole));
    let start = Instant::now();
    let successor = acquire(&connect(store.url()), name, TTL);
    let takeover = start.elapsed();
    let loss = lost_at.recv_timeout(TIMEOUT).expect("a loss") - start;
    assert!(loss < takeover, "the loss took {loss:?}, and the next grant {takeover:?}");
    block_on(successor.release());
    (loss, takeover)
}

/// Returns the time from the end of the servers' restart to a grant for a client that used them before.
fn after_restart(store: &Target<'_>, name: &str) -> Duration {
    let client = connect(store.url());
    block_on(acquire(&client, &format!("before {name}"), TTL).release());
    store.deployment().restart();
    let start = Instant::now();
    let lease = acquire(&client, name, TTL);
    let elapsed = start.elapsed();
    block_on(lease.release());
    elapsed
}
