//! Granting and expiry of exclusive locks.

use std::time::Duration;

use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{AcquireRequest, BatchMode, ReleaseResponse, RenewResponse};
use leasehold::{ErrorKind, LockMode, TokenSource};

use crate::cases;
use crate::contract::{Case, ClientId, Fixture, HEARTBEAT_INTERVAL, LOCK_DELAY, TTL};

pub(super) const CASES: &[Case] = cases![
    []:
        free_lock_is_granted,
        repeated_request_confirms_same_lease,
        request_without_wait_is_not_queued,
        different_names_are_separate_locks,
        two_clients_exclude_each_other,
        attempts_of_one_client_exclude_each_other,
        one_attempt_can_hold_two_locks,
        unsupported_mode_is_rejected,
        ping_succeeds;
    [Tokens]:
        busy_response_reports_holder;
    [Queue]:
        one_attempt_can_wait_for_two_locks;
    [Lacks(&Queue)]:
        waiter_polls_if_store_has_no_queue;
    [Clock]:
        lease_expires_after_ttl_and_lock_delay,
        repeated_request_extends_lease,
        max_ttl_is_honored;
    [Tokens, Expiry, Clock]:
        each_lock_has_its_own_ttl;
];

fn free_lock_is_granted(fixture: &mut Fixture<'_>) {
    let request = fixture.request("free");
    match fixture.acquire(&request) {
        AcquireResponse::Granted { fencing_token: token, granted_ttl } => {
            let has_tokens = fixture.capabilities().token_source != TokenSource::None;
            assert_eq!(
                token > 0,
                has_tokens,
                "the token is 0 only if the store has no fencing tokens"
            );
            assert!(granted_ttl >= TTL, "granted ttl {granted_ttl:?} is below the requested ttl");
        }
        other => panic!("expected a grant, got {other:?}"),
    }
}

fn repeated_request_confirms_same_lease(fixture: &mut Fixture<'_>) {
    let request = fixture.request("again");
    let token = fixture.grant(&request);
    assert_eq!(fixture.grant(&request), token, "a lease keeps its token");
    assert_eq!(
        fixture.grant_from(ClientId::Second, &request),
        token,
        "any client can repeat the request"
    );
}

fn busy_response_reports_holder(fixture: &mut Fixture<'_>) {
    let (holder, other) = (fixture.request("taken"), fixture.request("taken"));
    fixture.grant(&holder);
    let AcquireResponse::Busy { holder: Some(info) } =
        fixture.acquire_from(ClientId::Second, &other)
    else {
        panic!("expected a busy response with a holder");
    };
    assert_eq!(
        info.client_info.as_deref(),
        Some(&*holder.client_info),
        "the response reports the holder"
    );
    let remaining = info.expires_in.expect("the lease has an expiry");
    assert!(
        remaining <= TTL + LOCK_DELAY && remaining > Duration::from_secs(1),
        "{remaining:?} remaining of {TTL:?}"
    );
}

fn request_without_wait_is_not_queued(fixture: &mut Fixture<'_>) {
    let (holder, other) = (fixture.request("try"), fixture.request("try"));
    fixture.grant(&holder);
    assert!(matches!(fixture.acquire(&other), AcquireResponse::Busy { .. }));
    assert_eq!(fixture.inspect("try").waiter_count, 0, "the request is not queued");
    fixture.release(&holder);
    assert_eq!(fixture.holder_token("try"), None, "the request is not granted later");
}

fn different_names_are_separate_locks(fixture: &mut Fixture<'_>) {
    let (left, right) = (fixture.request("left"), fixture.request("right"));
    fixture.grant(&left);
    fixture.grant(&right);
}

fn two_clients_exclude_each_other(fixture: &mut Fixture<'_>) {
    let (holder, other) = (fixture.request("both"), fixture.request("both"));
    fixture.grant_from(ClientId::Second, &holder);
    assert!(matches!(fixture.acquire_from(ClientId::First, &other), AcquireResponse::Busy { .. }));
    fixture.release_from(ClientId::Second, &holder, None);
    fixture.grant_from(ClientId::First, &other);
}

/// A lease belongs to an attempt, not to a client, thread or connection.
fn attempts_of_one_client_exclude_each_other(fixture: &mut Fixture<'_>) {
    let (holder, other) = (fixture.request("self"), fixture.request("self"));
    fixture.grant(&holder);
    assert!(matches!(fixture.acquire(&other), AcquireResponse::Busy { .. }));
}

fn one_attempt_can_hold_two_locks(fixture: &mut Fixture<'_>) {
    let left = fixture.request("one");
    let right = AcquireRequest { name: fixture.request("two").name, ..left.clone() };
    let token = fixture.grant(&left);
    fixture.grant(&right);
    fixture.release(&right);
    assert_eq!(fixture.holder_token("one"), Some(token), "a release affects only one lock");
}

/// Without a queue, the response specifies when to poll again, and the first request to find the
/// lock free acquires it.
fn waiter_polls_if_store_has_no_queue(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("poll"), fixture.waiter("poll"));
    let newcomer = fixture.request("poll");
    fixture.grant(&holder);
    for _ in 0..10 {
        let AcquireResponse::Queued { is_head, retry_after } = fixture.acquire(&waiter) else {
            panic!("expected a waiting request");
        };
        assert!(!is_head && retry_after <= HEARTBEAT_INTERVAL, "{retry_after:?}");
        assert!(retry_after > Duration::ZERO, "a zero delay would cause busy polling");
    }
    assert_eq!(fixture.inspect("poll").waiter_count, 0);
    fixture.release(&holder);
    fixture.grant_from(ClientId::Second, &newcomer);
    assert!(matches!(fixture.acquire(&waiter), AcquireResponse::Queued { .. }));
    fixture.release_from(ClientId::Second, &newcomer, None);
    fixture.grant(&waiter);
    assert_eq!(fixture.release(&waiter), ReleaseResponse::Released);
}

fn one_attempt_can_wait_for_two_locks(fixture: &mut Fixture<'_>) {
    let (first, second) = (fixture.request("one"), fixture.request("two"));
    fixture.grant(&first);
    fixture.grant(&second);
    let left = fixture.long_waiter("one");
    let right = AcquireRequest { name: second.name.clone(), ..left.clone() };
    fixture.enqueue(&left);
    fixture.enqueue(&right);
    assert_eq!(fixture.inspect("one").waiter_count, 1, "the attempt stays in the first queue");
    assert_eq!(fixture.inspect("two").waiter_count, 1);
    fixture.release(&first);
    fixture.release(&second);
    assert!(
        fixture.inspect("one").holder.is_some_and(|holder| holder.client_info == left.client_info)
    );
    assert!(
        fixture.inspect("two").holder.is_some_and(|holder| holder.client_info == left.client_info)
    );
}

fn unsupported_mode_is_rejected(fixture: &mut Fixture<'_>) {
    let modes = fixture.capabilities().modes;
    assert!(modes.exclusive || modes.shared || modes.permits, "the store supports no lock mode");
    let all = [
        (LockMode::Exclusive, modes.exclusive),
        (LockMode::Shared, modes.shared),
        (LockMode::Permits { count: 1, capacity: 3 }, modes.permits),
    ];
    for (mode, supported) in all {
        let name = format!("{mode:?}");
        let request = AcquireRequest { mode, ..fixture.request(&name) };
        let response =
            fixture.try_acquire_many(ClientId::First, &[request], BatchMode::Independent);
        if supported {
            let granted = matches!(response.as_deref(), Ok([AcquireResponse::Granted { .. }]));
            assert!(granted, "{mode:?} is supported, but got {response:?}");
        } else {
            let error = response.expect_err("the mode is unsupported");
            assert_eq!(error.kind(), ErrorKind::Unsupported, "{error:?}");
            assert!(error.message().contains(&name), "{error} should name the lock");
            assert_eq!(fixture.inspect(&name).holder, None, "a rejected request has no effect");
        }
    }
}

fn ping_succeeds(fixture: &mut Fixture<'_>) {
    fixture.ping().expect("the store responds");
}

fn lease_expires_after_ttl_and_lock_delay(fixture: &mut Fixture<'_>) {
    let (holder, other) = (fixture.request("ends"), fixture.request("ends"));
    fixture.grant(&holder);
    fixture.advance_almost(TTL + LOCK_DELAY);
    assert!(
        matches!(fixture.acquire(&other), AcquireResponse::Busy { .. }),
        "the lock is held until the last tick"
    );
    fixture.advance_tick();
    fixture.grant(&other);
}

fn each_lock_has_its_own_ttl(fixture: &mut Fixture<'_>) {
    let requests: Vec<AcquireRequest> = (1..=20)
        .map(|minutes| AcquireRequest {
            ttl: Duration::from_mins(minutes),
            lock_delay: Duration::ZERO,
            ..fixture.request(&format!("ttl {minutes}"))
        })
        .collect();
    fixture.acquire_many(&requests, BatchMode::Independent);
    for ended in 1..=20 {
        fixture.advance(Duration::from_mins(1));
        // Use a single request, because real time also passes on a real server.
        let mut left: Vec<&str> =
            requests[ended..].iter().map(|request| request.name.as_str()).collect();
        left.sort_unstable();
        assert_eq!(fixture.list("ttl ", None, 100), left, "after {ended} min");
    }
}

fn repeated_request_extends_lease(fixture: &mut Fixture<'_>) {
    let request = fixture.request("longer");
    let token = fixture.grant(&request);
    fixture.advance(TTL);
    assert_eq!(fixture.grant(&request), token);
    fixture.advance(TTL);
    assert_eq!(fixture.holder_token("longer"), Some(token), "the ttl counts from the last request");
}

fn max_ttl_is_honored(fixture: &mut Fixture<'_>) {
    let year = leasehold::raw::limits::MAX_TTL;
    let request = AcquireRequest {
        ttl: year,
        lock_delay: leasehold::raw::limits::lock_delay(year),
        ..fixture.request("year")
    };
    let token = fixture.grant(&request);
    fixture.advance(year - Duration::from_secs(1));
    assert_eq!(fixture.holder_token("year"), Some(token));
    assert!(matches!(fixture.renew(&request), RenewResponse::Renewed { .. }));
    fixture.advance(year + year / 10);
    assert_eq!(fixture.holder_token("year"), None, "a lease with the maximum ttl expires");
}
