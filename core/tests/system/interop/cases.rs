//! Tests with one leasehold client and one peer. Each returns a summary for the report.

use std::time::Duration;

use leasehold::{Lease, ReleaseStatus, block_on};
use leasehold_testkit::interop::{
    AcquireArgs, AcquireOutcome, Layout, Library, Peer, ReleaseOutcome,
};
use leasehold_testkit::oracle::boot_nanos;
use leasehold_testkit::server::Reply;

use super::fixture::{
    CLOCK_TOLERANCE, InteropFixture, LONG_TTL, MAX_DETECTION_DELAY, Mode, NAME, SHORT_TTL, between,
};

pub(super) struct Case {
    pub(super) name: &'static str,
    /// The column title in the report.
    pub(super) title: &'static str,
    pub(super) applies: fn(&Library, Mode) -> bool,
    pub(super) body: fn(&InteropFixture<'_>) -> String,
}

macro_rules! case {
    ($body:ident, $title:literal, $applies:ident) => {
        Case { name: stringify!($body), title: $title, applies: $applies, body: $body }
    };
}

pub(super) const CASES: [Case; 9] = [
    case!(leasehold_waits_for_peer, "peer holds, leasehold waits", uses_dialect),
    case!(peer_waits_for_leasehold, "leasehold holds, peer waits", uses_dialect),
    case!(leasehold_acquires_after_peer_crash, "peer is killed", uses_dialect),
    case!(peer_acquires_after_leasehold_crash, "leasehold is killed", uses_dialect),
    case!(expired_peer_cannot_release, "peer's lock expires", uses_dialect),
    case!(paused_peer_loses_lock, "peer is paused", supports_renewal),
    case!(paused_leasehold_loses_lock, "leasehold is paused", uses_dialect),
    case!(leasehold_waits_for_lock_without_ttl, "peer's lock has no ttl", supports_no_ttl),
    case!(different_layouts_exclude_each_other, "different layouts", layouts_differ),
];

fn uses_dialect(_: &Library, mode: Mode) -> bool {
    mode != Mode::Plain
}

fn supports_renewal(library: &Library, mode: Mode) -> bool {
    mode == Mode::Dialect && library.supports_renewal
}

fn supports_no_ttl(library: &Library, mode: Mode) -> bool {
    mode == Mode::Dialect && library.supports_no_ttl
}

fn layouts_differ(library: &Library, mode: Mode) -> bool {
    library.layout == Layout::Hash && mode == Mode::Plain
}

fn leasehold_waits_for_peer(fixture: &InteropFixture<'_>) -> String {
    check_wait_for_peer(fixture, AcquireArgs::new(NAME, LONG_TTL))
}

/// A waiter that slept for the key's remaining ttl would either never wake or busy-poll here.
fn leasehold_waits_for_lock_without_ttl(fixture: &InteropFixture<'_>) -> String {
    check_wait_for_peer(fixture, AcquireArgs::new(NAME, Duration::ZERO))
}

fn check_wait_for_peer(fixture: &InteropFixture<'_>, args: AcquireArgs<'_>) -> String {
    let script_calls = || fixture.server.commandstats().get("evalsha").map_or(0, |stat| stat.0);
    let mut peer = fixture.start_peer_holder(args);
    let peer_token = fixture.holder_token();
    assert!(fixture.try_acquire().is_none());
    let calls_before = script_calls();
    let (lease, delay) = std::thread::scope(|scope| {
        let waiter = fixture.spawn_waiter(scope);
        assert_eq!(fixture.holder_token(), peer_token, "the waiter modified the peer's key");
        fixture.assert_new_key_exists(false);
        let released_at = boot_nanos();
        fixture.release_peer(&mut peer);
        let (lease, granted_at) = waiter.join().expect("join the waiter");
        fixture.assert_new_key_exists(true);
        (lease, between(released_at, granted_at))
    });
    let requests = script_calls() - calls_before;
    assert!(requests < 200, "the waiter busy-polled, with {requests} requests");
    assert!(delay <= MAX_DETECTION_DELAY, "granted {delay:.1?} after the release");
    assert!(lease.is_held() && lease.fencing_token().unwrap() > 0);
    assert_ne!(fixture.holder_token(), peer_token);
    let args = AcquireArgs::new(NAME, LONG_TTL);
    assert_eq!(peer.acquire(args), AcquireOutcome::Busy);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    fixture.assert_new_key_exists(false);
    assert_eq!(peer.acquire(args), AcquireOutcome::Held, "the release did not free the lock");
    format!("after {:.2} s", delay.as_secs_f64())
}

fn peer_waits_for_leasehold(fixture: &InteropFixture<'_>) -> String {
    let lease = fixture.try_acquire().expect("the lock is free");
    let leasehold_token = fixture.holder_token();
    let mut peer = fixture.start_peer();
    assert_eq!(peer.acquire(AcquireArgs::new(NAME, SHORT_TTL)), AcquireOutcome::Busy);
    // With a long ttl, a peer that does not poll wakes only if leasehold notifies it.
    fixture.make_peer_wait(&mut peer, LONG_TTL);
    assert_eq!(fixture.holder_token(), leasehold_token);
    let released_at = boot_nanos();
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    assert_eq!(peer.finish_acquire(), AcquireOutcome::Held);
    let delay = between(released_at, boot_nanos());
    assert!(delay <= fixture.max_peer_delay_after_release(), "acquired after {delay:.1?}");
    fixture.assert_new_key_exists(false);
    assert!(fixture.holder_token() != leasehold_token && fixture.try_acquire().is_none());
    fixture.release_peer(&mut peer);
    assert!(fixture.try_acquire().is_some());
    format!("after {:.2} s", delay.as_secs_f64())
}

fn leasehold_acquires_after_peer_crash(fixture: &InteropFixture<'_>) -> String {
    let requested_at = boot_nanos();
    let mut peer = fixture.start_peer_holder(AcquireArgs::new(NAME, SHORT_TTL));
    let held_at = boot_nanos();
    std::thread::scope(|scope| {
        let waiter = fixture.spawn_waiter(scope);
        peer.kill();
        let (lease, granted_at) = waiter.join().expect("join the waiter");
        assert!(lease.is_held());
        check_granted_at_expiry(between(requested_at, granted_at), between(held_at, granted_at))
    })
}

/// Asserts that leasehold was granted the lock soon after the peer's ttl expired, and not before.
/// The ttl started between the peer's request and its response.
fn check_granted_at_expiry(since_request: Duration, since_response: Duration) -> String {
    assert!(
        since_request + CLOCK_TOLERANCE >= SHORT_TTL,
        "granted after {since_request:.1?}, before the peer's lock expired"
    );
    assert!(
        since_response <= SHORT_TTL + MAX_DETECTION_DELAY,
        "granted only after {since_response:.1?}"
    );
    format!("{:.2} s after expiry", since_response.saturating_sub(SHORT_TTL).as_secs_f64())
}

fn peer_acquires_after_leasehold_crash(fixture: &InteropFixture<'_>) -> String {
    let mut peer = fixture.start_peer();
    let (mut holder, granted_at) = fixture.start_leasehold_holder(SHORT_TTL);
    assert_eq!(peer.acquire(AcquireArgs::new(NAME, SHORT_TTL)), AcquireOutcome::Busy);
    fixture.make_peer_wait(&mut peer, SHORT_TTL);
    holder.kill();
    let killed_at = boot_nanos();
    let remaining = fixture.server.admin(&["PTTL", &fixture.key]).integer();
    let remaining = Duration::from_millis(u64::try_from(remaining).expect("the key has a ttl"));
    assert_eq!(peer.finish_acquire(), AcquireOutcome::Held);
    let delay = between(killed_at, boot_nanos());
    assert!(between(granted_at, boot_nanos()) + CLOCK_TOLERANCE >= SHORT_TTL);
    assert!(delay + CLOCK_TOLERANCE >= remaining);
    assert!(
        delay <= remaining + fixture.max_peer_delay_after_expiry(),
        "acquired after {delay:.1?}, but the remaining ttl was {remaining:.1?}"
    );
    format!("{:.2} s after expiry", delay.saturating_sub(remaining).as_secs_f64())
}

fn expired_peer_cannot_release(fixture: &InteropFixture<'_>) -> String {
    let requested_at = boot_nanos();
    let mut peer = fixture.start_peer_holder(AcquireArgs::new(NAME, SHORT_TTL));
    let held_at = boot_nanos();
    std::thread::scope(|scope| {
        let (lease, granted_at) = fixture.spawn_waiter(scope).join().expect("join the waiter");
        check_stale_peer_has_no_effect(fixture, &mut peer, &lease);
        check_granted_at_expiry(between(requested_at, granted_at), between(held_at, granted_at))
    })
}

fn paused_peer_loses_lock(fixture: &InteropFixture<'_>) -> String {
    let mut peer = fixture.start_peer_holder(AcquireArgs::new(NAME, SHORT_TTL).renewed());
    std::thread::scope(|scope| {
        let waiter = fixture.spawn_waiter(scope);
        let paused_at = boot_nanos();
        peer.pause();
        let (lease, granted_at) = waiter.join().expect("join the waiter");
        let delay = between(paused_at, granted_at);
        assert!(delay <= SHORT_TTL + MAX_DETECTION_DELAY, "granted only after {delay:.1?}");
        peer.resume();
        check_stale_peer_has_no_effect(fixture, &mut peer, &lease);
        format!("after {:.2} s, with a ttl of {SHORT_TTL:?}", delay.as_secs_f64())
    })
}

/// Asserts that a peer that has lost the lock can neither extend nor release `lease`.
fn check_stale_peer_has_no_effect(fixture: &InteropFixture<'_>, peer: &mut Peer, lease: &Lease) {
    let leasehold_token = fixture.holder_token();
    if fixture.library.supports_extend {
        assert_eq!(peer.extend(LONG_TTL * 2), ReleaseOutcome::NotHeld);
    }
    let outcome = peer.release();
    assert!(fixture.is_loss(&outcome), "{outcome:?}");
    assert_eq!(fixture.holder_token(), leasehold_token);
    assert!(lease.is_held());
    let remaining = fixture.server.admin(&["PTTL", &fixture.key]).integer();
    assert!(remaining > 0 && remaining <= 2 * LONG_TTL.as_millis() as i64, "{remaining}");
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
}

fn paused_leasehold_loses_lock(fixture: &InteropFixture<'_>) -> String {
    let mut peer = fixture.start_peer();
    let (mut holder, granted_at) = fixture.start_leasehold_holder(SHORT_TTL);
    fixture.make_peer_wait(&mut peer, SHORT_TTL);
    holder.pause();
    let paused_at = boot_nanos();
    assert_eq!(peer.finish_acquire(), AcquireOutcome::Held);
    let (delay, acquired_at) = (between(paused_at, boot_nanos()), boot_nanos());
    assert!(between(granted_at, acquired_at) + CLOCK_TOLERANCE >= SHORT_TTL);
    // The second ttl allows for the lock-delay.
    assert!(
        delay <= SHORT_TTL * 2 + fixture.max_peer_delay_after_expiry(),
        "acquired only after {delay:.1?}"
    );
    // Extend the peer's lock, so that it does not expire during the checks below.
    let long_ttl = LONG_TTL.as_millis().to_string();
    assert_eq!(fixture.server.admin(&["PEXPIRE", &fixture.key, &long_ttl]), Reply::Integer(1));
    let peer_token = fixture.holder_token();
    holder.resume();
    holder.send_line("held");
    let held = holder.wait_for("held ");
    assert!(held.starts_with("false"), "the resumed holder considers its lease valid: {held}");
    holder.send_line("release");
    let status = holder.wait_for("released ");
    assert_eq!(fixture.holder_token(), peer_token, "a stale release ({status}) freed the lock");
    fixture.release_peer(&mut peer);
    format!("after {:.2} s, with a ttl of {SHORT_TTL:?}", delay.as_secs_f64())
}

/// leasehold treats a key of another data type as a busy lock, rather than as free or as an error.
fn different_layouts_exclude_each_other(fixture: &InteropFixture<'_>) -> String {
    let delay = wait_for_other_layout(fixture).as_secs_f64();
    let lease = fixture.try_acquire().expect("the lock is free");
    let mut peer = fixture.start_peer();
    let outcome = peer.acquire(AcquireArgs::new(NAME, SHORT_TTL));
    let rejected = matches!(&outcome, AcquireOutcome::Failed(error) if error.contains("WRONGTYPE"));
    assert!(rejected && lease.is_held(), "{outcome:?}");
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    format!("leasehold acquires after {delay:.2} s; the peer fails with WRONGTYPE")
}

/// Returns the time from the peer's release to leasehold's grant.
fn wait_for_other_layout(fixture: &InteropFixture<'_>) -> Duration {
    let mut peer = fixture.start_peer_holder(AcquireArgs::new(NAME, LONG_TTL));
    let peer_token = fixture.holder_token();
    assert!(fixture.try_acquire().is_none());
    std::thread::scope(|scope| {
        let waiter = fixture.spawn_waiter(scope);
        assert_eq!(fixture.holder_token(), peer_token, "the waiter modified the peer's key");
        let released_at = boot_nanos();
        fixture.release_peer(&mut peer);
        let (lease, granted_at) = waiter.join().expect("join the waiter");
        let delay = between(released_at, granted_at);
        assert!(delay <= MAX_DETECTION_DELAY, "granted {delay:.1?} after the release");
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        delay
    })
}
