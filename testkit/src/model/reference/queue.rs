//! The waiters of a lock, and their order.
//!
//! A higher priority goes first, and then an earlier arrival. A waiter that misses its heartbeat may be
//! removed or kept, as the store chooses. If it returns, its position is therefore only known within
//! bounds, and the queue can have several possible heads.

use std::cmp::Ordering;
use std::time::Duration;

use leasehold::LockMode;
use leasehold::raw::{BootTime, QueueOptions};

use super::LockModel;

#[derive(Clone, Debug)]
pub(in crate::model) struct Waiter {
    pub(in crate::model) attempt: usize,
    pub(in crate::model) mode: LockMode,
    pub(in crate::model) priority: i32,
    /// Bounds on the waiter's arrival number. They differ if it expired and then returned.
    earliest: u64,
    latest: u64,
    pub(in crate::model) expires_at: BootTime,
    pub(in crate::model) hand_off: HandOffTerms,
    pub(in crate::model) token_count: u32,
}

/// The lease that a waiter gets from a hand-off.
#[derive(Clone, Copy, Debug)]
pub(in crate::model) struct HandOffTerms {
    pub(in crate::model) ttl: Duration,
    pub(in crate::model) provisional: bool,
}

impl Waiter {
    pub(in crate::model) fn is_reader(&self) -> bool {
        self.mode == LockMode::Shared
    }

    /// Returns whether this waiter is certainly ahead of `other`. Readers are listed last.
    pub(in crate::model) fn precedes(&self, other: &Self) -> bool {
        if self.is_reader() != other.is_reader() {
            return other.is_reader();
        }
        match self.priority.cmp(&other.priority) {
            Ordering::Greater => true,
            Ordering::Equal => self.latest < other.earliest,
            Ordering::Less => false,
        }
    }
}

impl LockModel {
    /// Returns the live waiter of `attempt`.
    pub(in crate::model) fn waiter(&self, attempt: usize) -> Option<&Waiter> {
        self.waiters.iter().find(|waiter| waiter.attempt == attempt)
    }

    pub(in crate::model) fn expired_waiter(&self, attempt: usize) -> Option<&Waiter> {
        self.expired_waiters.iter().find(|waiter| waiter.attempt == attempt)
    }

    /// Returns the mode that `attempt` waits for, if it is a live waiter.
    pub(in crate::model) fn waiting_mode(&self, attempt: usize) -> Option<LockMode> {
        self.waiter(attempt).map(|waiter| waiter.mode)
    }

    /// Returns the live waiters that no other waiter certainly precedes.
    pub(in crate::model) fn possible_heads(&self) -> Vec<&Waiter> {
        let may_be_head =
            |waiter: &&Waiter| !self.waiters.iter().any(|other| other.precedes(waiter));
        self.waiters.iter().filter(may_be_head).collect()
    }

    /// Returns how long a hand-off to the waiter `attempt` would last.
    pub(in crate::model) fn handoff_ttl(&self, attempt: usize) -> Option<Duration> {
        let waiter = self.waiter(attempt).or(self.expired_waiter(attempt))?;
        Some(waiter.hand_off.ttl)
    }

    /// Adds a waiter with the arrival number `arrival`. A live waiter keeps its position.
    pub(in crate::model) fn enqueue(
        &mut self,
        (attempt, mode): (usize, LockMode),
        (wait, store_ttl): (&QueueOptions, Duration),
        arrival: u64,
        now: BootTime,
    ) {
        let expires_at = now + wait.waiter_ttl;
        let hand_off = if wait.direct_handoff {
            HandOffTerms { ttl: store_ttl, provisional: false }
        } else {
            HandOffTerms { ttl: wait.handoff_ttl, provisional: true }
        };
        if let Some(existing) = self.waiters.iter_mut().find(|waiter| waiter.attempt == attempt) {
            existing.expires_at = expires_at;
            existing.hand_off = hand_off;
            return;
        }
        let before_expiry = self.expired_waiter(attempt).filter(|waiter| waiter.mode == mode);
        let earliest = before_expiry.map_or(arrival, |waiter| waiter.earliest);
        self.remove_waiter(attempt);
        self.waiters.push(Waiter {
            attempt,
            mode,
            priority: wait.priority,
            earliest,
            latest: arrival,
            expires_at,
            hand_off,
            token_count: wait.token_count,
        });
    }

    /// Records a heartbeat. An expired waiter comes back only if the store `has_kept` it.
    pub(in crate::model) fn refresh(
        &mut self,
        attempt: usize,
        expires_at: BootTime,
        has_kept: bool,
    ) {
        let is_own = |waiter: &mut Waiter| waiter.attempt == attempt;
        let expired: Vec<_> = self.expired_waiters.extract_if(.., is_own).collect();
        self.waiters.extend(expired.into_iter().filter(|_| has_kept));
        if let Some(waiter) = self.waiters.iter_mut().find(|waiter| waiter.attempt == attempt) {
            waiter.expires_at = expires_at;
        }
    }

    pub(in crate::model) fn remove_waiter(&mut self, attempt: usize) {
        self.waiters.retain(|waiter| waiter.attempt != attempt);
        self.expired_waiters.retain(|waiter| waiter.attempt != attempt);
    }
}
