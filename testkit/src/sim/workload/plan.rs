//! Chooses a worker's next acquisition, and describes it to both the library and the checker.

use std::time::Duration;

use leasehold::Lock;

use super::worker::Worker;
use crate::sim::checker::{OpRequest, REQUEST_TIMEOUT};
use crate::sim::mix::{LockType, Mode};

const LEAKED_MAX_HOLD: Duration = Duration::from_millis(2500);

#[derive(Clone, Copy)]
pub(super) enum Wait {
    None,
    AtMost(Duration),
    Unbounded,
}

/// A lock to acquire.
pub(super) struct Plan {
    pub(super) lock: Lock,
    pub(super) request: OpRequest,
    pub(super) ttl: Duration,
    /// Whether the worker leaks the lease instead of releasing it.
    pub(super) leak: bool,
    pub(super) has_owner: bool,
}

impl Worker {
    pub(super) fn random_wait(&self) -> Wait {
        if self.random.one_in(4) {
            Wait::None
        } else if self.random.one_in(3) {
            Wait::Unbounded
        } else {
            Wait::AtMost(Duration::from_millis(20 + self.random.below(6000)))
        }
    }

    /// Plans a single lock with random options.
    pub(super) fn plan_single(&self, wait: Wait) -> Plan {
        let random = &self.random;
        let (leak, no_renewal) = (random.one_in(40), random.one_in(8));
        let max_hold = leak
            .then_some(LEAKED_MAX_HOLD)
            .or_else(|| random.one_in(12).then(|| Duration::from_millis(300 + random.below(3000))));
        let mut plan = self.plan(self.random_lock(), wait);
        plan.leak = leak;
        if no_renewal {
            plan.lock = plan.lock.renew(false);
        }
        if let Some(max_hold) = max_hold {
            plan.lock = plan.lock.max_hold(max_hold);
        }
        plan.request.renews_forever = !no_renewal && max_hold.is_none();
        if let Some(owner) = self.owner
            && plan.request.mode == Mode::Exclusive
            && random.one_in(2)
        {
            plan.lock = plan.lock.owner(owner);
            plan.has_owner = true;
        }
        plan
    }

    /// Plans two or three locks in random order.
    pub(super) fn plan_multi(&self, wait: Wait) -> Vec<Plan> {
        let mut locks: Vec<usize> = (0..self.cluster.mix.locks.len()).collect();
        self.random.shuffle(&mut locks);
        locks.truncate(if self.random.one_in(2) { 2 } else { 3 });
        locks.into_iter().map(|lock| self.plan(lock, wait)).collect()
    }

    fn plan(&self, index: usize, wait: Wait) -> Plan {
        let (client, def) = (self.client(), &self.cluster.mix.locks[index]);
        let ttl = Duration::from_millis(self.random.choose(&self.cluster.ttls_ms));
        let (lock, mode) = match def.lock_type {
            LockType::Exclusive => (client.lock(&def.name), Mode::Exclusive),
            LockType::ReadWrite if self.random.one_in(3) => {
                (client.rwlock(&def.name).write(), Mode::Exclusive)
            }
            LockType::ReadWrite => (client.rwlock(&def.name).read(), Mode::Shared),
            LockType::Semaphore(capacity) => {
                let max = if self.random.one_in(3) { capacity } else { 1 };
                let count = 1 + self.random.below(u64::from(max)) as u32;
                (client.semaphore(&def.name, capacity).permits(count), Mode::Permits(count))
            }
        };
        let (timeout, queues) = match wait {
            Wait::None => (Some(REQUEST_TIMEOUT), false),
            Wait::AtMost(duration) => (Some(nanos(duration)), true),
            Wait::Unbounded => (None, true),
        };
        let request =
            OpRequest { lock: index, mode, timeout, queues, ttl: nanos(ttl), renews_forever: true };
        Plan { lock: lock.ttl(ttl), request, ttl, leak: false, has_owner: false }
    }
}

pub(super) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
