//! Ends each lease at most one ttl after its primary was last confirmed.
//!
//! A primary that was replaced during a partition keeps granting and renewing. Such requests are
//! therefore sent only after a recent confirmation, whose age is deducted from the granted ttl.

use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_engine::raw::queue::{
    AcquireResponse, BackendListener, Heartbeat, HeartbeatResponse, QueueBackend,
};
use leasehold_engine::raw::{
    AcquireRequest, BatchMode, BootTime, InspectQuery, KvStore, LeaseRef, RateLimitStore,
    ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, TransferRequest, WaitForGraph,
};
use leasehold_engine::{
    BoxFuture, Capabilities, Finding, ForceReleaseOptions, ForceReleaseResult, LockInfo, Name,
    Result,
};

use super::diagnose;
use super::service::Service;
use crate::Standalone;

/// A confirmation's age shortens a lease by at most `ttl / MAX_AGE_DIVISOR`.
const MAX_AGE_DIVISOR: u32 = 10;
/// However long the ttl, a replaced primary grants nothing after this time.
const MAX_AGE: Duration = Duration::from_millis(2500);

/// The backend of a primary that Sentinels monitor.
pub(super) struct SentinelBackend {
    pub(super) inner: Arc<dyn QueueBackend>,
    pub(super) transport: Arc<Standalone>,
    pub(super) service: Arc<Service>,
}

impl SentinelBackend {
    /// Confirms the primary for leases with these `ttls`, and returns the time to deduct from each.
    async fn confirm(&self, ttls: impl Iterator<Item = Duration>) -> Result<Duration> {
        // A ttl of zero only checks a lease.
        match ttls.filter(|ttl| !ttl.is_zero()).min() {
            Some(ttl) if self.service.settings.confirm_primary => {
                self.service.confirm(MAX_AGE.min(ttl / MAX_AGE_DIVISOR)).await
            }
            _ => Ok(Duration::ZERO),
        }
    }
}

impl QueueBackend for SentinelBackend {
    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            let age = self.confirm(requests.iter().map(|request| request.ttl)).await?;
            self.service.ensure_no_failover_expected()?;
            let mut responses = self.inner.acquire(requests, mode).await?;
            for response in &mut responses {
                if let AcquireResponse::Granted { granted_ttl, .. } = response {
                    *granted_ttl = granted_ttl.saturating_sub(age);
                }
            }
            Ok(responses)
        })
    }

    fn heartbeat<'a>(
        &'a self,
        heartbeats: &'a [Heartbeat],
    ) -> BoxFuture<'a, Result<Vec<Result<HeartbeatResponse>>>> {
        Box::pin(async move {
            // A wait that expires at a replaced primary must report the outage.
            self.confirm(heartbeats.iter().flat_map(|it| &it.waiters).map(|it| it.ttl)).await?;
            self.inner.heartbeat(heartbeats).await
        })
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(async move {
            let age = self.confirm(leases.iter().map(|lease| lease.ttl)).await?;
            let mut responses = self.inner.renew(leases).await?;
            for response in &mut responses {
                if let RenewResponse::Renewed { granted_ttl } = response {
                    *granted_ttl = granted_ttl.saturating_sub(age);
                }
            }
            Ok(responses)
        })
    }

    fn transfer<'a>(&'a self, request: &'a TransferRequest) -> BoxFuture<'a, Result<Option<u64>>> {
        Box::pin(async move {
            // A resumed lease gets its full ttl, so it needs a new confirmation. Other transfers
            // give a lease up.
            if request.resumer.is_some() && self.service.settings.confirm_primary {
                self.service.confirm(Duration::ZERO).await?;
            }
            self.inner.transfer(request).await
        })
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.inner.diagnose(findings).await?;
            diagnose::check_service(&self.service, &*self.transport, findings).await
        })
    }

    fn capabilities(&self) -> &Capabilities {
        self.inner.capabilities()
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        self.inner.release(leases, tombstone_ttl)
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        self.inner.inspect(query)
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        self.inner.force_release(name, options)
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        self.inner.resize(name, request)
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        self.inner.wait_graph()
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        self.inner.kv()
    }

    fn rate_limits(&self) -> Option<&dyn RateLimitStore> {
        self.inner.rate_limits()
    }

    fn subscribe(&self, listener: Weak<dyn BackendListener>) {
        self.inner.subscribe(listener);
    }

    fn last_response_at(&self) -> BootTime {
        self.inner.last_response_at()
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        self.inner.ping()
    }

    fn close(&self) {
        self.inner.close();
    }
}
