//! A client. It prints one line per observation, which [`History`](crate::history::History) reads:
//!
//! * `held ID LOCK CAPACITY TTL TOKEN NANOS`: the lease was still held after the boot time `NANOS`.
//! * `ended ID [REASON]`: it was released, or lost.
//! * `error LOCK MESSAGE`: an acquire failed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{sleep, spawn};
use std::time::Duration;

use leasehold::{Lease, Lock, block_on};
use leasehold_testkit::oracle::boot_nanos;

/// The URL of the control, in which each client has a store of its own.
pub(crate) const NO_LOCK: &str = "memory://";
/// The ttls of the leases that are never released, in seconds. The last is the default.
pub(crate) const TTLS: [u64; 5] = [5, 10, 15, 20, 30];
/// The prefix of their names.
pub(crate) const STEADY: &str = "steady";
/// The lock that all clients compete for.
pub(crate) const MUTEX: &str = "mutex";
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// One thread, which acquires one lock again and again.
struct Workload {
    name: String,
    capacity: u32,
    ttl: u64,
    hold: Duration,
    is_control: bool,
}

pub(crate) fn run(me: &str, url: &str) -> ! {
    let client = leasehold::connect(url).expect("the URL is valid");
    let is_control = url == NO_LOCK;
    let start = |name: String, capacity, ttl, hold| {
        let lock = if capacity == 1 {
            client.lock(&name)
        } else {
            client.semaphore(&name, capacity).permits(1)
        };
        spawn(move || Workload { name, capacity, ttl, hold, is_control }.repeat(|| lock.clone()));
    };
    start(MUTEX.to_owned(), 1, TTLS[0], CHECK_INTERVAL);
    if !url.starts_with("redlock") {
        start("semaphore".to_owned(), 2, TTLS[0], 4 * CHECK_INTERVAL);
    }
    // A fault costs most just before a renewal, so the leases are renewed at different times.
    for phase in 0..3 {
        for ttl in TTLS {
            start(format!("{STEADY}-{me}-{ttl}-{phase}"), 1, ttl, Duration::MAX);
        }
        sleep(Duration::from_millis(2900));
    }
    if me == "c1" {
        // Rivals for the victim's leases.
        for ttl in TTLS {
            start(format!("{STEADY}-c0-{ttl}-0"), 1, ttl, CHECK_INTERVAL);
        }
    }
    // A process that has just started, and so has never reached the store.
    let new_client = || {
        sleep(Duration::from_secs(2));
        let client = leasehold::connect(url).expect("the URL is valid");
        client.lock(format!("new-{}", boot_nanos())).wait(Duration::from_secs(60))
    };
    let workload = Workload {
        name: format!("new-{me}"),
        capacity: 0,
        ttl: 30,
        hold: Duration::ZERO,
        is_control,
    };
    workload.repeat(new_client)
}

impl Workload {
    fn repeat(&self, lock: impl Fn() -> Lock) -> ! {
        loop {
            match lock().ttl(Duration::from_secs(self.ttl)).acquire_blocking() {
                Ok(lease) => self.hold(&lease),
                Err(error) => println!("error {} {error}: {:?}", self.name, error.causes()),
            }
            sleep(CHECK_INTERVAL);
        }
    }

    fn hold(&self, lease: &Lease) {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let Self { name, capacity, ttl, hold, is_control } = self;
        // Tokens follow the clock, so those of separate stores would be in order too.
        let token = if *is_control { id } else { lease.fencing_token().unwrap() };
        let start = boot_nanos();
        let mut now = start;
        while lease.is_held() {
            println!("held {id} {name} {capacity} {ttl} {token} {now}");
            if Duration::from_nanos(now - start) >= *hold {
                break;
            }
            sleep(CHECK_INTERVAL);
            now = boot_nanos();
        }
        println!("ended {id} {}", lease.lost_reason().map_or("", |reason| reason.code()));
        block_on(lease.release());
    }
}
