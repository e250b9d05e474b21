//! Read-write locks, semaphores and reentrancy. Most tests run in virtual time. This file has the
//! helpers, and the tests that apply to every lock mode.

mod reentrancy;
mod rwlock;
mod semaphore;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use leasehold::{ErrorKind, ForceReleaseOptions, Lease, Lock, LostReason, ReleaseStatus};

use crate::common::{Fixture, is_free, record_losses, seconds, wait_for_state};

const TTL: Duration = seconds(30);

fn hold(fixture: &Fixture, lock: Lock) -> Lease {
    fixture.runtime.run(lock.ttl(TTL).acquire()).expect("lock is free")
}

fn can_acquire(fixture: &Fixture, lock: Lock) -> bool {
    fixture.runtime.settle();
    fixture.runtime.run(lock.try_acquire()).expect("store responds").is_ok()
}

/// Spawns a task that repeatedly holds `lock` for `hold_time` until `stop` is set. Returns a
/// counter of its grants.
fn spawn_lock_loop(
    fixture: &Fixture,
    lock: Lock,
    hold_time: Duration,
    stop: &Arc<AtomicBool>,
) -> Arc<AtomicU32> {
    let (env, stop) = (fixture.runtime.env(), Arc::clone(stop));
    let grants = Arc::<AtomicU32>::default();
    let count = Arc::clone(&grants);
    let task_env = env.clone();
    env.spawn(Box::pin(async move {
        while !stop.load(Ordering::Acquire) {
            let lease = lock.clone().acquire().await.expect("granted");
            count.fetch_add(1, Ordering::AcqRel);
            task_env.sleep_until(task_env.now() + hold_time).await;
            assert!(lease.is_held());
            lease.release().await;
        }
    }));
    grants
}

/// Acquires one lease of each mode, on different names.
fn hold_each_mode(fixture: &Fixture) -> [Lease; 3] {
    let client = &fixture.client;
    [
        hold(fixture, client.rwlock("read").read()),
        hold(fixture, client.rwlock("write").write()),
        hold(fixture, client.semaphore("permits", 3).permits(2)),
    ]
}

#[test]
fn all_modes_are_renewed() {
    let fixture = Fixture::new();
    let leases = hold_each_mode(&fixture);
    for _ in 0..100 {
        fixture.runtime.advance(TTL / 2);
        for lease in &leases {
            assert!(lease.is_held() && lease.remaining() > TTL / 3, "{lease:?}");
        }
    }
}

#[test]
fn all_modes_report_loss() {
    let fixture = Fixture::new();
    let leases = hold_each_mode(&fixture);
    let losses = leases.each_ref().map(record_losses);
    for lease in &leases {
        let options = ForceReleaseOptions::because("test");
        fixture
            .runtime
            .run(fixture.other.force_release(lease.name().as_str(), &options))
            .expect("force release succeeds");
    }
    fixture.runtime.advance(TTL / 2);
    for (lease, losses) in leases.iter().zip(&losses) {
        assert_eq!(lease.lost_reason(), Some(LostReason::Revoked), "{lease:?}");
        assert_eq!(*losses.lock().unwrap(), [LostReason::Revoked], "reported once");
    }
    let leases = hold_each_mode(&fixture);
    fixture.runtime.pause(TTL);
    for lease in &leases {
        assert!(!lease.is_held(), "the first check after a pause reports the loss: {lease:?}");
        assert_eq!(lease.lost_reason(), Some(LostReason::Expired));
    }
}

#[test]
fn all_modes_release_on_drop() {
    let fixture = Fixture::new();
    for lease in hold_each_mode(&fixture) {
        let name = lease.name().clone();
        drop(lease);
        let info = fixture.inspect(name.as_str());
        assert_eq!((info.holder_count, info.waiter_count), (0, 0), "{name}");
    }
}

#[test]
fn mode_conflicts_and_invalid_counts_are_rejected() {
    let fixture = Fixture::new();
    let _held = hold(&fixture, fixture.client.semaphore("conflict", 3).permits(1));
    for (lock, names) in [
        (
            fixture.other.semaphore("conflict", 5).permits(1),
            ["a semaphore of 3", "a semaphore of 5"],
        ),
        (fixture.other.lock("conflict"), ["a semaphore of 3", "an exclusive lock"]),
        (fixture.other.rwlock("conflict").read(), ["a semaphore of 3", "a shared lock"]),
    ] {
        let error = fixture.runtime.run(lock.acquire()).expect_err("in use");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
        assert!(names.iter().all(|name| error.message().contains(name)), "{error}");
    }
    for (count, capacity) in [(0, 3), (4, 3), (1, 0)] {
        let permits = fixture.client.semaphore("none", capacity).permits(count);
        let error = fixture.runtime.run(permits.acquire()).expect_err("invalid count");
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
        assert!(error.message().contains(&format!("{count} permits of {capacity}")), "{error}");
    }
    let info = fixture.inspect("none");
    assert_eq!((info.holder_count, info.waiter_count), (0, 0));
}

#[test]
fn all_modes_can_be_released_on_another_thread() {
    let client = leasehold::connect("memory://").expect("client is created");
    let owner = client.new_owner().expect("owner is created");
    for lock in [
        client.rwlock("moves").read(),
        client.rwlock("moves").write(),
        client.lock("moves").owner(owner),
        client.semaphore("moves", 2).permits(2),
    ] {
        let lease = lock.clone().acquire_blocking().expect("lock is free");
        #[allow(clippy::disallowed_methods, reason = "an application thread")]
        let thread = std::thread::spawn(move || {
            assert!(lease.is_held());
            leasehold::block_on(lease.release())
        });
        assert_eq!(thread.join().expect("no panic"), ReleaseStatus::Released);
        let again = leasehold::block_on(lock.try_acquire()).expect("store responds");
        drop(again.expect("free again"));
        wait_for_state(&client, "moves", "free", is_free);
    }
}
