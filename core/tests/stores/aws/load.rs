//! The record protocol on a slow server, where requests wait for the HTTP client's connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leasehold::{Lease, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::server::AwsServer;

use super::{Case, forward, response, serve};
use crate::support::{TTL, acquire, connect, eventually};

pub(super) const CASES: &[Case] = cases![
    stuck_record_costs_no_other_lease,
    burst_of_acquires_repeats_no_request,
    retry_waits_as_long_as_the_server_asks,
];

fn stuck_record_costs_no_other_lease(server: &AwsServer) {
    const TTL: Duration = Duration::from_secs(15);
    let address = server.address();
    let is_stuck = Arc::new(AtomicBool::new(false));
    let proxy = serve({
        let is_stuck = Arc::clone(&is_stuck);
        move |request| {
            if is_stuck.load(Ordering::Relaxed) && request.contains("/stuck-") {
                return String::new();
            }
            forward(address, request)
        }
    });
    let client = connect(&server.url_at(&proxy.to_string()));
    // With this many, some renewals are due together with a stuck one.
    let names = (0..60).map(|n| format!("{}-{n}", if n % 30 == 15 { "stuck" } else { "healthy" }));
    let leases = block_on(join_all(names.map(|name| client.lock(name).ttl(TTL).into_future())));
    let (stuck, healthy): (Vec<Lease>, Vec<Lease>) = leases
        .into_iter()
        .map(|lease| lease.expect("a free lock"))
        .partition(|lease| lease.name().as_str().starts_with("stuck"));

    is_stuck.store(true, Ordering::Relaxed);
    eventually("the stuck leases are lost", || !stuck.iter().any(Lease::is_held));
    assert_eq!(healthy.iter().filter(|lease| !lease.is_held()).count(), 0, "lost leases");
}

/// The reads alone take longer than a request's timeout.
fn burst_of_acquires_repeats_no_request(server: &AwsServer) {
    const LOCKS: usize = 200;
    const LATENCY: Duration = Duration::from_millis(500);
    const TTL: Duration = Duration::from_secs(600);
    let address = server.address();
    let requests = Arc::new(AtomicUsize::new(0));
    let proxy = serve({
        let requests = Arc::clone(&requests);
        move |request| {
            if request.contains("/burst-") {
                requests.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(LATENCY);
            }
            forward(address, request)
        }
    });
    let client = connect(&server.url_at(&proxy.to_string()));
    let _first = acquire(&client, "before-the-burst", TTL);

    let leases = block_on(join_all((0..LOCKS).map(async |number| {
        let lock = client.lock(format!("burst-{number}")).ttl(TTL);
        lock.wait(Duration::from_secs(180)).await
    })));
    assert_eq!(leases.iter().flatten().count(), LOCKS);
    assert_eq!(requests.load(Ordering::Relaxed), 2 * LOCKS);
}

fn retry_waits_as_long_as_the_server_asks(server: &AwsServer) {
    let address = server.address();
    let has_throttled = AtomicBool::new(false);
    let proxy = serve(move |request| {
        if request.contains("/patient") && !has_throttled.swap(true, Ordering::Relaxed) {
            return response("503 Slow Down\r\nretry-after: 3", "");
        }
        forward(address, request)
    });
    let start = Instant::now();
    let _lease = acquire(&connect(&server.url_at(&proxy.to_string())), "patient", TTL);
    assert!(start.elapsed() >= Duration::from_secs(3));
}
