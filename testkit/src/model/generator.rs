//! Generates and shrinks random histories. Few locks and attempts are used, so that operations
//! collide. Durations are chosen to hit expiry times exactly.
//!
//! Each history is generated from one seed. Composing proptest strategies would cost more than
//! running the history, because they keep a generator for every branch not taken.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use leasehold::LockMode;
use leasehold::raw::{BatchMode, QueueOptions};
use proptest::prelude::Rng as _;
use proptest::strategy::{NewTree, Strategy, ValueTree};
use proptest::test_runner::TestRunner;

use super::op::{ATTEMPT_COUNT, AcquireOp, LOCK_COUNT, ModeMix, Op};
use crate::SeededRandom;

/// Returns a strategy for histories whose length is in the range `steps`.
#[must_use]
pub fn histories(mix: ModeMix, steps: Range<usize>) -> HistoryStrategy {
    HistoryStrategy { mix, steps }
}

/// A proptest strategy for random histories.
#[derive(Clone, Debug)]
pub struct HistoryStrategy {
    mix: ModeMix,
    steps: Range<usize>,
}

impl Strategy for HistoryStrategy {
    type Tree = Shrinker;
    type Value = Vec<Op>;

    fn new_tree(&self, runner: &mut TestRunner) -> NewTree<Self> {
        let generator =
            Generator { mix: self.mix, random: SeededRandom::new(runner.rng().next_u64()) };
        let count = self.steps.start + generator.below(self.steps.len());
        Ok(Shrinker::new((0..count).map(|_| generator.op()).collect()))
    }
}

/// Shrinks a history by removing chunks of operations: halves, then quarters, and so on. It repeats
/// the pass over single operations until none can be removed.
pub struct Shrinker {
    ops: Vec<Op>,
    /// The chunk most recently removed from `position`.
    removed: Vec<Op>,
    position: usize,
    chunk_len: usize,
    made_progress: bool,
}

impl fmt::Debug for Shrinker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a history of {} steps", self.ops.len())
    }
}

impl Shrinker {
    fn new(ops: Vec<Op>) -> Self {
        let chunk_len = (ops.len() / 2).max(1);
        Self { ops, removed: Vec::new(), position: 0, chunk_len, made_progress: false }
    }

    fn remove_chunk(&mut self) -> bool {
        while self.position >= self.ops.len() {
            if self.ops.is_empty() || (self.chunk_len == 1 && !self.made_progress) {
                return false;
            }
            (self.position, self.chunk_len, self.made_progress) =
                (0, (self.chunk_len / 2).max(1), false);
        }
        let end = (self.position + self.chunk_len).min(self.ops.len());
        self.removed = self.ops.drain(self.position..end).collect();
        true
    }
}

impl ValueTree for Shrinker {
    type Value = Vec<Op>;

    fn current(&self) -> Vec<Op> {
        self.ops.clone()
    }

    fn simplify(&mut self) -> bool {
        self.made_progress |= !std::mem::take(&mut self.removed).is_empty();
        self.remove_chunk()
    }

    fn complicate(&mut self) -> bool {
        let removed = std::mem::take(&mut self.removed);
        let count = removed.len();
        self.ops.splice(self.position..self.position, removed);
        self.position += count;
        self.remove_chunk()
    }
}

struct Generator {
    mix: ModeMix,
    random: SeededRandom,
}

impl Generator {
    fn below(&self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn choose<T: Copy, const N: usize>(&self, choices: [T; N]) -> T {
        choices[self.below(N)]
    }

    fn percent(&self, chance: usize) -> bool {
        self.below(100) < chance
    }

    fn name(&self) -> usize {
        self.below(LOCK_COUNT)
    }

    fn attempt(&self) -> usize {
        self.below(ATTEMPT_COUNT)
    }

    fn op(&self) -> Op {
        match self.below(37) {
            0..10 => Op::Acquire(vec![self.acquire_op(true, 80)], BatchMode::Independent),
            10..12 => Op::Acquire(self.requests(0..4, 80), BatchMode::Independent),
            12..14 => Op::Acquire(self.requests(1..3, 0), BatchMode::Atomic),
            14..18 => {
                let attempt = self.attempt();
                let ttl = self.ttl();
                Op::Renew { name: self.name(), attempt, mode: mode_for(self.mix, attempt, 50), ttl }
            }
            18..23 => {
                let tombstone_ttl =
                    self.percent(40).then(|| millis(self.choose([100, 1000, 10_000])));
                Op::Release { name: self.name(), attempt: self.attempt(), tombstone_ttl }
            }
            23 => Op::ForceRelease { name: self.name(), check_token: self.percent(50) },
            24 => Op::StepWallClock(self.below(10_000) as i64 - 5000),
            25 if matches!(self.mix, ModeMix::Permits | ModeMix::All) => self.resize(),
            26 => Op::Acquire(vec![self.acquire_op(true, 0)], BatchMode::Convert),
            27..31 => {
                let first = self.attempt();
                let attempts =
                    (first..ATTEMPT_COUNT).filter(|it| *it == first || self.percent(50)).collect();
                let waiter_ttl = millis(self.choose([250, 1000, 60_000]));
                Op::Heartbeat { name: self.name(), attempts, waiter_ttl }
            }
            _ => Op::Advance(self.duration()),
        }
    }

    /// Usually starts from 4, the capacity that most requests use. The new capacity can be greater,
    /// smaller, or smaller than some requests' permit counts.
    fn resize(&self) -> Op {
        let capacities = [4, 4, 4, 2, 3, 6];
        let from = self.choose(capacities);
        let to = loop {
            let to = self.choose(capacities);
            if to != from {
                break to;
            }
        };
        Op::Resize { name: self.name(), from, to, latest_version: self.percent(90) }
    }

    fn requests(&self, count: Range<usize>, wait_percent: usize) -> Vec<AcquireOp> {
        (0..count.start + self.below(count.len()))
            .map(|_| self.acquire_op(false, wait_percent))
            .collect()
    }

    /// Generates one request. `may_change_mode` must be false in a batch, because the snapshot
    /// after the batch could not distinguish two mode changes by one attempt.
    fn acquire_op(&self, may_change_mode: bool, wait_percent: usize) -> AcquireOp {
        let attempt = self.attempt();
        let roll = if may_change_mode { self.below(100) } else { 50 };
        // An attempt's priority and token count are fixed. Only writers reserve token blocks.
        let priority = [0, 0, 0, 0, 1, 1, -1][attempt];
        let mode = mode_for(self.mix, attempt, roll);
        let token_count =
            if mode == LockMode::Exclusive { [1, 16, 1, 1024, 1, 16, 2][attempt] } else { 1 };
        let wait = self.percent(wait_percent).then(|| QueueOptions {
            waiter_ttl: millis(self.choose([250, 1000, 60_000])),
            handoff_ttl: millis(150),
            direct_handoff: attempt.is_multiple_of(3),
            heartbeat_interval: millis(100),
            max_queue: self
                .choose([0, 2, 2, 10_000, 10_000, 10_000, 10_000, 10_000, 10_000, 10_000]),
            priority,
            token_count,
            backlog: 0,
        });
        AcquireOp {
            name: self.name(),
            attempt,
            mode,
            ttl: self.ttl(),
            lock_delay: millis(100),
            wait,
        }
    }

    fn ttl(&self) -> Duration {
        millis(self.choose([200, 500, 900]))
    }

    /// Usually returns a sum of the ttls above, so that something expires exactly now or one
    /// nanosecond earlier.
    fn duration(&self) -> Duration {
        match self.below(9) {
            0 => Duration::from_nanos(1),
            1 | 2 => Duration::from_nanos(self.random.below(1_200_000_000)),
            _ => millis(self.choose([100, 150, 250, 300, 600, 1000, 60_000])),
        }
    }
}

/// Returns the mode that `attempt` requests. `roll` is in `0..100`, and low values select a mode or
/// capacity other than the attempt's usual one.
fn mode_for(mix: ModeMix, attempt: usize, roll: usize) -> LockMode {
    let flip = roll < 10;
    let reads = (attempt < 4) != flip;
    let permits = LockMode::Permits {
        count: [1, 1, 2, 3, 4, 1, 2][attempt],
        capacity: if roll < 4 { 5 } else { 4 },
    };
    match mix {
        ModeMix::Exclusive => LockMode::Exclusive,
        ModeMix::ReadWrite if reads => LockMode::Shared,
        ModeMix::ReadWrite => LockMode::Exclusive,
        ModeMix::Permits => permits,
        ModeMix::All => match attempt % 3 {
            0 => LockMode::Exclusive,
            1 => LockMode::Shared,
            _ => permits,
        },
    }
}

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The failure needs two operations that are far apart.
    #[test]
    fn shrinks_to_the_operations_that_cause_failure() {
        let generator = Generator { mix: ModeMix::All, random: SeededRandom::new(7) };
        let ops: Vec<Op> = (0..90).map(|_| generator.op()).collect();
        let required = [ops[11].clone(), ops[70].clone()];
        let fails = |ops: &[Op]| required.iter().all(|op| ops.contains(op));
        let mut tree = Shrinker::new(ops);
        let mut has_candidate = tree.simplify();
        while has_candidate {
            has_candidate =
                if fails(&tree.current()) { tree.simplify() } else { tree.complicate() };
        }
        assert_eq!(tree.current(), required);
    }
}
