//! Tests that the checker detects violations that a correct library never produces.

use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold::raw::Runtime;
use leasehold::raw::memory::MemoryStore;
use leasehold::{Client, ClientOptions, MultiLease};

use super::ops::LeaseHandle;
use super::{Checker, OpRequest};
use crate::sim::MS;
use crate::sim::clock::DriftingClock;
use crate::sim::mix::{LockDef, LockType, Mode};
use crate::sim::scheduler::Scheduler;

/// Creates one node and one lock, and begins an operation at time `at`.
fn begin_op_at(at: u64) -> (Arc<Scheduler>, Arc<Checker>, Range<usize>) {
    let scheduler = Scheduler::new(1, &[DriftingClock { start: 1_000_000_000_000, ppb: 0 }]);
    let lock = LockDef { name: "lock".to_owned(), lock_type: LockType::Exclusive };
    let checker = Checker::new(Arc::clone(&scheduler), vec![lock], 1, MS, false);
    scheduler.run(at, || false);
    let (mode, ttl) = (Mode::Exclusive, 1000 * MS);
    let request =
        OpRequest { lock: 0, mode, timeout: None, queues: false, ttl, renews_forever: true };
    let ops = checker.begin_ops(scheduler.incarnation(0), &[request]);
    (scheduler, checker, ops)
}

#[test]
fn store_error_without_recent_fault_is_violation() {
    let (_, checker, ops) = begin_op_at(20_000 * MS);
    checker.on_disruption(15_000 * MS);
    checker.on_store_error(&ops);
    assert!(!checker.has_failed(), "a recent fault explains the error");
    let (_, checker, ops) = begin_op_at(20_000 * MS);
    checker.on_disruption(5_000 * MS);
    checker.on_store_error(&ops);
    assert!(checker.has_failed());
}

#[test]
fn store_error_is_allowed_if_wait_is_too_short_to_connect() {
    for (timeout, is_violation) in [(10 * MS, false), (100 * MS, true)] {
        let (_, checker, ops) = begin_op_at(20_000 * MS);
        checker.state().ops[ops.start].request.timeout = Some(timeout);
        checker.on_store_error(&ops);
        assert_eq!(checker.has_failed(), is_violation, "timeout of {timeout} ns");
    }
}

#[test]
fn unreported_loss_is_violation() {
    let (scheduler, checker, ops) = begin_op_at(0);
    let env = scheduler.env(scheduler.incarnation(0));
    let store = MemoryStore::new(Arc::default(), env.clock());
    let runtime = Arc::new(Runtime::new(env));
    let options = ClientOptions::default().runtime(runtime);
    let client =
        Client::from_queue_backend(Arc::new(store), options).expect("the options are valid");
    let granted = Arc::<OnceLock<Arc<MultiLease>>>::default();
    let slot = Arc::clone(&granted);
    let acquire = async move {
        let lock = client.lock("lock").ttl(Duration::from_millis(200)).renew(false);
        let lease = lock.acquire().await.expect("the lock is free");
        // Without an `on_lost` listener, the checker sees a watchdog that reports nothing.
        let _ = slot.set(Arc::new(MultiLease::from(lease)));
    };
    scheduler.spawn(scheduler.incarnation(0), Box::pin(acquire));
    scheduler.run(MS, || false);
    {
        let op = &mut checker.state().ops[ops.start];
        (op.held, op.lease) =
            (true, LeaseHandle::new(granted.get().expect("the lock is granted"), 0));
    }
    scheduler.run(300 * MS, || false);
    checker.check_leases(0);
    assert!(!checker.has_failed(), "the watchdog may run after the first check");
    checker.on_pause(0, 400 * MS);
    scheduler.run(400 * MS, || false);
    checker.check_leases(0);
    assert!(!checker.has_failed(), "a paused node cannot report the loss");
    scheduler.run(500 * MS, || false);
    checker.check_leases(0);
    assert!(checker.has_failed());
}
