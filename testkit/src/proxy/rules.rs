//! The active faults and triggers.

use std::collections::BTreeMap;

use super::fault::find;
use super::{Action, Direction, Fault, Selector};

/// The maximum pattern length. This many bytes are kept to find a match that spans two reads.
pub(super) const MAX_PATTERN_LEN: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Rules {
    faults: Vec<Rule>,
    triggers: Vec<Trigger>,
    fired: BTreeMap<u64, u64>,
    last_id: u64,
}

#[derive(Debug)]
struct Rule {
    id: u64,
    selector: Selector,
    direction: Direction,
    fault: Fault,
}

#[derive(Debug)]
struct Trigger {
    id: u64,
    direction: Direction,
    pattern: Vec<u8>,
    action: Action,
    remaining: u64,
}

impl Rules {
    /// Adds a fault. If multiple faults match a connection, the latest applies.
    pub(super) fn set(&mut self, selector: Selector, direction: Direction, fault: Fault) {
        if matches!(selector, Selector::All) {
            self.faults.retain(|rule| rule.direction != direction);
        }
        let id = self.next_id();
        self.faults.push(Rule { id, selector, direction, fault });
    }

    pub(super) fn add_trigger(
        &mut self,
        direction: Direction,
        pattern: Vec<u8>,
        action: Action,
        times: u64,
    ) -> u64 {
        let id = self.next_id();
        self.triggers.push(Trigger { id, direction, pattern, action, remaining: times });
        id
    }

    pub(super) fn clear_triggers(&mut self) {
        self.triggers.clear();
    }

    /// Returns the rule ID and the fault that apply to one direction of a connection.
    pub(super) fn fault(&self, number: u64, head: &[u8], direction: Direction) -> (u64, Fault) {
        let applies =
            |rule: &&Rule| rule.direction == direction && rule.selector.matches(number, head);
        self.faults.iter().rfind(applies).map_or((0, Fault::Pass), |rule| (rule.id, rule.fault))
    }

    /// Returns the first trigger that matches `bytes`, ignoring matches within the first `scanned`
    /// bytes.
    pub(super) fn match_trigger(
        &mut self,
        direction: Direction,
        bytes: &[u8],
        scanned: usize,
    ) -> Option<(u64, Action)> {
        let found = self.triggers.iter_mut().find(|trigger| {
            let start = scanned.saturating_sub(trigger.pattern.len() - 1);
            trigger.direction == direction && find(&bytes[start..], &trigger.pattern).is_some()
        })?;
        found.remaining -= 1;
        let matched = (found.id, found.action);
        self.triggers.retain(|trigger| trigger.remaining > 0);
        Some(matched)
    }

    /// Records that a trigger's action has taken effect.
    pub(super) fn record_fired(&mut self, trigger: u64) {
        *self.fired.entry(trigger).or_default() += 1;
    }

    pub(super) fn fired(&self) -> BTreeMap<u64, u64> {
        self.fired.clone()
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}
