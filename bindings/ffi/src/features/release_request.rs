//! Asking a holder to release a lock.

use std::sync::Arc;

use leasehold::manager::{Manager, RevokeResult};
use leasehold::recipes::RequestReleaseOptions;
use leasehold::{Client, Result};
use macro_rules_attribute::apply;

use super::inspect::ClientInfo;
use crate::message::{EventSource, Request, Topic, Visitor, input, record};
use crate::values::unknown_variant;
use crate::values::{DurationText, Seconds};
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.request::<RequestRelease>();
    visitor.request::<Revoke>();
    visitor.topic::<ReleaseRequests>();
}

/// A request to release a lease, as its holder receives it.
#[apply(record)]
struct ReleaseRequest {
    /// The process that made the request.
    requester: ClientInfo,
    /// The requester's reason.
    reason: String,
    /// The time that was left on receipt. After it, the requester may force-release the lease.
    grace_period: Seconds,
}

/// The outcome of a release request.
#[apply(record)]
enum RequestReleaseStatus {
    /// The lock was not held, or not with the given fencing token.
    NotHeld,
    /// The lease ended within the grace period, by release or otherwise.
    Released,
    /// The grace period has passed, and the lock is still held.
    StillHeld,
    /// The holder did not release the lock in time, so a manager's `revoke` force-released it.
    ForceReleased,
}

/// The result of a release request.
#[apply(record)]
struct RequestReleaseResult {
    /// The outcome.
    status: RequestReleaseStatus,
    /// The lease's fencing token, or the lowest of several. Absent if the lock was not held.
    fencing_token: Option<u64>,
    /// The process that holds or held that lease.
    holder: Option<ClientInfo>,
    /// The fencing tokens of the other holders that were asked and still hold the lock.
    others: Vec<u64>,
}

impl RequestReleaseResult {
    fn new(
        status: RequestReleaseStatus,
        lease: Option<(Option<u64>, Arc<leasehold::ClientInfo>)>,
    ) -> Self {
        let (fencing_token, holder) = lease.map(|(token, it)| (token, (&*it).into())).unzip();
        Self { status, fencing_token: fencing_token.flatten(), holder, others: Vec::new() }
    }
}

/// The lock and the options of a release request.
#[apply(input)]
struct ReleaseRequestSpec {
    name: String,
    reason: String,
    grace_period: DurationText,
    fencing_token: Option<u64>,
}

impl ReleaseRequestSpec {
    fn resolve(self) -> Result<(String, RequestReleaseOptions)> {
        let Self { name, reason, grace_period, fencing_token } = self;
        let grace_period = grace_period.parse("grace_period")?;
        let mut options = RequestReleaseOptions::new(reason, grace_period);
        options.fencing_token = fencing_token;
        Ok((name, options))
    }
}

/// Asks a lock's holders to release it and waits for them, through a client or a manager.
#[apply(input)]
struct RequestRelease {
    request: ReleaseRequestSpec,
}

impl Request for RequestRelease {
    type Response = RequestReleaseResult;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<RequestReleaseResult> {
        use leasehold::recipes::RequestReleaseResult::{NotHeld, Released, StillHeld};
        let (name, options) = self.request.resolve()?;
        let result = match handle.find::<Manager>() {
            Some(manager) => manager.request_release(&name, &options).await?,
            None => handle.get::<Client>()?.request_release(&name, &options).await?,
        };
        let new = RequestReleaseResult::new;
        Ok(match result {
            NotHeld => new(RequestReleaseStatus::NotHeld, None),
            Released { fencing_token, client_info, .. } => {
                new(RequestReleaseStatus::Released, Some((fencing_token, client_info)))
            }
            StillHeld { fencing_token, client_info, others, .. } => RequestReleaseResult {
                others,
                ..new(RequestReleaseStatus::StillHeld, Some((fencing_token, client_info)))
            },
            other => unknown_variant(other),
        })
    }
}

/// Requests a release through a manager, and force-releases the leases that remain.
#[apply(input)]
struct Revoke {
    request: ReleaseRequestSpec,
}

impl Request for Revoke {
    type Response = RequestReleaseResult;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<RequestReleaseResult> {
        let (name, options) = self.request.resolve()?;
        let new = RequestReleaseResult::new;
        Ok(match handle.get::<Manager>()?.revoke(&name, &options).await? {
            RevokeResult::NotHeld => new(RequestReleaseStatus::NotHeld, None),
            RevokeResult::Released { fencing_token, client_info, .. } => {
                new(RequestReleaseStatus::Released, Some((fencing_token, client_info)))
            }
            RevokeResult::ForceReleased { fencing_token, client_info, .. } => {
                new(RequestReleaseStatus::ForceReleased, Some((fencing_token, client_info)))
            }
            other => unknown_variant(other),
        })
    }
}

/// The release requests for a single lease, until it ends. Each request goes to one subscription, so
/// a lease's listeners should share one.
#[apply(input)]
struct ReleaseRequests {}

impl Topic for ReleaseRequests {
    type Event = ReleaseRequest;

    fn subscribe(self, handle: &Handle) -> Result<impl EventSource<ReleaseRequest> + use<>> {
        let lease = handle.get::<LeaseHandle>()?;
        if lease.released().is_none() {
            lease.single()?;
        }
        Ok(lease.clone())
    }
}

impl EventSource<ReleaseRequest> for LeaseHandle {
    async fn next(&mut self) -> Result<Option<ReleaseRequest>> {
        if self.released().is_some() {
            return Ok(None);
        }
        Ok(self.single()?.release_requests().await?.map(|request| ReleaseRequest {
            requester: (&request.requester).into(),
            reason: request.reason,
            grace_period: request.grace_period.into(),
        }))
    }
}
