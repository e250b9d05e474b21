//! A released lease, as a record that a language can keep without any native memory.

use std::time::Duration;

use leasehold::{Error, ErrorKind, Lease, LostReason, Name, Result};
use serde::{Deserialize, Serialize};

use crate::features::LeaseDetails;
use crate::lease::{Acquired, Selection};

/// All that a lease can still tell after its release. Its methods respond as those of `Lease` do.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReleasedLease {
    pub(crate) name: String,
    /// The token, or why there is none.
    fencing_token: std::result::Result<u64, String>,
    pub(crate) details: LeaseDetails,
}

impl ReleasedLease {
    /// Returns `None` if `lease` has more to tell: its loss, or its key in the store.
    pub(crate) fn of(lease: &Lease) -> Option<Self> {
        let is_plain =
            !lease.is_held() && lease.lost_reason().is_none() && lease.holder_key().is_none();
        is_plain.then(|| Self {
            name: lease.name().as_str().to_owned(),
            fencing_token: lease.fencing_token().map_err(|error| error.message().to_owned()),
            details: LeaseDetails::of(lease),
        })
    }

    pub(crate) fn fencing_token(&self) -> Result<u64> {
        self.fencing_token.clone().map_err(|message| Error::new(ErrorKind::Unsupported, message))
    }

    /// Returns the error of every call that needs a held lease.
    pub(crate) fn error(&self) -> Error {
        let describe = |name| format!("the lease of lock {name} was released");
        Name::new(&self.name)
            .map_or_else(|error| error, |name| Error::new(ErrorKind::Lost, describe(name)))
    }

    pub(crate) fn is_held(&self) -> bool {
        false
    }

    pub(crate) fn remaining(&self) -> Duration {
        Duration::ZERO
    }

    pub(crate) fn lost_reason(&self) -> Option<LostReason> {
        None
    }

    pub(crate) fn on_lost_inline(&self, _listener: impl FnOnce(LostReason)) {}

    pub(crate) fn touch(&self) {}

    pub(crate) fn check(&self, _min_remaining: Duration) -> Result<()> {
        Err(self.error())
    }

    pub(crate) async fn extend(&self, _ttl: Duration) -> Result<()> {
        Err(self.error())
    }
}

impl Acquired for ReleasedLease {
    fn selection(&self) -> Selection<'_> {
        Selection::Released(self)
    }
}
