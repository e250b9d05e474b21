//! Which waiters a store must grant after an operation.
//!
//! * Nothing is granted beside an exclusive lease.
//! * A semaphore grants the head of its queue for as long as that fits.
//! * A read-write lock grants all readers if no writer waits, or if a writer's lease has just ended.
//!   Otherwise it grants the first writer as soon as it is free.
//!
//! The attempt that has sent the operation is the *caller*. It is granted by the response and not by a
//! hand-off, so these rules only decide whether that response must be a grant.

use leasehold::LockMode;
use leasehold::raw::Timestamp;

use super::LockModel;
use super::queue::Waiter;
use crate::model::spec::ensure;
use crate::model::sut::LockSnapshot;

/// The attempt whose acquire request is being checked.
#[derive(Clone, Copy, Debug)]
pub(in crate::model) struct Caller {
    pub(in crate::model) attempt: usize,
    pub(in crate::model) mode: LockMode,
    /// The priority with which it would join the queue, or `None` if it does not wait.
    pub(in crate::model) priority: Option<i32>,
    /// Whether the store granted the request. This resolves an uncertain queue position.
    pub(in crate::model) granted: bool,
}

/// Whether the store must, may or must not grant the caller, after granting the waiters ahead of
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::model) enum GrantDecision {
    Must,
    May,
    MustNot,
}

impl GrantDecision {
    fn must_if(condition: bool) -> Self {
        if condition { Self::Must } else { Self::MustNot }
    }
}

/// The operation that is being checked, and the store's state after it.
#[derive(Clone, Copy)]
struct Observed<'a> {
    caller: Option<Caller>,
    snapshot: &'a LockSnapshot,
    at: &'a Timestamp,
}

impl Observed<'_> {
    fn is_caller(&self, attempt: usize) -> bool {
        self.caller.is_some_and(|caller| caller.attempt == attempt)
    }

    /// Returns the fencing token with which `attempt` holds the lock in the store.
    fn token_of(&self, attempt: usize) -> Option<u64> {
        let holder = self.snapshot.holders.iter().find(|holder| holder.attempt == attempt)?;
        Some(holder.token)
    }
}

/// What happens next on a semaphore.
enum Step {
    HandOff(usize),
    Decide(GrantDecision),
}

impl LockModel {
    /// Hands the lock to every eligible waiter except `caller`, and decides whether `caller` is eligible.
    /// Fails if the store has not done the same.
    pub(in crate::model) fn grant_waiters(
        &mut self,
        caller: Option<Caller>,
        snapshot: &LockSnapshot,
        at: &Timestamp,
    ) -> Result<GrantDecision, String> {
        let observed = Observed { caller, snapshot, at };
        loop {
            if self.holders.iter().any(|lease| lease.mode == LockMode::Exclusive) {
                return Ok(GrantDecision::MustNot);
            }
            if !self.is_semaphore() {
                return self.grant_by_phase(observed);
            }
            match self.next_semaphore_step(observed)? {
                Step::HandOff(attempt) => self.hand_off(attempt, snapshot, at)?,
                Step::Decide(decision) => return Ok(decision),
            }
        }
    }

    fn is_semaphore(&self) -> bool {
        let is_permits = |mode| matches!(mode, LockMode::Permits { .. });
        match self.holders.first() {
            Some(lease) => is_permits(lease.mode),
            None => self.waiters.iter().any(|waiter| is_permits(waiter.mode)),
        }
    }

    fn next_semaphore_step(&self, observed: Observed<'_>) -> Result<Step, String> {
        let heads = self.possible_heads();
        let served = self.first_served(&heads, observed);
        if let Some(caller) = observed.caller
            && is_first_in_line(caller, &heads, served, observed)
        {
            return Ok(Step::Decide(GrantDecision::must_if(self.has_room_for(caller.mode))));
        }
        if let Some(Waiter { attempt, mode, .. }) = served {
            ensure!(
                self.has_room_for(*mode),
                "attempt {attempt} was granted without enough permits"
            );
            return Ok(Step::HandOff(*attempt));
        }

        // The store has granted no further waiter, which needs a reason.
        let blocks_queue =
            |head: &&Waiter| observed.is_caller(head.attempt) || !self.has_room_for(head.mode);
        ensure!(
            heads.is_empty() || heads.iter().any(blocks_queue),
            "lost wake-up: there are enough permits for one of {heads:?}"
        );
        let passes_queue = |caller: Caller| {
            let outranks_all =
                self.waiters.iter().all(|waiter| caller.priority > Some(waiter.priority));
            outranks_all && self.has_room_for(caller.mode)
        };
        Ok(Step::Decide(GrantDecision::must_if(observed.caller.is_some_and(passes_queue))))
    }

    /// Returns the one of `heads` to which the store has handed the lock first. The fencing tokens show
    /// the order.
    fn first_served<'a>(&self, heads: &[&'a Waiter], observed: Observed<'_>) -> Option<&'a Waiter> {
        let is_served = |head: &&Waiter| {
            !observed.is_caller(head.attempt) && self.is_new_holder(head.attempt, observed.snapshot)
        };
        heads.iter().copied().filter(is_served).min_by_key(|head| observed.token_of(head.attempt))
    }

    /// Grants a lock that readers hold, or that is free and has only readers and writers waiting.
    fn grant_by_phase(&mut self, observed: Observed<'_>) -> Result<GrantDecision, String> {
        let has_waiting_writer = self.waiters.iter().any(|waiter| !waiter.is_reader());
        if !has_waiting_writer {
            self.hand_off_to_readers(observed)?;
            let fits = |caller: Caller| caller.mode == LockMode::Shared || self.holders.is_empty();
            return Ok(GrantDecision::must_if(observed.caller.is_some_and(fits)));
        }
        // The writer waits for the current readers, and new readers wait for the writer.
        if !self.holders.is_empty() {
            return Ok(GrantDecision::MustNot);
        }
        if self.last_ended_mode == Some(LockMode::Exclusive)
            && let Some(decision) = self.begin_read_phase(observed)?
        {
            return Ok(decision);
        }
        self.begin_write_phase(observed)
    }

    /// Grants the readers that have waited for a writer. Returns `None` if there are none.
    fn begin_read_phase(
        &mut self,
        observed: Observed<'_>,
    ) -> Result<Option<GrantDecision>, String> {
        self.hand_off_to_readers(observed)?;
        let has_begun = !self.holders.is_empty();
        if let Some(reader) = observed.caller.filter(|caller| caller.mode == LockMode::Shared) {
            if self.waiter(reader.attempt).is_some_and(Waiter::is_reader) {
                return Ok(Some(GrantDecision::Must));
            }
            // The store may have kept the position of a reader that has missed its heartbeat.
            let has_expired = self.expired_waiter(reader.attempt).is_some_and(Waiter::is_reader);
            if has_expired && (has_begun || reader.granted) {
                return Ok(Some(GrantDecision::May));
            }
        }
        Ok(has_begun.then_some(GrantDecision::MustNot))
    }

    /// Grants the free lock to the first writer.
    fn begin_write_phase(&mut self, observed: Observed<'_>) -> Result<GrantDecision, String> {
        let heads = self.possible_heads();
        let caller_is_head = heads.iter().any(|head| observed.is_caller(head.attempt));
        let caller_was_granted = observed.caller.is_some_and(|caller| caller.granted);
        if caller_is_head && (heads.len() == 1 || caller_was_granted) {
            return Ok(GrantDecision::Must);
        }
        let Some(writer) = self.first_served(&heads, observed) else {
            return Err(format!("lost wake-up: the lock is free while {heads:?} wait"));
        };
        self.hand_off(writer.attempt, observed.snapshot, observed.at)?;
        Ok(GrantDecision::MustNot)
    }

    /// Hands the lock to all waiting readers except the caller.
    fn hand_off_to_readers(&mut self, observed: Observed<'_>) -> Result<(), String> {
        let readers = self.waiters.iter().filter(|waiter| waiter.is_reader());
        let readers: Vec<usize> = readers.map(|reader| reader.attempt).collect();
        for reader in readers.into_iter().filter(|reader| !observed.is_caller(*reader)) {
            ensure!(
                self.is_new_holder(reader, observed.snapshot),
                "reader {reader} still waits in a read phase"
            );
            self.hand_off(reader, observed.snapshot, observed.at)?;
        }
        Ok(())
    }
}

/// Returns whether no waiter is ahead of `caller`. `served` is the other head that the store has
/// granted first.
fn is_first_in_line(
    caller: Caller,
    heads: &[&Waiter],
    served: Option<&Waiter>,
    observed: Observed<'_>,
) -> bool {
    if heads.iter().all(|head| head.attempt == caller.attempt) {
        return true;
    }
    // The order is uncertain, so the store shows it: by granting the caller before any other head.
    let may_be_head = heads.iter().any(|head| head.attempt == caller.attempt);
    let is_later =
        |other: &Waiter| observed.token_of(other.attempt) > observed.token_of(caller.attempt);
    may_be_head && caller.granted && served.is_none_or(is_later)
}
