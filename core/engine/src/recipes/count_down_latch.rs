//! A distributed count-down latch.
//!
//! A count-down must take effect exactly once, even if its response is lost. Applied twice, it
//! would open the latch early; skipped, it could leave the latch closed forever. The record
//! therefore stores the sequence number of the last call of each [`CountDownLatch`] handle, and a
//! retry checks it. Storing every call instead would take unbounded space, with no safe time to
//! discard an entry. The sequence numbers are removed when the latch opens.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{deadline_after, record};
use crate::client::KvClient;
use crate::client::UpdateAction;
use crate::options::MAX_WAIT;
use crate::store::KvEntry;
use crate::store::MAX_OUTAGE;
use crate::sys::BootTime;
use crate::sys::ForkSafeOnce;
use crate::{Client, Error, ErrorKind, Name, Result};

pub(super) const RECORD_TAG: &str = "latch";
/// How long an open latch is kept by default.
const DEFAULT_RETENTION: Duration = Duration::from_secs(3600);
/// This is longer than a call retries after a lost response, so a retry cannot find a new latch.
const MIN_RETENTION: Duration = Duration::from_secs(60);

/// A latch that blocks waiters until its count reaches zero.
///
/// It opens once and stays open. After the [retention](Self::retention) period, its name can be
/// used for a new latch.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let ready = client.count_down_latch("ready", 2);
/// assert_eq!(ready.count_down(1).await?, 1);
/// assert_eq!(client.count_down_latch("ready", 2).count_down(1).await?, 0);
/// ready.wait(None).await?;
/// # Ok(()) }) }
/// ```
#[derive(Clone)]
pub struct CountDownLatch {
    client: Client,
    name: Result<Name, String>,
    count: u64,
    retention: Duration,
    /// A forked child gets its own identity.
    member: Arc<ForkSafeOnce<Member>>,
}

/// The identity under which a [`CountDownLatch`] and its clones count down.
struct Member {
    id: String,
    calls: Mutex<Calls>,
    seen: Mutex<Option<Seen>>,
}

/// The latest record that a [`CountDownLatch`] has seen.
#[derive(Clone, Copy)]
struct Seen {
    id: u64,
    open: bool,
    at: BootTime,
}

/// Serializes a member's calls. If a later call were applied first, its sequence number would make
/// the earlier call look as if it had been applied too.
#[derive(Default)]
struct Calls {
    last: u64,
    /// Completes when the last call finishes. Carries the error message if the store was
    /// unavailable.
    last_done: Option<oneshot::Receiver<String>>,
}

impl Member {
    /// Returns the record that this member last saw, if that latch had not opened yet.
    fn seen_closed(&self) -> Option<Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).filter(|seen| !seen.open)
    }

    /// Records what a read returned, and fails if the closed latch that was `expected` is gone.
    ///
    /// A missing record proves nothing: the latch may have opened and expired, or the store may
    /// have lost it. After the error, later calls treat the name as a new latch.
    fn observe(
        &self,
        name: &Name,
        expected: &mut Option<Seen>,
        found: Option<&LatchRecord>,
        now: BootTime,
    ) -> Result<()> {
        let found = found.map(|it| Seen { id: it.id, open: it.left == 0, at: now });
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        // Concurrent calls can complete out of order, and a latch never closes again.
        if !seen.zip(found).is_some_and(|(seen, found)| seen.id == found.id && seen.open) {
            *seen = found;
        }
        match std::mem::replace(expected, found) {
            Some(before) if found.is_none_or(|found| found.id != before.id) => {
                Err(record::vanished(RECORD_TAG, name))
            }
            _ => Ok(()),
        }
    }

    /// Returns the next sequence number, a receiver for the previous call if that is still in
    /// flight, and the sender that signals the completion of the new call.
    fn next_call(&self) -> (u64, Option<oneshot::Receiver<String>>, oneshot::Sender<String>) {
        let (done, receiver) = oneshot::channel();
        let mut calls = self.calls.lock().unwrap_or_else(PoisonError::into_inner);
        calls.last += 1;
        // The outcome of a call that has already finished does not affect this one.
        let previous = calls.last_done.replace(receiver);
        let in_flight = |it: &mut oneshot::Receiver<_>| it.try_recv() == Err(TryRecvError::Empty);
        (calls.last, previous.and_then(|mut it| in_flight(&mut it).then_some(it)), done)
    }
}

/// The latch's state in the KV store.
#[derive(Serialize, Deserialize)]
struct LatchRecord {
    /// Distinguishes this latch from earlier and later ones with the same name.
    id: u64,
    count: u64,
    left: u64,
    /// The sequence number of each member's last applied call. Empty once the latch is open.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    calls: BTreeMap<String, u64>,
}

impl CountDownLatch {
    pub(crate) fn new(client: Client, name: Result<Name>, count: u64) -> Self {
        let name = name.map_err(|error| error.message().to_owned());
        Self {
            client,
            name,
            count,
            retention: DEFAULT_RETENTION,
            member: Arc::new(ForkSafeOnce::new()),
        }
    }

    /// Sets how long the latch is kept after it opens, from 1 minute to 365 days. The default is 1
    /// hour. A latch that never opens does not expire.
    #[must_use]
    pub fn retention(mut self, retention: Duration) -> Self {
        self.retention = retention;
        self
    }

    /// Decreases the count by `count`, stopping at zero, and returns the remaining count.
    ///
    /// A successful call takes effect exactly once, even if a response is lost. A call that is
    /// cancelled, or that fails with a store error, may or may not have taken effect.
    ///
    /// # Errors
    /// * [`InvalidInput`](ErrorKind::InvalidInput) if `count` is zero, the name or an option is
    ///   invalid, the latch exists with a different initial count, another recipe uses the name, or
    ///   more than about 2,000 handles have counted down.
    /// * [`Unsupported`](ErrorKind::Unsupported) if the store has no KV support.
    /// * [`StateLost`](ErrorKind::StateLost) if the latch that this handle saw is gone and was not
    ///   seen to open.
    /// * [`StoreUnavailable`](ErrorKind::StoreUnavailable) after an outage of 15 s.
    pub async fn count_down(&self, count: u64) -> Result<u64> {
        let (name, kv_client) = self.prepare()?;
        if count == 0 {
            return Err(Error::invalid_input(format!("cannot count down latch {name} by 0")));
        }
        let member = self.member(&kv_client)?;
        let (call, previous, done) = member.next_call();
        let latch = self.clone();
        let (sender, result) = oneshot::channel();
        let env = kv_client.runtime.env.clone();
        let started = kv_client.runtime.env.now();
        // Run in a separate task, because a future that is not polled would block the next call.
        kv_client.runtime.env.spawn(Box::pin(async move {
            let previous_failure = match previous {
                Some(previous) => previous.await.ok(),
                None => None,
            };
            let result = match previous_failure {
                // Fail immediately, or each queued call would wait out the outage again.
                Some(reason) if env.now().since(started) >= MAX_OUTAGE => {
                    Err(Error::new(ErrorKind::StoreUnavailable, reason))
                }
                _ => latch.apply_count_down(&member, call, count).await,
            };
            if let Err(error) = &result
                && error.kind() == ErrorKind::StoreUnavailable
            {
                let _ = done.send(error.message().to_owned());
            }
            let _ = sender.send(result);
        }));
        let shut_down = |_| {
            let message = format!("the runtime shut down while counting down latch {name}");
            Error::new(ErrorKind::ShutDown, message)
        };
        result.await.map_err(shut_down)?
    }

    async fn apply_count_down(&self, member: &Member, call: u64, count: u64) -> Result<u64> {
        let (name, kv_client) = self.prepare()?;
        let env = &kv_client.runtime.env;
        // After the retention the name may be in use for a new latch, which this call counts down.
        let mut expected =
            member.seen_closed().filter(|seen| env.now().since(seen.at) < self.retention);
        let update = kv_client.update(&name, |entry| {
            let found = self.read(&name, entry)?;
            member.observe(&name, &mut expected, found.as_ref(), env.now())?;
            let mut latch = found.unwrap_or_else(|| self.new_record(&kv_client));
            let counted = latch.calls.get(&member.id).is_some_and(|last| *last >= call);
            if counted || latch.left == 0 {
                return Ok(UpdateAction::Done(latch));
            }
            latch.left = latch.left.saturating_sub(count);
            if latch.left == 0 {
                latch.calls.clear();
                return Ok(UpdateAction::Write(
                    record::write(RECORD_TAG, &latch, b"")?,
                    Some(self.retention),
                    latch,
                ));
            }
            latch.calls.insert(member.id.clone(), call);
            let value = record::write(RECORD_TAG, &latch, b"")?;
            if value.len() > KvEntry::MAX_VALUE {
                let handles = latch.calls.len();
                return Err(Error::invalid_input(format!(
                    "too many handles ({handles}) have counted down latch {name}; reuse handles"
                )));
            }
            Ok(UpdateAction::Write(value, None, latch))
        });
        let latch = update.await?;
        member.observe(&name, &mut expected, Some(&latch), env.now())?;
        Ok(latch.left)
    }

    /// Returns the remaining count, which is zero once the latch is open.
    ///
    /// # Errors
    /// The errors of [`count_down`](Self::count_down).
    pub async fn count(&self) -> Result<u64> {
        let (name, kv_client) = self.prepare()?;
        let member = self.member(&kv_client)?;
        let mut expected = member.seen_closed();
        let found = self.read(&name, kv_client.get(&name).await?.as_ref())?;
        member.observe(&name, &mut expected, found.as_ref(), kv_client.runtime.env.now())?;
        Ok(found.map_or(self.count, |found| found.left))
    }

    /// Waits until the latch is open, for at most `limit`. `None` waits forever.
    ///
    /// # Errors
    /// [`Timeout`](ErrorKind::Timeout) if the wait expires, and the errors of
    /// [`count_down`](Self::count_down). An outage is retried until the wait expires.
    pub async fn wait(&self, limit: Option<Duration>) -> Result<()> {
        let (name, kv_client) = self.prepare()?;
        let deadline = deadline_after(&kv_client.runtime.env, limit)?;
        let kv_client = kv_client.until(deadline);
        let opened = self.wait_until_open(&name, &kv_client, deadline);
        kv_client.watching("latch", &name, deadline, opened).await
    }

    async fn wait_until_open(
        &self,
        name: &Name,
        kv_client: &KvClient,
        deadline: BootTime,
    ) -> Result<()> {
        let member = self.member(kv_client)?;
        let mut expected = member.seen_closed();
        let mut entry = kv_client.get(name).await?;
        loop {
            let found = self.read(name, entry.as_ref())?;
            member.observe(name, &mut expected, found.as_ref(), kv_client.runtime.env.now())?;
            if found.is_some_and(|found| found.left == 0) {
                return Ok(());
            }
            let version = entry.as_ref().map_or(0, |entry| entry.version);
            let Some(changed) = kv_client.changed(name, version, deadline).await? else {
                return Err(
                    kv_client.wait_expired(name, format!("timed out waiting for latch {name}"))
                );
            };
            entry = changed;
        }
    }

    fn prepare(&self) -> Result<(Name, KvClient)> {
        let name = self.name.clone().map_err(Error::invalid_input)?;
        if self.count == 0 {
            return Err(Error::invalid_input(format!(
                "latch {name} has a count of 0; the count must be at least 1"
            )));
        }
        if !(MIN_RETENTION..=MAX_WAIT).contains(&self.retention) {
            let retention = self.retention;
            return Err(Error::invalid_input(format!(
                "the retention of latch {name} must be at least {MIN_RETENTION:?} and at most \
                 365 days, got {retention:?}"
            )));
        }
        Ok((name, self.client.kv_client()?))
    }

    fn member(&self, kv_client: &KvClient) -> Result<Arc<Member>> {
        self.member.get_or_try_init(|| {
            // 64 random bits make a collision unlikely even among millions of members.
            let attempt_id = kv_client.runtime.env.attempt_id();
            let id = attempt_id.as_bytes()[..8].iter().map(|byte| format!("{byte:02x}")).collect();
            Ok(Member { id, calls: Mutex::default(), seen: Mutex::default() })
        })
    }

    fn new_record(&self, kv_client: &KvClient) -> LatchRecord {
        let id = u128::from_be_bytes(*kv_client.runtime.env.attempt_id().as_bytes()) as u64;
        LatchRecord { id, count: self.count, left: self.count, calls: BTreeMap::new() }
    }

    fn read(&self, name: &Name, entry: Option<&KvEntry>) -> Result<Option<LatchRecord>> {
        let Some((found, _)) = record::read::<LatchRecord>(RECORD_TAG, name, entry)? else {
            return Ok(None);
        };
        if found.count == self.count {
            return Ok(Some(found));
        }
        let stored = found.count;
        let requested = self.count;
        Err(Error::invalid_input(format!(
            "latch {name} exists with a count of {stored} but was requested with {requested}"
        )))
    }
}

impl fmt::Debug for CountDownLatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, count, retention, .. } = self;
        f.debug_struct("CountDownLatch")
            .field("name", name)
            .field("count", count)
            .field("retention", retention)
            .finish()
    }
}
