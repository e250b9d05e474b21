//! The queue cases, grouped by topic.

mod batch;
mod cancel;
mod fencing_token;
mod force_release;
mod grant;
mod inspect;
mod kv;
mod name;
mod no_leak;
mod notify;
mod permits;
mod queue;
mod renew;
mod resize;
mod scale;
mod shared;
mod wait_graph;

use leasehold::LockMode;
use leasehold::raw::AcquireRequest;

use super::Case;

/// Cases that need a queue, tombstones, fencing tokens, holder information or lock listing.
const NOT_BASIC: [&str; 27] = [
    "attempt_with_expired_hand_off_cannot_reacquire",
    "busy_response_reports_holder",
    "cancelled_waiter_is_never_granted",
    "cancelling_holder_frees_lock",
    "cancelling_holder_hands_off",
    "delayed_request_of_cancelled_attempt_is_rejected",
    "drained_queue_leaves_no_records",
    "each_lock_has_its_own_ttl",
    "expired_attempt_cannot_reacquire",
    "expired_tombstones_are_removed",
    "force_release_advances_fencing_token",
    "force_release_ends_lease_and_reports_holder",
    "force_release_hands_off",
    "force_release_with_matching_token_succeeds",
    "force_release_with_wrong_token_does_nothing",
    "independent_batch_responds_per_request",
    "one_attempt_can_wait_for_two_locks",
    "release_after_expiry_hands_off",
    "release_by_expired_holder_does_not_affect_successor",
    "release_by_unknown_attempt_does_nothing",
    "renewal_reports_revocation",
    "revocation_is_reported_after_successor_releases",
    "revocation_of_long_lease_outlasts_later_waiters",
    "revoked_attempt_cannot_reacquire",
    "tombstone_expires",
    "tombstone_is_never_shortened",
    "tombstone_outlasts_other_leases",
];

/// Returns the cases for a store that keeps only the holder's attempt id, such as Redis without
/// scripts.
#[must_use]
pub fn basic_cases() -> Vec<&'static Case> {
    let lists = [
        grant::CASES,
        cancel::CASES,
        renew::CASES,
        force_release::CASES,
        batch::CASES,
        no_leak::CASES,
        shared::CASES,
        shared::convert::CASES,
        shared::fairness::CASES,
        permits::CASES,
        resize::CASES,
        wait_graph::CASES,
        kv::CASES,
    ];
    lists.into_iter().flatten().filter(|case| !NOT_BASIC.contains(&case.name)).collect()
}

/// Returns all queue cases, in a fixed order.
#[must_use]
pub fn all_cases() -> Vec<&'static Case> {
    let lists = [
        grant::CASES,
        queue::CASES,
        cancel::CASES,
        renew::CASES,
        fencing_token::CASES,
        force_release::CASES,
        inspect::CASES,
        name::CASES,
        batch::CASES,
        notify::CASES,
        no_leak::CASES,
        scale::CASES,
        shared::CASES,
        shared::convert::CASES,
        shared::fairness::CASES,
        permits::CASES,
        resize::CASES,
        wait_graph::CASES,
        kv::CASES,
    ];
    lists.into_iter().flatten().collect()
}

/// Turns `request` into a request for `count` permits of a semaphore with `capacity`.
fn with_permits(count: u32, capacity: u32, request: AcquireRequest) -> AcquireRequest {
    AcquireRequest { mode: LockMode::Permits { count, capacity }, ..request }
}
