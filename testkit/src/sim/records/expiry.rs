//! Tests that clients agree on whether a lease has expired, although each has its own rounded `Date`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join;
use leasehold::raw::sys::lock;
use leasehold::{Client, ErrorKind};

use super::{ACTIVE, Counts, World};

const HOLDER: usize = 0;
const OBSERVER: usize = 1;
const TTL: Duration = Duration::from_secs(15);

impl World {
    async fn sleep(&self, seconds: u64) {
        let env = self.scheduler.env(self.scheduler.incarnation(HOLDER));
        env.sleep_until(env.now() + Duration::from_secs(seconds)).await;
    }

    /// Sends the observer's requests to a host whose clock is ahead.
    fn advance_observers_host(&self, seconds: u64) {
        lock(&self.clock_errors)[OBSERVER] = Duration::from_secs(seconds);
    }
}

/// Runs `test` with a holder and an observer, on a store that has no faults and one clock. It starts once
/// in each twentieth of a second.
fn at_each_phase<F: Future<Output = ()> + Send + 'static>(
    configure: fn(&mut World),
    test: impl Fn(Arc<World>, Client, Client) -> F,
) {
    for phase in 0..20 {
        let mut world = World::new(phase, Counts::default());
        world.fault_rate = u64::MAX;
        world.host_skew = Duration::ZERO;
        configure(&mut world);
        let world = Arc::new(world);
        let scheduler = &world.scheduler;
        let [holder, observer] = [HOLDER, OBSERVER].map(|node| scheduler.incarnation(node));
        let test = test(Arc::clone(&world), world.client(holder), world.client(observer));
        let env = scheduler.env(holder);
        let is_done = Arc::new(AtomicBool::new(false));
        let done = Arc::clone(&is_done);
        let task = async move {
            env.sleep_until(env.now() + Duration::from_millis(50 * phase)).await;
            test.await;
            done.store(true, Ordering::Relaxed);
        };
        scheduler.spawn(holder, Box::pin(task));
        scheduler.run(ACTIVE, || is_done.load(Ordering::Relaxed));
        scheduler.shut_down();
        assert!(is_done.load(Ordering::Relaxed), "the test did not finish at phase {phase}");
    }
}

#[test]
fn a_ticket_that_was_seen_to_expire_cannot_be_resumed() {
    at_each_phase(
        |_| {},
        |_, holder, observer| async move {
            // With the lock-delay, it expires in the middle of a second.
            let lease = holder.lock("a").ttl(Duration::from_secs(2)).acquire().await;
            let ticket = lease.expect("a free lock").detach().await.expect("a ticket");
            while observer.inspect("a").await.expect("a response").is_in_use() {}
            let error = holder.resume(&ticket).await.err();
            assert_eq!(error.map(|error| error.kind()), Some(ErrorKind::Lost));
        },
    );
}

async fn assert_held_lock_is_seen(_: Arc<World>, holder: Client, observer: Client) {
    let lock = holder.lock("a").ttl(Duration::from_secs(1));
    let lease = lock.acquire().await.expect("a free lock");
    let seen = observer.inspect("a").await.expect("a response");
    assert!(lease.is_held());
    assert!(seen.is_in_use(), "a lock that was held throughout is shown as free");
}

#[test]
fn a_stalled_reader_does_not_take_a_renewed_lease_for_expired() {
    let stall = |world: &mut World| world.stalls[OBSERVER] = Some(Duration::from_millis(4500));
    at_each_phase(stall, assert_held_lock_is_seen);
}

#[test]
fn a_read_that_stalls_in_the_store_does_not_take_a_renewed_lease_for_expired() {
    let stall = |world: &mut World| world.store_stalls[OBSERVER] = Duration::from_millis(4500);
    at_each_phase(stall, assert_held_lock_is_seen);
}

#[test]
fn a_waiter_that_moves_to_a_fast_host_does_not_take_a_renewed_lease() {
    let test = async |world: Arc<World>, holder: Client, observer: Client| {
        let permit = |client: &Client| client.semaphore("a", 3).permits(2).ttl(TTL);
        let lease = permit(&holder).await.expect("free permits");
        let jump = async {
            world.sleep(2).await;
            world.advance_observers_host(3600);
        };
        let (result, ()) = join(permit(&observer).wait(4 * TTL).acquire(), jump).await;
        assert_eq!(result.err().map(|error| error.kind()), Some(ErrorKind::Timeout));
        assert!(lease.is_held());
    };
    at_each_phase(|_| {}, test);
}

#[test]
fn a_waiter_on_a_fast_host_outwaits_the_last_renewal() {
    let test = async |world: Arc<World>, holder: Client, observer: Client| {
        world.advance_observers_host(10);
        let lease = holder.lock("a").ttl(TTL).renew(false).await.expect("a free lock");
        let renew_once = async {
            world.sleep(3).await;
            lease.extend(TTL).await.expect("still held");
        };
        let (next, ()) = join(observer.lock("a").wait(TTL + TTL / 2).acquire(), renew_once).await;
        assert!(next.is_ok() && !lease.is_held());
    };
    at_each_phase(|_| {}, test);
}

/// The record's own times then come from different hosts.
#[test]
fn a_waiter_sees_renewals_between_writes_through_the_fast_host() {
    const NEIGHBOUR: usize = 2;
    let test = async |world: Arc<World>, holder: Client, observer: Client| {
        let permit = |client: &Client| client.semaphore("a", 2).permits(1).ttl(TTL);
        let lease = permit(&holder).renew(false).await.expect("a free permit");
        let neighbour = world.client(world.scheduler.incarnation(NEIGHBOUR));
        let other = permit(&neighbour).renew(false).await.expect("a free permit");
        let renew_both = async {
            world.sleep(1).await;
            lock(&world.clock_errors)[NEIGHBOUR] = Duration::from_secs(60);
            world.advance_observers_host(60);
            for _ in 0..6 {
                world.sleep(5).await;
                lease.extend(TTL).await.expect("still held");
                other.extend(TTL).await.expect("still held");
            }
        };
        let (result, ()) = join(permit(&observer).wait(2 * TTL).acquire(), renew_both).await;
        assert!(result.is_err());
    };
    at_each_phase(|_| {}, test);
}

#[test]
fn repeated_tries_on_a_fast_host_do_not_take_a_renewed_lease() {
    let test = async |world: Arc<World>, holder: Client, observer: Client| {
        let _lease = holder.lock("a").ttl(TTL).await.expect("a free lock");
        for _ in 0..10 {
            assert!(observer.lock("a").try_acquire().await.expect("a response").is_err());
            world.advance_observers_host(30);
            world.sleep(4).await;
        }
    };
    at_each_phase(|_| {}, test);
}

/// The observer finds a renewal that it has not seen before, but that was long ago.
#[test]
fn a_later_call_replaces_a_dead_holder_at_once() {
    for wait in [Duration::ZERO, Duration::from_secs(1)] {
        let test = move |world: Arc<World>, holder: Client, observer: Client| async move {
            let lease = holder.lock("a").ttl(TTL).renew(false).await.expect("a free lock");
            assert!(observer.lock("a").wait(wait).await.is_err());
            world.sleep(3).await;
            lease.extend(TTL).await.expect("still held");
            world.sleep(20).await;
            assert!(observer.lock("a").wait(wait).await.is_ok());
        };
        at_each_phase(|_| {}, test);
    }
}
