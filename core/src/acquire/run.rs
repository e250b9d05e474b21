//! Neighbours in a lock's queue: where those who stand directly behind a holder are of the same client, they
//! have its tenure after it, from hand to hand, and the store takes part once for all of them.
//!
//! The order stays that of arrival: the store names them in the step that grants the lock (`neighbours` in
//! store/queue/rules/grant_policy.rs), and keeps as many fences for them. What must not go wrong:
//! * they keep their places in the store's queue until the tenure is given back, together with them: where
//!   this client dies or the tenure is lost, each is there as if nothing had happened;
//! * one whose request is on its way may not be handed the tenure here: the request could come after the
//!   end and take the lock again, for nobody (hazard 26). It ends the run, and the store goes on;
//! * who comes later and goes before them, by priority or to read, must not wait long: [`SPAN`].

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::after::After;
use super::attempt::AttemptGuard;
use super::desk::{Behind, Outcome};
use super::line::{Lines, Place};
use super::live::ClientContext;
use crate::Lease;
use crate::sys::{AttemptId, BootTime};
use crate::watchdog::LeaseState;

/// For how long after the grant a tenure is handed on. Fifteen who hold a lock for no time need a tenth of
/// that; where each holds it longer, a step of the store is little beside it.
const SPAN: Duration = Duration::from_millis(1);

/// Those who may have a tenure after its first holder, and those who had it.
pub(crate) struct Run {
    until: BootTime,
    state: Mutex<State>,
}

struct State {
    /// The next one last.
    behind: Vec<AttemptId>,
    /// Of the present holder.
    fencing_token: u64,
    /// What stands for those who held it: dropped with the run, where that was not given back.
    turns: Vec<AttemptGuard>,
    /// The run's, and that of one that was handed on. Until the tenure is on its way back: those who held it may keep
    /// their leases for as long as they like.
    places: [Option<Place>; 2],
}

impl Run {
    /// `held` was granted `now`, and `behind` are those who stood behind it.
    pub(super) fn new(
        lines: &Arc<Lines>,
        held: &LeaseState,
        behind: Behind,
        now: BootTime,
    ) -> Self {
        let Behind { attempt_ids: mut behind, followed } = behind;
        behind.reverse();
        let places = [Some(lines.run(&held.hold().name, followed)), None];
        let state =
            State { behind, fencing_token: held.fencing_token(), turns: Vec::new(), places };
        Self { until: now + SPAN, state: Mutex::new(state) }
    }

    /// Hands the tenure, whose last lease was left, to the next in the queue. False where the store is to do so.
    pub(crate) fn pass(
        self: &Arc<Self>,
        held: &Arc<LeaseState>,
        live: &Arc<ClientContext>,
        now: BootTime,
    ) -> bool {
        if now >= self.until {
            return false;
        }
        let (next, fencing_token) = {
            let mut state = self.state();
            let Some(next) = state.behind.pop() else { return false };
            state.fencing_token += 1;
            (next, state.fencing_token)
        };
        let Some(next) = live.desk.take_turn(&next, held, now) else {
            // Nobody after it may go before it.
            self.state().behind.clear();
            return false;
        };
        self.state().places[1].get_or_insert_with(|| live.desk.lines.hand(&held.hold().name));
        let after = After::Run(Arc::clone(self));
        let lease = Lease::in_turn(Arc::clone(held), Arc::clone(live), after, fencing_token);
        // One that is gone drops the lease, and so passes it on.
        let _ = next.send(Outcome::Passed(lease));
        true
    }

    /// `turn` stands for an attempt that holds the tenure now, and has a place in the queue still.
    pub(super) fn has(&self, turn: AttemptGuard) {
        self.state().turns.push(turn);
    }

    /// What stands for those who held the tenure, in their order.
    pub(crate) fn end(&self) -> Vec<AttemptGuard> {
        std::mem::take(&mut self.state().turns)
    }

    /// The tenure is on its way back to the store.
    pub(super) fn leave(&self) {
        let places = std::mem::take(&mut self.state().places);
        // Outside the mutex: it wakes others.
        drop(places);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
