//! Neighbours in a lock's queue, in virtual time: those of one client hand the lock on among themselves, in
//! the order of arrival, and to everybody else it is as if the store had done so.

use std::time::Duration;

use crate::common::{Acquire, Stage, granted, is_waiting, millis, seconds, waiting};
use leasehold::store::ForceReleaseOptions;
use leasehold::{Client, Lease, Lock, LostReason, Owner, ReleaseStatus};

const TTL: Duration = seconds(30);
/// Longer than the store is left out.
const LONG: Duration = millis(2);

fn hot(client: &Client) -> Lock {
    client.lock("hot").ttl(TTL)
}

/// The first of `locks` with the lock, which the store handed to it, and the others behind it in this order.
fn queue<const N: usize>(stage: &Stage, locks: [Lock; N]) -> (Lease, Vec<Acquire>) {
    let before = stage.world.run(hot(&stage.other).acquire()).expect("free");
    let mut all: Vec<Acquire> = locks.into_iter().map(|lock| waiting(stage, lock)).collect();
    assert_eq!(stage.view("hot").waiter_count, N as u64);
    stage.world.run(before.release());
    let mut first = all.remove(0);
    (granted(stage, &mut first), all)
}

fn stored(stage: &Stage) -> u64 {
    stage.holder("hot").expect("held").fencing_token
}

#[test]
fn neighbours_hand_a_lock_on_with_no_step_of_the_store() {
    let stage = Stage::new();
    let (client, other) = (&stage.client, &stage.other);
    let locks = [hot(client), hot(client), hot(client), hot(other), hot(client)];
    let (mut lease, mut rest) = queue(&stage, locks);
    let (first, mut fence) = (lease.fencing_token(), lease.fencing_token());
    assert_eq!(stored(&stage), first, "the store knows the first by its fence");
    for next in &mut rest[..2] {
        assert_eq!(stage.world.run(lease.release()), ReleaseStatus::Released);
        assert!(!lease.is_held());
        lease = granted(&stage, next);
        fence += 1;
        assert_eq!((lease.fencing_token(), lease.is_held()), (fence, true));
        assert_eq!(stored(&stage), first, "the store took a step");
    }
    // All leave the queue together, and the next in it is another client's.
    stage.world.run(lease.release());
    assert!(is_waiting(&stage, &mut rest[3]), "it came after the other client's");
    let next = granted(&stage, &mut rest[2]);
    assert!(next.fencing_token() > fence);
    assert_eq!(stage.view("hot").waiter_count, 1);
    stage.world.run(next.release());
    stage.world.run(granted(&stage, &mut rest[3]).release());
    assert_eq!((stage.holder("hot"), stage.view("hot").waiter_count), (None, 0));
}

/// Hazard 48: who comes later and goes first waits for one holder and a moment, not for all neighbours.
#[test]
fn a_run_is_over_after_a_moment() {
    let stage = Stage::new();
    let locks = [0; 3].map(|_| hot(&stage.client));
    let (lease, mut rest) = queue(&stage, locks);
    let mut urgent = waiting(&stage, hot(&stage.other).priority(1));
    stage.world.advance(LONG);
    stage.world.run(lease.release());
    let urgent = granted(&stage, &mut urgent);
    assert!(is_waiting(&stage, &mut rest[0]));
    stage.world.run(urgent.release());
    let second = granted(&stage, &mut rest[0]);
    assert_eq!(second.fencing_token(), stored(&stage), "by the store");
}

/// Hazard 46: a neighbour that goes away, before or after it was handed the lock, keeps nobody waiting.
#[test]
fn one_that_goes_away_is_passed_over() {
    let stage = Stage::new();
    let locks = [0; 4].map(|_| hot(&stage.client));
    let (lease, mut rest) = queue(&stage, locks);
    drop(lease);
    // It has the lock and does not know: what it was handed goes on.
    drop(rest.remove(0));
    let third = granted(&stage, &mut rest[0]);
    let mut last = rest.remove(1);
    drop(rest);
    let mut late = waiting(&stage, hot(&stage.other));
    stage.world.run(third.release());
    stage.world.run(granted(&stage, &mut last).release());
    stage.world.run(granted(&stage, &mut late).release());
    assert_eq!((stage.holder("hot"), stage.view("hot").waiter_count), (None, 0));
}

/// Who asks for more than the lock is granted that by the store.
/// Hazard 46: a future may be there and not be polled, in a `select!` whose other branch is busy.
#[test]
fn a_turn_that_nobody_looks_at_is_given_back() {
    let stage = Stage::new();
    let locks = [hot(&stage.client), hot(&stage.client), hot(&stage.other)];
    let (lease, mut rest) = queue(&stage, locks);
    stage.world.run(lease.release());
    stage.world.advance(seconds(5));
    let far = granted(&stage, &mut rest[1]);
    assert!(is_waiting(&stage, &mut rest[0]), "two holders");
    stage.world.run(far.release());
    assert!(granted(&stage, &mut rest[0]).is_held());
}

#[test]
fn other_terms_are_the_stores() {
    let other_terms: [fn(Lock) -> Lock; 6] = [
        |lock| lock.ttl(seconds(20)),
        Lock::non_renewing,
        |lock| lock.max_hold(seconds(9)),
        |lock| lock.max_queue(100),
        |lock| lock.owner(Owner::from_number(7)),
        |lock| lock.priority(-1),
    ];
    for (index, terms) in other_terms.into_iter().enumerate() {
        let stage = Stage::new();
        let (first, mut rest) = queue(&stage, [hot(&stage.client), terms(hot(&stage.client))]);
        stage.world.run(first.release());
        let second = granted(&stage, &mut rest[0]);
        // By a priority alone it is a neighbour like any other.
        let by_the_store = second.fencing_token() == stored(&stage);
        assert_eq!(by_the_store, index < 5, "terms {index}");
    }
}

/// The loss of a tenure is told to whoever has it then, and those behind are in the queue as before.
#[test]
fn a_loss_is_the_present_holders() {
    let stage = Stage::new();
    let locks = [0; 3].map(|_| hot(&stage.client));
    let (first, mut rest) = queue(&stage, locks);
    stage.world.run(first.release());
    let second = granted(&stage, &mut rest[0]);
    let why = ForceReleaseOptions {
        fencing_token: Some(first.fencing_token()),
        ..ForceReleaseOptions::because("a test")
    };
    stage.world.run(stage.other.force_release("hot", &why)).expect("evicted");
    // Found out by the next renewal.
    stage.world.advance(seconds(11));
    assert_eq!(second.lost_reason(), Some(LostReason::Revoked));
    assert_eq!(first.lost_reason(), None, "given back before");
    assert_eq!(stage.world.run(second.release()), ReleaseStatus::Lost(LostReason::Revoked));
    drop((first, second));
    let third = granted(&stage, &mut rest[1]);
    assert_eq!(third.fencing_token(), stored(&stage));
}

/// A writer that reads on keeps its fence, and who reads with it knows that one.
#[test]
fn one_that_reads_on_keeps_its_fence() {
    let stage = Stage::new();
    let (first, mut rest) = queue(&stage, [hot(&stage.client), hot(&stage.client)]);
    stage.world.run(first.release());
    let second = granted(&stage, &mut rest[0]);
    let fence = second.fencing_token();
    assert_eq!(fence, first.fencing_token() + 1);
    stage.world.run(second.downgrade()).expect("it is alone");
    let reader = stage.world.run(stage.other.rwlock("hot").read().acquire()).expect("with it");
    assert_eq!(
        (second.fencing_token(), second.epoch(), reader.epoch()),
        (fence, Some(fence), Some(fence))
    );
    stage.world.run(second.release());
    stage.world.run(reader.release());
    let writer = stage.world.run(hot(&stage.other).acquire()).expect("free");
    assert!(writer.fencing_token() > fence);
}

/// The end of a client takes the lock from whoever holds it in turn, and nobody else's place.
#[test]
fn the_end_of_a_client_leaves_nothing() {
    let stage = Stage::new();
    let locks = [0; 4].map(|_| hot(&stage.client));
    let (first, mut rest) = queue(&stage, locks);
    let mut other = waiting(&stage, hot(&stage.other));
    stage.world.run(first.release());
    let second = granted(&stage, &mut rest[0]);
    stage.world.run(stage.client.shutdown(seconds(1)));
    assert_eq!(second.lost_reason(), Some(LostReason::Shutdown));
    let next = granted(&stage, &mut other);
    assert!(next.fencing_token() > second.fencing_token());
    assert_eq!(stage.view("hot").waiter_count, 0);
}

/// Neighbours are asked for once the store's turn is theirs: readers have theirs between two writers.
#[test]
fn readers_that_wait_go_before_neighbours() {
    let stage = Stage::new();
    let read = |client: &Client| client.rwlock("hot").read().ttl(TTL);
    let before = stage.world.run(read(&stage.other).acquire()).expect("free");
    let mut first = waiting(&stage, hot(&stage.client));
    let mut reader = waiting(&stage, read(&stage.other));
    let mut second = waiting(&stage, hot(&stage.client));
    stage.world.run(before.release());
    stage.world.run(granted(&stage, &mut first).release());
    assert!(is_waiting(&stage, &mut second), "it went before the reader");
    stage.world.run(granted(&stage, &mut reader).release());
    assert!(granted(&stage, &mut second).is_held());
}
