//! Checks what the workers of a schedule report. The numbers are those of the Redis simulation's checks.

use std::collections::BTreeMap;

use leasehold::Name;
use leasehold_record::{Key, Stored};

use super::network::EPOCH;
use super::server::Server;
use super::{CLOCK_SKEW, Counts};
use crate::sim::scheduler::{Incarnation, Scheduler};

pub(super) struct Oracle {
    pub(super) violation: Option<String>,
    pub(super) counts: Counts,
    claims: Vec<Claim>,
    last_tokens: BTreeMap<&'static str, u64>,
    /// Locks that one process has used once, with a ttl beyond the end of the schedule.
    must_be_free: Vec<(Name, Incarnation)>,
}

/// A holder's belief that it holds a lock. A crash does not end it, because the holder's last write to a
/// resource may still be on its way.
struct Claim {
    lock: &'static str,
    capacity: usize,
    until: u64,
}

impl Oracle {
    pub(super) fn new(counts: Counts) -> Self {
        let (claims, last_tokens, must_be_free) = Default::default();
        Self { violation: None, counts, claims, last_tokens, must_be_free }
    }

    pub(super) fn fail(&mut self, scheduler: &Scheduler, violation: &str) {
        let seconds = scheduler.now() as f64 / 1e9;
        self.violation.get_or_insert(format!("{violation}, at {seconds:.3} s"));
    }

    /// Returns the number of a new claim, which lasts until it is [set](Self::claim_until).
    pub(super) fn new_claim(&mut self, lock: &'static str, capacity: usize) -> usize {
        self.claims.push(Claim { lock, capacity, until: 0 });
        self.claims.len() - 1
    }

    pub(super) fn claim_until(&mut self, scheduler: &Scheduler, claim: usize, until: u64) {
        self.claims[claim].until = until;
        let Claim { lock, capacity, .. } = self.claims[claim];
        let is_live = |other: &&Claim| other.lock == lock && other.until > scheduler.now();
        let holders = self.claims.iter().filter(is_live).count();
        if holders > capacity {
            self.fail(scheduler, &format!("O1 lock {lock} has {holders} holders"));
        }
    }

    /// Checks that the record of `lock` keeps a lease until `until`, by the clock of the fastest host.
    pub(super) fn check_deadline(
        &mut self,
        server: &Server,
        scheduler: &Scheduler,
        lock: &str,
        until: u64,
    ) {
        let name = Name::new(lock).expect("a valid name");
        if last_expiry(server, &name) < EPOCH + until + CLOCK_SKEW.as_nanos() as u64 {
            self.fail(
                scheduler,
                &format!("O6 a holder of {lock} relies on more than the store keeps"),
            );
        }
    }

    pub(super) fn on_token(&mut self, scheduler: &Scheduler, lock: &'static str, token: u64) {
        if let Some(last) = self.last_tokens.insert(lock, token).filter(|last| *last >= token) {
            self.fail(scheduler, &format!("O2 lock {lock} has token {token} after {last}"));
        }
    }

    pub(super) fn expect_free_at_end(&mut self, name: Name, process: Incarnation) {
        self.must_be_free.push((name, process));
    }

    pub(super) fn check_orphans(&mut self, server: &Server, scheduler: &Scheduler) {
        for (name, process) in std::mem::take(&mut self.must_be_free) {
            if scheduler.is_alive(process) && last_expiry(server, &name) > EPOCH + scheduler.now() {
                self.fail(
                    scheduler,
                    &format!("O4 lock {name} is held by an attempt that has ended"),
                );
            }
        }
    }
}

/// Returns when the last lease of a lock expires in the store's time, or 0 if it has none.
fn last_expiry(server: &Server, name: &Name) -> u64 {
    let Some(Stored { record, .. }) = server.read(&Key::lock(name)) else { return 0 };
    let longest = record.holders().map(|holder| holder.remaining).max();
    longest.map_or(0, |remaining| record.written_at() * 1000 + remaining.as_nanos() as u64)
}
