//! A map whose entries can be due at a time, for one task that serves many timers.

use std::collections::{BTreeMap, BTreeSet};

use crate::sys::BootTime;

/// Entries with optional due times, and the state of the task that processes them.
///
/// Iteration order depends only on the keys, so that simulations are reproducible.
pub(crate) struct Schedule<K, V> {
    entries: BTreeMap<K, (V, Option<BootTime>)>,
    due: BTreeSet<(BootTime, K)>,
    /// When the task will wake up, or `None` if it is not running.
    wake_at: Option<BootTime>,
}

impl<K, V> Default for Schedule<K, V> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), due: BTreeSet::new(), wake_at: None }
    }
}

impl<K: Ord + Clone, V> Schedule<K, V> {
    /// Adds or replaces an entry, without a due time.
    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.remove(&key);
        self.entries.insert(key, (value, None));
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key).map(|(value, _)| value)
    }

    pub(crate) fn get_or_default(&mut self, key: &K) -> &mut V
    where
        V: Default,
    {
        &mut self.entries.entry(key.clone()).or_default().0
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let (value, due) = self.entries.remove(key)?;
        if let Some(due) = due {
            self.due.remove(&(due, key.clone()));
        }
        Some(value)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values().map(|(value, _)| value)
    }

    /// Sets when an entry is due. Does nothing if it was removed.
    pub(crate) fn set_due(&mut self, key: &K, at: BootTime) {
        let Some((_, due)) = self.entries.get_mut(key) else { return };
        if let Some(previous) = due.replace(at) {
            self.due.remove(&(previous, key.clone()));
        }
        self.due.insert((at, key.clone()));
    }

    /// Like [`set_due`](Self::set_due), but keeps an earlier time.
    pub(crate) fn set_due_by(&mut self, key: &K, at: BootTime) {
        if self.entries.get(key).is_some_and(|(_, due)| due.is_none_or(|due| at < due)) {
            self.set_due(key, at);
        }
    }

    /// Makes every entry that has a due time due at `now`.
    pub(crate) fn expedite(&mut self, now: BootTime) {
        for (_, key) in self.due.clone() {
            self.set_due(&key, now);
        }
    }

    /// Returns the keys that are due, earliest first, and clears their due times.
    pub(crate) fn take_due(&mut self, now: BootTime) -> Vec<K> {
        let mut keys = Vec::new();
        while self.due.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, key)) = self.due.pop_first()
        {
            self.entries.entry(key.clone()).and_modify(|(_, due)| *due = None);
            keys.push(key);
        }
        keys
    }

    /// Returns whether the caller must spawn the task, which then counts as running.
    pub(crate) fn needs_task(&mut self) -> bool {
        let needed = self.wake_at.is_none() && !self.due.is_empty();
        if needed {
            self.wake_at = Some(BootTime::default());
        }
        needed
    }

    /// Returns whether the task would sleep past a due time. It may also have overslept already,
    /// because tokio's timers stop during system suspend.
    pub(crate) fn needs_wakeup(&self, now: BootTime) -> bool {
        let next = self.due.first().map_or(BootTime::NEVER, |(at, _)| *at);
        self.wake_at.is_some_and(|wake_at| next < wake_at || wake_at < now)
    }

    /// Returns until when the task should sleep, or `None` if it should exit.
    pub(crate) fn plan_sleep(&mut self) -> Option<BootTime> {
        self.wake_at = self.due.first().map(|(at, _)| *at);
        self.wake_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(nanos: u64) -> BootTime {
        BootTime::from_nanos(nanos)
    }

    #[test]
    fn entries_are_due_once_at_their_latest_time() {
        let mut schedule = Schedule::default();
        for (key, due) in [(1, 30), (2, 10), (3, 10), (4, 20)] {
            schedule.insert(key, ());
            schedule.set_due(&key, at(due));
        }
        schedule.set_due(&2, at(40));
        schedule.remove(&4);
        assert_eq!(schedule.take_due(at(30)), [3, 1]);
        assert!(schedule.take_due(at(39)).is_empty());
        assert_eq!(schedule.plan_sleep(), Some(at(40)));
    }

    #[test]
    fn the_task_is_woken_for_an_earlier_entry_or_after_oversleeping() {
        let mut schedule = Schedule::default();
        schedule.insert(1, ());
        schedule.set_due(&1, at(20));
        assert!(schedule.needs_task() && !schedule.needs_task());
        schedule.plan_sleep();
        assert!(!schedule.needs_wakeup(at(5)) && schedule.needs_wakeup(at(21)));
        schedule.set_due(&1, at(10));
        assert!(schedule.needs_wakeup(at(5)));
    }
}
