//! Tests that clients agree on whether a lease has expired, although each has its own rounded `Date`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::{Client, ErrorKind};

use super::{ACTIVE, Counts, World};

const HOLDER: usize = 0;
const OBSERVER: usize = 1;

/// Runs `test` with a holder and an observer, on a store that has no faults and one clock. It starts once
/// in each twentieth of a second.
fn at_each_phase<F: Future<Output = ()> + Send + 'static>(
    observer_stall: Option<Duration>,
    test: fn(Client, Client) -> F,
) {
    for phase in 0..20 {
        let mut world = World::new(phase, Counts::default());
        world.fault_rate = u64::MAX;
        world.host_skew = Duration::ZERO;
        world.stalls[OBSERVER] = observer_stall;
        let world = Arc::new(world);
        let scheduler = &world.scheduler;
        let [holder, observer] = [HOLDER, OBSERVER].map(|node| scheduler.incarnation(node));
        let test = test(world.client(holder), world.client(observer));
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
    at_each_phase(None, |holder, observer| async move {
        // With the lock-delay, it expires in the middle of a second.
        let lease = holder.lock("a").ttl(Duration::from_secs(2)).acquire().await;
        let ticket = lease.expect("a free lock").detach().await.expect("a ticket");
        while observer.inspect("a").await.expect("a response").is_in_use() {}
        let error = holder.resume(&ticket).await.err();
        assert_eq!(error.map(|error| error.kind()), Some(ErrorKind::Lost));
    });
}

#[test]
fn a_stalled_reader_does_not_take_a_renewed_lease_for_expired() {
    at_each_phase(Some(Duration::from_millis(4500)), |holder, observer| async move {
        let lock = holder.lock("a").ttl(Duration::from_secs(1));
        let lease = lock.acquire().await.expect("a free lock");
        let seen = observer.inspect("a").await.expect("a response");
        assert!(lease.is_held());
        assert!(seen.is_in_use(), "a lock that was held throughout is shown as free");
    });
}
