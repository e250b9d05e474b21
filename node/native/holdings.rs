//! What this thread's environment has under way or holds, so that its end gives all of it back.
//!
//! The trap: a worker that is terminated runs no JavaScript any more, not even an exit hook. So the
//! environment's clean-up hook does it. It concerns this thread only, others go on; and it waits for nothing,
//! for where the whole process ends, [`exit`](crate::exit) waits for all threads together.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

use leasehold_bridge::Attempt;

thread_local! {
    static HERE: RefCell<Holdings> = RefCell::default();
}

#[derive(Default)]
struct Holdings {
    next: u64,
    attempts: HashMap<u64, Weak<Attempt>>,
    /// Attempts whose leases were garbage-collected while they were held.
    unreachable: Vec<Arc<Attempt>>,
}

/// A place among the holdings of the thread that made it; dropping it, there, gives it up.
pub(crate) struct Place(u64);

impl Place {
    pub(crate) fn of(attempt: &Arc<Attempt>) -> Self {
        HERE.with_borrow_mut(|here| {
            here.next += 1;
            here.attempts.insert(here.next, Arc::downgrade(attempt));
            Self(here.next)
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // The thread may be at its end, and its holdings gone before the objects that name them.
        let _ = HERE.try_with(|here| here.borrow_mut().attempts.remove(&self.0));
    }
}

/// Remembers a lease that JavaScript can no longer release, so that the end of this thread does.
pub(crate) fn keep_unreachable(attempt: &Arc<Attempt>) {
    let _ = HERE.try_with(|here| {
        let unreachable = &mut here.borrow_mut().unreachable;
        if unreachable.len() == unreachable.capacity() {
            unreachable.retain(|attempt| attempt.held().is_some_and(|held| held.any_held()));
        }
        unreachable.push(Arc::clone(attempt));
    });
}

/// Cancels this thread's attempts that are still waiting.
pub(crate) fn cancel_waiting() {
    attempts().iter().filter(|attempt| attempt.outcome().is_none()).for_each(|it| it.cancel());
}

/// Cancels all of this thread's attempts, which releases their leases in the background.
pub(crate) fn release_all() {
    attempts().iter().for_each(|attempt| attempt.cancel());
}

/// Returns this thread's attempts. Only for a thread whose event loop has stopped.
fn attempts() -> Vec<Arc<Attempt>> {
    HERE.with_borrow(|here| {
        let reachable = here.attempts.values().filter_map(Weak::upgrade);
        reachable.chain(here.unreachable.iter().cloned()).collect()
    })
}
