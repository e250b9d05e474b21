//! Merges one client's concurrent loads of a key, as Go's `singleflight` does.
//!
//! The first caller, the leader, competes for the key's lock, and the others wait for its outcome. If
//! it has none, because it was cancelled, timed out or lost its lease, one of them takes over.
//!
//! A follower must not get a result that was invalidated before its own call began. It gets the result
//! if that was before the loader started, or if the claim was still intact after it had joined.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::SetOnce;

use crate::runtime::run_unless;
use crate::sys::fork::ForkLocal;
use crate::sys::lock;
use crate::watchdog::LeaseState;
use crate::{Lease, Name, Result};

/// A loader's value, or its error.
type Loaded = Result<Option<Vec<u8>>>;

/// A key's name, and the function that loads it if that is named.
type Load = (Name, Option<Arc<str>>);

/// The loads of one client that callers can still join.
#[derive(Default)]
pub(super) struct Flights {
    open: Mutex<HashMap<Load, Arc<Flight>>>,
    /// Orders the beginnings of calls and of loaders.
    clock: AtomicU64,
}

#[derive(Default)]
struct Flight {
    /// Set before the loader starts, with the [time](Flights::now).
    started: SetOnce<(Arc<LeaseState>, u64)>,
    /// The result, if there is one, and whether the claim is known to have been intact.
    outcome: SetOnce<Option<(Loaded, bool)>>,
}

pub(super) enum Role {
    Leader(Leader),
    Follower(Follower),
}

/// A caller's reference to a flight.
struct Member {
    flights: Arc<Flights>,
    load: Load,
    flight: Arc<Flight>,
}

impl Member {
    fn close(&self) {
        let mut flights = lock(&self.flights.open);
        if flights.get(&self.load).is_some_and(|open| Arc::ptr_eq(open, &self.flight)) {
            flights.remove(&self.load);
        }
    }
}

impl Flights {
    /// Returns a number that is higher than all earlier ones.
    pub(super) fn now(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    /// Adds a caller whose call `began` at that [time](Self::now).
    pub(super) fn join(self: Arc<Self>, load: Load, began: u64) -> Role {
        let mut flights = lock(&self.open);
        let is_first = !flights.contains_key(&load);
        let flight = Arc::clone(flights.entry(load.clone()).or_default());
        drop(flights);
        let member = Member { flights: self, load, flight };
        if is_first {
            Role::Leader(Leader(ForkLocal::new(member)))
        } else {
            Role::Follower(Follower { member, began })
        }
    }
}

/// The caller that loads for the others. Dropping it without a result lets one of them take over.
pub(super) struct Leader(ForkLocal<Member>);

impl Leader {
    pub(super) fn start(&self, lease: &Lease) {
        let _ = self.0.flight.started.set((Arc::clone(lease.state()), self.0.flights.now()));
    }

    /// Admits no further followers.
    pub(super) fn close(&self) {
        self.0.close();
    }

    pub(super) fn has_followers(&self) -> bool {
        Arc::strong_count(&self.0.flight) > 1
    }

    /// Passes `result` to the followers. Unless it `is_current`, which an intact claim shows, it reaches
    /// only those whose call began before the loader started.
    pub(super) fn finish(&self, result: Loaded, is_current: bool) {
        let _ = self.0.flight.outcome.set(Some((result, is_current)));
    }

    /// Ends the flight. Unless it has a result, one of the followers takes over.
    pub(super) fn leave(&self) {
        if !self.0.forked() {
            self.0.close();
            let _ = self.0.flight.outcome.set(None);
        }
    }
}

impl Drop for Leader {
    fn drop(&mut self) {
        self.leave();
    }
}

pub(super) struct Follower {
    member: Member,
    began: u64,
}

impl Follower {
    /// Waits for the leader. Returns `None` if it has no result for this caller.
    pub(super) async fn result(self) -> Option<Loaded> {
        let Flight { started, outcome } = &*self.member.flight;
        // A loader that cannot be cancelled keeps running after its lease has ended.
        let lease_ended = async { started.wait().await.0.finished().await };
        let outcome = run_unless(outcome.wait(), lease_ended).await.err();
        self.member.close();
        let (result, is_claim_intact) = outcome?.as_ref()?;
        let is_early = started.get().is_some_and(|(_, at)| self.began < *at);
        (is_early || *is_claim_intact).then(|| result.clone())
    }
}
