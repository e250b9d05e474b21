//! Lets a call's first request outlast its wait, so that a short wait is never worse than none.
//!
//! The request gets the time that it would have in a call that does not wait. There is no such *overtime*
//! during a known outage, or once the lock is known to be busy.

use crate::Error;
use crate::runtime::{run_unless, timeout_at};
use crate::store::Store;
use crate::sys::BootTime;

/// A request, and its repetition on another connection.
const MAX_COPIES: u32 = 2;

/// What is left of one call's overtime.
pub(super) struct Overtime<'a> {
    store: &'a dyn Store,
    started: BootTime,
    copies_left: u32,
}

impl<'a> Overtime<'a> {
    /// Returns the overtime of a call that begins now.
    pub(super) fn new(store: &'a dyn Store) -> Self {
        let availability = store.availability();
        let copies_left = if availability.is_in_outage() { 0 } else { MAX_COPIES };
        Self { store, started: availability.env().now(), copies_left }
    }

    pub(super) fn is_allowed(&self) -> bool {
        self.copies_left > 0
    }

    pub(super) fn on_failure(&mut self, error: &Error) {
        if error.is_from_transport() {
            self.copies_left = self.copies_left.saturating_sub(1);
        } else {
            self.end();
        }
    }

    pub(super) fn end(&mut self) {
        self.copies_left = 0;
    }

    /// Completes when the overtime is over. The caller awaits this after its wait has expired.
    pub(super) async fn elapsed(&self) {
        if self.is_allowed() {
            self.store.stalled(self.started).await;
            self.store.availability().record_silence();
        }
    }

    /// Runs `request` until `deadline`, and then during the overtime.
    pub(super) async fn timeout_at<F: Future + Unpin>(
        &self,
        deadline: BootTime,
        mut request: F,
    ) -> Option<F::Output> {
        match timeout_at(self.store.availability().env(), deadline, &mut request).await {
            None => run_unless(request, Box::pin(self.elapsed())).await.err(),
            response => response,
        }
    }
}
