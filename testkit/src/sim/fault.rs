//! The classes of faults, and the subset that one schedule uses.
//!
//! Each seed enables a random subset (swarm testing; Groce et al., ISSTA 2012). With all faults
//! enabled, few runs would make enough progress to reach interesting states.

use super::MS;
use crate::SeededRandom;

/// A class of faults.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Fault {
    Delay,
    StallToServer,
    StallToClient,
    BlackHole,
    ResetBeforeExecution,
    ResetAfterExecution,
    Duplicate,
    Fragment,
    ConnectionRefused,
    Partition,
    ServerCrash,
    ServerCrashWithDataLoss,
    Rollback,
    ServerPause,
    SlowServer,
    Drift,
    ClockStepForward,
    ClockStepBack,
    ReadOnly,
    OutOfMemory,
    LostNotification,
    ScriptFlush,
    ClientPause,
    ClientCrash,
    HostCrash,
    Cancel,
    ForceRelease,
    Shutdown,
}

impl Fault {
    pub(crate) const ALL: [Self; 28] = [
        Self::Delay,
        Self::StallToServer,
        Self::StallToClient,
        Self::BlackHole,
        Self::ResetBeforeExecution,
        Self::ResetAfterExecution,
        Self::Duplicate,
        Self::Fragment,
        Self::ConnectionRefused,
        Self::Partition,
        Self::ServerCrash,
        Self::ServerCrashWithDataLoss,
        Self::Rollback,
        Self::ServerPause,
        Self::SlowServer,
        Self::Drift,
        Self::ClockStepForward,
        Self::ClockStepBack,
        Self::ReadOnly,
        Self::OutOfMemory,
        Self::LostNotification,
        Self::ScriptFlush,
        Self::ClientPause,
        Self::ClientCrash,
        Self::HostCrash,
        Self::Cancel,
        Self::ForceRelease,
        Self::Shutdown,
    ];
    /// The faults that affect one request.
    pub(crate) const PER_REQUEST: [Self; 7] = [
        Self::StallToServer,
        Self::StallToClient,
        Self::BlackHole,
        Self::ResetBeforeExecution,
        Self::ResetAfterExecution,
        Self::Duplicate,
        Self::ScriptFlush,
    ];
    /// The faults that affect a whole node or the server, at any time.
    pub(crate) const PER_NODE: [Self; 15] = [
        Self::ConnectionRefused,
        Self::Partition,
        Self::ServerCrash,
        Self::ServerCrashWithDataLoss,
        Self::Rollback,
        Self::ServerPause,
        Self::SlowServer,
        Self::ClockStepForward,
        Self::ClockStepBack,
        Self::ReadOnly,
        Self::OutOfMemory,
        Self::ScriptFlush,
        Self::ClientPause,
        Self::ClientCrash,
        Self::HostCrash,
    ];

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Delay => "delay",
            Self::StallToServer => "stall to server",
            Self::StallToClient => "stall to client",
            Self::BlackHole => "stall both ways",
            Self::ResetBeforeExecution => "reset, not executed",
            Self::ResetAfterExecution => "reset, reply lost",
            Self::Duplicate => "duplicate request",
            Self::Fragment => "fragmented request",
            Self::ConnectionRefused => "connection refused",
            Self::Partition => "partition",
            Self::ServerCrash => "server crash, data kept",
            Self::ServerCrashWithDataLoss => "server crash, data lost",
            Self::Rollback => "server rolls back",
            Self::ServerPause => "server pause",
            Self::SlowServer => "slow server",
            Self::Drift => "clock drift",
            Self::ClockStepForward => "server clock ahead",
            Self::ClockStepBack => "server clock back",
            Self::ReadOnly => "server read-only",
            Self::OutOfMemory => "server full",
            Self::LostNotification => "lost notification",
            Self::ScriptFlush => "script flush",
            Self::ClientPause => "client pause",
            Self::ClientCrash => "client crash",
            Self::HostCrash => "client host crash",
            Self::Cancel => "cancel",
            Self::ForceRelease => "force release",
            Self::Shutdown => "client shutdown",
        }
    }

    /// Returns the percentage of schedules that enable this fault. Faults that suspend a guarantee
    /// are rarer.
    const fn percent_enabled(self) -> u64 {
        match self {
            Self::ServerCrashWithDataLoss
            | Self::Rollback
            | Self::ClockStepForward
            | Self::ClockStepBack => 12,
            Self::Drift | Self::Cancel => 60,
            _ => 40,
        }
    }
}

/// The faults that are enabled in one schedule, and their frequency.
#[derive(Clone, Debug)]
pub(crate) struct FaultSet {
    enabled: Vec<Fault>,
    /// The number of faults per 1,000 requests.
    pub(crate) per_mille: u64,
    /// The mean time between two [`Fault::PER_NODE`] faults.
    pub(crate) mean_interval: u64,
    /// The minimum one-way latency. The mean is 1.5 times as long.
    pub(crate) latency: u64,
}

impl FaultSet {
    /// Chooses at least two classes of faults.
    pub(crate) fn new(random: &SeededRandom) -> Self {
        let is_enabled = |fault: &Fault| random.below(100) < fault.percent_enabled();
        let mut enabled = Vec::new();
        while enabled.len() < 2 {
            enabled = Fault::ALL.into_iter().filter(is_enabled).collect();
        }
        Self {
            enabled,
            per_mille: random.choose(&[5, 15, 40, 100]),
            mean_interval: random.choose(&[300, 1000, 3000, 8000]) * MS,
            latency: random.choose(&[50, 300, 2000, 20_000, 60_000]) * 1000,
        }
    }

    pub(crate) fn has(&self, fault: Fault) -> bool {
        self.enabled.contains(&fault)
    }

    /// Chooses one of `candidates` that is enabled, if there is one.
    pub(crate) fn choose(&self, candidates: &[Fault], random: &SeededRandom) -> Option<Fault> {
        let enabled: Vec<_> = candidates.iter().copied().filter(|fault| self.has(*fault)).collect();
        enabled.get(random.index(enabled.len())).copied()
    }

    /// Returns a drift of up to 0.05 % in either direction, or 0 if drift is disabled.
    pub(crate) fn random_drift_ppb(&self, random: &SeededRandom) -> i64 {
        if self.has(Fault::Drift) { random.below(1_000_001) as i64 - 500_000 } else { 0 }
    }
}
