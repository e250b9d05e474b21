//! What the clients have seen, and the checks of exclusion and token order. `worker.py` has the format.

use std::collections::HashMap;
use std::time::Duration;

use crate::network::Host;

/// The ttls of the leases that are never released, in seconds. The last is the default.
pub(crate) const TTLS: [u64; 5] = [5, 10, 15, 20, 30];
/// The lock that all clients compete for.
pub(crate) const MUTEX: &str = "mutex";
/// The calls that the rate limiter admits per second.
pub(crate) const RATE_LIMIT: u64 = 5;

/// One lease. Its holder had it at `first`, and still had it after `last`.
pub(crate) struct Tenure {
    pub(crate) client: Host,
    pub(crate) lock: String,
    /// How many may hold the lock at once, or 0 if every tenure is of another lock.
    capacity: usize,
    pub(crate) ttl: u64,
    pub(crate) token: u64,
    pub(crate) first: Duration,
    pub(crate) last: Duration,
    pub(crate) has_ended: bool,
    pub(crate) lost_reason: Option<String>,
}

impl Tenure {
    /// Returns whether its client means to hold this lease forever.
    pub(crate) fn is_steady(&self) -> bool {
        self.lock.starts_with(&format!("steady-{}", self.client))
    }
}

/// Something that a client has seen at a boot time.
pub(crate) struct Event<T> {
    pub(crate) client: Host,
    pub(crate) at: Duration,
    pub(crate) value: T,
}

#[derive(Default)]
pub(crate) struct History {
    /// By the process id of the worker, and its number for the lease.
    tenures: HashMap<(u32, u64), Tenure>,
    /// The scheduled times of the job's runs.
    pub(crate) ticks: Vec<Event<u64>>,
    pub(crate) admissions: Vec<Event<()>>,
    pub(crate) errors: Vec<Event<String>>,
    /// What happened when, for a reader.
    pub(crate) timeline: Vec<(Duration, String)>,
}

/// The violations of exclusion and order.
#[derive(Default, Debug)]
pub(crate) struct Violations {
    pub(crate) overlaps: usize,
    /// Overlaps in which the earlier holder went on for more than its ttl.
    pub(crate) overlaps_beyond_ttl: usize,
    pub(crate) longest_overlap: Duration,
    pub(crate) token_regressions: usize,
    pub(crate) repeated_ticks: usize,
}

impl History {
    pub(crate) fn tenures(&self) -> impl Iterator<Item = &Tenure> + Clone {
        self.tenures.values()
    }

    /// Adds a line from the worker with the process id `pid`.
    pub(crate) fn add(&mut self, client: Host, pid: u32, line: &str) {
        let number = |text: &str| text.parse::<u64>().expect("the worker prints a number");
        let time = |text| Duration::from_nanos(number(text));
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["held", id, lock, capacity, ttl, token, at] => {
                let tenure = self.tenures.entry((pid, number(id))).or_insert_with(|| Tenure {
                    client,
                    lock: lock.to_owned(),
                    capacity: number(capacity) as usize,
                    ttl: number(ttl),
                    token: number(token),
                    first: time(at),
                    last: time(at),
                    has_ended: false,
                    lost_reason: None,
                });
                tenure.last = time(at);
            }
            ["ended", id, at, reason] => {
                let Some(tenure) = self.tenures.get_mut(&(pid, number(id))) else { return };
                tenure.has_ended = true;
                if !reason.is_empty() {
                    tenure.lost_reason = Some(reason.to_owned());
                    self.timeline
                        .push((time(at), format!("{client} lost {}: {reason}", tenure.lock)));
                }
            }
            ["tick", tick, at] => {
                self.ticks.push(Event { client, at: time(at), value: number(tick) })
            }
            ["admitted", at] => self.admissions.push(Event { client, at: time(at), value: () }),
            ["error", at, ref message @ ..] => {
                let value = message.join(" ");
                self.timeline.push((time(at), format!("{client}: {value}")));
                self.errors.push(Event { client, at: time(at), value });
            }
            _ => panic!("{client} printed {line:?}"),
        }
    }

    /// Checks the whole history, and adds what it finds to the timeline.
    pub(crate) fn violations(&mut self) -> Violations {
        let mut found = Violations::default();
        let mut holders: HashMap<&str, Vec<&Tenure>> = HashMap::new();
        let mut last_tokens: HashMap<&str, u64> = HashMap::new();
        let mut tenures: Vec<_> = self.tenures.values().filter(|it| it.capacity > 0).collect();
        tenures.sort_by_key(|tenure| tenure.first);
        for tenure @ Tenure { client, lock, token, .. } in tenures {
            let others = holders.entry(lock).or_default();
            others.retain(|other| other.last > tenure.first);
            let earliest = others.iter().min_by_key(|other| other.last);
            if let Some(other) = earliest.filter(|_| others.len() >= tenure.capacity) {
                let overlap = other.last - tenure.first;
                found.overlaps += 1;
                found.overlaps_beyond_ttl += usize::from(overlap.as_secs() >= tenure.ttl);
                found.longest_overlap = found.longest_overlap.max(overlap);
                let text = format!(
                    "{client} got {lock}, which {} held {overlap:.1?} longer",
                    other.client
                );
                self.timeline.push((tenure.first, text));
            }
            others.push(tenure);
            let last_token = last_tokens.entry(lock).or_default();
            if tenure.capacity == 1 && token <= last_token {
                found.token_regressions += 1;
                let text = format!("{client} got {lock} with token {token}, after {last_token}");
                self.timeline.push((tenure.first, text));
            }
            *last_token = (*token).max(*last_token);
        }
        let mut ticks: Vec<_> = self.ticks.iter().map(|tick| tick.value).collect();
        ticks.sort_unstable();
        found.repeated_ticks = ticks.windows(2).filter(|pair| pair[0] == pair[1]).count();
        found
    }
}
