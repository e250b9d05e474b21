//! Detaching and resuming leases.

use std::time::Duration;

use leasehold::{ErrorKind, ReleaseStatus};

use crate::common::Stage;

const TTL: Duration = Duration::from_secs(10);

#[test]
fn a_resumed_lease_keeps_its_token_and_is_renewed() {
    for Stage { world, client, other } in [Stage::new(), Stage::far()] {
        let name = "a.b %c/ü";
        let lease = world.run(client.lock(name).ttl(TTL).auto_renew(false).acquire()).unwrap();
        let ticket = world.run(lease.detach()).unwrap();
        assert!(ticket.bytes().all(|byte| byte.is_ascii_graphic()), "{ticket}");
        assert_eq!((lease.is_held(), lease.lost_reason()), (false, None));
        assert_eq!(world.run(lease.release()), ReleaseStatus::AlreadyReleased);
        assert!(world.run(client.close(TTL)));
        world.advance(TTL / 2);

        let resumed = world.run(other.resume(&ticket)).unwrap();
        assert_eq!(
            (resumed.name().as_str(), resumed.fencing_token()),
            (name, lease.fencing_token())
        );
        assert_eq!(world.run(other.resume(&ticket)).unwrap_err().kind(), ErrorKind::Lost);
        world.advance(3 * TTL);
        assert!(resumed.is_held() && resumed.remaining() <= TTL);
        assert_eq!(world.run(resumed.release()), ReleaseStatus::Released);
    }
}

#[test]
fn an_unused_ticket_expires_with_the_ttl() {
    let Stage { world, client, other } = Stage::new();
    let lease = world.run(client.lock("x").ttl(TTL).acquire()).unwrap();
    let ticket = world.run(lease.detach()).unwrap();
    world.advance(TTL);
    assert!(world.run(other.lock("x").try_acquire()).unwrap().is_none());
    world.advance(TTL / 5);
    assert_eq!(world.run(other.resume(&ticket)).unwrap_err().kind(), ErrorKind::Lost);
    assert!(world.run(other.lock("x").try_acquire()).unwrap().is_some());
}

#[test]
fn an_altered_ticket_is_rejected_and_not_quoted() {
    let Stage { world, client, other } = Stage::new();
    let ticket = world.run(world.run(client.lock("x").acquire()).unwrap().detach()).unwrap();
    for index in 0..ticket.len() {
        let other_digit = if &ticket[index..=index] == "1" { "2" } else { "1" };
        let changed = [&ticket[..index], other_digit, &ticket[index + 1..]].concat();
        for altered in [&changed, &ticket[..index]] {
            let error = world.run(other.resume(altered)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{altered}");
            assert!(!error.message().contains("leasehold1"));
        }
    }
    assert!(world.run(other.resume(&ticket)).is_ok());
}

#[test]
fn a_lease_that_cannot_be_detached_stays_held() {
    let Stage { world, client, .. } = Stage::new();
    let reentrant = client.lock("reentrant").owner(client.new_owner().unwrap());
    let outer = world.run(reentrant.clone().acquire()).unwrap();
    for lock in [reentrant, client.lock("cohort").fair(false), client.lock("min").min_hold(TTL)] {
        let lease = world.run(lock.acquire()).unwrap();
        assert_eq!(world.run(lease.detach()).unwrap_err().kind(), ErrorKind::Unsupported);
        assert!(lease.is_held(), "{lease:?}");
    }
    assert!(world.run(outer.detach()).is_ok(), "the inner lease was released");
}

#[test]
fn a_cancelled_detach_releases_the_lock() {
    let stage = Stage::far();
    let lease = stage.world.run(stage.client.lock("x").acquire()).unwrap();
    assert!(stage.world.poll_once(Box::pin(lease.detach()).as_mut()).is_pending());
    assert_eq!(stage.holder("x"), None);
}
