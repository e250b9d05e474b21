//! What the clients have seen, and the checks of exclusion and token order.

use std::collections::HashMap;
use std::time::Duration;

use crate::network::Host;

/// One lease. Its holder had it at `first`, and still had it after `last`.
pub(crate) struct Tenure {
    pub(crate) client: Host,
    pub(crate) lock: String,
    /// How many may hold the lock at once, or 0 if every tenure is of another lock.
    capacity: usize,
    pub(crate) ttl: u64,
    token: u64,
    pub(crate) first: Duration,
    pub(crate) last: Duration,
    pub(crate) has_ended: bool,
    pub(crate) lost_reason: Option<String>,
}

#[derive(Default)]
pub(crate) struct History {
    /// In the order of `first`.
    pub(crate) tenures: Vec<Tenure>,
    pub(crate) errors: Vec<(Host, String)>,
}

/// The violations of exclusion and token order.
#[derive(Default, Debug)]
pub(crate) struct Violations {
    pub(crate) overlaps: usize,
    /// Overlaps in which the earlier holder went on for more than its ttl.
    pub(crate) overlaps_beyond_ttl: usize,
    pub(crate) longest_overlap: Duration,
    pub(crate) token_regressions: usize,
}

impl History {
    /// Adds the output of one worker process.
    pub(crate) fn add(&mut self, client: Host, lines: &[String]) {
        let mut tenures: HashMap<&str, Tenure> = HashMap::new();
        let number = |text: &str| text.parse::<u64>().expect("the worker prints a number");
        for line in lines {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["held", id, lock, capacity, ttl, token, nanos] => {
                    let at = Duration::from_nanos(number(nanos));
                    let tenure = tenures.entry(id).or_insert_with(|| Tenure {
                        client,
                        lock: lock.to_owned(),
                        capacity: number(capacity) as usize,
                        ttl: number(ttl),
                        token: number(token),
                        first: at,
                        last: at,
                        has_ended: false,
                        lost_reason: None,
                    });
                    tenure.last = at;
                }
                ["ended", id, reason] => {
                    if let Some(tenure) = tenures.get_mut(id) {
                        tenure.has_ended = true;
                        tenure.lost_reason = (!reason.is_empty()).then(|| reason.to_owned());
                    }
                }
                _ => self.errors.push((client, line.clone())),
            }
        }
        self.tenures.extend(tenures.into_values());
        self.tenures.sort_by_key(|tenure| tenure.first);
    }

    pub(crate) fn violations(&self) -> Violations {
        let mut found = Violations::default();
        let mut holders: HashMap<&str, Vec<&Tenure>> = HashMap::new();
        let mut last_tokens: HashMap<&str, u64> = HashMap::new();
        for tenure in self.tenures.iter().filter(|tenure| tenure.capacity > 0) {
            let others = holders.entry(&tenure.lock).or_default();
            others.retain(|other| other.last > tenure.first);
            if others.len() >= tenure.capacity {
                let ends = others.iter().map(|other| other.last);
                let overlap = ends.min().unwrap_or_default() - tenure.first;
                found.overlaps += 1;
                found.overlaps_beyond_ttl += usize::from(overlap.as_secs() >= tenure.ttl);
                found.longest_overlap = found.longest_overlap.max(overlap);
            }
            others.push(tenure);
            if tenure.capacity == 1 {
                let last_token = last_tokens.entry(&tenure.lock).or_default();
                found.token_regressions += usize::from(tenure.token <= *last_token);
                *last_token = tenure.token.max(*last_token);
            }
        }
        found
    }
}
