//! Detaching and resuming leases.

use std::time::Duration;

use leasehold::{ErrorKind, ReleaseStatus};

use crate::common::Fixture;

const TTL: Duration = Duration::from_secs(10);

#[test]
fn a_resumed_lease_keeps_its_token_and_is_renewed() {
    for Fixture { runtime, client, other } in [Fixture::new(), Fixture::simulated_redis()] {
        let name = "a.b %c/ü";
        let lease = runtime.run(client.lock(name).ttl(TTL).renew(false).acquire()).unwrap();
        let ticket = runtime.run(lease.detach()).unwrap();
        assert!(ticket.bytes().all(|byte| byte.is_ascii_graphic()), "{ticket}");
        assert_eq!((lease.is_held(), lease.lost_reason()), (false, None));
        assert_eq!(runtime.run(lease.release()), ReleaseStatus::AlreadyReleased);
        assert!(runtime.run(client.close(TTL)));
        runtime.advance(TTL / 2);

        let resumed = runtime.run(other.resume(&ticket)).unwrap();
        assert_eq!(
            (resumed.name().as_str(), resumed.fencing_token().unwrap()),
            (name, lease.fencing_token().unwrap())
        );
        assert_eq!(runtime.run(other.resume(&ticket)).unwrap_err().kind(), ErrorKind::Lost);
        runtime.advance(3 * TTL);
        assert!(resumed.is_held() && resumed.remaining() <= TTL);
        assert_eq!(runtime.run(resumed.release()), ReleaseStatus::Released);
    }
}

#[test]
fn an_unused_ticket_expires_with_the_ttl() {
    let Fixture { runtime, client, other } = Fixture::new();
    let lease = runtime.run(client.lock("x").ttl(TTL).acquire()).unwrap();
    let ticket = runtime.run(lease.detach()).unwrap();
    runtime.advance(TTL);
    assert!(runtime.run(other.lock("x").try_acquire()).unwrap().is_err());
    runtime.advance(TTL / 5);
    assert_eq!(runtime.run(other.resume(&ticket)).unwrap_err().kind(), ErrorKind::Lost);
    assert!(runtime.run(other.lock("x").try_acquire()).unwrap().is_ok());
}

#[test]
fn an_altered_ticket_is_rejected_and_not_quoted() {
    let Fixture { runtime, client, other } = Fixture::new();
    let ticket = runtime.run(runtime.run(client.lock("x").acquire()).unwrap().detach()).unwrap();
    for index in 0..ticket.len() {
        let other_digit = if &ticket[index..=index] == "1" { "2" } else { "1" };
        let changed = [&ticket[..index], other_digit, &ticket[index + 1..]].concat();
        for altered in [&changed, &ticket[..index]] {
            let error = runtime.run(other.resume(altered)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{altered}");
            assert!(!error.message().contains("leasehold1"));
        }
    }
    assert!(runtime.run(other.resume(&ticket)).is_ok());
}

#[test]
fn a_lease_that_cannot_be_detached_stays_held() {
    let Fixture { runtime, client, .. } = Fixture::new();
    let reentrant = client.lock("reentrant").owner(client.new_owner().unwrap());
    let outer = runtime.run(reentrant.clone().acquire()).unwrap();
    for lock in [reentrant, client.lock("cohort").fair(false), client.lock("min").min_hold(TTL)] {
        let lease = runtime.run(lock.acquire()).unwrap();
        assert_eq!(runtime.run(lease.detach()).unwrap_err().kind(), ErrorKind::Unsupported);
        assert!(lease.is_held(), "{lease:?}");
    }
    assert!(runtime.run(outer.detach()).is_ok(), "the inner lease was released");
}

#[test]
fn a_cancelled_detach_releases_the_lock() {
    let fixture = Fixture::simulated_redis();
    let lease = fixture.runtime.run(fixture.client.lock("x").acquire()).unwrap();
    assert!(fixture.runtime.poll_once(Box::pin(lease.detach()).as_mut()).is_pending());
    assert_eq!(fixture.holder("x"), None);
}
