//! Checks that the specification detects bugs.

use std::time::Duration;

use leasehold::LockMode;
use leasehold::raw::queue::AcquireResponse;
use leasehold::raw::{BatchMode, ReleaseResponse, RenewResponse, ResizeResponse, Timestamp};
use leasehold_testkit::model::{
    LockSnapshot, ModeMix, Op, Outcome, RulesSut, SystemUnderTest, histories, run_history,
};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// Most of these bugs exist or existed in other lock libraries.
#[test]
fn spec_detects_injected_bugs() {
    for bug in ALL_BUGS {
        let detected = (0..4000).find(|seed| is_detected(*bug, *seed));
        let seed =
            detected.unwrap_or_else(|| panic!("{bug:?} was not detected in 4,000 histories"));
        println!("{bug:?}: detected by seed {seed}");
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    /// An expired holder's release frees its successor's lock (ShedLock before 2025).
    ReleaseWithoutOwnerCheck,
    /// A release that finds an expired lease does not hand the lock off.
    LostWakeUp,
    /// A renewal restores an expired lease (RedLock.net).
    RenewExpired,
    /// A retried acquire gets a new fencing token (RedissonFencedLock).
    NewTokenOnRetry,
    /// A cancelled attempt can still be granted.
    NoTombstone,
    /// A new request overtakes the waiters.
    Barge,
    /// One reader's renewal extends all readers' leases (Redisson's read lock).
    RenewAll,
    /// Readers join while a writer waits (Redisson's read lock, minio).
    WriterStarvation,
    /// A request for few permits overtakes a waiter that needs more.
    SmallRequestFirst,
    /// One reader's release ends all readers' leases.
    ReleaseAll,
    /// A resize overwrites a concurrent one (Redisson's `trySetPermits`).
    UnversionedResize,
    /// Reducing the capacity revokes permits that are held.
    ResizeRevokesPermits,
}

const ALL_BUGS: &[Bug] = &[
    Bug::ReleaseWithoutOwnerCheck,
    Bug::LostWakeUp,
    Bug::RenewExpired,
    Bug::NewTokenOnRetry,
    Bug::NoTombstone,
    Bug::Barge,
    Bug::RenewAll,
    Bug::WriterStarvation,
    Bug::SmallRequestFirst,
    Bug::ReleaseAll,
    Bug::UnversionedResize,
    Bug::ResizeRevokesPermits,
];

fn mix(bug: Bug) -> ModeMix {
    match bug {
        Bug::RenewAll | Bug::WriterStarvation | Bug::ReleaseAll => ModeMix::ReadWrite,
        Bug::SmallRequestFirst | Bug::UnversionedResize | Bug::ResizeRevokesPermits => {
            ModeMix::Permits
        }
        _ => ModeMix::Exclusive,
    }
}

fn is_detected(bug: Bug, seed: u64) -> bool {
    let config =
        Config { rng_seed: RngSeed::Fixed(seed), failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new(config);
    let ops =
        histories(mix(bug), 20..60).new_tree(&mut runner).expect("generate a history").current();
    run_history(&mut BuggySut { rules: RulesSut::default(), bug, resize_versions: [0; 2] }, &ops)
        .is_err()
}

/// Injects a bug by altering the requests to the state machine and its responses.
struct BuggySut {
    rules: RulesSut,
    bug: Bug,
    /// The latest resize version of each lock.
    resize_versions: [u64; 2],
}

impl SystemUnderTest for BuggySut {
    fn apply(&mut self, op: &Op, expected: Option<u64>) -> Outcome {
        let op = match (self.bug, op) {
            (Bug::ReleaseWithoutOwnerCheck, Op::Release { name, tombstone_ttl, .. }) => {
                match self.rules.snapshot(*name).holders.first() {
                    Some(holder) => Op::Release {
                        name: *name,
                        attempt: holder.attempt,
                        tombstone_ttl: *tombstone_ttl,
                    },
                    None => op.clone(),
                }
            }
            (Bug::NoTombstone, Op::Release { name, attempt, .. }) => {
                Op::Release { name: *name, attempt: *attempt, tombstone_ttl: None }
            }
            (
                Bug::Barge | Bug::WriterStarvation | Bug::SmallRequestFirst,
                Op::Acquire(requests, BatchMode::Independent),
            ) => {
                // Dequeue the waiters first, so that the new request overtakes them.
                for request in requests {
                    let snapshot = self.rules.snapshot(request.name);
                    let can_barge = match self.bug {
                        Bug::WriterStarvation => request.mode == LockMode::Shared,
                        Bug::SmallRequestFirst => true,
                        _ => snapshot.holders.is_empty(),
                    };
                    if can_barge {
                        for (attempt, _) in snapshot.queue {
                            let leave =
                                Op::Release { name: request.name, attempt, tombstone_ttl: None };
                            self.rules.apply(&leave, None);
                        }
                    }
                }
                op.clone()
            }
            (Bug::RenewAll, Op::Renew { name, mode, ttl, .. }) => {
                for holder in self.rules.snapshot(*name).holders {
                    let (name, attempt, mode, ttl) = (*name, holder.attempt, *mode, *ttl);
                    self.rules.apply(&Op::Renew { name, attempt, mode, ttl }, None);
                }
                op.clone()
            }
            (Bug::ReleaseAll, Op::Release { name, attempt, tombstone_ttl }) => {
                let holders = self.rules.snapshot(*name).holders;
                if holders.iter().any(|holder| holder.attempt == *attempt) {
                    for holder in holders {
                        let (name, attempt) = (*name, holder.attempt);
                        self.rules.apply(&Op::Release { name, attempt, tombstone_ttl: None }, None);
                    }
                }
                Op::Release { name: *name, attempt: *attempt, tombstone_ttl: *tombstone_ttl }
            }
            (Bug::LostWakeUp, Op::Release { name, .. })
                if self.rules.snapshot(*name).holders.is_empty() =>
            {
                return Outcome::Release(ReleaseResponse::NotHeld);
            }
            _ => op.clone(),
        };
        let expected = match (self.bug, &op) {
            (Bug::UnversionedResize, Op::Resize { name, .. }) => Some(self.resize_versions[*name]),
            _ => expected,
        };
        let outcome = self.rules.apply(&op, expected);
        if let (Op::Resize { name, from, to, .. }, Outcome::Resize(response)) = (&op, &outcome)
            && let ResizeResponse::Changed { version } = response
        {
            self.resize_versions[*name] = *version;
            let holder = self.rules.snapshot(*name).holders.first().map(|holder| holder.attempt);
            if let (Bug::ResizeRevokesPermits, true, Some(attempt)) = (self.bug, to < from, holder)
            {
                self.rules.apply(&Op::Release { name: *name, attempt, tombstone_ttl: None }, None);
            }
        }
        match (self.bug, outcome) {
            (Bug::RenewExpired, Outcome::Renew(RenewResponse::Lost(_))) => {
                Outcome::Renew(RenewResponse::Renewed { granted_ttl: Duration::from_secs(9) })
            }
            (Bug::NewTokenOnRetry, Outcome::Acquire(mut responses)) => {
                for response in &mut responses {
                    if let AcquireResponse::Granted { fencing_token: token, .. } = response {
                        *token += 1;
                    }
                }
                Outcome::Acquire(responses)
            }
            (_, outcome) => outcome,
        }
    }

    fn snapshot(&mut self, name: usize) -> LockSnapshot {
        self.rules.snapshot(name)
    }

    fn timestamp(&self) -> Timestamp {
        self.rules.timestamp()
    }
}
