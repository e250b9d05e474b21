//! The manager keeps one usage entry for each name in use, and none for any other name.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold::manager::{Config, Manager};
use leasehold::{Lease, block_on};
use leasehold_testkit::SeededRandom;
use leasehold_testkit::cases;
use leasehold_testkit::seed;

pub(super) const STANDALONE: &[super::Standalone] = cases![
    held_waiting_and_idle_handles_are_counted,
    lost_lease_is_not_counted_as_held,
    dropped_reentrant_handle_is_not_counted,
];

pub(super) const SLOW: &[super::Standalone] =
    cases![ten_thousand_held_names_are_tracked_separately];

const HELD_NAMES: usize = 10_000;

fn manager() -> Manager {
    let config = Config::new().store("main", "memory://").expect("add to the config");
    Manager::new(config).expect("valid config")
}

/// Generates names that hashing, prefix matching or Unicode normalisation could confuse.
fn names(random: &SeededRandom) -> Vec<String> {
    const PARTS: [&str; 8] = ["a", "A", "ä", "a\u{308}", ":", " ", "\0", "aa"];
    let mut names = BTreeSet::new();
    while names.len() < HELD_NAMES {
        let length = 1 + random.below(9);
        let part = |_| PARTS[random.below(PARTS.len() as u64) as usize];
        names.insert((0..length).map(part).collect::<String>());
    }
    let mut names: Vec<String> = names.into_iter().collect();
    for last in (1..names.len()).rev() {
        names.swap(last, random.below(last as u64 + 1) as usize);
    }
    names
}

fn ten_thousand_held_names_are_tracked_separately() {
    let manager = manager();
    let random = SeededRandom::new(seed());
    let names = names(&random);
    block_on(async {
        let mut leases: Vec<Lease> = Vec::new();
        for name in &names {
            // If two names shared a lock, it would already be held.
            let lease = manager
                .lock(name)
                .expect("create the lock")
                .try_acquire()
                .await
                .expect("try to acquire");
            leases.push(lease.unwrap_or_else(|_| panic!("{name:?} collides with another name")));
        }
        let usages = manager.list_usage();
        assert_eq!(usages.len(), HELD_NAMES);
        assert!(usages.iter().all(|item| (item.held, item.waiting, item.idle) == (1, 0, 0)));
        // Releasing half of the leases must not affect the others.
        let mut kept = leases.split_off(HELD_NAMES / 2);
        for lease in &leases {
            lease.release().await;
        }
        drop(leases);
        assert_eq!(manager.list_usage().len(), HELD_NAMES - HELD_NAMES / 2);
        for (name, lease) in names[HELD_NAMES / 2..].iter().zip(&kept) {
            assert!(lease.is_held());
            assert_eq!(manager.usage(name).map(|item| item.held), Some(1), "{name:?}");
            let again = manager.lock(name).expect("create the lock").try_acquire().await;
            assert!(again.expect("try to acquire").is_err(), "{name:?} is held");
        }
        for name in &names[..HELD_NAMES / 2] {
            assert_eq!(manager.usage(name), None, "{name:?}");
        }
        kept.clear();
        assert_eq!(manager.list_usage(), []);
    });
}

fn held_waiting_and_idle_handles_are_counted() {
    let manager = manager();
    let counts = |manager: &Manager| {
        manager.usage("counted").map(|item| (item.held, item.waiting, item.idle))
    };
    assert_eq!(counts(&manager), None);
    let lock = manager.lock("counted").expect("create the lock");
    assert_eq!(counts(&manager), Some((0, 0, 1)));
    assert_eq!(manager.usage("counted").and_then(|item| item.last_used), None);
    block_on(async {
        let lease = lock.clone().acquire().await.expect("acquire");
        assert_eq!(counts(&manager), Some((1, 0, 1)), "a clone counts as the same handle");
        let last_used =
            manager.usage("counted").and_then(|item| item.last_used).expect("last use is recorded");
        let mut waiting = Box::pin(lock.clone().wait(Duration::from_secs(60)).acquire());
        std::future::poll_fn(|context| {
            assert!(waiting.as_mut().poll(context).is_pending());
            std::task::Poll::Ready(())
        })
        .await;
        assert_eq!(counts(&manager), Some((1, 1, 1)));
        drop(lock);
        lease.release().await;
        assert_eq!(
            manager.usage("counted").map(|item| item.held),
            Some(0),
            "a released lease is not held"
        );
        let next = waiting.await.expect("acquire");
        assert_eq!(counts(&manager), Some((1, 0, 1)), "the released lease counts as idle");
        drop(lease);
        assert_eq!(counts(&manager), Some((1, 0, 0)));
        assert!(manager.usage("counted").and_then(|item| item.last_used) >= Some(last_used));
        let busy = manager.lock("counted").expect("create the lock").try_acquire().await;
        assert!(busy.expect("try to acquire").is_err());
        assert_eq!(counts(&manager), Some((1, 0, 0)), "a failed attempt is not counted");
        let mut dropped = Box::pin(manager.lock("counted").expect("create the lock").acquire());
        std::future::poll_fn(|context| {
            assert!(dropped.as_mut().poll(context).is_pending());
            std::task::Poll::Ready(())
        })
        .await;
        assert_eq!(counts(&manager), Some((1, 1, 0)));
        drop(dropped);
        assert_eq!(counts(&manager), Some((1, 0, 0)));
        drop(next);
        assert_eq!(counts(&manager), None);
    });
}

fn lost_lease_is_not_counted_as_held() {
    let manager = manager();
    block_on(async {
        let lock = manager.lock("lost").expect("create the lock").ttl(Duration::from_millis(50));
        let lease = lock.renew(false).acquire().await.expect("acquire");
        lease.lost().await;
        // The loss callback that updates the count may not have run yet.
        let deadline = std::time::Instant::now() + Duration::from_secs(30);
        while manager.usage("lost").map(|item| (item.held, item.idle)) != Some((0, 1)) {
            assert!(std::time::Instant::now() < deadline, "{:?}", manager.usage("lost"));
            std::thread::yield_now();
        }
        drop(lease);
        assert_eq!(manager.usage("lost"), None);
    });
}

fn dropped_reentrant_handle_is_not_counted() {
    let manager = manager();
    let owner = leasehold::connect("memory://")
        .expect("create a client")
        .new_owner()
        .expect("create an owner");
    let lock = || manager.lock("reentrant").expect("create the lock").owner(owner);
    let outer = lock().acquire_blocking().expect("acquire a free lock");
    for _ in 0..100 {
        drop(lock().acquire_blocking().expect("re-enter"));
    }
    let usage = manager.usage("reentrant").expect("the name is in use");
    assert_eq!((usage.held, usage.waiting, usage.idle), (1, 0, 0));
    drop(outer);
}
