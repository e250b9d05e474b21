//! What a client must know about the code that holds a lease: its handles, its `max_hold`, and how to
//! treat it when the client closes.

use std::sync::Arc;
use std::time::Duration;

use super::LeaseState;
use crate::options::HANDOFF_TTL;
use crate::sys::BootTime;

/// What happens to a lease when its client begins to close. By default, the client only waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OnClose {
    /// The holder never finishes by itself, so it is told to stop. The lock stays held until it has.
    Stop,
    /// The lease protects no work, so it is released.
    Release,
}

/// A user's function that a recipe runs under a lease. The recipe releases the lease only after the
/// function has returned.
#[derive(Clone)]
pub(crate) struct Callback {
    /// What the user calls it, such as "job".
    pub(crate) role: &'static str,
    /// The URL of the lease's store, if other clients can share that store.
    pub(crate) store_url: Option<Arc<str>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    /// No caller has the lease yet.
    Pending,
    /// The client was closed before a caller had the lease.
    Withheld,
    /// A caller of the client with this id has it.
    To(usize),
}

/// The holder of a lease, as far as the client knows it.
pub(super) struct Holder {
    /// The number of unreleased handles. Reentrancy makes it exceed one.
    handles: u32,
    /// Whether reentrancy and local hand-offs are forbidden.
    sealed: bool,
    max_hold: Option<Duration>,
    delivery: Delivery,
    /// Whether the acquires of the holder cannot be told from those of other code.
    anonymous: bool,
    /// Whether the holder listens for release requests.
    listens: bool,
    on_close: Option<OnClose>,
    callback: Option<Callback>,
}

impl Holder {
    pub(super) fn new(max_hold: Option<Duration>) -> Self {
        Self {
            handles: 1,
            sealed: false,
            max_hold,
            delivery: Delivery::Pending,
            anonymous: false,
            listens: false,
            on_close: None,
            callback: None,
        }
    }

    /// Sets the delivery unless it is decided already, and returns the one that holds.
    fn settle(&mut self, delivery: Delivery) -> Delivery {
        if self.delivery == Delivery::Pending {
            self.delivery = delivery;
        }
        self.delivery
    }
}

impl LeaseState {
    /// Adds a reentrant handle. Returns false if the lease has ended or is sealed.
    pub(crate) fn enter(&self) -> bool {
        if !self.is_held() {
            return false;
        }
        let holder = &mut self.details().holder;
        let may_enter = (1..u32::MAX).contains(&holder.handles) && !holder.sealed;
        holder.handles += u32::from(may_enter);
        may_enter
    }

    /// Removes a handle, and returns whether it was the last.
    pub(crate) fn leave(&self) -> bool {
        let mut details = self.details();
        let was_last = details.holder.handles == 1;
        details.holder.handles = details.holder.handles.saturating_sub(1);
        drop(details);
        self.wake_waiters();
        was_last
    }

    pub(crate) fn has_one_handle(&self) -> bool {
        self.details().holder.handles == 1
    }

    /// Forbids further handles. Returns false unless there is exactly one.
    pub(crate) fn seal(&self) -> bool {
        let holder = &mut self.details().holder;
        holder.sealed |= holder.handles == 1;
        holder.handles == 1
    }

    /// Allows further handles again. It must not be called on a cohort's lease, whose reserved
    /// tokens are valid only for the original grant.
    pub(crate) fn unseal(&self) {
        self.details().holder.sealed = false;
    }

    /// Restarts the `max_hold` timer.
    pub(crate) fn touch(&self) {
        let max_hold = self.details().holder.max_hold;
        if let Some(limit) = max_hold.filter(|_| self.is_held()) {
            self.set_hold_deadline(self.env.now() + limit);
        }
    }

    /// Starts a local hand-off after the last handle was released. The lease ends after
    /// [`HANDOFF_TTL`] unless the next holder [accepts](Self::accept_handoff) it. Returns false if
    /// the lease has ended at `now` or is sealed.
    pub(crate) fn begin_handoff(&self, now: BootTime) -> bool {
        // It wakes no task, because the caller holds its cohort's mutex.
        if self.recorded_loss().is_some() || now >= self.deadline() {
            return false;
        }
        let holder = &mut self.details().holder;
        if holder.handles > 0 || holder.sealed {
            return false;
        }
        holder.handles = 1;
        holder.delivery = Delivery::Pending;
        self.set_hold_deadline(now + HANDOFF_TTL);
        true
    }

    /// Accepts a local hand-off, and applies the new holder's `max_hold`. Returns false if it is
    /// too late. The time limit stops a future that is no longer polled from blocking other
    /// waiters.
    pub(crate) fn accept_handoff(&self, max_hold: Option<Duration>) -> bool {
        if !self.is_held() {
            return false;
        }
        self.details().holder.max_hold = max_hold;
        self.set_hold_deadline(max_hold.map_or(BootTime::NEVER, |limit| self.env.now() + limit));
        // The watchdog may have marked the lease as lost since the check above.
        self.recorded_loss().is_none()
    }

    /// Records that a caller of `client` gets the lease. Returns false if it was withheld.
    pub(crate) fn deliver(&self, client: usize) -> bool {
        self.details().holder.settle(Delivery::To(client)) != Delivery::Withheld
    }

    /// Keeps the lease from being delivered. Returns false if a caller has it already.
    pub(crate) fn withhold(&self) -> bool {
        self.details().holder.settle(Delivery::Withheld) == Delivery::Withheld
    }

    /// Returns whether a caller of one of `clients` has the lease.
    pub(crate) fn belongs_to(&self, clients: &[usize]) -> bool {
        matches!(self.details().holder.delivery, Delivery::To(client) if clients.contains(&client))
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        self.details().holder.anonymous
    }

    pub(crate) fn set_anonymous(&self, anonymous: bool) {
        self.details().holder.anonymous = anonymous;
    }

    pub(crate) fn listens(&self) -> bool {
        self.details().holder.listens
    }

    pub(crate) fn set_listens(&self) {
        self.details().holder.listens = true;
    }

    pub(crate) fn on_close(&self) -> Option<OnClose> {
        self.details().holder.on_close
    }

    pub(crate) fn set_on_close(&self, action: OnClose) {
        self.details().holder.on_close.get_or_insert(action);
    }

    pub(crate) fn callback(&self) -> Option<Callback> {
        self.details().holder.callback.clone()
    }

    pub(crate) fn set_callback(&self, callback: Callback) {
        self.details().holder.callback.get_or_insert(callback);
    }
}
