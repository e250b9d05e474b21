//! Deadlock detection: every cycle of owners is detected and has one victim, and there are no false
//! positives. Most tests use the memory store in virtual time. The last two use SQLite, and
//! `system/faults` repeats those on Redis.

use std::task::Poll;
use std::time::Duration;

use crate::common::{AcquireFuture, Fixture, millis, seconds};
use leasehold::observability::DeadlockStats;
use leasehold::{Client, ClientOptions, ErrorKind, Lease, Lock, Owner, Result};
use leasehold_testkit::SeededRandom;
use leasehold_testkit::seed;

fn owner(number: u128) -> Owner {
    Owner::from_id(number)
}

fn lock(client: &Client, name: &str, owner_id: u128) -> Lock {
    client.lock(name).owner(owner(owner_id))
}

fn hold(fixture: &Fixture, client: &Client, name: &str, owner_id: u128) -> Lease {
    fixture.runtime.run(lock(client, name, owner_id).acquire()).expect("lock is free")
}

/// Starts a wait one microsecond after the previous one, so that waits have distinct ages.
fn start_wait(fixture: &Fixture, lock: Lock) -> AcquireFuture {
    fixture.runtime.advance(Duration::from_micros(1));
    let mut acquire: AcquireFuture = Box::pin(lock.acquire());
    assert!(fixture.runtime.poll_once(acquire.as_mut()).is_pending());
    acquire
}

/// Advances time in 5 ms steps. Returns the index and result of each wait that completes.
fn poll_for(
    fixture: &Fixture,
    duration: Duration,
    waits: &mut [AcquireFuture],
) -> Vec<(usize, Result<Lease>)> {
    let (mut finished, mut is_finished) = (Vec::new(), vec![false; waits.len()]);
    for _ in 0..duration.as_millis() / 5 {
        fixture.runtime.advance(millis(5));
        fixture.runtime.settle();
        for (index, acquire) in waits.iter_mut().enumerate() {
            if !is_finished[index]
                && let Poll::Ready(result) = fixture.runtime.poll_once(acquire.as_mut())
            {
                is_finished[index] = true;
                finished.push((index, result));
            }
        }
    }
    finished
}

fn deadlock_stats(client: &Client) -> DeadlockStats {
    client.deadlock_stats().expect("stats are available")
}

#[test]
fn wait_that_closes_cycle_fails_and_describes_it() {
    let fixture = Fixture::new();
    let _a = hold(&fixture, &fixture.client, "a", 1);
    let _b = hold(&fixture, &fixture.other, "b", 2);
    let mut waits = [
        start_wait(&fixture, lock(&fixture.client, "b", 1).note("the first")),
        start_wait(&fixture, lock(&fixture.other, "a", 2)),
    ];
    let finished = poll_for(&fixture, millis(60), &mut waits);
    let [(1, Err(error))] = &finished[..] else {
        panic!("expected the last wait to fail: {finished:?}")
    };
    assert_eq!(error.kind(), ErrorKind::Deadlock);
    let [own, other] = error.cycle() else { panic!("expected two waits: {:?}", error.cycle()) };
    assert!(own.contains("waits for lock \"a\", held by rust process"), "{own}");
    assert!(other.contains("(the first) waits for lock \"b\""), "{other}");
    let stats = deadlock_stats(&fixture.other);
    assert_eq!((stats.cycles_found, stats.victims, stats.max_cycle_len), (1, 1, 2));
    // The victim has left the queue, and the other wait continues.
    fixture.runtime.settle();
    assert_eq!((fixture.inspect("a").waiter_count, fixture.inspect("b").waiter_count), (0, 1));
    assert!(poll_for(&fixture, seconds(5), &mut waits[..1]).is_empty());
    assert_eq!(deadlock_stats(&fixture.client).victims, 0);
}

#[test]
fn cycles_of_any_length_have_one_victim() {
    for owners in 2..=8_u128 {
        let fixture = Fixture::new();
        let name = |index: u128| format!("lock {}", index % owners);
        let held: Vec<Lease> =
            (0..owners).map(|id| hold(&fixture, &fixture.client, &name(id), id)).collect();
        let mut waits: Vec<AcquireFuture> = (0..owners)
            .map(|id| start_wait(&fixture, lock(&fixture.other, &name(id + 1), id)))
            .collect();
        let finished = poll_for(&fixture, seconds(3), &mut waits);
        assert_eq!(finished.len(), 1, "{owners} owners: {finished:?}");
        let last = usize::try_from(owners).expect("fits in usize") - 1;
        assert_eq!(finished[0].0, last, "the youngest of {owners} waits is the victim");
        let error = finished[0].1.as_ref().expect_err("deadlock");
        assert_eq!((error.kind(), error.cycle().len()), (ErrorKind::Deadlock, last + 1));
        drop(held);
    }
}

#[test]
fn victim_is_waiter_with_lowest_priority() {
    let fixture = Fixture::new();
    let _held = [1, 2, 3].map(|id| hold(&fixture, &fixture.client, &format!("lock {id}"), id));
    let wait_with_priority = |target: u8, owner_id, priority| {
        start_wait(
            &fixture,
            lock(&fixture.client, &format!("lock {target}"), owner_id).priority(priority),
        )
    };
    let mut waits =
        [wait_with_priority(2, 1, 1), wait_with_priority(3, 2, -1), wait_with_priority(1, 3, 0)];
    let finished = poll_for(&fixture, seconds(3), &mut waits);
    let [(1, Err(error))] = &finished[..] else {
        panic!("expected priority -1 to fail: {finished:?}")
    };
    assert_eq!(error.cycle().len(), 3);
}

/// Priorities are kept in the store, so every client chooses the same victim.
#[test]
fn deadlock_priority_overrides_queue_priority() {
    let victim = |priorities: [Option<i32>; 3]| {
        let fixture = Fixture::new();
        let _held = [0, 1, 2].map(|id| hold(&fixture, &fixture.client, &format!("lock {id}"), id));
        let mut waits: Vec<AcquireFuture> = (0..3_u8)
            .map(|id| {
                let client = if id == 1 { &fixture.other } else { &fixture.client };
                let lock = lock(client, &format!("lock {}", (id + 1) % 3), id.into());
                // The first waiter has the lowest queue priority.
                let lock = lock.priority(-i32::from(id == 0));
                start_wait(
                    &fixture,
                    match priorities[usize::from(id)] {
                        Some(priority) => lock.deadlock_priority(priority),
                        None => lock,
                    },
                )
            })
            .collect();
        let finished = poll_for(&fixture, seconds(3), &mut waits);
        let [(index, Err(error))] = &finished[..] else {
            panic!("expected one victim: {finished:?}")
        };
        assert_eq!((error.kind(), error.cycle().len()), (ErrorKind::Deadlock, 3));
        *index
    };
    assert_eq!(victim([None, None, None]), 0, "lowest queue priority");
    assert_eq!(victim([Some(1), None, None]), 2, "youngest of the remaining waits");
    assert_eq!(victim([Some(1), Some(-7), None]), 1, "lowest deadlock priority");
    assert_eq!(victim([Some(1), Some(1), Some(1)]), 2, "youngest of equal priorities");
}

#[test]
fn blocked_waiters_are_counted() {
    let fixture = Fixture::new();
    let _held = [hold(&fixture, &fixture.client, "a", 1), hold(&fixture, &fixture.client, "b", 2)];
    let mut waits = vec![
        start_wait(&fixture, lock(&fixture.client, "b", 1)),
        // Blocked but not part of the cycle: one waiter has no owner, and the other holds no lock.
        start_wait(&fixture, fixture.other.lock("b")),
        start_wait(&fixture, lock(&fixture.other, "a", 3)),
    ];
    assert!(poll_for(&fixture, seconds(2), &mut waits).is_empty());
    waits.push(start_wait(&fixture, lock(&fixture.other, "a", 2)));
    assert!(matches!(&poll_for(&fixture, millis(60), &mut waits[3..])[..], [(0, Err(_))]));
    let stats = deadlock_stats(&fixture.other);
    assert_eq!(
        (stats.victims, stats.max_cycle_len, stats.max_blocked_waiters),
        (1, 2, 4),
        "{stats:?}"
    );
}

#[test]
fn search_is_truncated_at_depth_limit() {
    for (depth, detected) in [(4, true), (3, false)] {
        let fixture = Fixture::new();
        let limited = fixture.new_client(ClientOptions::default().deadlock_search_depth(depth));
        let name = |index: u128| format!("lock {}", index % 4);
        let _held = [0, 1, 2, 3].map(|id| hold(&fixture, &fixture.client, &name(id), id));
        let mut waits: Vec<AcquireFuture> = (0..3)
            .map(|id| start_wait(&fixture, lock(&fixture.other, &name(id + 1), id)))
            .collect();
        waits.push(start_wait(&fixture, lock(&limited, &name(4), 3)));
        let finished = poll_for(&fixture, seconds(3), &mut waits);
        let stats = deadlock_stats(&limited);
        assert_eq!(finished.len(), usize::from(detected), "{depth}: {finished:?}");
        assert_eq!(
            (stats.cycles_found > 0, stats.truncated_checks > 0),
            (detected, !detected),
            "{depth}: {stats:?}"
        );
        assert_eq!(stats.max_chain_len, u64::from(depth), "{stats:?}");
        // A client with a larger limit finds the cycle, but none of its waits is the victim.
        assert!(deadlock_stats(&fixture.other).cycles_found > 0 || detected);
    }
    for depth in [0, 10_001] {
        let options = ClientOptions::default().deadlock_search_depth(depth);
        let error = leasehold::connect_with("memory://", options).expect_err("out of bounds");
        assert!(error.message().contains(&format!("deadlock_search_depth is {depth}")), "{error}");
    }
}

#[test]
fn self_deadlock_is_detected_promptly() {
    let fixture = Fixture::new();
    // The same client re-enters the lock. Another client cannot, and has to wait.
    let _held = hold(&fixture, &fixture.client, "own", 1);
    let again = fixture.runtime.run(lock(&fixture.client, "own", 1).acquire()).expect("re-entry");
    let mut waits = [start_wait(&fixture, lock(&fixture.other, "own", 1))];
    let finished = poll_for(&fixture, millis(60), &mut waits);
    let [(0, Err(error))] = &finished[..] else { panic!("expected an error: {finished:?}") };
    assert_eq!((error.kind(), error.cycle().len()), (ErrorKind::Deadlock, 1));
    drop(again);

    let read = fixture.client.rwlock("shared").read().owner(owner(2));
    let _reader = fixture.runtime.run(read.acquire()).expect("lock is free");
    let write = fixture.client.rwlock("shared").write().owner(owner(2));
    let finished = poll_for(&fixture, millis(60), &mut [start_wait(&fixture, write)]);
    let [(0, Err(error))] = &finished[..] else {
        panic!("expected the reader's write to fail: {finished:?}")
    };
    assert_eq!(error.kind(), ErrorKind::Deadlock);

    let permits = |count| fixture.client.semaphore("slots", 3).permits(count).owner(owner(3));
    let _two = fixture.runtime.run(permits(2).acquire()).expect("lock is free");
    let finished = poll_for(&fixture, millis(60), &mut [start_wait(&fixture, permits(2))]);
    let [(0, Err(error))] = &finished[..] else {
        panic!("expected the wait for its own permits to fail: {finished:?}")
    };
    assert_eq!(error.kind(), ErrorKind::Deadlock);
}

/// The store keeps a lost lease during the lock-delay, but the lease no longer blocks progress.
#[test]
fn lease_lost_by_other_owner_forms_no_cycle() {
    let fixture = Fixture::new();
    let lost = lock(&fixture.client, "a", 2).ttl(seconds(1)).renew(false);
    let lost = fixture.runtime.run(lost.acquire()).expect("lock is free");
    let _b = hold(&fixture, &fixture.other, "b", 3);
    fixture.runtime.advance(seconds(1));
    assert!(!lost.is_held() && fixture.holder("a").is_some());
    let mut waits = [
        start_wait(&fixture, lock(&fixture.client, "b", 2)),
        start_wait(&fixture, lock(&fixture.other, "a", 3)),
    ];
    let finished = poll_for(&fixture, seconds(1), &mut waits);
    assert!(matches!(&finished[..], [(1, Ok(_))]), "{finished:?}");
}

#[test]
fn owner_can_write_after_losing_read_lease() {
    // The gap between the holder's deadline and the expiry in the store grows with the ttl.
    for ttl in [seconds(1), seconds(60), seconds(3600)] {
        let fixture = Fixture::new();
        let read = fixture.client.rwlock("shared").read().owner(owner(1)).ttl(ttl).renew(false);
        let lost = fixture.runtime.run(read.acquire()).expect("lock is free");
        fixture.runtime.run(lost.lost());
        let mut waits =
            [start_wait(&fixture, fixture.client.rwlock("shared").write().owner(owner(1)))];
        let finished = poll_for(&fixture, seconds(10), &mut waits);
        assert!(finished.iter().all(|(_, result)| result.is_ok()), "{ttl:?}: {finished:?}");
    }
}

/// The reader's epoch equals the token of its owner's released write lease. The detector must not
/// conclude that the read lease has ended.
#[test]
fn self_deadlock_is_detected_for_reader_that_wrote_before() {
    let fixture = Fixture::new();
    let rwlock = || fixture.client.rwlock("shared");
    let writer =
        fixture.runtime.run(rwlock().write().owner(owner(1)).acquire()).expect("lock is free");
    fixture.runtime.run(writer.release());
    let _reader =
        fixture.runtime.run(rwlock().read().owner(owner(1)).acquire()).expect("lock is free");
    let mut waits = [start_wait(&fixture, rwlock().write().owner(owner(1)))];
    let finished = poll_for(&fixture, millis(60), &mut waits);
    let [(0, Err(error))] = &finished[..] else { panic!("expected a deadlock: {finished:?}") };
    assert_eq!(error.kind(), ErrorKind::Deadlock);
}

/// The store keeps a lost lease during the lock-delay. The lease then expires, so waiting for it is
/// not a deadlock.
#[test]
fn owner_can_wait_for_its_own_lost_lease() {
    let fixture = Fixture::new();
    let short = lock(&fixture.client, "own", 1).ttl(seconds(1)).renew(false);
    let lost = fixture.runtime.run(short.acquire()).expect("lock is free");
    fixture.runtime.advance(seconds(1));
    assert!(!lost.is_held() && fixture.holder("own").is_some());
    let finished = poll_for(
        &fixture,
        seconds(1),
        &mut [start_wait(&fixture, lock(&fixture.client, "own", 1))],
    );
    assert!(matches!(&finished[..], [(0, Ok(_))]), "{finished:?}");

    // The same applies if the lost lease is at the end of a longer chain.
    let short = lock(&fixture.client, "a", 2).ttl(seconds(1)).renew(false);
    let lost = fixture.runtime.run(short.acquire()).expect("lock is free");
    let b = hold(&fixture, &fixture.other, "b", 3);
    let waits = start_wait(&fixture, lock(&fixture.other, "a", 3));
    fixture.runtime.advance(seconds(1));
    assert!(!lost.is_held() && fixture.holder("a").is_some());
    let mut waits = [waits, start_wait(&fixture, lock(&fixture.client, "b", 2))];
    let finished = poll_for(&fixture, seconds(1), &mut waits);
    assert!(matches!(&finished[..], [(0, Ok(_))]), "{finished:?}");
    drop(b);
}

#[test]
fn waiter_depends_on_all_readers_but_any_permit_holder() {
    let fixture = Fixture::new();
    let read = |owner_id| fixture.client.rwlock("shared").read().owner(owner(owner_id)).acquire();
    let _readers =
        [1, 2].map(|owner_id| fixture.runtime.run(read(owner_id)).expect("lock is free"));
    let _a = hold(&fixture, &fixture.client, "a", 3);
    // The writer waits for both readers, and one of them waits for the writer.
    let mut waits = [
        start_wait(&fixture, lock(&fixture.client, "a", 2)),
        start_wait(&fixture, fixture.client.rwlock("shared").write().owner(owner(3))),
    ];
    let finished = poll_for(&fixture, millis(60), &mut waits);
    let [(1, Err(error))] = &finished[..] else {
        panic!("expected the writer to fail: {finished:?}")
    };
    assert_eq!((error.kind(), error.cycle().len()), (ErrorKind::Deadlock, 2));
    drop(waits);

    // Either holder can free a permit, so there is no deadlock while one of them is not blocked.
    let permit = |owner_id| fixture.client.semaphore("slots", 2).permits(1).owner(owner(owner_id));
    let _one = fixture.runtime.run(permit(4).acquire()).expect("lock is free");
    let two = fixture.runtime.run(permit(5).acquire()).expect("lock is free");
    let _b = hold(&fixture, &fixture.client, "b", 6);
    let mut waits =
        [start_wait(&fixture, lock(&fixture.client, "b", 4)), start_wait(&fixture, permit(6))];
    assert!(poll_for(&fixture, seconds(3), &mut waits).is_empty());
    fixture.runtime.run(two.release());
    let finished = poll_for(&fixture, millis(60), &mut waits);
    assert!(matches!(&finished[..], [(1, Ok(_))]), "{finished:?}");
}

#[test]
fn holder_without_owner_ends_search() {
    let fixture = Fixture::new();
    let _a = hold(&fixture, &fixture.client, "a", 1);
    let _b = fixture.runtime.run(fixture.client.lock("b").acquire()).expect("lock is free");
    let mut waits = [
        start_wait(&fixture, lock(&fixture.client, "b", 1)),
        start_wait(&fixture, fixture.client.lock("a")),
    ];
    assert!(poll_for(&fixture, seconds(3), &mut waits).is_empty());
    let stats = deadlock_stats(&fixture.client);
    assert!(stats.checks >= 3, "{stats:?}");
    assert_eq!((stats.cycles_found, stats.truncated_checks), (0, 0));
}

#[test]
fn wait_without_cycle_times_out() {
    let fixture = Fixture::new();
    let _a = hold(&fixture, &fixture.client, "a", 1);
    let mut waits = [start_wait(&fixture, lock(&fixture.client, "a", 2).wait(millis(40)))];
    let finished = poll_for(&fixture, millis(60), &mut waits);
    let [(0, Err(error))] = &finished[..] else { panic!("expected an error: {finished:?}") };
    assert_eq!(error.kind(), ErrorKind::Timeout);
}

const MIN_CHECKS: u64 = 10_000;

/// The level of the requested lock, and the pending acquire.
type PendingAcquire = Option<(u64, AcquireFuture)>;

/// Owners that acquire locks in a fixed order cannot deadlock. None of 10,000 checks may find a
/// cycle, even though the graph changes while it is being read.
#[test]
fn ordered_locking_causes_no_false_deadlock() {
    const OWNERS: usize = 24;
    let (fixture, random) = (Fixture::new(), SeededRandom::new(seed()));
    let mut owners: Vec<(Vec<Lease>, PendingAcquire)> =
        (0..OWNERS).map(|_| (Vec::new(), None)).collect();
    let mut level = [0_u64; OWNERS];
    let (mut granted, mut waited) = (0, 0);
    while deadlock_stats(&fixture.client).checks < MIN_CHECKS {
        for index in 0..OWNERS {
            let (held, pending) = &mut owners[index];
            if let Some((number, acquire)) = pending {
                match fixture.runtime.poll_once(acquire.as_mut()) {
                    Poll::Ready(result) => {
                        granted += 1;
                        level[index] = *number + 1;
                        held.push(result.expect("no cycle"));
                        *pending = None;
                    }
                    Poll::Pending => waited += 1,
                }
            } else if level[index] >= 10 || (!held.is_empty() && random.below(4) == 0) {
                // Release in random order, so that some waiters proceed while others are checking.
                let lease = held.swap_remove(random.below(held.len() as u64) as usize);
                drop(lease);
                if held.is_empty() {
                    level[index] = 0;
                }
            } else {
                let number = level[index] + random.below(3);
                let owner_id = index as u128 + 1;
                let lock = lock(&fixture.client, &format!("level {number}"), owner_id);
                *pending = Some((number, Box::pin(lock.acquire())));
            }
        }
        fixture.runtime.advance(millis(1 + random.below(30)));
        fixture.runtime.settle();
    }
    let stats = deadlock_stats(&fixture.client);
    println!("{stats:?}, {granted} grants, {waited} waits seen");
    assert_eq!((stats.cycles_found, stats.victims), (0, 0));
    assert!(granted > 1000 && waited > 1000);
}
