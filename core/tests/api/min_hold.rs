//! `min_hold`, and the description of a timeout.

use std::time::Duration;

use leasehold::{ErrorKind, ReleaseStatus};

use crate::common::{Fixture, start_waiting};

const MIN_HOLD: Duration = Duration::from_secs(10);
const MARGIN: Duration = Duration::from_millis(100);

#[test]
fn an_early_release_keeps_the_lock_until_min_hold() {
    for ending in ["release", "drop", "close"] {
        for fixture in [Fixture::new(), Fixture::simulated_redis()] {
            let Fixture { runtime, client, .. } = &fixture;
            let lease = runtime.run(client.lock("x").min_hold(MIN_HOLD).acquire()).unwrap();
            runtime.advance(MIN_HOLD / 2);
            match ending {
                "release" => assert_eq!(runtime.run(lease.release()), ReleaseStatus::Released),
                "drop" => drop(lease),
                _ => {
                    runtime.run(client.close(std::time::Duration::ZERO));
                    drop(lease);
                }
            }
            runtime.advance(MIN_HOLD / 2 - MARGIN);
            assert!(fixture.holder("x").is_some(), "{ending}");
            runtime.advance(2 * MARGIN);
            assert_eq!(fixture.holder("x"), None, "{ending}");
        }
    }
}

#[test]
fn a_late_release_or_a_cancelled_min_hold_frees_the_lock() {
    let fixture = Fixture::new();
    let acquire =
        |name| fixture.runtime.run(fixture.client.lock(name).min_hold(MIN_HOLD).acquire());
    let late = acquire("late").unwrap();
    fixture.runtime.advance(MIN_HOLD);
    let cancelled = acquire("cancelled").unwrap();
    cancelled.cancel_min_hold();
    drop((late, cancelled));
    assert_eq!((fixture.holder("late"), fixture.holder("cancelled")), (None, None));
}

#[test]
fn a_multi_lock_applies_min_hold_only_once_it_is_complete() {
    let fixture = Fixture::new();
    let Fixture { runtime, client, other } = &fixture;
    let both = || client.multi_lock([client.lock("a").min_hold(MIN_HOLD), client.lock("b")]);
    let blocker = runtime.run(other.lock("b").acquire()).unwrap();
    assert_eq!(runtime.run(both().wait(MARGIN).acquire()).unwrap_err().kind(), ErrorKind::Timeout);
    assert_eq!(fixture.holder("a"), None);
    runtime.run(blocker.release());
    let statuses = runtime.run(runtime.run(both().acquire()).unwrap().release());
    assert_eq!(statuses, [ReleaseStatus::Released; 2]);
    assert!(fixture.holder("a").is_some() && fixture.holder("b").is_none());
}

#[test]
fn min_hold_needs_a_long_enough_ttl_and_a_fair_lock() {
    let Fixture { runtime, client, .. } = Fixture::new();
    let lock = client.lock("x").min_hold(MIN_HOLD);
    let error = runtime.run(lock.clone().ttl(MIN_HOLD / 2).acquire()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert_eq!(runtime.run(lock.fair(false).acquire()).unwrap_err().kind(), ErrorKind::Unsupported);
}

#[test]
fn a_timeout_names_the_wait_the_holder_and_the_waiters() {
    let fixture = Fixture::new();
    let _holder = fixture.runtime.run(fixture.other.lock("x").note("export").acquire()).unwrap();
    let _waiter = start_waiting(&fixture, fixture.other.lock("x"));
    let client = fixture.holder("x").unwrap().client_info;
    let details =
        format!("held by {} (pid {}) for \"export\"; 1 other waiter", client.host, client.pid);
    for (wait, start) in
        [(5, "timed out after 5s waiting for lock \"x\""), (0, "lock \"x\" is busy")]
    {
        let lock = fixture.client.lock("x").wait(Duration::from_secs(wait));
        let error = fixture.runtime.run(lock.acquire()).unwrap_err();
        assert_eq!(error.message(), format!("{start}, {details}"));
    }
}
