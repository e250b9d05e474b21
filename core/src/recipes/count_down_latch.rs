//! The latch as Rust users see it: a count that goes down to zero once, and those who wait for that.
//!
//! The trap is a count whose answer is lost: counted again it would open the latch too early, left out
//! it might never open. So the latch remembers of each [`CountDownLatch`] that counted which of its calls was
//! the last, and a call whose answer is lost looks there. Not the calls themselves: there may be many,
//! and how long each must be remembered nobody knows. What is remembered goes when it opens.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{record, until};
use crate::client::KvClient;
use crate::client::UpdateAction;
use crate::options::MAX_WAIT;
use crate::store::KvEntry;
use crate::store::MAX_OUTAGE;
use crate::sys::BootTime;
use crate::sys::ForkSafeOnce;
use crate::{Client, Error, ErrorKind, Name, Result};

pub(super) const RECORD_TAG: &str = "latch";
/// How long an open latch is kept, unless its users say otherwise.
const KEEP: Duration = Duration::from_secs(3600);
/// The least: a call whose answer was lost looks again for 20 s, and must not find a new latch.
const LEAST_KEEP: Duration = Duration::from_secs(60);

/// A latch: waited for until so many have counted down. It opens once and stays open; some time
/// later its name is free for a new one.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::Client::connect("memory://")?;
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
    /// A forked child counts in its own name.
    member: Arc<ForkSafeOnce<Member>>,
}

/// In whose name a [`CountDownLatch`] counts.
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

/// One goes after the other: of two at once the later would hide the earlier.
#[derive(Default)]
struct Calls {
    last: u64,
    /// Completes when the last one is over; with why, where the store failed it.
    over: Option<oneshot::Receiver<String>>,
}

impl Member {
    /// Returns the record that this member last saw, if that latch had not opened yet.
    fn seen_closed(&self) -> Option<Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).filter(|seen| !seen.open)
    }

    /// Records what a read returned, and fails if the closed latch that was `expected` is gone.
    ///
    /// A missing record proves nothing: the latch may have opened and expired, or the store may have
    /// lost it. After the error, later calls treat the name as a new latch.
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

    /// The next call's number, the end of the one before it, and what is to be told or dropped at its own end.
    fn next_call(&self) -> (u64, Option<oneshot::Receiver<String>>, oneshot::Sender<String>) {
        let (end, over) = oneshot::channel();
        let mut calls = self.calls.lock().unwrap_or_else(PoisonError::into_inner);
        calls.last += 1;
        // What became of one that is over by now says nothing of this one.
        let before = calls.over.replace(over);
        let goes_on = |it: &mut oneshot::Receiver<_>| it.try_recv() == Err(TryRecvError::Empty);
        (calls.last, before.and_then(|mut it| goes_on(&mut it).then_some(it)), end)
    }
}

/// What is in the cell.
#[derive(Serialize, Deserialize)]
struct LatchRecord {
    /// Distinguishes this latch from earlier and later ones with the same name.
    id: u64,
    count: u64,
    left: u64,
    /// The last call of each member that counted; of an open latch nobody's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    calls: BTreeMap<String, u64>,
}

impl CountDownLatch {
    pub(crate) fn new(client: Client, name: Result<Name>, count: u64) -> Self {
        let name = name.map_err(|error| error.message().to_owned());
        Self { client, name, count, retention: KEEP, member: Arc::new(ForkSafeOnce::new()) }
    }

    /// How long it is kept once it is open, a minute to a year. Default one hour. A latch that never
    /// opens is kept.
    #[must_use]
    pub fn retention(mut self, retention: Duration) -> Self {
        self.retention = retention;
        self
    }

    /// Counts down by `count`, not below zero, and answers what is left. Each call counts once, also
    /// where the answer to its request is lost; one whose future is dropped, or that fails because the
    /// store did, may have counted or not.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for zero, a wrong name or option, a latch that has
    /// another count, a name that another kind uses, and where more than some 2,000 of these objects
    /// have counted; [`Unsupported`](ErrorKind::Unsupported) for a store without cells;
    /// [`StateLost`](ErrorKind::StateLost) if the latch that this object saw is gone and was not seen
    /// to open; [`StoreUnavailable`](ErrorKind::StoreUnavailable) after an outage of 15 s.
    pub async fn count_down(&self, count: u64) -> Result<u64> {
        let (name, kv_client) = self.open()?;
        if count == 0 {
            return Err(Error::invalid_input(format!("latch {name} can't be counted down by 0")));
        }
        let member = self.member(&kv_client)?;
        let (call, before, over) = member.next_call();
        let (latch, (tell, left)) = (self.clone(), oneshot::channel());
        let (env, begun) = (kv_client.runtime.env.clone(), kv_client.runtime.env.now());
        // A task of its own: a future that is there but not polled would keep the next call from going.
        kv_client.runtime.env.spawn(Box::pin(async move {
            let failed = match before {
                Some(before) => before.await.ok(),
                None => None,
            };
            let left = match failed {
                // Each of a long queue would take as long again.
                Some(reason) if env.now().since(begun) >= MAX_OUTAGE => {
                    Err(Error::new(ErrorKind::StoreUnavailable, reason))
                }
                _ => latch.count_one(&member, call, count).await,
            };
            if let Err(error) = &left
                && error.kind() == ErrorKind::StoreUnavailable
            {
                let _ = over.send(error.message().to_owned());
            }
            let _ = tell.send(left);
        }));
        let ended =
            |_| Error::new(ErrorKind::ShutDown, format!("the process ended before latch {name}"));
        left.await.map_err(ended)?
    }

    async fn count_one(&self, member: &Member, call: u64, count: u64) -> Result<u64> {
        let (name, kv_client) = self.open()?;
        let env = &kv_client.runtime.env;
        // After the retention the name may be in use for a new latch, which this call counts down.
        let mut expected =
            member.seen_closed().filter(|seen| env.now().since(seen.at) < self.retention);
        let update = kv_client.update(&name, |entry| {
            let found = self.read(&name, entry)?;
            member.observe(&name, &mut expected, found.as_ref(), env.now())?;
            let mut latch = found.unwrap_or_else(|| self.fresh(&kv_client));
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
                let many = latch.calls.len();
                let what = format!("latch {name} can't tell the calls of {many} members apart");
                return Err(Error::invalid_input(what));
            }
            Ok(UpdateAction::Write(value, None, latch))
        });
        let latch = update.await?;
        member.observe(&name, &mut expected, Some(&latch), env.now())?;
        Ok(latch.left)
    }

    /// What is left: zero once it is open.
    ///
    /// # Errors
    /// As [`count_down`](Self::count_down).
    pub async fn count(&self) -> Result<u64> {
        let (name, kv_client) = self.open()?;
        let member = self.member(&kv_client)?;
        let mut expected = member.seen_closed();
        let found = self.read(&name, kv_client.get(&name).await?.as_ref())?;
        member.observe(&name, &mut expected, found.as_ref(), kv_client.runtime.env.now())?;
        Ok(found.map_or(self.count, |found| found.left))
    }

    /// Waits until it is open, at most `limit`; none: for ever.
    ///
    /// # Errors
    /// [`Timeout`](ErrorKind::Timeout) if the wait expires, and the errors of
    /// [`count_down`](Self::count_down). An outage is retried until the wait expires.
    pub async fn wait(&self, limit: Option<Duration>) -> Result<()> {
        let (name, kv_client) = self.open()?;
        let until = until(&kv_client.runtime.env, limit)?;
        let kv_client = kv_client.until(until);
        let member = self.member(&kv_client)?;
        let mut expected = member.seen_closed();
        let mut entry = kv_client.get(&name).await?;
        loop {
            let found = self.read(&name, entry.as_ref())?;
            member.observe(&name, &mut expected, found.as_ref(), kv_client.runtime.env.now())?;
            if found.is_some_and(|found| found.left == 0) {
                return Ok(());
            }
            let version = entry.as_ref().map_or(0, |entry| entry.version);
            let Some(changed) = kv_client.changed(&name, version, until).await? else {
                return Err(
                    kv_client.wait_expired(&name, format!("timed out waiting for latch {name}"))
                );
            };
            entry = changed;
        }
    }

    fn open(&self) -> Result<(Name, KvClient)> {
        let name = self.name.clone().map_err(Error::invalid_input)?;
        if self.count == 0 {
            return Err(Error::invalid_input(format!("latch {name} has a count of 0")));
        }
        if !(LEAST_KEEP..=MAX_WAIT).contains(&self.retention) {
            let (retention, least) = (self.retention, LEAST_KEEP);
            return Err(Error::invalid_input(format!(
                "latch {name} is kept {retention:?}: at least {least:?}, at most 365 days"
            )));
        }
        Ok((name, self.client.kv_client()?))
    }

    fn member(&self, kv_client: &KvClient) -> Result<Arc<Member>> {
        self.member.get_or_try_init(|| {
            // Eight bytes: a stranger's is hit by none of millions.
            let attempt_id = kv_client.runtime.env.attempt_id();
            let id = attempt_id.as_bytes()[..8].iter().map(|byte| format!("{byte:02x}")).collect();
            Ok(Member { id, calls: Mutex::default(), seen: Mutex::default() })
        })
    }

    fn fresh(&self, kv_client: &KvClient) -> LatchRecord {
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
        let (theirs, ours) = (found.count, self.count);
        Err(Error::invalid_input(format!(
            "latch {name} has a count of {theirs} and was asked for with {ours}"
        )))
    }
}

impl fmt::Debug for CountDownLatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, count, retention, .. } = self;
        f.debug_struct("Latch")
            .field("name", name)
            .field("count", count)
            .field("keep", retention)
            .finish()
    }
}
