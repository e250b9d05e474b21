//! The state behind a client's metrics and statistics. Its size depends on the number of leases and
//! calls that exist at the same time, but not on the number of names that were ever used.

use std::collections::HashMap;
use std::time::Duration;

use super::MetricsOptions;
use super::counters::{Counters, Outcome, Sample};
use super::jobs::Jobs;
use super::options::{MAX_GROUPS, OTHER_GROUP};
use crate::Name;
use crate::sys::BootTime;

/// The most names that have counters of their own.
const MAX_NAMES: usize = 512;
/// The time constant of the moving averages, in seconds.
const AVERAGING_TIME: f64 = 60.0;

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) total: Counters,
    /// It only grows, so an index identifies a group.
    pub(super) groups: Vec<Group>,
    pub(super) names: HashMap<Name, Box<NameEntry>>,
    /// The leases that are held and the calls that are in progress, by id.
    pub(super) active: HashMap<u64, Active>,
    pub(super) outages: u64,
    pub(super) jobs: Jobs,
    next_id: u64,
}

#[derive(Clone, Default)]
pub(super) struct Group {
    pub(super) label: String,
    pub(super) counters: Counters,
    pub(super) held: u64,
    /// The moving average of whether any lease is held.
    pub(super) utilization: f64,
    recent_calls: f64,
    recent_contended: f64,
    averaged_at: BootTime,
}

#[derive(Default)]
pub(super) struct NameEntry {
    pub(super) counters: Counters,
    /// The number of calls, halved at each eviction, so that a name that was once busy ages out.
    heat: u64,
}

pub(super) struct Active {
    pub(super) name: Name,
    pub(super) group: usize,
    pub(super) since: BootTime,
    pub(super) is_held: bool,
    /// The size of the lease's or call's own records.
    pub(super) bytes: usize,
}

/// Identifies a call, and later its lease.
#[derive(Clone, Copy)]
pub(super) struct Key {
    id: u64,
    group: usize,
}

impl Ledger {
    /// Configured groups exist from the start, because Prometheus misses a series' first increase.
    pub(super) fn new(options: &MetricsOptions) -> Self {
        let mut ledger = Self::default();
        ledger.group(OTHER_GROUP);
        options.groups.iter().for_each(|group| _ = ledger.group(group));
        ledger
    }

    /// Returns the index of a group, creating it if there is room.
    pub(super) fn group(&mut self, label: &str) -> usize {
        let found = self.groups.iter().position(|group| group.label == label);
        if found.is_none() && self.groups.len() <= MAX_GROUPS {
            self.groups.push(Group { label: label.to_owned(), ..Group::default() });
            return self.groups.len() - 1;
        }
        found.unwrap_or(0)
    }

    pub(super) fn begin_call(&mut self, name: &Name, label: &str, now: BootTime) -> Key {
        self.next_id += 1;
        let id = self.next_id;
        let group = self.group(label);
        let bytes = size_of::<super::Call>();
        let active = Active { name: name.clone(), group, since: now, is_held: false, bytes };
        self.active.insert(id, active);
        Key { id, group }
    }

    /// Turns a call into a lease whose records have `bytes`.
    pub(super) fn begin_hold(&mut self, key: Key, bytes: usize, now: BootTime) {
        if let Some(active) = self.active.get_mut(&key.id) {
            (active.since, active.is_held, active.bytes) = (now, true, bytes);
            self.groups[key.group].advance(now).held += 1;
        }
    }

    /// Ends a call that got no lease, or a lease.
    pub(super) fn end(&mut self, key: Key, now: BootTime) {
        if self.active.remove(&key.id).is_some_and(|active| active.is_held) {
            self.groups[key.group].advance(now).held -= 1;
        }
    }

    pub(super) fn record(&mut self, key: Key, name: &Name, sample: Sample, now: BootTime) {
        if let Sample::Call { outcome, queued, .. } = sample {
            let group = self.groups[key.group].advance(now);
            group.recent_calls += 1.0;
            group.recent_contended += f64::from(queued || outcome == Outcome::Busy);
        }
        self.add(key.group, name, sample);
    }

    pub(super) fn add(&mut self, group: usize, name: &Name, sample: Sample) {
        self.total.add(sample);
        self.groups[group].counters.add(sample);
        let is_call = matches!(sample, Sample::Call { .. });
        if let Some(entry) = self.names.get_mut(name) {
            entry.counters.add(sample);
            entry.heat += u64::from(is_call);
        } else if is_call {
            if self.names.len() >= MAX_NAMES {
                self.evict();
            }
            let mut entry = Box::new(NameEntry { heat: 1, ..NameEntry::default() });
            entry.counters.add(sample);
            self.names.insert(name.clone(), entry);
        }
    }

    /// Removes at least a quarter of the names, the coldest, so the amortized cost is constant.
    fn evict(&mut self) {
        let heats = self.names.values().map(|entry| entry.heat);
        let Some(mut limit) = heats.clone().min() else { return };
        while heats.clone().filter(|heat| *heat <= limit).count() < MAX_NAMES / 4 {
            limit = limit * 2 + 1;
        }
        // With equal heats, the limit alone would remove every name.
        let mut excess = MAX_NAMES / 2;
        self.names.retain(|_, entry| {
            let is_evicted = entry.heat <= limit && excess > 0;
            excess -= usize::from(is_evicted);
            entry.heat /= 2;
            !is_evicted
        });
    }
}

impl Group {
    /// Brings the moving averages up to `now`. They decay exponentially, like a load average.
    pub(super) fn advance(&mut self, now: BootTime) -> &mut Self {
        let elapsed = now.since(self.averaged_at);
        if elapsed > Duration::ZERO {
            let decay = (-elapsed.as_secs_f64() / AVERAGING_TIME).exp();
            self.utilization = self.utilization * decay + f64::from(self.held > 0) * (1.0 - decay);
            self.recent_calls *= decay;
            self.recent_contended *= decay;
            self.averaged_at = now;
        }
        self
    }

    /// Returns the share of recent calls that found their lock busy. It falls to 0 without calls.
    pub(super) fn contention(&self) -> f64 {
        self.recent_contended / self.recent_calls.max(1.0)
    }
}
