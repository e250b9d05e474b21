//! What is due when: a pure structure, so that it is tested without time passing.
//!
//! Thousands of leases are renewed together, again and again. Those that are due together share a list, so
//! that one costs a look at itself and none at all the others. The trap is memory that is not in the processor's
//! cache: in hash maps they lie all over it, which took a third of a renewal's time. Here each knows its slot, and the
//! slot that was left last is filled first.

use std::collections::BTreeMap;

use crate::sys::BootTime;

/// Names an entry, and none once that is removed. Those that were added later are greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct EntryId {
    number: u64,
    slot: usize,
}

/// Entries, and for each the time at which it is due, if any.
#[derive(Debug)]
pub struct Schedule<T> {
    added: u64,
    slots: Vec<Option<Entry<T>>>,
    free: Vec<usize>,
    /// Who is due at each time; no list is empty.
    order: BTreeMap<BootTime, Vec<EntryId>>,
}

#[derive(Debug)]
struct Entry<T> {
    id: EntryId,
    /// When, and its place in that list.
    due: Option<(BootTime, usize)>,
    value: T,
}

impl<T> Default for Schedule<T> {
    fn default() -> Self {
        Self { added: 0, slots: Vec::new(), free: Vec::new(), order: BTreeMap::new() }
    }
}

impl<T> Schedule<T> {
    /// Adds what `make` makes of its id. It is not due until that is [set](Self::set).
    pub fn add(&mut self, make: impl FnOnce(EntryId) -> T) -> (EntryId, &T) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.added += 1;
        let id = EntryId { number: self.added, slot };
        (id, &self.slots[slot].insert(Entry { id, due: None, value: make(id) }).value)
    }

    /// The entry, unless it was removed.
    pub fn get_mut(&mut self, id: EntryId) -> Option<&mut T> {
        self.entry(id).map(|entry| &mut entry.value)
    }

    /// Sets when `id` is due, unless it was removed; replaces what was set before.
    pub fn set(&mut self, id: EntryId, at: BootTime) {
        let Some(entry) = Self::among(&mut self.slots, id) else { return };
        let list = self.order.entry(at).or_default();
        let old = entry.due.replace((at, list.len()));
        list.push(id);
        if let Some(old) = old {
            self.leave(old);
        }
    }

    /// Takes the entry out.
    pub fn remove(&mut self, id: EntryId) -> Option<T> {
        let entry = self.slots.get_mut(id.slot)?.take_if(|entry| entry.id == id)?;
        self.free.push(id.slot);
        if let Some(old) = entry.due {
            self.leave(old);
        }
        Some(entry.value)
    }

    /// All that are due at `now`, the earliest first, and of the same time the oldest. They stay, and are due no more.
    pub fn take_due(&mut self, now: BootTime) -> Vec<EntryId> {
        let mut ids = Vec::new();
        while let Some(list) = self.order.first_entry()
            && *list.key() <= now
        {
            let mut list = list.remove();
            list.sort_unstable();
            ids.extend(list);
        }
        for id in &ids {
            if let Some(entry) = self.entry(*id) {
                entry.due = None;
            }
        }
        ids
    }

    /// All entries.
    pub fn iter(&self) -> impl Iterator<Item = (EntryId, &T)> {
        self.slots.iter().flatten().map(|entry| (entry.id, &entry.value))
    }

    /// All entries, for good.
    pub fn into_values(self) -> impl Iterator<Item = T> {
        self.slots.into_iter().flatten().map(|entry| entry.value)
    }

    /// Those that will be due.
    #[must_use]
    pub fn coming(&self) -> Vec<EntryId> {
        self.order.values().flatten().copied().collect()
    }

    /// Whether `id` is one of those.
    pub(crate) fn is_coming(&mut self, id: EntryId) -> bool {
        self.entry(id).is_some_and(|entry| entry.due.is_some())
    }

    /// When the next is due, if any will be.
    #[must_use]
    pub fn next(&self) -> Option<BootTime> {
        self.order.first_key_value().map(|(at, _)| *at)
    }

    /// Takes an entry off its list, where another gets its place.
    fn leave(&mut self, (at, place): (BootTime, usize)) {
        let Some(list) = self.order.get_mut(&at) else { return };
        list.swap_remove(place);
        if list.is_empty() {
            self.order.remove(&at);
        } else if let Some(moved) = list.get(place).and_then(|id| Self::among(&mut self.slots, *id))
        {
            moved.due = Some((at, place));
        }
    }

    fn entry(&mut self, id: EntryId) -> Option<&mut Entry<T>> {
        Self::among(&mut self.slots, id)
    }

    fn among(slots: &mut [Option<Entry<T>>], id: EntryId) -> Option<&mut Entry<T>> {
        slots.get_mut(id.slot)?.as_mut().filter(|entry| entry.id == id)
    }
}
