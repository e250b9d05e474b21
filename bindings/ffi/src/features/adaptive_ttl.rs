//! A ttl and a wait that follow a lock's history.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold::raw::sys::ForkSafeOnce;
use leasehold::raw::{BootTime, Env};
use leasehold::recipes::AdaptiveTtl;
use leasehold::{ErrorKind, Lease, Result};
use macro_rules_attribute::apply;

use super::lock::LockSpec;
use crate::lease::{Acquired, Selection};
use crate::message::{Acquisition, Request, Spec, Visitor, input, record};
use crate::values::{DurationText, Seconds, optional};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenAdaptiveTtl>();
    visitor.request::<Estimate>();
    visitor.request::<RecordSample>();
    visitor.acquisition::<AcquireAdaptive>();
}

/// Returns the handle's history. A forked child starts with an empty one.
fn history(handle: &Handle) -> Result<Arc<AdaptiveTtl>> {
    let history = handle.get::<ForkSafeOnce<AdaptiveTtl>>()?;
    let Ok(history) = history.get_or_try_init(|| Ok::<_, Infallible>(AdaptiveTtl::new()));
    Ok(history)
}

/// Creates an empty history.
#[apply(input)]
struct OpenAdaptiveTtl {}

impl Spec for OpenAdaptiveTtl {
    fn open(self, parent: &Handle) -> Result<Handle> {
        Ok(parent.with(ForkSafeOnce::<AdaptiveTtl>::new()))
    }
}

/// A recommended ttl and wait, with the statistics behind them.
#[apply(record)]
struct TtlEstimate {
    /// The recommended ttl, from 1 s to 30 s. It is 30 s until five holds have been recorded.
    ttl: Seconds,
    /// The recommended wait, from 1 s to 30 s. It is never less than the ttl.
    wait: Seconds,
    /// The number of recent holds that the estimate is based on, at most 50.
    samples: u32,
    /// The 95th percentile of the recent hold times.
    hold_p95: Seconds,
    /// The 95th percentile of the recent wait times.
    wait_p95: Seconds,
    /// The fraction of recent acquires that had to wait, from 0 to 1.
    contention: f64,
    /// All of the above as one line.
    summary: String,
}

/// Returns a history's estimate.
#[apply(input)]
struct Estimate {}

impl Request for Estimate {
    type Response = TtlEstimate;

    async fn run(self, handle: Handle) -> Result<TtlEstimate> {
        let estimate = history(&handle)?.estimate();
        Ok(TtlEstimate {
            ttl: estimate.ttl.into(),
            wait: estimate.wait.into(),
            samples: estimate.samples as u32,
            hold_p95: estimate.hold_p95.into(),
            wait_p95: estimate.wait_p95.into(),
            contention: estimate.contention,
            summary: estimate.to_string(),
        })
    }
}

/// Adds a hold time, a wait time, or both, to a history.
#[apply(input)]
struct RecordSample {
    hold: Option<DurationText>,
    wait: Option<DurationText>,
}

impl Request for RecordSample {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        let history = history(&handle)?;
        optional("the hold", self.hold.as_ref())?.inspect(|it| history.record_hold(*it));
        optional("the wait", self.wait.as_ref())?.inspect(|it| history.record_wait(*it));
        Ok(())
    }
}

/// Acquires a lock with the estimated ttl and wait, and records the times. The handle joins a history
/// with a client or a managed lock.
#[apply(input)]
struct AcquireAdaptive {
    lock: LockSpec,
}

impl Acquisition for AcquireAdaptive {
    async fn acquire(self, handle: Handle) -> Result<Option<LeaseHandle>> {
        let env = leasehold::raw::default_env()?;
        let history = history(&handle)?;
        let estimate = history.estimate();
        let started = env.now();
        let result =
            self.lock.resolve(&handle)?.ttl(estimate.ttl).wait(estimate.wait).acquire().await;
        let granted = env.now();
        if result.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::Timeout) {
            history.record_wait(granted.since(started));
        }
        let recorded = AtomicBool::new(false);
        Ok(Some(LeaseHandle::new(TimedLease { lease: result?, handle, env, granted, recorded })))
    }
}

struct TimedLease {
    lease: Lease,
    handle: Handle,
    env: Env,
    granted: BootTime,
    recorded: AtomicBool,
}

impl Acquired for TimedLease {
    fn selection(&self) -> Selection<'_> {
        Selection::One(&self.lease)
    }

    /// If the lease was lost, the elapsed time is still a lower bound on the hold time.
    fn on_release(&self) {
        if !self.recorded.swap(true, Ordering::AcqRel)
            && let Ok(history) = history(&self.handle)
        {
            history.record_hold(self.env.now().since(self.granted));
        }
    }
}
