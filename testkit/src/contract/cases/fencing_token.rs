//! A lock's fencing tokens always increase, however the previous lease ended.

use leasehold::ErrorKind;
use leasehold::raw::queue::rules::MAX_FENCING_TOKEN;
use leasehold::raw::{AcquireRequest, BatchMode};

use crate::cases;
use crate::contract::{Case, ClientId, Fixture, HANDOFF_TTL, LOCK_DELAY, TTL};

pub(super) const CASES: &[Case] = cases![
    [Tokens]:
        tokens_increase_across_releases,
        tokens_increase_across_clients,
        tokens_increase_across_hand_offs,
        tokens_increase_across_force_releases,
        tokens_increase_after_all_records_are_deleted;
    [Tokens, Durability]:
        tokens_increase_across_store_restart;
    [Tokens, ClockTokens]:
        tokens_are_not_below_wall_clock;
    [Tokens, Clock]:
        tokens_increase_across_expiries,
        tokens_increase_across_unconfirmed_hand_offs;
    [Tokens, WallClock]:
        tokens_increase_when_wall_clock_steps_back;
    [Tokens, ClockTokens, Clock]:
        token_blocks_do_not_overlap;
    [Tokens, Durability, WallClock]:
        tokens_increase_across_restart_with_wall_clock_set_back;
    [Tokens, ClockTokens, WallClock]:
        acquire_fails_when_tokens_are_exhausted;
];

/// Asserts that each fencing token is greater than the previous one.
#[derive(Default)]
struct MonotonicChecker(u64);

impl MonotonicChecker {
    fn check(&mut self, token: u64) {
        assert!(token > self.0, "token {token} after {}", self.0);
        assert!(token <= MAX_FENCING_TOKEN, "token {token} exceeds 2^53-1");
        self.0 = token;
    }

    /// Acquires the lock with a new attempt, checks its token, and releases it.
    fn check_new_lease(&mut self, fixture: &mut Fixture<'_>, name: &str) {
        let request = fixture.request(name);
        self.check(fixture.grant(&request));
        fixture.release(&request);
    }
}

fn tokens_increase_across_releases(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    for _ in 0..50 {
        tokens.check_new_lease(fixture, "released");
    }
}

fn tokens_increase_across_clients(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    for round in 0..20 {
        let client = if round % 2 == 0 { ClientId::First } else { ClientId::Second };
        let request = fixture.request("clients");
        tokens.check(fixture.grant_from(client, &request));
        fixture.release(&request);
    }
}

fn tokens_increase_across_hand_offs(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    let mut holder = fixture.long_waiter("handed");
    tokens.check(fixture.grant(&holder));
    for _ in 0..20 {
        let waiter = fixture.long_waiter("handed");
        fixture.enqueue(&waiter);
        fixture.release(&holder);
        tokens.check(fixture.grant(&waiter));
        holder = waiter;
    }
}

fn tokens_increase_across_force_releases(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    for _ in 0..20 {
        let request = fixture.request("revoked");
        tokens.check(fixture.grant(&request));
        fixture.force_release("revoked", None);
    }
}

/// A counter in the lock's own record would restart when the record is deleted.
fn tokens_increase_after_all_records_are_deleted(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    for round in 0..10 {
        tokens.check_new_lease(fixture, "dropped");
        MonotonicChecker::default().check_new_lease(fixture, &format!("other {round}"));
        if let Some(records) = fixture.harness().record_count() {
            assert_eq!(records, 0, "a released lock leaves no records");
        }
    }
}

fn tokens_increase_across_store_restart(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    for _ in 0..5 {
        tokens.check_new_lease(fixture, "restart");
        assert!(fixture.harness().reopen(), "a persistent store can be reopened");
    }
    let holder = fixture.request("restart");
    tokens.check(fixture.grant(&holder));
    fixture.harness().reopen();
    assert_eq!(fixture.holder_token("restart"), Some(tokens.0), "the lease survives the restart");
}

/// Clock-based tokens keep increasing even if the store loses all its data, so resources still
/// accept them.
fn tokens_are_not_below_wall_clock(fixture: &mut Fixture<'_>) {
    // 2026-01-01 in microseconds since the Unix epoch. No test machine's clock is earlier.
    let request = fixture.request("clock");
    assert!(fixture.grant(&request) >= 1_767_225_600_000_000);
}

fn tokens_increase_across_expiries(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    for _ in 0..10 {
        let request = fixture.request("expired");
        tokens.check(fixture.grant(&request));
        fixture.advance(TTL + LOCK_DELAY);
    }
}

fn tokens_increase_across_unconfirmed_hand_offs(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    let holder = fixture.request("lapsed");
    tokens.check(fixture.grant(&holder));
    let waiters: Vec<AcquireRequest> = (0..6).map(|_| fixture.long_waiter("lapsed")).collect();
    for waiter in &waiters {
        fixture.enqueue(waiter);
    }
    fixture.release(&holder);
    for pair in waiters.chunks(2) {
        // The first waiter of each pair lets its hand-off expire, and the second confirms.
        tokens.check(fixture.holder_token("lapsed").expect("the lock was handed off"));
        fixture.advance(HANDOFF_TTL);
        tokens.check(fixture.grant(&pair[1]));
        fixture.release(&pair[1]);
    }
}

fn tokens_increase_when_wall_clock_steps_back(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    for _ in 0..10 {
        tokens.check_new_lease(fixture, "stepped");
        fixture.harness().step_wall(-3600);
    }
    fixture.harness().step_wall(24 * 3600);
    tokens.check_new_lease(fixture, "stepped");
}

/// A lease can reserve a block of tokens for local hand-offs, which ends at the granted token. The
/// test sets the clock back, so that only `token_count` keeps the blocks from overlapping.
fn token_blocks_do_not_overlap(fixture: &mut Fixture<'_>) {
    let first = fixture.request("multi");
    let mut last = fixture.grant(&first);
    fixture.force_release("multi", None);
    fixture.harness().set_wall_us(1_000_000);
    let mut holder = fixture.long_waiter("multi");
    for (round, count) in [16, 1, 64, 2, 1, 16].into_iter().enumerate() {
        if let Some(wait) = &mut holder.wait {
            wait.token_count = count;
        }
        // Alternate between an immediate grant and a hand-off.
        let token = if round % 2 == 0 {
            fixture.grant(&holder)
        } else {
            let before = fixture.request("multi");
            last = fixture.grant(&before);
            fixture.enqueue(&holder);
            fixture.release(&before);
            fixture.grant(&holder)
        };
        assert!(
            token - last >= u64::from(count),
            "block of {count} tokens up to {token} overlaps {last}"
        );
        assert_eq!(fixture.grant(&holder), token);
        last = token;
        fixture.release(&holder);
        holder = fixture.long_waiter("multi");
    }
    let request = fixture.request("multi");
    assert!(fixture.grant(&request) > last);
}

fn tokens_increase_across_restart_with_wall_clock_set_back(fixture: &mut Fixture<'_>) {
    let mut tokens = MonotonicChecker::default();
    tokens.check_new_lease(fixture, "both");
    fixture.harness().step_wall(-365 * 24 * 3600);
    fixture.harness().reopen();
    tokens.check_new_lease(fixture, "both");
}

fn acquire_fails_when_tokens_are_exhausted(fixture: &mut Fixture<'_>) {
    fixture.harness().set_wall_us(MAX_FENCING_TOKEN);
    let last = fixture.request("largest");
    assert_eq!(fixture.grant(&last), MAX_FENCING_TOKEN);
    fixture.release(&last);
    for wall_us in [MAX_FENCING_TOKEN, MAX_FENCING_TOKEN + 1, 1 << 60] {
        fixture.harness().set_wall_us(wall_us);
        let request = fixture.request("largest");
        let error = fixture
            .try_acquire_many(ClientId::First, &[request], BatchMode::Independent)
            .expect_err("tokens are exhausted");
        assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error:?}");
        assert!(error.message().contains("2^53"), "{error}");
        assert_eq!(fixture.holder_token("largest"), None, "a failed request grants nothing");
    }
}
