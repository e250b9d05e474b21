//! Clients that resume after a pause. A follower reports their activity to the leader up to a second
//! later, and never if it fails first.

use std::time::Duration;

use leasehold::raw::Clock;
use leasehold::{Lease, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::server::ZooKeeperEnsemble;
use leasehold_testkit::{ManualClock, ManualPoller};

use crate::support::{acquire, connect, eventually};

const TTL: Duration = Duration::from_secs(60);
/// The session's timeout without the lock-delay.
const USABLE_TIMEOUT: Duration = Duration::from_secs(63);
const PAUSE: Duration = Duration::from_secs(14);
/// How often a leader with the default `tickTime` asks its followers for their active sessions.
const PING_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn renewal_counts_from_before_the_pause_until_it_is_reported(
    servers: &ZooKeeperEnsemble,
) {
    let (clock, client) = ManualClock::with_client(&servers.url());
    let lease = acquire(&client, "paused holder", TTL);
    let renew = || clock.run_frozen(&mut ManualPoller::new(lease.extend(TTL))).expect("renewed");
    clock.advance(PAUSE);
    for _ in 0..3 {
        renew();
        assert!(lease.remaining() <= USABLE_TIMEOUT - PAUSE, "{:?}", lease.remaining());
        clock.advance(PING_INTERVAL / 2);
    }
    eventually("a renewal gives the full ttl", || {
        clock.advance(PING_INTERVAL / 10);
        renew();
        lease.remaining() > TTL - PING_INTERVAL
    });
}

pub(super) fn short_renewal_after_a_pause_is_repeated_early(servers: &ZooKeeperEnsemble) {
    let (clock, client) = ManualClock::with_client(&servers.url());
    let lease = acquire(&client, "repeated", TTL);
    clock.advance(PAUSE);
    clock.run_frozen(&mut ManualPoller::new(lease.extend(TTL))).expect("renewed");
    // This grant shows that a heartbeat has been reported.
    let other = client.lock("reported").ttl(TTL);
    let _other = clock.run(&mut ManualPoller::new(other.acquire())).expect("granted");
    clock.advance(TTL / 6);
    eventually("the lease is renewed", || lease.remaining() > TTL * 3 / 4);
}

/// Checks that a lease has most of its ttl, and that the leader has had time to learn of its session.
fn assert_awaits_report(clock: &ManualClock, resume: impl FnOnce() -> Lease) {
    clock.advance(PAUSE);
    let resumed_at = clock.now();
    let lease = resume();
    assert!(clock.now().since(resumed_at) > PING_INTERVAL, "{:?}", lease.remaining());
    assert!(lease.remaining() > USABLE_TIMEOUT - PAUSE, "{:?}", lease.remaining());
}

pub(super) fn grant_after_a_pause_waits_for_a_report(servers: &ZooKeeperEnsemble) {
    let (clock, client) = ManualClock::with_client(&servers.url());
    let _on_same_session = acquire(&client, "before the pause", TTL);
    let lock = client.lock("after the pause").ttl(TTL);
    assert_awaits_report(&clock, || {
        clock.run(&mut ManualPoller::new(lock.acquire())).expect("granted")
    });
}

pub(super) fn hand_off_after_a_pause_waits_for_a_report(servers: &ZooKeeperEnsemble) {
    let (clock, client) = ManualClock::with_client(&servers.url());
    let holder = connect(&servers.url());
    let ahead = acquire(&holder, "paused waiter", TTL);
    let mut waiter = ManualPoller::new(client.lock("paused waiter").ttl(TTL).acquire());
    eventually("the waiter is queued", || {
        assert!(waiter.poll().is_pending());
        block_on(holder.inspect("paused waiter")).is_ok_and(|lock| lock.waiter_count == 1)
    });
    assert_awaits_report(&clock, || {
        assert!(waiter.poll().is_pending());
        block_on(ahead.release());
        clock.run(&mut waiter).expect("granted")
    });
}

pub(super) fn manual_extension_after_a_pause_waits_for_a_report(servers: &ZooKeeperEnsemble) {
    let (clock, client) = ManualClock::with_client(&servers.url());
    let lock = client.lock("extended").ttl(TTL).renew(false);
    let lease = lock.acquire_blocking().expect("free");
    assert_awaits_report(&clock, || {
        clock.run(&mut ManualPoller::new(lease.extend(TTL))).expect("extended");
        lease
    });
}
