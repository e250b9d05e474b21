//! Chooses the primary from what the Sentinels and servers report, and records when it was confirmed.
//!
//! A primary is *confirmed* at time t if no failover had replaced it by then. A failover needs the
//! votes of a majority of all Sentinels, and promotes a server that they have seen as a replica of the
//! primary. Either of these therefore confirms it, from the time the earliest request was sent:
//!
//! 1. A majority of all Sentinels name it.
//! 2. Every replica that the Sentinels or the primary have listed still follows it: the replica has the
//!    primary's replication id, and is connected. A promoted replica has a new id, and passes it on to
//!    those that follow it. The primary is asked in the same round, because a new replica is attached to
//!    it before a Sentinel can know of that replica.
//!
//! Either is enough, so that the loss of only the Sentinels, or of only replicas, ends no lease. The
//! argument assumes that:
//!
//! * a Sentinel that voted for a failover learns its result, which normally takes up to 2 s;
//! * no replica is attached, found by the Sentinels and detached again between two of this client's
//!   rounds, which are at most [`MAX_GAP`] apart. After a longer gap, as when the client was paused, it
//!   counts as a new client;
//! * a new client that has not reached a majority hears from a Sentinel that knows all replicas. One that
//!   was set up during a partition may not, so its word that there are none does not count.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use leasehold_engine::raw::BootTime;
use leasehold_engine::{Error, Result};

use super::report::{Primary, Replication, Report, View};
use crate::Address;
use crate::discovery::REFRESH_TIMEOUT;
use crate::url::format_address;

/// How long to wait for the listed Sentinels before also asking other servers, and between tries.
pub(super) const HEDGE_DELAY: Duration = Duration::from_millis(50);
/// How long a new client waits for a majority of the listed Sentinels once one has responded.
const MAJORITY_TIMEOUT: Duration = Duration::from_millis(500);

/// The longest time between two lists of the replicas in which none is assumed to have come and gone.
/// An idle client asks every 5 s, and a Sentinel every 10 s.
const MAX_GAP: Duration = Duration::from_secs(10);

/// A server that can tell whether the primary has been replaced.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Witness {
    /// A Sentinel in the URL.
    Listed(Address),
    /// A Sentinel that another one has named.
    Discovered(Address),
    Primary(Address),
    Replica(Address),
}

impl Witness {
    pub(super) fn address(&self) -> &Address {
        let (Self::Listed(address)
        | Self::Discovered(address)
        | Self::Primary(address)
        | Self::Replica(address)) = self;
        address
    }

    pub(super) fn is_listed(&self) -> bool {
        matches!(self, Self::Listed(_))
    }

    pub(super) fn is_sentinel(&self) -> bool {
        matches!(self, Self::Listed(_) | Self::Discovered(_))
    }

    pub(super) fn is_replica(&self) -> bool {
        matches!(self, Self::Replica(_))
    }
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = match self {
            Self::Listed(_) | Self::Discovered(_) => "Sentinel",
            Self::Primary(_) => "primary",
            Self::Replica(_) => "replica",
        };
        write!(f, "{role} {}", format_address(self.address()))
    }
}

/// The requests to one witness.
#[derive(Default)]
struct Status {
    /// When the last request was sent.
    asked_at: Option<BootTime>,
    in_flight: bool,
    /// Why the last completed request failed.
    error: Option<Error>,
    /// When the last successful request was sent.
    reported_at: Option<BootTime>,
    /// Its result.
    report: Option<Report>,
}

/// What a client knows about a service.
#[derive(Default)]
pub(super) struct Witnesses {
    statuses: BTreeMap<Witness, Status>,
    listed_count: usize,
    /// The number of all Sentinels, including those that this client cannot reach.
    sentinel_count: usize,
    has_hidden_replicas: bool,
    /// When the replicas were last listed, by a Sentinel or by the primary.
    listed_at: BootTime,
    /// Since when they have been listed without a gap.
    watched_since: BootTime,
    first_view_at: Option<BootTime>,
    primary: Option<Primary>,
}

impl Witnesses {
    pub(super) fn new(listed: &[Address]) -> Self {
        let status = |address: &Address| (Witness::Listed(address.clone()), Status::default());
        let statuses: BTreeMap<_, _> = listed.iter().map(status).collect();
        let count = statuses.len();
        Self { statuses, listed_count: count, sentinel_count: count, ..Self::default() }
    }

    pub(super) fn primary(&self) -> Option<&Primary> {
        self.primary.as_ref()
    }

    /// Returns the number of all Sentinels.
    pub(super) fn sentinel_count(&self) -> usize {
        self.sentinel_count
    }

    pub(super) fn all(&self) -> Vec<Witness> {
        self.statuses.keys().cloned().collect()
    }

    pub(super) fn has_replicas(&self) -> bool {
        self.has_hidden_replicas || self.statuses.keys().any(Witness::is_replica)
    }

    pub(super) fn contains(&self, witness: &Witness) -> bool {
        self.statuses.contains_key(witness)
    }

    /// Returns the witnesses whose last request failed or has been unanswered for a while.
    pub(super) fn failures(&self, now: BootTime) -> impl Iterator<Item = (&Witness, Error)> {
        let failed = self.statuses.iter().filter(move |(_, status)| status.is_failing(now));
        failed.map(|(witness, status)| {
            (witness, status.error.clone().unwrap_or_else(Error::no_response))
        })
    }

    /// Returns whether the listed Sentinels are enough to confirm the primary.
    fn listed_suffice(&self, now: BootTime) -> bool {
        let usable =
            |witness: &Witness, status: &Status| witness.is_listed() && !status.is_failing(now);
        self.named_by_majority(usable).is_some()
    }

    /// Starts a request to each `selected` witness that needs one for a report no older than `since`.
    /// Only the listed Sentinels are asked as long as they suffice.
    pub(super) fn begin_requests(
        &mut self,
        now: BootTime,
        since: BootTime,
        selected: impl Fn(&Witness) -> bool,
    ) -> Vec<Witness> {
        let listed_suffice = self.listed_suffice(now);
        let mut begun = Vec::new();
        for (witness, status) in &mut self.statuses {
            let is_needed = witness.is_listed() || !listed_suffice;
            let is_due = status.asked_at.is_none_or(|at| at < since || at + HEDGE_DELAY <= now);
            if is_needed && is_due && !status.in_flight && selected(witness) {
                status.asked_at = Some(now);
                status.in_flight = true;
                begun.push(witness.clone());
            }
        }
        begun
    }

    /// Returns whether every witness has completed a request that was sent at `since` or later.
    pub(super) fn all_completed(&self, since: BootTime) -> bool {
        self.statuses.values().all(|status| !status.in_flight && status.asked_at >= Some(since))
    }

    /// Records the result of a request that was sent at `sent`.
    pub(super) fn record(
        &mut self,
        witness: &Witness,
        sent: BootTime,
        now: BootTime,
        result: Result<Report>,
    ) {
        let Some(status) = self.statuses.get_mut(witness) else { return };
        status.in_flight = false;
        match result {
            Ok(report) => {
                status.error = None;
                status.reported_at = Some(sent);
                status.report = Some(report);
                if !witness.is_replica() {
                    if now.since(self.listed_at) > MAX_GAP {
                        // The other requests of this round may have been sent a little earlier.
                        self.watched_since = now.before(REFRESH_TIMEOUT);
                    }
                    self.listed_at = self.listed_at.max(sent);
                }
            }
            Err(error) => status.error = Some(error),
        }
        self.update(now);
        // Only the Sentinels remove a replica, because they can promote one that is detached.
        if matches!(witness, Witness::Primary(_)) {
            for replica in self.attached_replicas(now) {
                self.statuses.entry(replica).or_default();
            }
        }
    }

    /// Returns when the current primary was last known not to have been replaced.
    pub(super) fn confirmed_at(&self) -> Option<BootTime> {
        let by_sentinels = self.named_by_majority(|_, _| true);
        let is_current = |at: Option<BootTime>| at >= Some(self.watched_since);
        let has_view =
            self.statuses.values().any(|it| it.view().is_some() && is_current(it.reported_at));
        let knows_replicas = (has_view && self.has_replicas()) || is_current(by_sentinels);
        by_sentinels.max(self.confirmed_by_replicas().filter(|_| knows_replicas))
    }

    /// Returns whether a majority of all Sentinels is about to replace the primary.
    pub(super) fn expects_failover(&self, now: BootTime) -> bool {
        let expects = |_: &Witness, status: &Status| {
            status.is_recent(now) && status.view().is_some_and(|view| view.expects_failover)
        };
        self.named_by_majority(expects).is_some()
    }

    /// Returns when a majority of all Sentinels last named the primary, counting those `selected`.
    fn named_by_majority(&self, selected: impl Fn(&Witness, &Status) -> bool) -> Option<BootTime> {
        let mut by_sentinel = BTreeMap::new();
        for (witness, status) in &self.statuses {
            if let Some(view) = status.view()
                && let Some(identity) = identity(witness, view)
                && Some(&view.primary) == self.primary.as_ref()
                && selected(witness, status)
            {
                let latest = by_sentinel.entry(identity).or_default();
                *latest = status.reported_at.max(*latest);
            }
        }
        let mut times: Vec<_> = by_sentinel.into_values().collect();
        times.sort_unstable();
        times.into_iter().nth_back(self.sentinel_count / 2).flatten()
    }

    fn confirmed_by_replicas(&self) -> Option<BootTime> {
        if self.has_hidden_replicas {
            return None;
        }
        let id = &self.primary_status()?.replication()?.id;
        let followed_at = |status: &Status| {
            status.reported_at.filter(|_| status.replication().is_some_and(|it| it.id == *id))
        };
        let servers = self.statuses.iter().filter(|(witness, _)| !witness.is_sentinel());
        servers.map(|(_, status)| followed_at(status)).min().flatten()
    }

    fn primary_status(&self) -> Option<&Status> {
        self.statuses.get(&Witness::Primary(self.primary.as_ref()?.address.clone()))
    }

    /// Returns the replicas that the primary has recently listed.
    fn attached_replicas(&self, now: BootTime) -> Vec<Witness> {
        let report =
            self.primary_status().filter(|it| it.is_recent(now)).and_then(Status::replication);
        report.iter().flat_map(|it| &it.replicas).cloned().map(Witness::Replica).collect()
    }

    /// Switches to the primary with the highest epoch. Only a majority of all Sentinels can go back
    /// to an earlier epoch, as happens when they are set up again.
    fn update(&mut self, now: BootTime) {
        let recent = self.statuses.iter().filter(|(_, status)| status.is_recent(now));
        let views: Vec<_> = recent
            .filter_map(|(witness, status)| Some((witness.clone(), status.view()?.clone())))
            .collect();
        let rank = |primary: &&Primary| {
            let votes = views.iter().filter(|(_, view)| view.primary == **primary).count();
            (primary.epoch, votes, Some(*primary) == self.primary.as_ref())
        };
        let Some(newest) = views.iter().map(|(_, view)| &view.primary).max_by_key(rank) else {
            return;
        };
        let sentinels: BTreeSet<_> =
            views.iter().filter_map(|(witness, view)| identity(witness, view)).collect();
        let has_majority = sentinels.len() > self.sentinel_count / 2;
        let first_view_at = *self.first_view_at.get_or_insert(now);
        let is_newer = match &self.primary {
            Some(current) => current.epoch < newest.epoch,
            None => {
                first_view_at + MAJORITY_TIMEOUT <= now || self.all_completed(BootTime::default())
            }
        };
        let is_authoritative = has_majority || is_newer;
        if is_authoritative {
            self.primary = Some(newest.clone());
        }
        self.update_members(&views, is_authoritative, now);
    }

    /// Adds the servers that `views` name. It removes the others only if the views are
    /// `authoritative`, because a Sentinel that has just started may know none of them.
    fn update_members(&mut self, views: &[(Witness, View)], authoritative: bool, now: BootTime) {
        let Some(primary) = &self.primary else { return };
        if authoritative {
            self.sentinel_count = self.listed_count;
            self.has_hidden_replicas = false;
        }
        let mut members = BTreeSet::from_iter(self.attached_replicas(now));
        members.insert(Witness::Primary(primary.address.clone()));
        for (witness, view) in views {
            let is_unlisted =
                |address: &&Address| !self.contains(&Witness::Listed((*address).clone()));
            let sentinels = view.other_sentinels.iter().filter(is_unlisted);
            members.insert(witness.clone());
            members.extend(sentinels.cloned().map(Witness::Discovered));
            if view.primary == *primary {
                self.sentinel_count = self.sentinel_count.max(view.sentinel_count);
                self.has_hidden_replicas |= view.hides_replicas;
                // During a failover, its leader still lists the promoted replica.
                let replicas = view.replicas.iter().filter(|address| **address != primary.address);
                members.extend(replicas.cloned().map(Witness::Replica));
            }
        }
        if authoritative {
            self.statuses.retain(|witness, _| witness.is_listed() || members.contains(witness));
        }
        for member in members {
            self.statuses.entry(member).or_default();
        }
    }
}

/// Returns a key that is equal for all addresses of one Sentinel. A discovered Sentinel without an id
/// has none, because it may be a listed one under another address.
fn identity(witness: &Witness, view: &View) -> Option<String> {
    view.id.clone().or_else(|| witness.is_listed().then(|| format_address(witness.address())))
}

impl Status {
    fn view(&self) -> Option<&View> {
        match &self.report {
            Some(Report::Sentinel(view)) => Some(view),
            _ => None,
        }
    }

    fn replication(&self) -> Option<&Replication> {
        match &self.report {
            Some(Report::Server(replication)) => Some(replication),
            _ => None,
        }
    }

    fn is_recent(&self, now: BootTime) -> bool {
        self.error.is_none() && self.reported_at >= Some(now.before(REFRESH_TIMEOUT))
    }

    fn is_failing(&self, now: BootTime) -> bool {
        let is_late = self.in_flight && self.asked_at.is_some_and(|at| at + HEDGE_DELAY <= now);
        self.error.is_some() || is_late
    }
}

#[cfg(test)]
mod tests;
