//! What a client remembers about the locks that it uses.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_engine::Name;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{AttemptId, BootTime, Env};

use crate::commit::{Draft, Snapshot};
use crate::observation::Observation;
use crate::{ForeignHolder, Version};

/// How long a lock is remembered after its last use, beyond the lifetime of its leases.
const LINGER: Duration = Duration::from_secs(60);
const MIN_PRUNE_THRESHOLD: usize = 64;

#[derive(Default)]
pub(crate) struct LocalState(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    locks: HashMap<Name, LocalLock>,
    /// The number of locks at which the forgotten ones are next removed.
    prune_threshold: usize,
}

#[derive(Default)]
struct LocalLock {
    /// The state that this client last wrote, if that has leases, and when the first of their ttls ends.
    written: Option<(Snapshot, BootTime)>,
    /// The condition of a write that had no response, and may still grant a lease.
    in_doubt: Option<Option<Version>>,
    /// Another library's holder, and since when it has been seen without a renewal.
    foreign: Option<(ForeignHolder, BootTime)>,
    /// The leases that this client has last seen, if there were any.
    observation: Option<Observation>,
    keep_until: BootTime,
}

impl LocalState {
    /// Returns the state that this client last wrote, while none of its leases can have expired. Its `Date`
    /// may be a second behind, so a later write could revive a lease that others have seen expire.
    pub(crate) fn last_written(&self, env: &Env, name: &Name) -> Option<Snapshot> {
        let (snapshot, valid_until) = lock(&self.0).locks.get(name)?.written.clone()?;
        (env.now() < valid_until).then_some(snapshot)
    }

    /// Remembers an acknowledged write, so that a renewal or release needs no read.
    pub(crate) fn set_written(
        &self,
        env: &Env,
        name: &Name,
        snapshot: Snapshot,
        drafted_at: BootTime,
    ) {
        let ttl = snapshot.record.shortest_ttl();
        self.update(env, name, ttl.unwrap_or_default(), |local| {
            local.written = ttl.map(|ttl| (snapshot, drafted_at + ttl));
            local.observation.take_if(|_| ttl.is_none());
        });
    }

    /// Returns whether a write without a response can still be applied to the record at `version`.
    pub(crate) fn is_in_doubt(&self, name: &Name, version: Option<&Version>) -> bool {
        let inner = lock(&self.0);
        let expected = inner.locks.get(name).and_then(|local| local.in_doubt.as_ref());
        expected.is_some_and(|expected| expected.as_ref() == version)
    }

    /// Sets or clears the condition of the write in doubt. One is enough, because a lock's lane sends its
    /// next write only on the same version, or after that version is gone.
    pub(crate) fn set_in_doubt(&self, env: &Env, name: &Name, expected: Option<Option<Version>>) {
        self.update(env, name, Duration::ZERO, |local| local.in_doubt = expected);
    }

    /// Remembers the leases of `draft`, and keeps those from expiring that this client knows to be live.
    pub(crate) fn observe_leases(
        &self,
        env: &Env,
        name: &Name,
        draft: &mut Draft,
        waiters: &[AttemptId],
    ) {
        let durations = draft.record.leases.iter().map(|lease| lease.renewal.duration());
        let Some(longest) = durations.max() else { return };
        self.update(env, name, longest, |local| {
            let previous = local.observation.as_ref();
            let observation = Observation::new(previous, draft, waiters);
            observation.delay_expiries(draft);
            if !previous.is_some_and(|previous| previous.is_newer_than(&observation)) {
                local.observation = Some(observation);
            }
        });
    }

    /// Returns since when `holder` has been seen without a renewal. It was last seen at `received`.
    pub(crate) fn observe_foreign(
        &self,
        env: &Env,
        name: &Name,
        holder: &ForeignHolder,
        received: BootTime,
    ) -> BootTime {
        self.update(env, name, holder.duration, |local| {
            local.foreign.take_if(|(seen, _)| seen != holder);
            local.foreign.get_or_insert_with(|| (holder.clone(), received)).1
        })
    }

    fn update<T>(
        &self,
        env: &Env,
        name: &Name,
        keep_for: Duration,
        change: impl FnOnce(&mut LocalLock) -> T,
    ) -> T {
        let now = env.now();
        let mut inner = lock(&self.0);
        if inner.locks.len() >= inner.prune_threshold.max(MIN_PRUNE_THRESHOLD) {
            inner.locks.retain(|_, local| local.keep_until > now);
            inner.prune_threshold = inner.locks.len() * 2;
        }
        let local = inner.locks.entry(name.clone()).or_default();
        local.keep_until = local.keep_until.max(now + keep_for + LINGER);
        let result = change(local);
        if local.written.is_none()
            && local.in_doubt.is_none()
            && local.foreign.is_none()
            && local.observation.is_none()
        {
            inner.locks.remove(name);
        }
        result
    }
}
