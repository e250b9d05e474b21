//! Rate limiters on every store, in real time.

use std::time::{Duration, Instant};

use leasehold::recipes::RateAlgorithm::{self, SlidingWindow, TokenBucket};
use leasehold::recipes::RateLimiter;
use leasehold::{Client, ErrorKind};
use leasehold_testkit::cases;
use tokio::time::timeout;

use crate::Case;
use crate::common::clocks::stopped_at;
use crate::fixture::{Fixture, LONG, wait_for_line};

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Kv]:
        concurrent_calls_take_exactly_the_limit,
        acquire_waits_for_permits,
        acquire_ends_by_timeout_cancellation_or_close,
        invalid_or_conflicting_use_is_rejected;
    [ReadableClock]:
        store_clock_decides;
    [Kv, Processes]:
        eight_processes_stay_within_a_sliding_window,
        eight_processes_stay_within_a_token_bucket;
];

const DAY: Duration = Duration::from_secs(24 * 3600);

async fn concurrent_calls_take_exactly_the_limit(fixture: &Fixture<'_>) {
    for algorithm in [SlidingWindow, TokenBucket] {
        let calls = fixture.clients.iter().cycle().take(15).map(|client| {
            let limiter = client.rate_limiter(algorithm.code(), 21, DAY).algorithm(algorithm);
            tokio::spawn(async move { limiter.try_acquire(2).await.expect("decide") })
        });
        let mut remaining = Vec::new();
        for call in calls.collect::<Vec<_>>() {
            let decision = call.await.expect("join");
            assert_eq!(decision.allowed, decision.retry_after.is_zero());
            remaining.extend(decision.allowed.then_some(decision.remaining));
        }
        remaining.sort_unstable();
        assert_eq!(remaining, [1, 3, 5, 7, 9, 11, 13, 15, 17, 19], "{algorithm}");
    }
}

async fn acquire_waits_for_permits(fixture: &Fixture<'_>) {
    let window = Duration::from_millis(100);
    for algorithm in [SlidingWindow, TokenBucket] {
        let limiter =
            fixture.clients[0].rate_limiter(algorithm.code(), 2, window).algorithm(algorithm);
        let started = Instant::now();
        let calls = [None, Some(LONG), None, Some(LONG)].map(|wait| {
            let limiter = limiter.clone();
            tokio::spawn(async move { limiter.acquire(2, wait).await })
        });
        for call in calls {
            call.await.expect("join").expect("acquire");
        }
        assert!(started.elapsed() > window * 29 / 10, "{algorithm}: {:?}", started.elapsed());
    }
}

async fn acquire_ends_by_timeout_cancellation_or_close(fixture: &Fixture<'_>) {
    let limiter = fixture.clients[0].rate_limiter("slow", 3, DAY);
    assert!(limiter.try_acquire(1).await.expect("decide").allowed);
    limiter.acquire(1, Some(Duration::ZERO)).await.expect("the permits are available");
    let error = limiter.acquire(2, Some(LONG)).await.expect_err("it fails without waiting");
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    let pause = Duration::from_millis(100);
    timeout(pause, limiter.acquire(2, None)).await.expect_err("it waits");
    let mut waiter = Box::pin(limiter.acquire(2, None));
    timeout(pause, &mut waiter).await.expect_err("it waits");
    assert_eq!(limiter.acquire(1, None).await.expect("the waiters took nothing"), 0);
    let (_, result) = tokio::join!(fixture.clients[0].close(Duration::from_secs(5)), waiter);
    assert_eq!(result.expect_err("the client is closed").kind(), ErrorKind::ShutDown);
}

async fn invalid_or_conflicting_use_is_rejected(fixture: &Fixture<'_>) {
    let limiter = |limit, window| fixture.clients[0].rate_limiter("api", limit, window);
    let bucket = || limiter(5, DAY).algorithm(TokenBucket);
    assert!(limiter(5, DAY).try_acquire(1).await.expect("decide").allowed);
    let cases: [(RateLimiter, u64, &str); 13] = [
        (fixture.clients[0].rate_limiter("", 5, DAY), 1, "name is empty"),
        (limiter(0, DAY), 1, "limit is 0"),
        (limiter(u64::MAX, DAY), 1, "limit is 18446744073709551615"),
        (limiter(5, Duration::ZERO), 1, "window is 0ns"),
        (limiter(5, Duration::MAX), 1, "window is"),
        (limiter(5, DAY), 0, "weight is 0"),
        (limiter(5, DAY), 6, "weight is 6: expected 1 to the limit of 5"),
        (limiter(5, DAY).burst(2), 1, "only token_bucket has a burst"),
        (bucket().burst(0), 1, "burst is 0"),
        (bucket().burst(2), 3, "weight is 3: expected 1 to the burst of 2"),
        (bucket().burst(2000), 1, "over 365 days"),
        (bucket(), 1, "in use as sliding_window with a window of 86400s"),
        (limiter(5, LONG), 1, "requested as sliding_window with a window of 300s"),
    ];
    for (limiter, weight, expected) in cases {
        let error = limiter.try_acquire(weight).await.expect_err(expected);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        assert!(error.message().contains(expected), "{error}");
    }
    let error = "leaky".parse::<RateAlgorithm>().expect_err("an unknown algorithm");
    assert!(error.message().contains("algorithm is \"leaky\""), "{error}");
}

const LIMIT: u64 = 20;
const WINDOW_US: u64 = 400_000;

async fn eight_processes_stay_within_a_sliding_window(fixture: &Fixture<'_>) {
    check_processes(fixture, SlidingWindow, |elapsed| LIMIT * (1 + elapsed / WINDOW_US)).await;
}

async fn eight_processes_stay_within_a_token_bucket(fixture: &Fixture<'_>) {
    check_processes(fixture, TokenBucket, |elapsed| LIMIT + LIMIT * elapsed / WINDOW_US).await;
}

/// Checks that the calls within any period took at most `bound(its microseconds)` permits. The
/// store runs on this host, so the processes read the store's clock.
async fn check_processes(fixture: &Fixture<'_>, algorithm: RateAlgorithm, bound: fn(u64) -> u64) {
    let (limit, window) = (LIMIT.to_string(), (WINDOW_US / 1000).to_string());
    let arguments = ["limit", "shared", algorithm.code(), &limit, &window];
    let mut processes = Vec::new();
    for process in [(); 8].map(|()| fixture.spawn_participant(&arguments)) {
        processes.push(wait_for_line(process, "ready").await.0);
    }
    processes.iter_mut().for_each(|process| process.send_line("start"));
    let mut calls: Vec<[u64; 3]> = Vec::new();
    for process in processes {
        let lines = wait_for_line(process, "done").await.0.lines();
        for line in lines.iter().filter_map(|line| line.strip_prefix("admitted ")) {
            let mut numbers = line.split(' ').map(|it| it.parse().expect("a number"));
            calls.push([(); 3].map(|()| numbers.next().expect("three numbers")));
        }
    }
    assert_eq!(calls.len(), 8 * 6);
    for [_, from, _] in &calls {
        for [_, _, to] in calls.iter().filter(|[_, _, to]| to >= from) {
            let within = calls.iter().filter(|[_, start, end]| start >= from && end <= to);
            let taken: u64 = within.map(|[weight, ..]| weight).sum();
            assert!(taken <= bound(to - from), "{taken} permits in {} µs", to - from);
        }
    }
}

/// The clients' clocks stand still and are decades apart, so only the store's can return a permit.
async fn store_clock_decides(fixture: &Fixture<'_>) {
    let url = leasehold::parse_url(fixture.target.url()).expect("parse the URL");
    let env = leasehold::raw::default_env().expect("start the runtime");
    let [early, late] = [1, 3_600_000_000_000_000].map(|micros| {
        let store = leasehold::raw::open(&url, &env).expect("open the store");
        Client::from_store(store, stopped_at(micros)).expect("create a client")
    });
    let allowed = async |client: &Client, name: &str, window| {
        client.rate_limiter(name, 1, window).try_acquire(1).await.expect("decide").allowed
    };
    assert!(allowed(&early, "daily", DAY).await);
    assert!(!allowed(&late, "daily", DAY).await);
    let window = Duration::from_millis(10);
    assert!(allowed(&early, "short", window).await);
    tokio::time::sleep(window * 5).await;
    assert!(allowed(&early, "short", window).await);
}
