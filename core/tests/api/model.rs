//! Model-based tests with random histories. They check the lock state machine against the
//! specification, and each store against the state machine. Each test prints how many histories it
//! completed.
//!
//! To run thousands of histories quickly, these tests avoid the disk and the network. SQLite's
//! files are in memory, and Redis is simulated, running the production scripts in Lua 5.1.
//! `testkit/tests/sim_redis` compares the simulated server with a real one, and the contract suite
//! runs on both.

mod injected_bugs;
mod redis;
mod redis_shortcuts;

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use leasehold::LockMode;
use leasehold::raw::{BatchMode, QueueOptions};
use leasehold_testkit::contract::{MemoryHarness, SqliteHarness};
use leasehold_testkit::model::{
    AcquireOp, ModeMix, Op, RulesSut, StoreSut, SystemUnderTest, histories, run_history,
};
use leasehold_testkit::property;

/// The number of histories per mode mix and store. `PROPTEST_CASES` overrides it.
fn case_count() -> u32 {
    leasehold_testkit::scaled(100, 20_000) as u32
}
/// The length of a history for the slower stores. Debug builds use half as many steps.
const STEPS: Range<usize> = 1..if cfg!(debug_assertions) { 50 } else { 100 };

#[test]
fn state_machine_satisfies_spec() {
    for_each_mix("state machine", 1..120, |history| {
        run_history(&mut RulesSut::default(), history).map(drop)
    });
}

#[test]
fn memory_store_matches_state_machine() {
    for_each_mix("memory", 1..100, |history| {
        let harness = MemoryHarness::new(1);
        check_same_trace(history, &mut StoreSut::new(&harness, RulesSut::default().timestamp()))
    });
}

#[test]
fn sqlite_store_matches_state_machine() {
    for_each_mix("SQLite", STEPS, |history| {
        let harness = SqliteHarness::new(1)?;
        check_same_trace(history, &mut StoreSut::new(&harness, RulesSut::default().timestamp()))
    });
}

/// Runs `check` on random histories of each mode mix, on two threads, and prints the totals.
fn for_each_mix(
    store: &str,
    steps: Range<usize>,
    check: impl Fn(&[Op]) -> Result<(), String> + Sync,
) {
    let run_mix = |mix| {
        let (history_count, step_count) = (Cell::new(0_u64), Cell::new(0_usize));
        property(case_count(), &histories(mix, steps.clone()), |history: &Vec<Op>| {
            check(history)?;
            history_count.set(history_count.get() + 1);
            step_count.set(step_count.get() + history.len());
            Ok(())
        });
        println!(
            "| {store} | {mix:?} | {} histories | {} steps |",
            history_count.get(),
            step_count.get()
        );
    };
    std::thread::scope(|scope| {
        for half in [[ModeMix::Exclusive, ModeMix::Permits], [ModeMix::ReadWrite, ModeMix::All]] {
            scope.spawn(move || half.map(run_mix));
        }
    });
}

/// An expired waiter requests the wrong capacity. The reported mode equals both a holder's mode and
/// the waiter's own queued mode. The waiter keeps its position ahead of later arrivals.
#[test]
fn expired_waiter_keeps_position_after_conflict_with_holder() {
    let millis = Duration::from_millis;
    let acquire = |attempt, count, capacity, waiter_ttl, priority| {
        let (ttl, lock_delay, mode) =
            (millis(900), millis(100), LockMode::Permits { count, capacity });
        let wait = Some(QueueOptions {
            waiter_ttl,
            handoff_ttl: millis(150),
            direct_handoff: false,
            heartbeat_interval: millis(100),
            max_queue: 10_000,
            priority,
            token_count: 1,
            backlog: 0,
        });
        Op::Acquire(
            vec![AcquireOp { name: 1, attempt, mode, ttl, lock_delay, wait }],
            BatchMode::Independent,
        )
    };
    let history = [
        acquire(5, 1, 4, millis(250), 1),
        acquire(4, 4, 4, millis(60_000), 1),
        acquire(0, 1, 4, millis(250), 0),
        acquire(2, 2, 4, millis(1000), 0),
        Op::Advance(millis(300)),
        acquire(0, 1, 5, millis(1000), 0),
        acquire(0, 1, 4, millis(1000), 0),
    ];
    run_history(&mut RulesSut::default(), &history).expect("history satisfies the spec");
}

/// Runs `history` on `store` and on the state machine, and checks that the traces are equal.
fn check_same_trace(history: &[Op], store: &mut dyn SystemUnderTest) -> Result<(), String> {
    let expected = run_history(&mut RulesSut::default(), history)?;
    let actual = run_history(store, history)?;
    for (index, (actual, expected)) in actual.iter().zip(&expected).enumerate() {
        if actual != expected {
            return Err(format!("step {index}: store: {actual:?}\n  state machine: {expected:?}"));
        }
    }
    Ok(())
}

/// An expired waiter that returns may keep its position ahead of a later arrival. If one operation
/// grants both, their tokens show the order.
#[test]
fn spec_resolves_uncertain_order_from_tokens() {
    let acquire = |attempt, count, waiter_ttl: Option<u64>| {
        let wait = waiter_ttl.map(|waiter_ttl| QueueOptions {
            waiter_ttl: Duration::from_millis(waiter_ttl),
            handoff_ttl: Duration::from_millis(150),
            direct_handoff: false,
            heartbeat_interval: Duration::from_millis(100),
            max_queue: 9,
            priority: i32::from(attempt == 3),
            token_count: 1,
            backlog: 0,
        });
        let (ttl, lock_delay) = (Duration::from_millis(500), Duration::from_millis(100));
        let mode = LockMode::Permits { count, capacity: 4 };
        Op::Acquire(
            vec![AcquireOp { name: 0, attempt, mode, ttl, lock_delay, wait }],
            BatchMode::Independent,
        )
    };
    let history = [
        acquire(4, 4, None),
        acquire(3, 1, Some(1000)),
        acquire(0, 1, Some(250)),
        Op::Advance(Duration::from_millis(250)),
        acquire(1, 1, Some(250)),
        acquire(0, 1, Some(250)),
        Op::ForceRelease { name: 0, check_token: false },
    ];
    run_history(&mut RulesSut::default(), &history).expect("history satisfies the spec");

    // Here the returning waiter's own request triggers the grants.
    let history = [
        acquire(4, 4, None),
        acquire(2, 3, Some(250)),
        Op::Advance(Duration::from_millis(250)),
        acquire(0, 1, Some(1000)),
        acquire(2, 3, Some(1000)),
        Op::Advance(Duration::from_millis(350)),
        acquire(2, 3, None),
    ];
    run_history(&mut RulesSut::default(), &history).expect("history satisfies the spec");
}
