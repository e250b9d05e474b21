//! A released lease, as a record that a language can keep without any native memory.

use std::fmt::Display;
use std::time::Duration;

use leasehold::{Error, ErrorKind, Lease, LostReason, Name, Result};

use crate::features::{LeaseDetails, LockMode};
use crate::lease::{Acquired, Selection};

/// All that a lease can still tell after its release. Its methods respond as those of `Lease` do.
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

    /// Returns `released MODE EPOCH OWNER DEGRADED NAME_LENGTH `, the name, and the token or its error.
    pub(crate) fn encode(&self) -> String {
        let LeaseDetails { mode, epoch, owner, degraded } = &self.details;
        let mode = match mode {
            LockMode::Exclusive => "exclusive",
            LockMode::Shared => "shared",
            LockMode::Permits => "permits",
        };
        let epoch = epoch.map(|epoch| epoch.to_string()).unwrap_or_default();
        let owner = owner.as_deref().unwrap_or_default();
        let token: &dyn Display = match &self.fencing_token {
            Ok(token) => token,
            Err(message) => message,
        };
        format!(
            "released {mode} {epoch} {owner} {degraded} {} {}{token}",
            self.name.len(),
            self.name
        )
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let words: Vec<_> = text.splitn(7, ' ').collect();
        let ["released", mode, epoch, owner, degraded, name_length, rest] = words[..] else {
            return None;
        };
        let mode = match mode {
            "exclusive" => LockMode::Exclusive,
            "shared" => LockMode::Shared,
            _ => LockMode::Permits,
        };
        let details = LeaseDetails {
            mode,
            epoch: epoch.parse().ok(),
            owner: (!owner.is_empty()).then(|| owner.to_owned()),
            degraded: degraded.parse().ok()?,
        };
        let (name, token) = rest.split_at_checked(name_length.parse().ok()?)?;
        let fencing_token = token.parse().map_err(|_| token.to_owned());
        Some(Self { name: name.to_owned(), fencing_token, details })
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
