//! Histories that favour the shortcuts of the Redis scripts, and planted bugs which show that they reach them.

use leasehold::raw::BatchMode;
use leasehold_testkit::contract::SimRedisHarness;
use leasehold_testkit::model::{ModeMix, Op, RulesSut, SystemUnderTest, histories};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngSeed, TestRunner};

use super::redis::{CLOCK_OFFSETS, check_history};
use super::{STEPS, for_each_mix};

/// Each is a text that only one Lua file has, and its replacement.
const BUGS: &[(&str, &str)] = &[
    // acquire_free.lua
    ("key, state, holders, queue, tombstones) == 0", "key, state, holders, queue) == 0"),
    // renew_thin.lua
    ("math.max(duration, call('PTTL', key) + 1)", "duration"),
    // release_thin.lua
    ("holder == attempt and thin_state", "thin_state"),
    // join_exclusive.lua
    ("not head or tonumber(head_score) > 0", "true"),
    (" or call('ZSCORE', tombstones, attempt)", ""),
    // hand_off_exclusive.lua
    ("int(lock_now + duration), waiter", "int(lock_now + duration - 1), waiter"),
    ("int(READER_SCORE / 2), '+inf') > 0", "0, 0) < 0"),
    // holders.lua and expiring_set.lua, with the server's clock in place of their own
    ("lock.retained_until - state_ttl", "math.min(now, lock.retained_until - state_ttl)"),
    ("> set_time(key)", "> now"),
];

#[test]
fn shortcuts_match_state_machine() {
    for_each_mix("Redis shortcuts", STEPS, |history| check(&SimRedisHarness::new(1), history));
}

#[test]
fn planted_bugs_are_detected() {
    for &(correct, faulty) in BUGS {
        let detects = |seed: &u64| {
            let config = Config { rng_seed: RngSeed::Fixed(*seed), ..Config::default() };
            let mix = [ModeMix::Exclusive, ModeMix::ReadWrite][*seed as usize % 2];
            let tree = histories(mix, STEPS).new_tree(&mut TestRunner::new(config));
            let harness = SimRedisHarness::new(1);
            harness.plant_bug(correct, faulty);
            check(&harness, &tree.expect("generate a history").current()).is_err()
        };
        let seed = (0..400).find(detects);
        let seed = seed.unwrap_or_else(|| panic!("no history detects a bug in `{correct}`"));
        println!("`{correct}`: detected by seed {seed}");
    }
}

/// Few random renewals and releases are a holder's, and few waiters accept a direct hand-off. Here, most are.
fn check(harness: &SimRedisHarness, history: &[Op]) -> Result<(), String> {
    let mut rules = RulesSut::default();
    let mut history = history.to_vec();
    for (index, op) in history.iter_mut().enumerate() {
        let mut holder_of = |name| rules.snapshot(name).holders.pop().filter(|_| index % 3 > 0);
        match op {
            Op::Acquire(requests, BatchMode::Independent) => {
                let waits = requests.iter_mut().filter_map(|request| request.wait.as_mut());
                waits.for_each(|wait| wait.direct_handoff = true);
            }
            Op::Release { name, attempt, .. } => {
                *attempt = holder_of(*name).map_or(*attempt, |holder| holder.attempt);
            }
            Op::Renew { name, attempt, mode, .. } => {
                if let Some(holder) = holder_of(*name) {
                    *attempt = holder.attempt;
                    *mode = holder.mode;
                }
            }
            _ => {}
        }
        rules.apply(op, None);
    }
    check_history(harness, &history, CLOCK_OFFSETS)
}
