//! Leader election as Rust users see it: a lock whose holder says something to all.
//!
//! The lock decides who leads, the cell of its name holds what the leader says, under the leader's
//! fence. Neither alone is believed: a leader is shown where the fence in the cell is that of the
//! lock's holder, so a value that comes late, from a leader that is none any more, is shown to nobody.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::record;
use crate::client::KvClient;
use crate::client::UpdateAction;
use crate::runtime::timeout_at;
use crate::store::{KvEntry, LockMode};
use crate::sys::{BootTime, BoxFuture};
use crate::{
    Client, ClientInfo, Error, ErrorKind, Lease, Lock, LockOptions, LostReason, Name,
    ReleaseStatus, Result,
};

pub(super) const RECORD_TAG: &str = "election";
/// How long a resignation waits until it is told to those who observe.
const PATIENCE: Duration = Duration::from_secs(1);

/// An election: one leader at a time, for as long as its lease lasts, and all may know who it is.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::Client::connect("memory://")?;
/// let election = client.election("primary");
/// let leadership = election.campaign().value("10.0.0.7:5432").await?;
/// let mut observer = election.observe();
/// let leader = observer.next().await?.expect("there is one");
/// assert_eq!((leader.value.as_slice(), leader.fencing_token), (&b"10.0.0.7:5432"[..], leadership.fencing_token()));
/// leadership.resign().await;
/// assert!(observer.next().await?.is_none());
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
pub struct Election {
    client: Client,
    lock: Lock,
    name: Result<Name, String>,
}

/// A candidacy to be: await it, or [`acquire`](Self::acquire) it.
#[derive(Clone, Debug)]
#[must_use = "a campaign does nothing until it is awaited"]
pub struct Campaign {
    election: Election,
    lock: Lock,
    value: Vec<u8>,
}

/// The lead, for as long as its lease lasts. Dropping it resigns in the background.
#[must_use = "dropped at once, it resigns at once"]
pub struct Leadership {
    lease: Lease,
    kv_client: KvClient,
    /// The record that was last written, from which a lost one is restored.
    proclaimed: Arc<Mutex<Vec<u8>>>,
}

/// Who leads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leader {
    /// The fence of its lease: larger than that of every leader before.
    pub fencing_token: u64,
    /// What it said last.
    pub value: Vec<u8>,
    /// Who it is, and since when it has campaigned.
    pub client_info: Arc<ClientInfo>,
}

/// Tells who leads, whenever that changes. A clone goes on from the same place.
#[derive(Clone)]
pub struct LeaderObserver {
    client: Client,
    name: Result<Name, String>,
    /// The largest fence seen so far.
    newest: u64,
    shown: Option<Option<Leader>>,
    /// The cell that was looked at last, and until when what was seen then is to be believed.
    seen: Option<(u64, BootTime)>,
    /// The earliest time at which the shown leader's record can expire.
    record_expiry: BootTime,
}

/// What is in the cell, before the value.
#[derive(Serialize, Deserialize)]
struct LeaderRecord {
    fencing_token: u64,
    /// That leader resigned.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    over: bool,
}

impl Election {
    /// The longest value of a leader, in bytes.
    pub const MAX_VALUE: usize = 60 << 10;

    pub(crate) fn new(client: Client, lock: Lock, name: Result<Name>) -> Self {
        let name = name.map_err(|error| error.message().to_owned());
        Self { client, lock, name }
    }

    /// To lead: waits until nobody else does.
    pub fn campaign(&self) -> Campaign {
        Campaign { election: self.clone(), lock: self.lock.clone(), value: Vec::new() }
    }

    /// Who leads now, if anyone does.
    ///
    /// # Errors
    /// As the [`LeaderObserver`]'s.
    pub async fn leader(&self) -> Result<Option<Leader>> {
        self.observe().next().await
    }

    /// Watches who leads.
    #[must_use]
    pub fn observe(&self) -> LeaderObserver {
        let (client, name) = (self.client.clone(), self.name.clone());
        let record_expiry = BootTime::default();
        LeaderObserver { client, name, newest: 0, shown: None, seen: None, record_expiry }
    }
}

impl Campaign {
    /// What all are told while this candidate leads, at most 60 KiB. Default empty.
    pub fn value(mut self, value: impl Into<Vec<u8>>) -> Self {
        self.value = value.into();
        self
    }

    /// How long the lease lasts without a renewal. Default 30 s.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.lock = self.lock.ttl(ttl);
        self
    }

    /// How long to wait for the lead. Default: for ever.
    pub fn wait(mut self, limit: Duration) -> Self {
        self.lock = self.lock.wait(limit);
        self
    }

    /// Free text for people who look at the lock, at most 256 bytes.
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.lock = self.lock.note(note);
        self
    }

    /// All options of the lease at once.
    pub fn options(mut self, options: LockOptions) -> Self {
        self.lock = self.lock.options(options);
        self
    }

    /// Waits for the lead, takes it and proclaims the value. Dropping the future gives back whatever
    /// it obtained.
    ///
    /// # Errors
    /// As [`Lock::acquire`]; [`InvalidInput`](ErrorKind::InvalidInput) for a value that is too long
    /// and a name that another kind uses, [`Unsupported`](ErrorKind::Unsupported) for a store without
    /// cells, [`Lost`](ErrorKind::Lost) where the lease ended before the value was proclaimed.
    pub async fn acquire(self) -> Result<Leadership> {
        let name = self.election.name.clone();
        match self.take(false).await? {
            Some(leadership) => Ok(leadership),
            None => Err(Error::new(
                ErrorKind::Timeout,
                format!("{} is led by another", name.map_err(Error::invalid_input)?),
            )),
        }
    }

    /// Takes the lead if nobody has it; none where another does.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire), but for the wait.
    pub async fn try_acquire(self) -> Result<Option<Leadership>> {
        self.take(true).await
    }

    async fn take(mut self, at_once: bool) -> Result<Option<Leadership>> {
        let name = self.election.name.map_err(Error::invalid_input)?;
        check(&name, &self.value)?;
        if at_once {
            self.lock = self.lock.wait(Duration::ZERO);
        }
        self.lock.known_to_the_store(&name)?;
        let kv_client = self.election.client.kv_client()?;
        // Another kind's name is to be refused before the wait.
        let env = &kv_client.runtime.env;
        let until = self.lock.waits_until(env);
        let entry = kv_client.until(until).get(&name).await?;
        record::read::<LeaderRecord>(RECORD_TAG, &name, entry.as_ref())?;
        let lease = if at_once {
            match self.lock.try_acquire().await? {
                Some(lease) => lease,
                None => return Ok(None),
            }
        } else {
            self.lock.for_what_is_left(until, env).acquire().await?
        };
        // The end of its client, or the process's, loses it: those who observe must not wait for its lease's end.
        let (told, fencing_token) = (kv_client.clone(), lease.fencing_token());
        lease.on_lost(move |reason| {
            drop(say_it_is_over(told, name, fencing_token, reason == LostReason::Shutdown));
        });
        let leadership = Leadership { lease, kv_client, proclaimed: Arc::default() };
        let first_write = leadership.kv_client.until(until);
        leadership.write(&first_write, &self.value).await?;
        leadership.keep_record_alive();
        Ok(Some(leadership))
    }
}

impl IntoFuture for Campaign {
    type Output = Result<Leadership>;
    type IntoFuture = BoxFuture<'static, Result<Leadership>>;
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.acquire())
    }
}

impl Leadership {
    /// The lease that the lead is. Who acts as the leader should carry its fence.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// The lease's fence.
    #[must_use]
    pub fn fencing_token(&self) -> u64 {
        self.lease.fencing_token()
    }

    /// Whether it still leads, as far as can be known here and now. Once false, false for ever.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.lease.is_held()
    }

    /// Has all be told `value` from now on.
    ///
    /// # Errors
    /// [`Lost`](ErrorKind::Lost) where it leads no more, [`InvalidInput`](ErrorKind::InvalidInput) for
    /// more than 60 KiB, and as the store fails; it leads on then, and which of its values is told is
    /// not known.
    pub async fn proclaim(&self, value: impl Into<Vec<u8>>) -> Result<()> {
        self.write(&self.kv_client, &value.into()).await
    }

    fn keep_record_alive(&self) {
        let (name, fencing_token) = (self.lease.name().clone(), self.lease.fencing_token());
        let proclaimed = Arc::clone(&self.proclaimed);
        record::keep_alive(&self.lease, move |entry| {
            Ok(match record::read::<LeaderRecord>(RECORD_TAG, &name, entry)? {
                None => Some(proclaimed.lock().unwrap_or_else(PoisonError::into_inner).clone()),
                Some((led, _)) if led.fencing_token == fencing_token && !led.over => {
                    entry.map(|it| it.value.clone())
                }
                Some(_) => None,
            })
        });
    }

    async fn write(&self, kv_client: &KvClient, value: &[u8]) -> Result<()> {
        let (name, fencing_token) = (self.lease.name(), self.lease.fencing_token());
        check(name, value)?;
        self.lease.check(Duration::ZERO)?;
        let encoded =
            record::write(RECORD_TAG, &LeaderRecord { fencing_token, over: false }, value)?;
        let said = kv_client.update(name, |found| {
            match record::read::<LeaderRecord>(RECORD_TAG, name, found)? {
                Some((led, _))
                    if led.fencing_token > fencing_token
                        || (led.fencing_token == fencing_token && led.over) =>
                {
                    Err(Error::lost(name, LostReason::Superseded))
                }
                // Perhaps our own write, whose answer was lost.
                Some((led, old)) if led.fencing_token == fencing_token && old == value => {
                    Ok(UpdateAction::Done(()))
                }
                _ => {
                    let ttl = record::ttl(self.lease.state().ttl(), found);
                    Ok(UpdateAction::Write(encoded.clone(), Some(ttl), ()))
                }
            }
        });
        match self.lease.while_held(said).await {
            Ok(Err(error)) if error.lost_reason() == Some(LostReason::Superseded) => {
                // Its holder need not wait for the next renewal to hear.
                self.lease.gone().await;
                Err(error)
            }
            Ok(Err(error)) => Err(error),
            Ok(Ok(())) => {
                *self.proclaimed.lock().unwrap_or_else(PoisonError::into_inner) = encoded;
                Ok(())
            }
            Err(reason) => Err(Error::lost(name, reason)),
        }
    }

    /// Ends the lead. Idempotent. Those who observe are told; that may go on in the background, as the
    /// release may.
    pub async fn resign(&self) -> ReleaseStatus {
        // Also where it was given back before: the lease's own release tells nobody.
        let told = self.lease.lost_reason().is_none().then(|| self.say_it_is_over());
        let released = self.lease.release().await;
        if let Some(told) = told {
            let env = &self.kv_client.runtime.env;
            timeout_at(env, env.now() + PATIENCE, told).await;
        }
        released
    }

    fn say_it_is_over(&self) -> oneshot::Receiver<()> {
        say_it_is_over(
            self.kv_client.clone(),
            self.lease.name().clone(),
            self.lease.fencing_token(),
            true,
        )
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        // Whoever resigned, lost it or is a forked child has nothing to tell.
        if self.lease.is_held() {
            drop(self.say_it_is_over());
        }
    }
}

/// In the background, whatever becomes of who asked for it; completes when it is done. Where it is `awaited`,
/// the end of the process waits for it, as for a release.
fn say_it_is_over(
    kv_client: KvClient,
    name: Name,
    fencing_token: u64,
    awaited: bool,
) -> oneshot::Receiver<()> {
    let (done, told) = oneshot::channel();
    let env = kv_client.runtime.env.clone();
    let in_flight = awaited.then(|| kv_client.runtime.reaper.track_in_flight(&kv_client.store));
    env.spawn(Box::pin(async move {
        tell_the_end(&kv_client, &name, fencing_token).await;
        let _ = done.send(());
        drop(in_flight);
    }));
    told
}

/// Takes the leader's value away. That it led is remembered for a while, lest a write of its own that
/// is still on its way be the last word.
async fn tell_the_end(kv_client: &KvClient, name: &Name, fencing_token: u64) {
    let told = kv_client.update(name, |found| {
        match record::read::<LeaderRecord>(RECORD_TAG, name, found)? {
            Some((led, _)) if led.fencing_token == fencing_token && !led.over => {
                let led = LeaderRecord { fencing_token, over: true };
                let ttl = record::ttl(Duration::ZERO, found);
                Ok(UpdateAction::Write(record::write(RECORD_TAG, &led, b"")?, Some(ttl), ()))
            }
            _ => Ok(UpdateAction::Done(())),
        }
    });
    if let Err(error) = told.await {
        tracing::debug!(%name, %error, "those who observe will look at the lease's end");
    }
}

impl LeaderObserver {
    /// At the first call who leads now, at each later one as soon as that or what the leader says has
    /// changed: the leader, or none while nobody leads. Of several changes in a row only the last may
    /// be seen; the fences of those shown only grow.
    ///
    /// A leader that resigned or was followed by another is told of at once; one that died or was
    /// evicted, when its lease was to end, or when the next leads. Dropping the future loses nothing:
    /// the next call goes on where it was.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for a name that is none or another kind's,
    /// [`Unsupported`](ErrorKind::Unsupported) for a store without cells;
    /// [`StateLost`](ErrorKind::StateLost) if the store lost the current leader's lock and value, so
    /// that the leader may still be acting; [`StoreUnavailable`](ErrorKind::StoreUnavailable) after
    /// an outage of 15 s. The observer can be used again after either of the last two.
    pub async fn next(&mut self) -> Result<Option<Leader>> {
        let name = self.name.clone().map_err(Error::invalid_input)?;
        let kv_client = self.client.kv_client()?;
        loop {
            if let Some((version, until)) = self.seen {
                kv_client.changed(&name, version, until).await?;
            }
            let found = self.look(&kv_client, &name).await?;
            if self.shown.as_ref() != Some(&found) {
                self.shown = Some(found.clone());
                return Ok(found);
            }
        }
    }

    async fn look(&mut self, kv_client: &KvClient, name: &Name) -> Result<Option<Leader>> {
        // The cell first: a holder that is seen later may be newer than it, and is then not shown.
        let read_at = kv_client.runtime.env.now();
        let entry = kv_client.get(name).await?;
        let led = record::read::<LeaderRecord>(RECORD_TAG, name, entry.as_ref())?;
        let sent = kv_client.runtime.env.now();
        let view = kv_client.view(name).await?;
        let holder = view.holder.filter(|holder| holder.mode == LockMode::Exclusive);
        let token_count = [
            led.as_ref().map(|(led, _)| led.fencing_token),
            holder.as_ref().map(|it| it.fencing_token),
        ];
        self.newest = token_count.into_iter().flatten().fold(self.newest, u64::max);
        let until = holder.as_ref().map_or(BootTime::NEVER, |holder| {
            // Just after its end, not at it; never sooner than the request took.
            kv_client.runtime.env.now().max(sent) + holder.store_ttl + Duration::from_millis(1)
        });
        self.seen = Some((entry.as_ref().map_or(0, |entry| entry.version), until));
        let expiry = entry.and_then(|entry| entry.remaining_ttl).map(|left| read_at + left);
        let expected_until = std::mem::replace(&mut self.record_expiry, expiry.unwrap_or_default());
        if let (None, Some(Some(leader))) = (&led, &self.shown) {
            if holder.as_ref().is_some_and(|holder| holder.fencing_token == leader.fencing_token) {
                // The lock decides who leads, and the leader restores its record.
                self.record_expiry = expected_until;
                return Ok(Some(leader.clone()));
            }
            if sent < expected_until {
                (self.shown, self.seen) = (None, None);
                return Err(record::vanished(RECORD_TAG, name));
            }
        }
        Ok(match (led, holder) {
            (Some((LeaderRecord { fencing_token, over: false }, value)), Some(holder))
                if fencing_token == holder.fencing_token && fencing_token == self.newest =>
            {
                Some(Leader { fencing_token, value, client_info: holder.client_info })
            }
            _ => None,
        })
    }
}

fn check(name: &Name, value: &[u8]) -> Result<()> {
    let (long, most) = (value.len(), Election::MAX_VALUE);
    debug_assert!(most < KvEntry::MAX_VALUE);
    if long <= most {
        return Ok(());
    }
    Err(Error::invalid_input(format!(
        "the value for {name} has {long} bytes: at most {most} are allowed"
    )))
}

impl fmt::Debug for Leadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Leadership").field(&self.lease).finish()
    }
}

impl fmt::Debug for LeaderObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").field("name", &self.name).finish_non_exhaustive()
    }
}
