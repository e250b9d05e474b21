//! The callbacks for the loss of a lease.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use smallvec::SmallVec;

use super::LeaseState;
use crate::LostReason;
use crate::runtime::timeout_at;
use crate::sys::BootTime;

/// Where a listener runs.
#[derive(Clone, Copy)]
pub(crate) enum Dispatch {
    /// On the thread that finds the loss, which is usually the watchdog's.
    Inline,
    /// On a thread of its own, because it may block.
    UserCode,
}

pub(super) struct Listener {
    dispatch: Dispatch,
    callback: Box<dyn FnOnce(LostReason) + Send>,
    /// The `released` flag of the handle that registered it, or `None` if it is not tied to a
    /// handle.
    released: Option<Arc<AtomicBool>>,
}

impl Listener {
    fn is_released(&self) -> bool {
        self.released.as_ref().is_some_and(|released| released.load(Ordering::Acquire))
    }
}

impl LeaseState {
    /// Calls `callback` once when the lease is lost, or immediately if it is lost already. It is
    /// skipped if `released` is set by then.
    pub(crate) fn on_lost(
        &self,
        dispatch: Dispatch,
        released: Option<Arc<AtomicBool>>,
        callback: impl FnOnce(LostReason) + Send + 'static,
    ) {
        let listener = Listener { dispatch, callback: Box::new(callback), released };
        if listener.is_released() {
            return;
        }
        // A loss is recorded before the listeners are taken, so one that is added here is not missed.
        let mut details = self.details();
        let Some(reason) = self.recorded_loss() else { return details.listeners.push(listener) };
        drop(details);
        (listener.callback)(reason);
    }

    /// Reports the lease as lost (`shutdown`), but leaves its lock held until the holder releases it.
    /// The lock is renewed and expires as the lease would have.
    pub(crate) fn lose_but_keep(&self) {
        self.mark_kept();
        self.report_loss();
    }

    /// Calls the listeners, if the holder has lost the lease.
    pub(super) fn report_loss(&self) {
        let Some(reason) = self.recorded_loss() else { return };
        let listeners = std::mem::take(&mut self.details().listeners);
        for listener in listeners.into_iter().filter(|listener| !listener.is_released()) {
            let Listener { dispatch, callback, .. } = listener;
            let name = self.lease_ref().name.clone();
            let env = self.env.clone();
            // A panic must not stop the watchdog or skip the remaining listeners.
            let call = move || {
                if catch_unwind(AssertUnwindSafe(|| callback(reason))).is_err() {
                    env.log(move || tracing::error!(%name, "an on_lost listener panicked"));
                }
            };
            match dispatch {
                Dispatch::Inline => call(),
                Dispatch::UserCode => {
                    let returned = self.env.spawn_user_code(async move { call() });
                    self.details().running_listeners.push(returned);
                }
            }
        }
    }

    /// Waits until the listeners that were told of the loss have returned, at most until `deadline`.
    pub(super) async fn await_listeners(&self, deadline: BootTime) {
        let running = std::mem::take(&mut self.details().running_listeners);
        for returned in running {
            timeout_at(&self.env, deadline, returned).await;
        }
    }

    /// Removes the listeners of released handles, which reentrancy could otherwise accumulate
    /// without bound.
    pub(crate) fn prune_listeners(&self) {
        // Dropped after the mutex is unlocked, because their destructors run user code.
        let _removed: SmallVec<[_; 4]> =
            self.details().listeners.extract_if(.., |it| it.is_released()).collect();
    }
}
