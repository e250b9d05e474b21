//! Follows one acquire call, and then its lease.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::SetOnce;

use super::counters::{Outcome, Sample};
use super::ledger::Key;
use super::monitor::lease_event;
use super::{Event, EventKind, Monitor, Span, SpanKind, Trace, TraceParent};
use crate::store::issued_token;
use crate::sys::BootTime;
use crate::sys::fork::ForkLocal;
use crate::sys::wall_time;
use crate::{Error, LostReason, Name};

/// The `tracing` target of the event for each acquire and release. These are emitted in the caller's task,
/// and so in its span.
pub const CALLS_TARGET: &str = "leasehold::calls";

/// Emits an event in the calling task. A subscriber that panics must not interrupt a release.
fn log_here(emit: impl FnOnce()) {
    let _ = catch_unwind(AssertUnwindSafe(emit));
}

/// What a call and its lease have in common.
#[derive(Clone)]
struct Subject {
    monitor: Arc<Monitor>,
    name: Name,
    /// `None` if metrics are disabled.
    key: Option<Key>,
    trace: Option<Trace>,
    since: BootTime,
}

impl Subject {
    /// Records `sample`, and stops counting the call or lease as active if it `ends`.
    fn record(&self, sample: Sample, ends: bool, now: BootTime) {
        let Some(key) = self.key else { return };
        self.monitor.with_ledger(|ledger| {
            ledger.record(key, &self.name, sample, now);
            if ends {
                ledger.end(key, now);
            }
        });
    }

    /// Returns a span from `since` until `now` if the call is traced.
    fn span(&self, kind: SpanKind, outcome: &'static str, now: BootTime) -> Option<(&Trace, Span)> {
        let trace = self.trace.as_ref()?;
        let end_us = self.monitor.env.timestamp().wall_us;
        let start_us = end_us.saturating_sub(now.since(self.since).as_micros() as u64);
        let span = Span {
            kind,
            parent: trace.parent.clone(),
            lock: self.name.clone(),
            start: wall_time::from_micros(start_us),
            end: wall_time::from_micros(end_us),
            outcome,
            fencing_token: None,
            error: None,
            blocker: None,
        };
        Some((trace, span))
    }
}

/// One call to acquire one lock. If it is dropped without a result, it counts as cancelled.
pub(crate) struct Call {
    subject: ForkLocal<Subject>,
    queued: SetOnce<()>,
    finished: AtomicBool,
    blocker: OnceLock<TraceParent>,
}

impl Call {
    pub(crate) fn begin(monitor: &Arc<Monitor>, name: &Name, trace: Option<Trace>) -> Self {
        let since = monitor.env.now();
        let key = monitor.with_ledger(|ledger| {
            ledger.begin_call(name, monitor.options.group_of(name.as_str()), since)
        });
        let subject =
            Subject { monitor: Arc::clone(monitor), name: name.clone(), key, trace, since };
        let (queued, finished, blocker) = Default::default();
        Self { subject: ForkLocal::new(subject), queued, finished, blocker }
    }

    /// Records that the call has to wait for another holder.
    pub(crate) fn set_queued(&self) {
        let _ = self.queued.set(());
    }

    /// Completes once the call has had to wait for another holder.
    pub(crate) async fn queued(&self) {
        self.queued.wait().await;
    }

    /// Returns whether the call's span will be exported, and has no link to the holder yet.
    pub(crate) fn wants_blocker(&self) -> bool {
        self.blocker.get().is_none()
            && self.subject.trace.as_ref().is_some_and(|trace| trace.parent.is_sampled())
    }

    /// Links the call's span to a holder's. The call itself may have become the holder meanwhile.
    pub(crate) fn set_blocker(&self, holder: TraceParent) {
        if self.subject.trace.as_ref().is_some_and(|trace| trace.parent != holder) {
            let _ = self.blocker.set(holder);
        }
    }

    /// Ends the call with a lease, whose records have `bytes`.
    pub(crate) fn acquired(&self, fencing_token: u64, bytes: usize) -> Hold {
        let since = self.finish(Outcome::Acquired, fencing_token, None);
        let subject = Subject { since, ..Subject::clone(&self.subject) };
        if let Some(key) = subject.key.filter(|_| !self.subject.forked()) {
            let bytes = bytes + size_of::<Hold>();
            subject.monitor.with_ledger(|ledger| ledger.begin_hold(key, bytes, since));
        }
        Hold { subject, fencing_token, ended: OnceLock::new(), lost: AtomicBool::new(false) }
    }

    /// Ends a call that does not wait, because the lock is busy.
    pub(crate) fn busy(&self) {
        self.finish(Outcome::Busy, 0, None);
    }

    pub(crate) fn failed(&self, error: &Error) {
        self.finish(Outcome::of_error(error.kind()), 0, Some(error));
    }

    /// Returns the current time.
    fn finish(&self, outcome: Outcome, fencing_token: u64, error: Option<&Error>) -> BootTime {
        if self.subject.forked() || self.finished.swap(true, Ordering::Relaxed) {
            return BootTime::default();
        }
        let Subject { monitor, name, since, .. } = &*self.subject;
        let now = monitor.env.now();
        let queued = self.queued.initialized();
        let duration = now.since(*since);
        let sample = Sample::Call { outcome, queued, duration };
        self.subject.record(sample, outcome != Outcome::Acquired, now);
        let (kind, label) = match outcome {
            Outcome::Acquired => (Some(EventKind::Acquired), "acquired"),
            Outcome::TimedOut => (Some(EventKind::TimedOut), "timed_out"),
            Outcome::Deadlock => (Some(EventKind::Deadlock), "deadlock"),
            Outcome::Busy => (None, "busy"),
            Outcome::Cancelled => (None, "cancelled"),
            Outcome::Failed(_) => (None, "failed"),
        };
        let token = issued_token(fencing_token);
        log_here(
            || tracing::debug!(target: CALLS_TARGET, %name, fencing_token = token, ?duration, outcome = label, "acquire finished"),
        );
        let message = || error.map(|error| error.message().to_owned());
        if let Some(kind) = kind {
            let event = || lease_event(kind, name, fencing_token);
            monitor.publish(|| Event { duration: Some(duration), detail: message(), ..event() });
        }
        if let Some((trace, span)) = self.subject.span(SpanKind::Acquire, label, now) {
            let blocker = self.blocker.get().cloned();
            trace.record(Span { fencing_token: token, error: message(), blocker, ..span });
        }
        now
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.finish(Outcome::Cancelled, 0, None);
    }
}

/// One lease that a caller has received. A forked child must not use it.
pub(crate) struct Hold {
    subject: Subject,
    /// The token of the grant, even after an upgrade, so that a lease's events can be paired.
    fencing_token: u64,
    /// How long the lease was held, once it has ended.
    ended: OnceLock<Duration>,
    lost: AtomicBool,
}

impl Hold {
    /// Records that the holder has given up the lease. The store may not know yet.
    pub(crate) fn released(&self) {
        let (duration, is_first) = self.end(None);
        let Subject { monitor, name, .. } = &self.subject;
        if is_first {
            let fencing_token = issued_token(self.fencing_token);
            log_here(
                || tracing::debug!(target: CALLS_TARGET, %name, fencing_token, ?duration, "lock released"),
            );
            let event = || lease_event(EventKind::Released, name, self.fencing_token);
            monitor.publish(|| Event { duration: Some(duration), ..event() });
        }
    }

    /// Records how long the holder waited for the store to release the lease.
    pub(crate) fn release_finished(&self) {
        let Some(held) = self.ended.get().filter(|_| self.subject.key.is_some()) else { return };
        let now = self.subject.monitor.env.now();
        self.subject.record(Sample::Release(now.since(self.subject.since + *held)), false, now);
    }

    /// Records a loss, which may be discovered after [`released`](Self::released).
    pub(crate) fn lost(&self, reason: LostReason) {
        if self.lost.swap(true, Ordering::Relaxed) {
            return;
        }
        let Subject { monitor, name, since, .. } = &self.subject;
        let duration = Some(self.end(Some(reason)).0);
        self.subject.record(Sample::Lost(reason), false, *since);
        let event = || lease_event(EventKind::Lost, name, self.fencing_token);
        monitor.publish(|| Event { duration, lost_reason: Some(reason), ..event() });
    }

    /// Returns how long the lease was held, and whether this call ended it.
    fn end(&self, lost: Option<LostReason>) -> (Duration, bool) {
        let Subject { monitor, since, .. } = &self.subject;
        let now = monitor.env.now();
        let duration = now.since(*since);
        if self.ended.set(duration).is_err() {
            return (self.ended.get().copied().unwrap_or(duration), false);
        }
        self.subject.record(Sample::Held(duration), true, now);
        let outcome = if lost.is_some() { "lost" } else { "released" };
        if let Some((trace, span)) = self.subject.span(SpanKind::Hold, outcome, now) {
            let fencing_token = issued_token(self.fencing_token);
            let error = lost.map(|it| Error::lost(&span.lock, it).message().to_owned());
            let trace = trace.clone();
            let span = Span { fencing_token, error, ..span };
            match lost {
                // This may be the watchdog's thread, which an exporter must not block.
                Some(_) => monitor.env.log(move || trace.record(span)),
                None => trace.record(span),
            }
        }
        (duration, true)
    }
}
