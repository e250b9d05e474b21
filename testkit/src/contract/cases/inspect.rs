//! Inspecting and listing locks.

use std::time::Duration;

use leasehold::raw::AcquireRequest;
use leasehold::raw::MAX_LISTED;

use crate::cases;
use crate::contract::{Case, Fixture, LOCK_DELAY, TTL, WAITER_TTL};

pub(super) const CASES: &[Case] = cases![
    [Queue]:
        free_lock_has_no_holder_or_waiters,
        inspect_shows_holder,
        inspect_shows_waiters_in_order,
        inspect_truncates_waiters_but_counts_all,
        list_omits_released_locks,
        list_is_sorted_and_filtered_by_prefix,
        list_is_paginated;
    [Queue, Clock]:
        inspect_omits_expired_holders_and_waiters,
        remaining_ttl_decreases_over_time;
];

fn free_lock_has_no_holder_or_waiters(fixture: &mut Fixture<'_>) {
    let info = fixture.inspect("empty");
    assert_eq!((info.holder, info.waiter_count, info.waiters.len()), (None, 0, 0));
}

fn inspect_shows_holder(fixture: &mut Fixture<'_>) {
    let request = fixture.request("shown");
    let token = fixture.grant(&request);
    let holder = fixture.inspect("shown").holder.expect("held");
    assert_eq!(
        (holder.fencing_token.unwrap_or(0), &holder.client_info),
        (token, &request.client_info)
    );
    assert!(!holder.provisional);
    assert!(
        holder.remaining_ttl <= TTL && holder.remaining_ttl > TTL / 2,
        "remaining ttl {:?}",
        holder.remaining_ttl
    );
    assert!(
        holder.store_ttl <= TTL + LOCK_DELAY && holder.store_ttl >= holder.remaining_ttl,
        "{holder:?}"
    );
}

fn inspect_shows_waiters_in_order(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("queue");
    fixture.grant(&holder);
    let waiters: Vec<AcquireRequest> = (0..5).map(|_| fixture.waiter("queue")).collect();
    for waiter in &waiters {
        fixture.enqueue(waiter);
    }
    let info = fixture.inspect("queue");
    assert_eq!(info.waiter_count, 5);
    for (listed, waiter) in info.waiters.iter().zip(&waiters) {
        assert_eq!(listed.client_info, waiter.client_info);
        assert!(listed.waiter_ttl <= WAITER_TTL, "{listed:?}");
    }
}

fn inspect_truncates_waiters_but_counts_all(fixture: &mut Fixture<'_>) {
    let holder = fixture.request("many");
    fixture.grant(&holder);
    for _ in 0..MAX_LISTED + 20 {
        let waiter = fixture.long_waiter("many");
        fixture.enqueue(&waiter);
    }
    let info = fixture.inspect("many");
    assert_eq!((info.waiters.len(), info.waiter_count), (MAX_LISTED, MAX_LISTED as u64 + 20));
}

fn list_omits_released_locks(fixture: &mut Fixture<'_>) {
    assert!(fixture.list("", None, 100).is_empty());
    let (held, released) = (fixture.request("held"), fixture.request("released"));
    fixture.grant(&held);
    fixture.grant(&released);
    fixture.release(&released);
    assert_eq!(fixture.list("", None, 100), ["held"]);
}

fn list_is_sorted_and_filtered_by_prefix(fixture: &mut Fixture<'_>) {
    for name in ["b", "a/2", "a", "a/", "ab", "a/1", "a/10", "A/1", "a%", "a_"] {
        let request = fixture.request(name);
        fixture.grant(&request);
    }
    let bytewise = ["A/1", "a", "a%", "a/", "a/1", "a/10", "a/2", "a_", "ab", "b"];
    assert_eq!(fixture.list("", None, 100), bytewise);
    // This name resembles a store's key syntax, and must not match the prefix `a/`.
    let request = fixture.request("x}:s:a/3");
    fixture.grant(&request);
    assert_eq!(fixture.list("a/", None, 100), ["a/", "a/1", "a/10", "a/2"]);
    assert_eq!(fixture.list("a/1", None, 100), ["a/1", "a/10"]);
    assert_eq!(fixture.list("a%", None, 100), ["a%"], "the prefix is literal, not a pattern");
    assert_eq!(fixture.list("a_", None, 100), ["a_"]);
    assert!(fixture.list("c", None, 100).is_empty());
    assert!(fixture.list("a/1/", None, 100).is_empty());
}

fn list_is_paginated(fixture: &mut Fixture<'_>) {
    let names: Vec<String> = (0..25).map(|index| format!("page {index:02}")).collect();
    for name in &names {
        let request = fixture.request(name);
        fixture.grant(&request);
    }
    let outside = fixture.request("q");
    fixture.grant(&outside);
    let (mut seen, mut after): (Vec<String>, Option<String>) = (Vec::new(), None);
    loop {
        let page = fixture.list("page ", after.as_deref(), 10);
        assert!(page.len() <= 10, "a page does not exceed the limit");
        let Some(last) = page.last() else { break };
        after = Some(last.clone());
        seen.extend(page);
    }
    assert_eq!(seen, names, "each name is listed once, in order");
    assert!(fixture.list("page ", None, 0).is_empty());
}

fn inspect_omits_expired_holders_and_waiters(fixture: &mut Fixture<'_>) {
    let (holder, waiter) = (fixture.request("past"), fixture.waiter("past"));
    fixture.grant(&holder);
    fixture.enqueue(&waiter);
    fixture.advance(WAITER_TTL);
    assert_eq!(fixture.inspect("past").waiter_count, 0);
    assert_eq!(fixture.list("", None, 10), ["past"]);
    fixture.advance(TTL + LOCK_DELAY);
    let info = fixture.inspect("past");
    assert_eq!((info.holder, info.waiter_count), (None, 0));
    assert!(fixture.list("", None, 10).is_empty());
}

fn remaining_ttl_decreases_over_time(fixture: &mut Fixture<'_>) {
    let request = fixture.request("clock");
    fixture.grant(&request);
    fixture.advance(Duration::from_secs(7));
    let holder = fixture.inspect("clock").holder.expect("held");
    fixture.assert_within_tick(holder.remaining_ttl, TTL - Duration::from_secs(7), "remaining ttl");
    fixture.assert_within_tick(
        holder.store_ttl,
        TTL + LOCK_DELAY - Duration::from_secs(7),
        "store ttl",
    );
}
