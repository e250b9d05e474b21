//! Adaptive ttl in virtual time: the estimate is applied to leases and follows changes in hold
//! time.

use std::time::Duration;

use crate::common::{Fixture, millis, seconds};
use leasehold::ErrorKind;
use leasehold::recipes::AdaptiveTtl;

/// Holds the lock for `duration`, and returns the lease's remaining time at the start.
fn hold(fixture: &Fixture, adaptive: &AdaptiveTtl, duration: Duration) -> Duration {
    let env = fixture.runtime.env();
    let result = fixture.runtime.run(adaptive.run(fixture.client.lock("report"), async |lease| {
        let remaining = lease.remaining();
        env.sleep_until(env.now() + duration).await;
        remaining
    }));
    result.expect("lease is not lost")
}

#[test]
fn ttl_follows_hold_times() {
    let (fixture, adaptive) = (Fixture::new(), AdaptiveTtl::new());
    let remaining = hold(&fixture, &adaptive, millis(20));
    assert!(remaining > seconds(29), "expected the default ttl: {remaining:?}");
    for _ in 0..10 {
        hold(&fixture, &adaptive, millis(20));
    }
    let remaining = hold(&fixture, &adaptive, millis(20));
    assert!(remaining > millis(900) && remaining <= seconds(1), "{remaining:?}");
    // A hold that is longer than its ttl is renewed, and raises the estimate.
    for _ in 0..50 {
        hold(&fixture, &adaptive, seconds(4));
    }
    let remaining = hold(&fixture, &adaptive, seconds(4));
    assert!(remaining > millis(5900) && remaining <= millis(6000), "{remaining:?}");
    println!("{}", adaptive.estimate());
}

#[test]
fn timeouts_increase_estimated_wait() {
    let (fixture, adaptive) = (Fixture::new(), AdaptiveTtl::new());
    for _ in 0..10 {
        hold(&fixture, &adaptive, millis(20));
    }
    assert_eq!(adaptive.estimate().wait, AdaptiveTtl::MIN_TTL);
    let _other = fixture.runtime.run(fixture.other.lock("report").acquire()).expect("lock is free");
    for _ in 0..5 {
        let run = adaptive.run(fixture.client.lock("report"), async |_| ());
        let error = fixture.runtime.run(run).expect_err("lock is held");
        assert_eq!(error.kind(), ErrorKind::Timeout);
    }
    let estimate = adaptive.estimate();
    assert!(estimate.wait > AdaptiveTtl::MIN_TTL * 2, "{estimate}");
    assert_eq!(estimate.samples, 10, "a timeout adds no hold sample");
}
