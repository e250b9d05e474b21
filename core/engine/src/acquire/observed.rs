//! The entry points for acquiring, which report each call to the client's monitor.
//!
//! Only leases that reach the caller are reported. Each lock of a multi-lock counts as one call, with
//! the duration and outcome of the whole.

use std::sync::Arc;
use std::time::Duration;

use super::{Attempt, LockSpec};
use crate::observability::{Call, TraceParent};
use crate::options::WaitTimeout;
use crate::{Lease, Name, Result};

/// How long a traced wait may spend looking up the holder. It delays only deadlock detection.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

impl Attempt {
    /// See [`acquire`](Self::acquire).
    pub(crate) async fn acquire_and_report(&self, spec: &mut LockSpec) -> Result<Option<Lease>> {
        let call = self.begin_call(spec);
        finish(&call, self.acquire(spec).await)
    }

    /// See [`acquire_sorted`](Self::acquire_sorted).
    pub(crate) async fn acquire_all(
        &self,
        mut specs: Vec<LockSpec>,
        order: &[usize],
        wait: WaitTimeout,
    ) -> Result<Option<Vec<Lease>>> {
        let calls: Vec<_> = specs.iter_mut().map(|spec| self.begin_call(spec)).collect();
        let result = self.acquire_sorted(specs, order, wait).await;
        let Some(leases) =
            result.inspect_err(|it| calls.iter().for_each(|call| call.failed(it)))?
        else {
            calls.iter().for_each(|call| call.busy());
            return Ok(None);
        };
        let delivered = leases.into_iter().zip(&calls).map(|(lease, call)| lease.delivered(call));
        delivered.collect::<Result<_>>().map(Some)
    }

    /// See [`try_each`](Self::try_each).
    pub(crate) async fn try_acquire_each(
        &self,
        mut specs: Vec<LockSpec>,
    ) -> Result<Vec<Result<Option<Lease>>>> {
        let calls: Vec<_> = specs.iter_mut().map(|spec| self.begin_call(spec)).collect();
        let result = self.try_each(&specs).await;
        let results = result.inspect_err(|it| calls.iter().for_each(|call| call.failed(it)))?;
        Ok(calls.iter().zip(results).map(|(call, result)| finish(call, result)).collect())
    }

    /// Observes a call whose `result` comes from a background task, which must not run the tracer.
    pub(crate) async fn observe_call(
        &self,
        spec: &LockSpec,
        result: impl Future<Output = Result<Option<Lease>>>,
    ) -> Result<Option<Lease>> {
        let call = Call::begin(&self.monitor, &spec.name, spec.trace.clone());
        finish(&call, result.await)
    }

    fn begin_call(&self, spec: &mut LockSpec) -> Arc<Call> {
        let call = Call::begin(&self.monitor, &spec.name, spec.trace.clone());
        Arc::clone(spec.call.insert(Arc::new(call)))
    }

    /// Records that `call` has joined the queue. If it is traced, one more request finds the holder's
    /// span.
    pub(super) async fn observe_wait(&self, call: &Call, name: &Name) {
        call.set_queued();
        if call.wants_blocker()
            && let Some(lock) = self.look_up(name, self.runtime.env.now() + LOOKUP_TIMEOUT).await
            && let Some(holder) = lock.holder
            && let Some(span) = holder.client_info.traceparent.as_deref()
            && let Some(span) = TraceParent::parse(span)
        {
            call.set_blocker(span);
        }
    }
}

fn finish(call: &Call, result: Result<Option<Lease>>) -> Result<Option<Lease>> {
    let lease = result.inspect_err(|error| call.failed(error))?;
    if lease.is_none() {
        call.busy();
    }
    lease.map(|lease| lease.delivered(call)).transpose()
}
