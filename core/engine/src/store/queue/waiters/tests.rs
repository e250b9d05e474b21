//! When a notification is a grant, and when the waiter must repeat its request.

use futures_util::FutureExt;

use super::*;
use crate::runtime::default_env;
use crate::store::LockMode;
use crate::store::memory::MemoryStore;

const TTL: Duration = Duration::from_secs(10);
const WAITER: AttemptId = AttemptId::from_bytes([2; 16]);
const NOTICE: HandOffNotice =
    HandOffNotice { attempt_id: WAITER, fencing_token: 7, provisional: false, not_before: None };

fn registry() -> Arc<WaiterRegistry> {
    let env = default_env().unwrap();
    Arc::new(WaiterRegistry::new(Arc::new(MemoryStore::new(Arc::default(), env.clock())), &env))
}

fn before_sending(registry: &WaiterRegistry) -> Sent {
    registry.before_sending(&Wait::until(BootTime::NEVER))
}

fn register(registry: &Arc<WaiterRegistry>, sent: Sent) -> WaiterGuard<'_> {
    let request = AcquireRequest {
        name: Name::new("lock").unwrap(),
        mode: LockMode::Exclusive,
        attempt_id: WAITER,
        ttl: TTL,
        lock_delay: TTL / 10,
        auto_renew: true,
        wait: None,
        owner: None,
        client_info: Arc::default(),
    };
    registry.register(&request, &Wait::until(BootTime::NEVER), sent, Some(registry.env.now() + TTL))
}

/// Returns the outcome of a waiter that was seen in the queue `age` ago, and when that was.
fn outcome_after(
    age: Duration,
    events: impl FnOnce(&WaiterRegistry),
) -> (Option<WaitOutcome>, BootTime) {
    let registry = registry();
    let sent = registry.env.now().before(age);
    let waiter = register(&registry, Sent { at: sent, ..before_sending(&registry) });
    events(&registry);
    (waiter.outcome().now_or_never().flatten(), sent)
}

#[test]
fn a_direct_grant_counts_from_the_last_request_that_found_the_waiter_queued() {
    let (outcome, sent) = outcome_after(TTL / 100, |registry| registry.on_grant(NOTICE));
    let Some(WaitOutcome::Granted(grant)) = outcome else { panic!("the notice was not a grant") };
    assert_eq!((grant.fencing_token, grant.valid_until), (Some(7), lease_deadline(sent, TTL)));
}

#[test]
fn a_provisional_or_old_grant_is_confirmed() {
    let provisional = HandOffNotice { provisional: true, ..NOTICE };
    for (age, notice) in [(Duration::ZERO, provisional), (TTL / 9, NOTICE)] {
        assert!(matches!(
            outcome_after(age, |it| it.on_grant(notice)).0,
            Some(WaitOutcome::Repeat)
        ));
    }
}

/// The server hands the lock off and crashes, and its replica still has the waiter in the queue.
#[test]
fn a_notice_after_a_failover_is_confirmed() {
    let (outcome, _) = outcome_after(Duration::ZERO, |registry| {
        registry.on_failover();
        registry.on_grant(NOTICE);
    });
    assert!(matches!(outcome, Some(WaitOutcome::Repeat)));
}

#[test]
fn a_notice_for_another_attempt_is_ignored() {
    let other = HandOffNotice { attempt_id: AttemptId::from_bytes([3; 16]), ..NOTICE };
    assert!(outcome_after(Duration::ZERO, |registry| registry.on_grant(other)).0.is_none());
}

#[test]
fn a_notice_can_overtake_the_response() {
    let registry = registry();
    let sent = before_sending(&registry);
    registry.on_grant(NOTICE);
    let outcome = register(&registry, sent).outcome().now_or_never();
    assert!(matches!(outcome, Some(Some(WaitOutcome::Granted(_)))));
}

#[test]
fn a_notice_is_confirmed_after_a_failover_that_precedes_the_response() {
    let registry = registry();
    let sent = before_sending(&registry);
    registry.on_grant(NOTICE);
    registry.on_failover();
    let outcome = register(&registry, sent).outcome().now_or_never();
    assert!(matches!(outcome, Some(Some(WaitOutcome::Repeat))));
}

#[test]
fn the_notices_of_departed_waiters_do_not_accumulate() {
    let registry = registry();
    for _ in 0..3 * MAX_UNCLAIMED {
        registry.on_grant(HandOffNotice { attempt_id: registry.env.attempt_id(), ..NOTICE });
    }
    assert!(lock(&registry.state).unclaimed.len() <= MAX_UNCLAIMED);
}
