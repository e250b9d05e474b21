//! The cache on real stores: one loader across processes, fencing, expiry and notifications.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold::ErrorKind;
use leasehold::recipes::{Cache, CacheEntry, CacheLoad, CacheOptions};
use leasehold_testkit::Process;
use leasehold_testkit::cases;

use crate::Case;
use crate::fixture::{Fixture, LONG, SHORT_TTL, wait_for_line};

pub(super) const CASES: &[Case] = cases![
    with Fixture::run;
    [Kv]:
        largest_key_and_value_fit,
        value_becomes_stale_and_is_refreshed;
    [WatchEvents]:
        notification_evicts_local_entry;
    [Kv, Processes]:
        hundred_misses_call_the_loader_once,
        killed_loader_is_replaced,
        paused_loader_cannot_overwrite_its_successor;
];

fn cache(fixture: &Fixture<'_>, client: usize, options: CacheOptions) -> Cache {
    fixture.clients[client].cache("cache", options).expect("create a cache")
}

/// Polls until the entry satisfies `done`, because a cache has no public notifications.
async fn await_entry(cache: &Cache, done: impl Fn(Option<CacheEntry>) -> bool) {
    while !done(cache.get("key").await.expect("get")) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn value(cache: &Cache) -> Option<Vec<u8>> {
    cache.get("key").await.expect("get").expect("the key is cached").value
}

async fn spawn(fixture: &Fixture<'_>, lease_ttl: Duration, callers: usize) -> Process {
    let (ttl, callers) = (lease_ttl.as_millis().to_string(), callers.to_string());
    wait_for_line(fixture.spawn_participant(&["cache", "cache", &ttl, &callers]), "ready").await.0
}

/// Returns a process whose loader is running under a short lease.
async fn spawn_loader(fixture: &Fixture<'_>) -> Process {
    let mut process = spawn(fixture, 2 * SHORT_TTL, 1).await;
    process.send_line("go");
    wait_for_line(process, "loading").await.0
}

async fn largest_key_and_value_fit(fixture: &Fixture<'_>) {
    let options = CacheOptions::new(LONG).stale_while_revalidate(LONG);
    let cache = cache(fixture, 0, options);
    let key = "k".repeat(Cache::MAX_KEY - "cache".len());
    let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(Cache::MAX_VALUE + 1).collect();
    let CacheLoad::Guard(guard) = cache.begin_load(&key).await.expect("begin") else {
        panic!("the key is cached")
    };
    let error = guard.store(Some(&bytes)).await.expect_err("the value is too long");
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(error.message().contains("61441 bytes"), "{error}");
    assert!(guard.store(Some(&bytes[1..])).await.expect("store"));
    let entry = cache.get(&key).await.expect("get").expect("the key is cached");
    assert!(entry.value.as_deref() == Some(&bytes[1..]));
    let error = cache.get(&format!("{key}k")).await.expect_err("the key is too long");
    assert!(error.message().starts_with("the key \"kkk"), "{error}");
}

async fn value_becomes_stale_and_is_refreshed(fixture: &Fixture<'_>) {
    let with_ttl = |ttl| CacheOptions::new(ttl).stale_while_revalidate(LONG);
    let (one, other) = (cache(fixture, 0, with_ttl(SHORT_TTL)), cache(fixture, 1, with_ttl(LONG)));
    one.set("key", Some(b"old")).await.expect("set");
    await_entry(&other, |entry| entry.expect("the key is cached").stale).await;
    // A record store's time is exact only to a second, so it may seem fresh again for a moment.
    let guard = loop {
        match other.begin_refresh("key").await {
            Some(guard) => break guard,
            None => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    };
    assert!(one.begin_refresh("key").await.is_none());
    assert_eq!(value(&one).await, Some(b"old".to_vec()));
    assert!(guard.store(Some(b"new")).await.expect("store"));
    let entry = one.get("key").await.expect("get").expect("an entry");
    assert_eq!((entry.value, entry.stale), (Some(b"new".to_vec()), false));
}

/// The local ttl is longer than the case's timeout.
async fn notification_evicts_local_entry(fixture: &Fixture<'_>) {
    let options = CacheOptions::new(LONG).local_capacity(8).local_ttl(LONG);
    let (reader, writer) = (cache(fixture, 0, options), cache(fixture, 1, options));
    for round in 0..3 {
        writer.set("key", Some(&[round])).await.expect("set");
        await_entry(&reader, |entry| entry.is_some_and(|it| it.value == Some(vec![round]))).await;
    }
    writer.invalidate("key").await.expect("invalidate");
    await_entry(&reader, |entry| entry.is_none()).await;
}

async fn hundred_misses_call_the_loader_once(fixture: &Fixture<'_>) {
    const CALLERS: usize = 25;
    let cache = cache(fixture, 0, CacheOptions::new(LONG));
    let mut processes = join_all([(); 4].map(|()| spawn(fixture, 30 * SHORT_TTL, CALLERS))).await;
    let finish = move || {
        processes.iter_mut().for_each(|process| process.send_line("go"));
        // No loader returns before all callers have missed.
        for process in &processes {
            (0..CALLERS).for_each(|_| drop(process.wait_for("missed")));
        }
        for (index, process) in processes.iter_mut().enumerate() {
            process.send_line(&format!("from {index}"));
        }
        let output = |process: &mut Process| {
            assert!(process.finish().success());
            process.lines()
        };
        processes.iter_mut().flat_map(output).collect::<Vec<_>>()
    };
    let lines = tokio::task::spawn_blocking(finish).await.expect("join");
    let count = |expected: &str| lines.iter().filter(|line| *line == expected).count();
    let loaded = String::from_utf8(value(&cache).await.expect("a value")).expect("UTF-8");
    assert_eq!((count("loading"), count(&format!("got {loaded}"))), (1, 100), "{lines:?}");
}

async fn killed_loader_is_replaced(fixture: &Fixture<'_>) {
    let mut waiter = spawn(fixture, 30 * SHORT_TTL, 1).await;
    let mut loader = spawn_loader(fixture).await;
    waiter.send_line("go");
    waiter.send_line("second");
    loader.kill();
    assert_eq!(wait_for_line(waiter, "got").await.1, "second");
    let cache = cache(fixture, 0, CacheOptions::new(LONG));
    assert_eq!(value(&cache).await, Some(b"second".to_vec()));
}

async fn paused_loader_cannot_overwrite_its_successor(fixture: &Fixture<'_>) {
    let mut loader = spawn_loader(fixture).await;
    fixture.target.pause(&loader);
    let cache = cache(fixture, 0, CacheOptions::new(LONG));
    let CacheLoad::Guard(guard) = cache.begin_load("key").await.expect("begin") else {
        panic!("the key is cached")
    };
    assert!(guard.store(Some(b"new")).await.expect("store"));
    loader.resume();
    loader.send_line("old");
    // The loader does not await, so it is not cancelled and tries to store its value.
    assert_eq!(wait_for_line(loader, "got").await.1, "old");
    assert_eq!(value(&cache).await, Some(b"new".to_vec()));
}
