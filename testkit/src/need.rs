//! What a test case needs from a store, and from the way in which the store is run.

use leasehold::{Capabilities, TokenSource};

use crate::Language;

/// A condition without which a case is ignored.
///
/// Most are fields of [`Capabilities`]. Those from [`Processes`](Self::Processes) on are offered by
/// a deployment or by a harness of the contract suite.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "`description` explains each")]
pub enum Need {
    Shared,
    Permits,
    Resize,
    Upgrade,
    Queue,
    OrderedRequests,
    PhaseFair,
    Priorities,
    Push,
    SkipsDeadWaiters,
    Transfer,
    TtlIncrease,
    Tombstones,
    AtomicBatch,
    Tokens,
    ClockTokens,
    Kv,
    WatchEvents,
    ReadableClock,
    DeadlockDetection,
    Listing,
    Expiry,
    Durability,
    Records,
    Python,
    Processes,
    Persistence,
    Proxy,
    Restart,
    Clock,
    WallClock,
    StoredWatches,
    /// The opposite of another need.
    #[serde(skip)]
    Lacks(&'static Need),
}

impl Need {
    /// Returns whether a store with `capabilities`, whose set-up `offers` some needs, meets this one.
    #[must_use]
    pub fn is_met(self, capabilities: &Capabilities, offers: &[Self]) -> bool {
        match self {
            Self::Shared => capabilities.modes.shared,
            Self::Permits => capabilities.modes.permits,
            Self::Resize => capabilities.resize,
            Self::Upgrade => capabilities.upgrade,
            Self::Queue => capabilities.queue,
            Self::OrderedRequests => capabilities.ordered_requests,
            Self::PhaseFair => capabilities.phase_fair,
            Self::Priorities => capabilities.priorities,
            Self::Push => capabilities.push,
            Self::SkipsDeadWaiters => capabilities.skips_dead_waiters,
            Self::Transfer => capabilities.transfer,
            Self::TtlIncrease => capabilities.ttl_increase,
            Self::Tombstones => capabilities.tombstones,
            Self::AtomicBatch => capabilities.max_atomic_batch > 1,
            Self::Tokens => capabilities.token_source != TokenSource::None,
            Self::ClockTokens => capabilities.token_source == TokenSource::Clock,
            Self::Kv => capabilities.kv,
            Self::WatchEvents => capabilities.watch_events,
            Self::ReadableClock => capabilities.readable_clock,
            Self::DeadlockDetection => capabilities.deadlock_detection,
            Self::Listing => capabilities.listing,
            Self::Expiry => capabilities.unrenewed_leases_expire,
            Self::Durability => capabilities.fault_tolerance.store_restart,
            Self::Records => !capabilities.expiry_margin.is_zero(),
            Self::Python => Language::Python.runner().is_ok(),
            Self::Lacks(need) => !need.is_met(capabilities, offers),
            _ => offers.contains(&self),
        }
    }

    /// Returns why a case with `needs` is ignored, or `None` if all are met.
    #[must_use]
    pub fn unmet(needs: &[Self], capabilities: &Capabilities, offers: &[Self]) -> Option<String> {
        let need = needs.iter().find(|need| !need.is_met(capabilities, offers))?;
        let without = if matches!(need, Self::Lacks(_)) { "a store without " } else { "" };
        Some(format!("needs {without}{}", need.description()))
    }

    fn description(self) -> &'static str {
        match self {
            Self::Shared => "shared locks",
            Self::Permits => "semaphores",
            Self::Resize => "resizable semaphores",
            Self::Upgrade => "upgrades",
            Self::Queue => "a queue of waiters",
            Self::OrderedRequests => "a client's requests to arrive in order",
            Self::PhaseFair => "alternating read and write phases",
            Self::Priorities => "priorities",
            Self::Push => "notifications",
            Self::SkipsDeadWaiters => "dead waiters to be skipped at once",
            Self::Transfer => "transferable leases",
            Self::TtlIncrease => "extensions beyond the first ttl",
            Self::Tombstones => "tombstones",
            Self::AtomicBatch => "atomic multi-locks",
            Self::Tokens => "fencing tokens",
            Self::ClockTokens => "fencing tokens from a clock",
            Self::Kv => "key-value entries",
            Self::WatchEvents => "reports of changed entries",
            Self::ReadableClock => "a clock that clients can read",
            Self::DeadlockDetection => "deadlock detection",
            Self::Listing => "listing by prefix",
            Self::Expiry => "leases that expire one by one",
            Self::Durability => "leases that survive a restart",
            Self::Records => "the record protocol",
            Self::Python => "the Python package",
            Self::Processes => "a store that other processes reach, with no password in its URL",
            Self::Persistence => "a store that outlives its clients",
            Self::Proxy => "a fault proxy in front of the servers",
            Self::Restart => "servers that the test may restart",
            Self::Clock => "control of the store's clock",
            Self::WallClock => "control of the store's wall clock",
            Self::StoredWatches => "watches that expire on the store's clock",
            Self::Lacks(need) => need.description(),
        }
    }
}
