//! The read-modify-write loop, through which every change of a record goes.
//!
//! **Only an acknowledged write grants or extends a lease.** A read that shows the caller's own write
//! does not, because the record may have been deleted and a delayed copy of the write may have recreated
//! it with an old fencing token. A conflict does not prove that a write was not applied either, because a
//! proxy may have repeated it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env, Timestamp, record_if_reply};
use leasehold_engine::{Error, ErrorKind, Result};
use tokio::sync::Semaphore;

use crate::clock::{JumpDetector, StoreClock, from_micros, to_micros};
use crate::local::LocalState;
use crate::sweep::Sweeper;
use crate::{Dated, Key, Kind, Record, RecordBackend, Settings, Stored, Traffic, Version};

/// The time for a read and its write, and for all rounds of a commit. A grant that takes longer is not
/// used, because its fencing token may be older than one that was issued meanwhile.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest random delay before a commit is repeated.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

/// One client's access to the records of a store.
pub(crate) struct Records {
    pub(crate) env: Env,
    pub(crate) backend: Arc<dyn RecordBackend>,
    pub(crate) settings: Settings,
    pub(crate) local: LocalState,
    pub(crate) jumps: Mutex<JumpDetector>,
    pub(crate) sweeper: Arc<Sweeper>,
    /// Limits the commits that read and then write. In a burst, each write would otherwise wait behind
    /// all reads, and time out.
    pub(crate) turns: Semaphore,
    /// Limits the plain reads, for the same reason.
    pub(crate) views: Semaphore,
    /// When an operation or a page of a listing was last completed. Others may have waited for it.
    pub(crate) last_progress_at: Mutex<BootTime>,
}

/// A state of a record, and the response that showed it.
#[derive(Clone)]
pub(crate) struct Snapshot {
    pub(crate) record: Record,
    /// `None` if the record does not exist.
    pub(crate) version: Option<Version>,
    pub(crate) clock: StoreClock,
}

/// A record that is being changed.
pub(crate) struct Draft {
    pub(crate) record: Record,
    /// The version that the write will expect.
    pub(crate) version: Option<Version>,
    pub(crate) clock: StoreClock,
    /// The earliest that the store's time can be. The rules expire leases and choose tokens by it.
    pub(crate) at: Timestamp,
    /// How much later the store's time can be. Each new expiry must include it.
    pub(crate) margin: Duration,
    /// The local time at which `at` and `margin` were computed. A holder counts its ttl from it.
    pub(crate) local_time: BootTime,
    /// What has become of this commit's earlier writes.
    pub(crate) earlier: Earlier,
    /// What the change requires.
    pub(crate) action: Action,
}

/// What is known about the earlier writes of a commit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Earlier {
    /// There was none, or each had a conflict and left no trace.
    NotApplied,
    /// One had no response.
    Unknown,
    /// One has been applied.
    Applied,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Action {
    /// The result follows from a read. A waiter must never write, or the holder's renewals would conflict.
    None,
    Write,
    /// A write that gives a lease to a new attempt. Until its response, that attempt's release must write.
    Grant,
}

impl Draft {
    /// Judges a record at the time of the read that returned it. By a later time, a lease could seem
    /// expired although it has been renewed since, or although the next read shows it again.
    fn from_read(snapshot: Snapshot, earlier: Earlier) -> Self {
        let received = snapshot.clock.received;
        Self::new(snapshot, received, earlier)
    }

    /// Judges a record that will not be written. The store may have stalled between reading it and setting
    /// the `Date`, and no conflict would show that it has been renewed meanwhile.
    pub(crate) fn for_view(snapshot: Snapshot) -> Self {
        let read_at =
            snapshot.clock.earliest_when_sent().max(from_micros(snapshot.record.written_at));
        let mut draft = Self::from_read(snapshot, Earlier::NotApplied);
        draft.set_time_back(read_at);
        draft
    }

    fn new(snapshot: Snapshot, local_time: BootTime, earlier: Earlier) -> Self {
        let Snapshot { record, version, clock } = snapshot;
        let latest = clock.latest(local_time);
        // The last write's time is a lower bound too, and keeps a remaining ttl from exceeding the ttl.
        let now = clock.earliest(local_time).max(from_micros(record.written_at).min(latest));
        let at = Timestamp { now, wall_us: to_micros(now) };
        let margin = latest.since(now);
        Self { record, version, clock, at, margin, local_time, earlier, action: Action::None }
    }

    /// Lowers the time by which leases expire to at most `limit`. No new lease is shortened.
    pub(crate) fn set_time_back(&mut self, limit: BootTime) {
        let now = self.at.now.min(limit);
        self.margin += self.at.now.since(now);
        self.at.now = now;
    }

    pub(crate) fn require(&mut self, action: Action) {
        self.action = self.action.max(action);
    }
}

/// The state of one commit across its rounds.
struct Commit<'a> {
    key: &'a Key,
    traffic: Traffic,
    write_ids: Vec<String>,
    earlier: Earlier,
}

impl Records {
    /// Reads the store's clock from `response`, and warns if it has jumped.
    fn clock_of<T>(&self, response: &Dated<T>) -> StoreClock {
        let clock = StoreClock::of(response, self.settings.clock_skew);
        if let Some(seconds) = lock(&self.jumps).check(clock) {
            self.env.log(move || {
                tracing::warn!(seconds, "the store's time has jumped, so a lease may end early or late: check its hosts' clocks");
            });
        }
        clock
    }

    pub(crate) async fn read(&self, key: &Key, traffic: Traffic) -> Result<Snapshot> {
        let response = self.backend.read(key, traffic).await;
        record_if_reply(&self.env, &response);
        let response = response?;
        let clock = self.clock_of(&response);
        let Some(Stored { record, version }) = response.value else {
            return Ok(Snapshot { record: Record::empty(&key.name), version: None, clock });
        };
        record.ensure_belongs_to(key)?;
        Ok(Snapshot { record, version: Some(version), clock })
    }

    /// Reads a record, for a caller that will not write it.
    pub(crate) async fn view(&self, key: &Key) -> Result<Draft> {
        let _turn = self.views.acquire().await;
        let mut snapshot = self.read(key, Traffic::Requests).await;
        if snapshot.as_ref().is_err_and(is_lost_connection) {
            snapshot = self.read(key, Traffic::Requests).await;
        }
        let snapshot = snapshot?;
        self.record_progress();
        Ok(Draft::for_view(snapshot))
    }

    /// Applies `change` to a record, and returns its result once that is known to be true. It is called
    /// again after a conflict. With `assumed`, the first round writes without reading.
    pub(crate) async fn commit<T>(
        &self,
        key: &Key,
        traffic: Traffic,
        assumed: Option<Snapshot>,
        change: impl FnMut(&mut Draft) -> Result<T>,
    ) -> Result<T> {
        // A holder's renewal or release does not wait behind new acquires.
        let must_queue = traffic == Traffic::Requests && assumed.is_none();
        let _turn = if must_queue { self.turns.acquire().await.ok() } else { None };
        let result = self.run_rounds(key, traffic, assumed, change).await?;
        if traffic == Traffic::Requests {
            self.record_progress();
        }
        Ok(result)
    }

    pub(crate) fn record_progress(&self) {
        *lock(&self.last_progress_at) = self.env.now();
    }

    async fn run_rounds<T>(
        &self,
        key: &Key,
        traffic: Traffic,
        mut assumed: Option<Snapshot>,
        mut change: impl FnMut(&mut Draft) -> Result<T>,
    ) -> Result<T> {
        let deadline = self.env.now() + COMMIT_TIMEOUT;
        let mut commit =
            Commit { key, traffic, write_ids: Vec::new(), earlier: Earlier::NotApplied };
        let mut first_error = None;
        let mut rounds = 0;
        while self.env.now() < deadline {
            let started = self.env.now();
            match self.round(&mut commit, assumed.take(), &mut change).await {
                Ok(Some(result)) => return Ok(result),
                Ok(None) => {}
                Err(error) if first_error.is_none() && is_lost_connection(&error) => {
                    first_error = Some(error);
                }
                // A rejection would tell the caller that nothing was written.
                Err(error)
                    if error.kind().is_rejection() && commit.earlier > Earlier::NotApplied =>
                {
                    return Err(
                        first_error.unwrap_or_else(|| Error::no_response().with_source(error))
                    );
                }
                Err(error) => return Err(error),
            }
            rounds += 1;
            if rounds > 1 {
                // If all writers repeated at once, they would conflict again.
                let limit = self.env.now().since(started) * 2_u32.pow(rounds.min(6));
                let delay = self.env.random_up_to(limit.min(MAX_RETRY_DELAY));
                self.env.sleep_until(self.env.now() + delay).await;
            }
        }
        let message = format!(
            "could not write the record of {key} within {COMMIT_TIMEOUT:?}: it is contended, or the store is slow"
        );
        Err(first_error.unwrap_or_else(|| Error::new(ErrorKind::StoreUnavailable, message)))
    }

    /// Returns `None` if the change must be repeated on a new read.
    async fn round<T>(
        &self,
        commit: &mut Commit<'_>,
        assumed: Option<Snapshot>,
        change: &mut impl FnMut(&mut Draft) -> Result<T>,
    ) -> Result<Option<T>> {
        let was_read = assumed.is_none();
        let mut draft = if let Some(snapshot) = assumed {
            Draft::new(snapshot, self.env.now(), commit.earlier)
        } else {
            let snapshot = self.read(commit.key, commit.traffic).await?;
            if commit.write_ids.contains(&snapshot.record.write_id) {
                commit.earlier = Earlier::Applied;
            }
            Draft::from_read(snapshot, commit.earlier)
        };
        let result = change(&mut draft)?;
        if draft.action == Action::None {
            return Ok(was_read.then_some(result));
        }
        let before = draft.clock;
        let drafted_at = draft.local_time;
        let Some(written) = self.write(commit, draft).await? else { return Ok(None) };
        let after = written.clock;
        // The store's clock has stepped, or the local one has stood still. The expiry may be wrong.
        let is_misdated = after.date > before.latest(after.received)
            || before.date > after.latest(after.received);
        let is_late = was_read && after.received.since(before.sent) > COMMIT_TIMEOUT;
        if is_misdated || is_late {
            return Ok(None);
        }
        if commit.key.kind == Kind::Lock {
            self.local.set_written(&self.env, &commit.key.name, written, drafted_at);
        }
        Ok(Some(result))
    }

    /// Sends one write. Returns the acknowledged state, or `None` after a conflict.
    async fn write(&self, commit: &mut Commit<'_>, draft: Draft) -> Result<Option<Snapshot>> {
        let Draft { mut record, version: expected, at, action, .. } = draft;
        let Commit { key, traffic, earlier, .. } = *commit;
        record.write_id = self.env.attempt_id().to_hex();
        record.written_at = at.wall_us;
        commit.write_ids.push(record.write_id.clone());
        if action == Action::Grant {
            self.local.set_in_doubt(&self.env, &key.name, Some(expected.clone()));
        }
        let response = self.backend.write(key, expected.as_ref(), &record, traffic).await;
        if response.as_ref().is_err_and(|error| !error.kind().is_rejection()) {
            commit.earlier = earlier.max(Earlier::Unknown);
        }
        let response = response?;
        let clock = self.clock_of(&response);
        let Some(version) = response.value else { return Ok(None) };
        commit.earlier = Earlier::Applied;
        if expected.is_none() {
            self.sweeper.on_new_record();
        }
        if key.kind == Kind::Lock && self.local.is_in_doubt(&key.name, expected.as_ref()) {
            self.local.set_in_doubt(&self.env, &key.name, None);
        }
        record.is_overruled = record.foreign.is_some();
        Ok(Some(Snapshot { record, version: Some(version), clock }))
    }
}

/// Returns whether a request failed in transport, as on a connection that was closed while it was idle.
/// Throttling has no cause, and is left to the caller's backoff.
fn is_lost_connection(error: &Error) -> bool {
    error.kind() == ErrorKind::StoreUnavailable && !error.causes().is_empty()
}
