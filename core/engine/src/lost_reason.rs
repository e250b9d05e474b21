//! The reasons for losing a lease. Their codes are the same in every language.

use std::fmt;

/// Why a lease ended before its release.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum LostReason {
    /// The lease was not renewed in time, because the process was paused or starved, or because the
    /// lease is non-renewing.
    Expired,
    /// The lease was force-released.
    Revoked,
    /// Another holder has the lock, with a newer fencing token.
    Superseded,
    /// The store did not respond to renewals before the lease's deadline.
    StoreUnreachable,
    /// The store session that the lease belonged to has ended.
    SessionExpired,
    /// The lease reached its [`max_hold`](crate::LockOptions::max_hold) limit.
    MaxHold,
    /// The lease belongs to the parent of this forked process.
    Forked,
    /// The client was shut down.
    Shutdown,
    /// The lease was [degraded](crate::Lease::is_degraded), and the store is available again.
    StoreRecovered,
    /// The lock's Redis key has a value that leasehold did not write, such as the application's own data.
    Overwritten,
}

impl LostReason {
    /// All reasons, in declaration order.
    pub const ALL: &[Self] = &[
        Self::Expired,
        Self::Revoked,
        Self::Superseded,
        Self::StoreUnreachable,
        Self::SessionExpired,
        Self::MaxHold,
        Self::Forked,
        Self::Shutdown,
        Self::StoreRecovered,
        Self::Overwritten,
    ];

    /// Returns the stable code, which is the same in every language.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::Revoked => "revoked",
            Self::Superseded => "superseded",
            Self::StoreUnreachable => "store_unreachable",
            Self::SessionExpired => "session_expired",
            Self::MaxHold => "max_hold",
            Self::Forked => "forked",
            Self::Shutdown => "shutdown",
            Self::StoreRecovered => "store_recovered",
            Self::Overwritten => "overwritten",
        }
    }

    /// Returns a clause that names the fix and starts with a semicolon, or an empty string.
    pub(crate) const fn advice(self) -> &'static str {
        match self {
            Self::Overwritten => {
                "; if the application keeps data under the lock's name, add the same ?prefix= to the \
                 URL of all clients"
            }
            _ => "",
        }
    }

    pub(crate) const fn number(self) -> u8 {
        self as u8
    }

    pub(crate) fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}

impl fmt::Display for LostReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}
