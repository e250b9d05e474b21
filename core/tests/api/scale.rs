//! One process keeps up to 50,000 leases renewed for several ttls, in real time.
#![allow(clippy::disallowed_methods, reason = "measures real time")]

use std::sync::mpsc;
use std::time::{Duration, Instant};

use leasehold::{Lease, block_on};
use leasehold_testkit::scaled;

#[test]
fn many_leases_stay_renewed() {
    let (count, ttl) = (scaled(5_000, 50_000), Duration::from_secs(scaled(3, 6) as u64));
    let ttls = scaled(3, 10) as u32;
    let client = leasehold::connect("memory://").expect("client is created");
    let (sender, losses) = mpsc::channel();
    let start = Instant::now();
    let leases: Vec<Lease> = (0..count)
        .map(|index| {
            let lock = client.lock(format!("many {index}")).ttl(ttl);
            let lease = lock.acquire_blocking().expect("lock is free");
            let sender = sender.clone();
            lease.on_lost(move |reason| {
                let _ = sender.send((index, reason));
            });
            lease
        })
        .collect();
    let acquire_time = start.elapsed();
    let mut min_remaining = ttl;
    let end = Instant::now() + ttl * ttls;
    while let Some(left) = end.checked_duration_since(Instant::now()) {
        // Wait for a loss, and meanwhile sample how close the leases come to expiry.
        if let Ok((index, reason)) = losses.recv_timeout(left.min(Duration::from_millis(500))) {
            panic!("lease {index} was lost: {reason}");
        }
        let sample = leases.iter().map(Lease::remaining).min().unwrap_or_default();
        min_remaining = min_remaining.min(sample);
    }
    assert!(leases.iter().all(Lease::is_held));
    let start = Instant::now();
    drop(leases);
    assert!(block_on(client.close(Duration::from_secs(60))), "all leases are released");
    println!(
        "{count} leases acquired in {acquire_time:.1?} and kept for {ttls} ttls of {ttl:?}: 0 lost, the \
         closest had {min_remaining:.1?} left; released in {:.1?}",
        start.elapsed()
    );
}
