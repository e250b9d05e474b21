//! Checks the order of grants against the server's queue (O5). No request overtakes a waiter, and
//! readers and writers alternate in phases. The server may skip a waiter whose client is not
//! subscribed to notifications.

use super::cause::Cause;
use super::keys::{self, Holders, Waiter};
use super::state::State;
use crate::sim::mix::Mode;
use crate::sim::redis::Engine;

impl State {
    /// Checks the holders of `lock` that are not among the `old` ones.
    pub(super) fn check_grant_order(
        &mut self,
        lock: usize,
        old: &Holders,
        cause: Option<&Cause<'_>>,
        engine: &Engine,
        now: u64,
    ) -> Option<String> {
        let history = &self.locks[lock];
        let new: Vec<_> = history.holders.iter().filter(|(id, _)| !old.contains_key(*id)).collect();
        let keys = history.keys.as_ref().filter(|_| !new.is_empty())?;
        let mut queue = keys::waiters(engine, keys, engine.now_ms());
        // A waiter that this request queued may have arrived after the grant.
        queue.retain(|waiter| {
            cause.is_none_or(|cause| !cause.has_attempt(&waiter.attempt))
                && self.positions.get(&waiter.attempt) == Some(&waiter.position)
        });
        self.result.coverage.fairness_checks += u64::from(!queue.is_empty());
        let writer_left = old.iter().any(|(attempt, before)| {
            before.mode == Mode::Exclusive
                && history.holders.get(attempt).is_none_or(|after| after.mode != Mode::Exclusive)
        });
        let follows_writer =
            writer_left || (old.is_empty() && history.last_mode == Some(Mode::Exclusive));
        let may_follow_writer = follows_writer || (old.is_empty() && history.last_mode_unknown);
        // If the writer's lease expired, an earlier request may have started the read phase while
        // no reader was reachable.
        let is_read_phase =
            follows_writer && (self.is_stable(now) || (writer_left && cause.is_some()));
        for (attempt, holder) in new {
            let violation = |problem| Some(format!("O5: {} {problem}", self.op_name(attempt)));
            if holder.mode == Mode::Shared {
                // After a writer, all waiting readers are granted. Otherwise none may pass a
                // writer.
                if !may_follow_writer && queue.iter().any(|waiter| !waiter.is_reader) {
                    return violation("reads ahead of a waiting writer");
                }
                continue;
            }
            // A rollback may have restored an earlier position of this attempt.
            if self.last_executed.get(attempt).is_some_and(|at| *at < self.rolled_back_at) {
                continue;
            }
            let position = self.positions.get(attempt);
            let is_ahead = |waiter: &Waiter| position.is_none_or(|own| waiter.position < *own);
            if queue.iter().any(|waiter| !waiter.is_reader && is_ahead(waiter)) {
                return violation("overtakes a waiter");
            }
            if is_read_phase && queue.iter().any(|waiter| waiter.is_reader) {
                return violation("writes ahead of waiting readers in their phase");
            }
        }
        None
    }
}
