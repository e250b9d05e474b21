//! `min_hold`, and the description of a timeout.

use std::time::Duration;

use leasehold::{ErrorKind, ReleaseStatus};

use crate::common::{Stage, waiting};

const MIN_HOLD: Duration = Duration::from_secs(10);
const MARGIN: Duration = Duration::from_millis(100);

#[test]
fn an_early_release_keeps_the_lock_until_min_hold() {
    for ending in ["release", "drop", "close"] {
        for stage in [Stage::new(), Stage::far()] {
            let Stage { world, client, .. } = &stage;
            let lease = world.run(client.lock("x").min_hold(MIN_HOLD).acquire()).unwrap();
            world.advance(MIN_HOLD / 2);
            match ending {
                "release" => assert_eq!(world.run(lease.release()), ReleaseStatus::Released),
                "drop" => drop(lease),
                _ => assert!(world.run(client.close(MIN_HOLD))),
            }
            world.advance(MIN_HOLD / 2 - MARGIN);
            assert!(stage.holder("x").is_some(), "{ending}");
            world.advance(2 * MARGIN);
            assert_eq!(stage.holder("x"), None, "{ending}");
        }
    }
}

#[test]
fn a_late_release_or_a_cancelled_min_hold_frees_the_lock() {
    let stage = Stage::new();
    let acquire = |name| stage.world.run(stage.client.lock(name).min_hold(MIN_HOLD).acquire());
    let late = acquire("late").unwrap();
    stage.world.advance(MIN_HOLD);
    let cancelled = acquire("cancelled").unwrap();
    cancelled.cancel_min_hold();
    drop((late, cancelled));
    assert_eq!((stage.holder("late"), stage.holder("cancelled")), (None, None));
}

#[test]
fn a_multi_lock_applies_min_hold_only_once_it_is_complete() {
    let stage = Stage::new();
    let Stage { world, client, other } = &stage;
    let both = || client.multi_lock([client.lock("a").min_hold(MIN_HOLD), client.lock("b")]);
    let blocker = world.run(other.lock("b").acquire()).unwrap();
    assert_eq!(world.run(both().wait(MARGIN).acquire()).unwrap_err().kind(), ErrorKind::Timeout);
    assert_eq!(stage.holder("a"), None);
    world.run(blocker.release());
    let statuses = world.run(world.run(both().acquire()).unwrap().release());
    assert_eq!(statuses, [ReleaseStatus::Released; 2]);
    assert!(stage.holder("a").is_some() && stage.holder("b").is_none());
}

#[test]
fn min_hold_needs_a_long_enough_ttl_and_a_fair_lock() {
    let Stage { world, client, .. } = Stage::new();
    let lock = client.lock("x").min_hold(MIN_HOLD);
    let error = world.run(lock.clone().ttl(MIN_HOLD / 2).acquire()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert_eq!(world.run(lock.fair(false).acquire()).unwrap_err().kind(), ErrorKind::Unsupported);
}

#[test]
fn a_timeout_names_the_wait_the_holder_and_the_waiters() {
    let stage = Stage::new();
    let _holder = stage.world.run(stage.other.lock("x").note("export").acquire()).unwrap();
    let _waiter = waiting(&stage, stage.other.lock("x"));
    let client = stage.holder("x").unwrap().client_info;
    let details =
        format!("held by {} (pid {}) for \"export\"; 1 other waiter", client.host, client.pid);
    for (wait, start) in
        [(5, "timed out after 5s waiting for lock \"x\""), (0, "lock \"x\" is busy")]
    {
        let lock = stage.client.lock("x").wait(Duration::from_secs(wait));
        let error = stage.world.run(lock.acquire()).unwrap_err();
        assert_eq!(error.message(), format!("{start}, {details}"));
    }
}
