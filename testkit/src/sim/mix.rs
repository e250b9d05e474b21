//! The locks and features that one schedule uses. Half of the schedules use only exclusive locks,
//! because fewer kinds of operation explore more interleavings of each.

use leasehold::LockMode;

use crate::SeededRandom;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LockType {
    Exclusive,
    ReadWrite,
    /// A semaphore with this capacity.
    Semaphore(u32),
}

/// The mode in which a lock is requested or held.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    Exclusive,
    Shared,
    Permits(u32),
}

#[derive(Clone, Debug)]
pub(crate) struct LockDef {
    pub(crate) name: String,
    pub(crate) lock_type: LockType,
}

#[derive(Clone, Debug)]
pub(crate) struct WorkloadMix {
    pub(crate) locks: Vec<LockDef>,
    pub(crate) multi_locks: bool,
    /// Whether workers have owners and acquire locks reentrantly.
    pub(crate) reentrancy: bool,
    /// Whether workers upgrade and downgrade their leases.
    pub(crate) conversions: bool,
    /// Whether workers also use a lock with `fair = false`.
    pub(crate) cohorts: bool,
}

impl WorkloadMix {
    pub(crate) fn new(random: &SeededRandom) -> Self {
        let mixed = random.one_in(2);
        let count = if mixed { 2 + random.index(2) } else { 1 + random.index(3) };
        let lock = |number| {
            let (prefix, lock_type) = match if mixed { random.below(5) } else { 0 } {
                0 => ("lock", LockType::Exclusive),
                1 | 2 => ("rwlock", LockType::ReadWrite),
                _ => ("permits", LockType::Semaphore(2 + random.below(4) as u32)),
            };
            LockDef { name: format!("{prefix}-{number}"), lock_type }
        };
        Self {
            locks: (0..count).map(lock).collect(),
            multi_locks: mixed && random.one_in(2),
            reentrancy: mixed && random.one_in(2),
            conversions: mixed && random.one_in(2),
            cohorts: random.one_in(3),
        }
    }

    /// Returns true if the workload uses more than single exclusive locks.
    pub(crate) fn is_mixed(&self) -> bool {
        self.multi_locks
            || self.reentrancy
            || self.locks.iter().any(|lock| lock.lock_type != LockType::Exclusive)
    }
}

impl LockType {
    /// Returns true if a lock of this type may have holders in all these modes at the same time.
    pub(crate) fn allows(self, modes: &[Mode]) -> bool {
        match self {
            _ if modes == [Mode::Exclusive] => !matches!(self, Self::Semaphore(_)),
            Self::Exclusive => modes.is_empty(),
            Self::ReadWrite => modes.iter().all(|mode| *mode == Mode::Shared),
            Self::Semaphore(capacity) => {
                modes.iter().all(|mode| matches!(mode, Mode::Permits(_)))
                    && modes.iter().map(|mode| mode.permits()).sum::<u32>() <= capacity
            }
        }
    }
}

impl Mode {
    pub(crate) fn permits(self) -> u32 {
        match self {
            Self::Permits(count) => count,
            _ => 0,
        }
    }
}

impl From<LockMode> for Mode {
    fn from(mode: LockMode) -> Self {
        match mode {
            LockMode::Shared => Self::Shared,
            LockMode::Permits { count, .. } => Self::Permits(count),
            _ => Self::Exclusive,
        }
    }
}
