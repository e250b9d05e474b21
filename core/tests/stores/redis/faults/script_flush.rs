//! The server repeatedly loses its script cache, as after a restart, a failover or `SCRIPT FLUSH`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use leasehold::{Lease, ReleaseStatus, block_on};

use super::fixture::{Fixture, LONG_TTL, TIMEOUT, Test, eventually, now, report, test};

pub(super) const TESTS: &[Test] = &[
    test("continuous_flushes_lose_no_leases", continuous_flushes_lose_no_leases),
    test("flush_before_every_call_is_recovered", flush_before_every_call_is_recovered),
];

/// Every `EVALSHA` fails with `NOSCRIPT`, and the client sends the script's source once.
fn flush_before_every_call_is_recovered(fixture: &Fixture<'_>) {
    const ROUNDS: u64 = 50;
    fixture.warm_up();
    let flush = || assert_eq!(fixture.server.admin(&["SCRIPT", "FLUSH"]).text(), "OK");
    fixture.server.reset_stats();
    let mut last_token = 0;
    for _ in 0..ROUNDS {
        flush();
        let lease = fixture.client.lock("each").ttl(LONG_TTL).acquire_blocking().expect("acquire");
        flush();
        block_on(lease.extend(LONG_TTL)).expect("extend");
        flush();
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        assert!(lease.fencing_token().unwrap() > last_token);
        last_token = lease.fencing_token().unwrap();
    }
    let calls = fixture.server.commandstats()["evalsha"].0;
    let missed = error_counts(fixture).get("NOSCRIPT").copied().unwrap_or_default();
    assert_eq!((calls, missed), (3 * ROUNDS, 3 * ROUNDS), "every call should miss the cache once");
}

/// Enough leases and waiters to need multiple batches of renewals and heartbeats.
const LEASES: usize = 150;
const WAITERS: usize = 120;
const TTL: Duration = Duration::from_secs(2);

fn continuous_flushes_lose_no_leases(fixture: &Fixture<'_>) {
    let (stop, flushes) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut admin = fixture.server.connect(TIMEOUT).expect("connect");
            while !stop.load(Ordering::Relaxed) {
                assert_eq!(
                    admin.query(&["SCRIPT", "FLUSH"]).expect("request succeeds").text(),
                    "OK"
                );
                flushes.fetch_add(1, Ordering::Relaxed);
            }
        });
        // The flushes must also stop after a panic, because the scope waits for them.
        let result = scope.spawn(|| hold_and_wait(fixture)).join();
        stop.store(true, Ordering::Relaxed);
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
    let calls = fixture.server.commandstats()["evalsha"].0;
    let missed = error_counts(fixture).get("NOSCRIPT").copied().unwrap_or_default();
    let flushes = flushes.into_inner();
    report(&format!("{flushes} flushes; {missed} of {calls} calls missed the cache"));
    assert!(missed * 4 >= calls, "too few cache misses for a meaningful test");
}

fn hold_and_wait(fixture: &Fixture<'_>) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("create a runtime");
    let name = |index: usize| format!("flushed-{index}");
    let held: Vec<Lease> = (0..LEASES)
        .map(|index| fixture.client.lock(name(index)).ttl(TTL).acquire_blocking().expect("acquire"))
        .collect();
    let waiters: Vec<_> = (0..WAITERS)
        .map(|index| {
            let lock = fixture.other.lock(name(index)).ttl(TTL);
            runtime.spawn(async move { lock.await.expect("acquire") })
        })
        .collect();
    let end = now() + TTL * 2;
    eventually("all waiters are queued", || {
        let locks = block_on(fixture.other.list("flushed-", None, 1000)).expect("list");
        locks.iter().filter(|info| info.waiter_count == 1).count() == WAITERS
    });
    eventually("two ttls have passed", || now() > end);
    for lease in &held {
        assert!(lease.is_held(), "{}: {:?}", lease.name(), lease.lost_reason());
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    }
    for (task, old) in waiters.into_iter().zip(&held) {
        let lease = runtime.block_on(task).expect("join");
        assert!(lease.is_held() && lease.fencing_token().unwrap() > old.fencing_token().unwrap());
        assert_eq!(runtime.block_on(lease.release()), ReleaseStatus::Released);
    }
}

/// Returns the number of error replies per error code.
fn error_counts(fixture: &Fixture<'_>) -> BTreeMap<String, u64> {
    let info = fixture.server.admin(&["INFO", "errorstats"]).text();
    let parse = |line: &str| {
        let (name, count) = line.strip_prefix("errorstat_")?.split_once(":count=")?;
        Some((name.to_owned(), count.parse().ok()?))
    };
    info.lines().filter_map(parse).collect()
}
