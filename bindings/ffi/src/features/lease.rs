//! Messages to a lease's handle.

use std::time::Duration;

use leasehold::{Lease, Result};
use macro_rules_attribute::apply;

use super::inspect::LockMode;
use crate::error::Failure;
use crate::lease::select;
use crate::message::{Request, Visitor, input, record};
use crate::values::DurationText;
use crate::values::unknown_variant;
use crate::{Handle, LeaseHandle};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.record::<LostReason>();
    visitor.record::<ReleaseStatus>();
    visitor.request::<DescribeLease>();
    visitor.request::<Check>();
    visitor.request::<LostError>();
    visitor.request::<Extend>();
    visitor.request::<Touch>();
    visitor.request::<CancelMinHold>();
    visitor.request::<Downgrade>();
    visitor.request::<Upgrade>();
    visitor.request::<Detach>();
}

/// The outcome of releasing a lease.
#[apply(record)]
#[derive(Copy, Debug, PartialEq, Eq)]
pub enum ReleaseStatus {
    /// The lease was released. A reentrant lock stays held until its owner's last lease is released.
    Released,
    /// The store has not confirmed the release. It is retried in the background.
    Pending,
    /// The lease was lost before the release, so another holder may have had the lock since.
    Lost,
    /// The lease had already been released or detached.
    AlreadyReleased,
}

impl ReleaseStatus {
    /// Returns the status as the stubs spell it.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::Released => "released",
            Self::Pending => "pending",
            Self::Lost => "lost",
            Self::AlreadyReleased => "already_released",
        }
    }
}

impl From<leasehold::ReleaseStatus> for ReleaseStatus {
    fn from(status: leasehold::ReleaseStatus) -> Self {
        match status {
            leasehold::ReleaseStatus::Released => Self::Released,
            leasehold::ReleaseStatus::Pending => Self::Pending,
            leasehold::ReleaseStatus::Lost(_) => Self::Lost,
            leasehold::ReleaseStatus::AlreadyReleased => Self::AlreadyReleased,
            other => unknown_variant(other),
        }
    }
}

/// Why a lease ended before its release.
#[apply(record)]
pub(super) enum LostReason {
    /// It was not renewed in time, because the process was paused or the lease is non-renewing.
    Expired,
    /// It was force-released.
    Revoked,
    /// Another holder has the lock, with a newer fencing token.
    Superseded,
    /// The store did not respond to renewals before the lease's deadline.
    StoreUnreachable,
    /// The store session that the lease belonged to has ended.
    SessionExpired,
    /// It reached its maximum hold time.
    MaxHold,
    /// It belongs to the parent of this forked process.
    Forked,
    /// The client was closed, or the process is exiting.
    Shutdown,
    /// It was degraded, and the store is available again.
    StoreRecovered,
    /// The lock's Redis key has a value that leasehold did not write, such as the application's own data.
    Overwritten,
}

impl LostReason {
    /// Returns `None` for a reason that is missing here.
    pub(super) fn of(reason: leasehold::LostReason) -> Option<Self> {
        use leasehold::LostReason as Core;
        Some(match reason {
            Core::Expired => Self::Expired,
            Core::Revoked => Self::Revoked,
            Core::Superseded => Self::Superseded,
            Core::StoreUnreachable => Self::StoreUnreachable,
            Core::SessionExpired => Self::SessionExpired,
            Core::MaxHold => Self::MaxHold,
            Core::Forked => Self::Forked,
            Core::Shutdown => Self::Shutdown,
            Core::StoreRecovered => Self::StoreRecovered,
            Core::Overwritten => Self::Overwritten,
            _ => return None,
        })
    }
}

/// The properties of a single lease that have no getter.
#[apply(record)]
#[schemars(extend("internal" = true))]
pub(crate) struct LeaseDetails {
    pub(crate) mode: LockMode,
    /// For a read lease, at least the previous writer's fencing token, and below the next one's.
    pub(crate) epoch: Option<u64>,
    /// The owner's id, in hexadecimal.
    pub(crate) owner: Option<String>,
    /// Whether the lease was granted without the store.
    pub(crate) degraded: bool,
}

impl LeaseDetails {
    pub(crate) fn of(lease: &Lease) -> Self {
        Self {
            mode: lease.mode().into(),
            epoch: lease.epoch(),
            owner: lease.owner().map(|owner| format!("{:032x}", owner.id())),
            degraded: lease.is_degraded(),
        }
    }
}

/// Describes a single lease.
#[apply(input)]
struct DescribeLease {}

impl Request for DescribeLease {
    type Response = LeaseDetails;

    async fn run(self, handle: Handle) -> Result<LeaseDetails> {
        let lease = handle.get::<LeaseHandle>()?;
        match lease.released() {
            Some(released) => Ok(released.details.clone()),
            None => lease.single().map(LeaseDetails::of),
        }
    }
}

/// Fails unless the leases are held and have at least `min_remaining` left.
#[apply(input)]
struct Check {
    min_remaining: DurationText,
}

impl Request for Check {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        let min_remaining = self.min_remaining.parse("min_remaining")?;
        select!(handle.get::<LeaseHandle>()?, it => it.check(min_remaining))
    }
}

/// Returns the error that reports the loss of a lease, if one was lost.
#[apply(input)]
struct LostError {}

impl Request for LostError {
    type Response = Option<Failure>;

    async fn run(self, handle: Handle) -> Result<Option<Failure>> {
        let mut leases = handle.get::<LeaseHandle>()?.leases().iter();
        let lost = leases.find(|lease| lease.lost_reason().is_some());
        Ok(lost.and_then(|lease| lease.check(Duration::ZERO).err()).as_ref().map(Failure::from))
    }
}

/// Renews the leases now for `ttl`, which later renewals also use.
#[apply(input)]
struct Extend {
    ttl: DurationText,
}

impl Request for Extend {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        let ttl = self.ttl.parse("ttl")?;
        select!(handle.get::<LeaseHandle>()?, it => it.extend(ttl).await)
    }
}

/// Restarts the `max_hold` timer.
#[apply(input)]
struct Touch {}

impl Request for Touch {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        select!(handle.get::<LeaseHandle>()?, it => it.touch());
        Ok(())
    }
}

/// Makes a release free the locks immediately, despite `min_hold`.
#[apply(input)]
struct CancelMinHold {}

impl Request for CancelMinHold {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<LeaseHandle>()?.leases().iter().for_each(Lease::cancel_min_hold);
        Ok(())
    }
}

/// Turns a write lease into a read lease.
#[apply(input)]
struct Downgrade {}

impl Request for Downgrade {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<LeaseHandle>()?.single()?.downgrade().await
    }
}

/// Turns the only read lease into a write lease, with a new fencing token.
#[apply(input)]
struct Upgrade {}

impl Request for Upgrade {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<LeaseHandle>()?.single()?.upgrade().await
    }
}

/// Ends a lease without releasing its lock, and returns a ticket for `Resume`. Cancelling it before
/// it has finished releases the lock.
#[apply(input)]
struct Detach {}

impl Request for Detach {
    type Response = String;
    const CANCELLABLE: bool = true;

    async fn run(self, handle: Handle) -> Result<String> {
        handle.get::<LeaseHandle>()?.single()?.detach().await
    }
}

#[cfg(test)]
#[test]
fn the_stubs_have_every_lost_reason() {
    let schema = schemars::schema_for!(LostReason).to_value();
    let codes: Vec<_> = schema["oneOf"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["const"].as_str().unwrap())
        .collect();
    let expected: Vec<_> = leasehold::LostReason::ALL.iter().map(|reason| reason.code()).collect();
    assert_eq!(codes, expected);
}
