//! The faults, and the random order in which they are applied.

use leasehold_testkit::SeededRandom;

use crate::deployment::Kind;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// The leader and the victim are cut off from all others.
    Split,
    /// The leader is cut off from the other servers, but every client still reaches it.
    Isolate,
    Pause,
    Kill,
    /// The victim is paused for most of a ttl, resumes, and is then cut off with a follower.
    PauseThenSplit,
    /// Every server stalls again and again, which delays its responses.
    Delay,
    RollingRestart,
    /// The primary becomes a read-only replica of its replica, and keeps its connections.
    Switchover,
    /// The victim loses the Sentinels. A replica is added, and promoted when the leader is isolated.
    NewReplica,
    /// The slot of the contended lock moves to a node whose clock differs.
    Reshard,
    /// The migration of another lock's slot does not finish.
    StuckSlot,
    /// Another session locks the row of one lock.
    BlockedRow,
    /// One server's clock is wrong, and is then corrected.
    ServerClock,
    /// The victim's clock is wrong, and is then corrected.
    ClientClock,
    PauseClient,
    KillClient,
}

impl Fault {
    fn all_for(kind: Kind) -> Vec<Self> {
        use Fault::*;
        let mut faults = match kind {
            Kind::NoLock => return vec![PauseClient],
            // A Go program's clock cannot be shifted.
            Kind::Etcd | Kind::Kubernetes => vec![Split, Isolate, Pause, Kill, PauseThenSplit],
            Kind::ZooKeeper => vec![Split, Isolate, Pause, Kill, PauseThenSplit, ServerClock],
            // A step of a Redis primary's clock is documented to end leases.
            Kind::Sentinel => vec![Split, Isolate, Pause, Kill, PauseThenSplit, NewReplica],
            Kind::Cluster => vec![Split, Isolate, Pause, Kill, PauseThenSplit, Reshard, StuckSlot],
            // It has no leader to isolate.
            Kind::Redlock => vec![Split, Pause, Kill, PauseThenSplit, ServerClock],
            // Without its only synchronous standby, the primary rightly stops.
            Kind::Postgres => vec![Split, Isolate, Pause, Kill, BlockedRow],
            Kind::Mysql => vec![Switchover, BlockedRow],
        };
        faults.extend([Delay, RollingRestart, ClientClock, PauseClient, KillClient]);
        if let Ok(selected) = std::env::var("LEASEHOLD_FAULTS") {
            faults.retain(|fault| selected.split(',').any(|name| name == format!("{fault:?}")));
        }
        faults
    }

    /// Returns every fault for `kind` in a random order, again and again.
    pub(crate) fn sequence(kind: Kind, random: &SeededRandom) -> impl Iterator<Item = Self> {
        let round = move || {
            let mut faults = Self::all_for(kind);
            assert!(!faults.is_empty(), "LEASEHOLD_FAULTS selects no fault for {}", kind.name());
            random.shuffle(&mut faults);
            faults
        };
        std::iter::repeat_with(round).flatten()
    }
}
