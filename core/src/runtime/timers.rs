//! Sleeps of one thread pool, in one schedule.
//!
//! Every request has a time limit that hardly ever comes, so what must be cheap is to set and to
//! drop one: no system call, and no thread is woken unless the new end is nearer than the one that
//! is slept for. (A timer of the runtime's own wakes its thread whenever it is the only one.) The
//! trap: a runtime's clock stops while the machine is suspended, so the schedule is looked at again
//! after a nap, whatever it says.

use std::collections::BTreeMap;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::sync::Notify;

use super::nap::Nap;
use crate::sys::{BootClock, BootTime, Clock};

/// While short limits are set and dropped, as by a lock that goes from hand to hand, the schedule is looked at this often:
/// then none that is at least as long wakes a thread, which costs more than to wake by oneself, and stirs up others.
const TICK: Duration = Duration::from_millis(10);
/// A longer limit wakes a thread seldom enough.
const SHORT: Duration = Duration::from_millis(50);

/// The sleeps of one pool.
#[derive(Default)]
pub(super) struct Timers {
    state: Mutex<State>,
    nearer: Notify,
}

#[derive(Default)]
struct State {
    sleeps: BTreeMap<(BootTime, u64), Waker>,
    last_id: u64,
    nap: Nap,
    /// Whether a short sleep was dropped before its end since the last look.
    lively: bool,
}

impl Timers {
    /// Completes at `until`.
    pub(super) fn sleep_until(self: &Arc<Self>, until: BootTime) -> Sleep {
        Sleep { timers: Arc::clone(self), until, id: None, short: false }
    }

    /// Wakes sleeps when they are due, for ever. To be run on the pool.
    pub(super) async fn run(self: Arc<Self>, nap: Duration) {
        loop {
            let nearer = self.nearer.notified();
            let now = BootClock.now();
            let mut due = Vec::new();
            let left = {
                let mut state = self.state();
                while let Some(first) = state.sleeps.first_entry() {
                    if first.key().0 > now {
                        break;
                    }
                    due.push(first.remove());
                }
                let next = state.sleeps.keys().next().map_or(BootTime::NEVER, |(at, _)| *at);
                let nap = if std::mem::take(&mut state.lively) { TICK } else { nap };
                let end = next.min(now + nap);
                state.nap = Nap::until(end);
                end.since(now)
            };
            for waker in due {
                // One of a program's own executor may panic, and the others are to be woken all the same.
                let _ = catch_unwind(AssertUnwindSafe(|| waker.wake()));
            }
            // Rounded up by the runtime to whole milliseconds: a sleep is never too short.
            let _ = tokio::time::timeout(left, nearer).await;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One sleep.
pub(super) struct Sleep {
    timers: Arc<Timers>,
    until: BootTime,
    id: Option<u64>,
    short: bool,
}

impl Future for Sleep {
    type Output = ();
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let now = BootClock.now();
        if now >= self.until {
            return Poll::Ready(());
        }
        let this = &mut *self;
        this.short = this.until.since(now) < SHORT;
        let mut state = this.timers.state();
        let id = *this.id.get_or_insert_with(|| {
            state.last_id += 1;
            state.last_id
        });
        state.sleeps.insert((this.until, id), context.waker().clone());
        let nearer = state.nap.is_too_long_for(this.until, now);
        drop(state);
        if nearer {
            this.timers.nearer.notify_one();
        }
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let mut state = self.timers.state();
            let waker = state.sleeps.remove(&(self.until, id));
            state.lively |= self.short && waker.is_some();
            drop(state);
            drop(waker);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::runtime::Builder;

    use super::*;

    const LONG: Duration = Duration::from_secs(20);

    #[test]
    fn it_wakes_by_itself_only_while_short_limits_are_dropped() {
        let timers = Arc::<Timers>::default();
        let runtime = Builder::new_current_thread().enable_time().build().expect("a runtime");
        let _entered = runtime.enter();
        let mut run = Box::pin(Arc::clone(&timers).run(LONG));
        let context = || Context::from_waker(Waker::noop());
        let set_and_drop = |span| {
            let sleep = || Box::pin(timers.sleep_until(BootClock.now() + span));
            // A busy machine may have it over before it is set.
            while sleep().as_mut().poll(&mut context()).is_ready() {}
        };
        let mut must_be_woken = || {
            let before = BootClock.now();
            assert!(run.as_mut().poll(&mut context()).is_pending());
            timers.state().nap.is_too_long_for(BootClock.now() + TICK, before)
        };
        set_and_drop(LONG);
        assert!(must_be_woken(), "long limits");
        set_and_drop(TICK);
        assert!(!must_be_woken(), "a short one");
        timers.nearer.notify_one();
        assert!(must_be_woken(), "none since");
    }

    /// The runtime's clock stood still meanwhile: what was left of its nap is still to come.
    #[test]
    fn what_is_set_after_the_machine_was_suspended_ends_in_time() {
        let timers = Arc::<Timers>::default();
        let runtime = Builder::new_current_thread().enable_time().build().expect("a runtime");
        runtime.block_on(async {
            let mut run = Box::pin(Arc::clone(&timers).run(LONG));
            let mut context = Context::from_waker(Waker::noop());
            assert!(run.as_mut().poll(&mut context).is_pending(), "it naps");
            timers.state().nap = Nap::until(BootTime::from_nanos(1));
            let begun = BootClock.now();
            let sleep = timers.sleep_until(begun + Duration::from_millis(10));
            assert!(crate::runtime::unless(sleep, run).await.is_err(), "who wakes it goes on");
            assert!(BootClock.now() - begun < LONG / 2, "it oversleeps");
        });
    }
}
