//! Leader election: a lock whose holder publishes a value.
//!
//! The lock decides who the leader is. A KV record under the same name holds the leader's value and
//! fencing token. An observer reports a leader only if the record's token matches the lock
//! holder's, so a delayed write by a former leader is never reported.

mod observer;

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::record;
use super::refusal::RefusalRetry;
use crate::client::KvClient;
use crate::client::UpdateAction;
use crate::runtime::timeout_at;
use crate::store::KvEntry;
use crate::sys::{BootTime, BoxFuture};
use crate::watchdog::OnClose;
use crate::{
    Busy, Client, Error, ErrorKind, Lease, Lock, LockOptions, LostReason, Name, ReleaseStatus,
    Result,
};

pub use observer::{Leader, LeaderObserver};

pub(super) const RECORD_TAG: &str = "election";
/// How long `resign` waits for the resignation to be recorded.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(1);

/// A leader election. There is one leader at a time, for as long as its lease lasts, and any client
/// can observe it.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let election = client.election("primary");
/// let leadership = election.campaign().value("10.0.0.7:5432").await?;
/// let mut observer = election.observe();
/// let leader = observer.recv().await?.expect("a leader was elected");
/// assert_eq!(leader.value, b"10.0.0.7:5432");
/// assert_eq!(leader.fencing_token, leadership.fencing_token());
/// leadership.resign().await;
/// assert!(observer.recv().await?.is_none());
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
pub struct Election {
    client: Client,
    lock: Lock,
    name: Result<Name, String>,
}

/// A builder for a campaign. Await it, or call [`acquire`](Self::acquire), to become the leader.
#[derive(Clone, Debug)]
#[must_use = "a campaign does nothing until it is awaited"]
pub struct Campaign {
    election: Election,
    lock: Lock,
    value: Vec<u8>,
}

/// Leadership of an election, valid while its lease is held. Dropping it resigns in the background.
#[must_use = "dropping the leadership resigns immediately"]
pub struct Leadership {
    lease: Lease,
    kv_client: KvClient,
    /// The record that was last written, from which a lost one is restored.
    proclaimed: Arc<Mutex<Vec<u8>>>,
}

/// The header of the KV record, which precedes the leader's value.
#[derive(Serialize, Deserialize)]
struct LeaderRecord {
    fencing_token: u64,
    /// Whether this leader has resigned.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    over: bool,
}

impl Election {
    /// The maximum size of a leader's value, in bytes.
    pub const MAX_VALUE: usize = 60 << 10;

    pub(crate) fn new(client: Client, lock: Lock, name: Result<Name>) -> Self {
        let name = name.map_err(|error| error.message().to_owned());
        Self { client, lock: lock.standby(), name }
    }

    /// Creates a campaign, which waits to become the leader when it is awaited.
    pub fn campaign(&self) -> Campaign {
        Campaign { election: self.clone(), lock: self.lock.clone(), value: Vec::new() }
    }

    /// Returns the current leader, or `None` if there is none.
    ///
    /// # Errors
    /// The errors of [`LeaderObserver::recv`].
    pub async fn leader(&self) -> Result<Option<Leader>> {
        self.observe().recv().await
    }

    /// Returns an observer that reports changes of leader.
    #[must_use]
    pub fn observe(&self) -> LeaderObserver {
        LeaderObserver::new(self.client.clone(), self.name.clone())
    }
}

impl Campaign {
    /// Sets the value that observers see while this candidate leads, at most 60 KiB. The default is
    /// empty.
    pub fn value(mut self, value: impl Into<Vec<u8>>) -> Self {
        self.value = value.into();
        self
    }

    /// Sets how long the lease lasts without a renewal. The default is the client's default ttl (30
    /// s unless configured).
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.lock = self.lock.ttl(ttl);
        self
    }

    /// Sets how long to wait for leadership. The default is the client's default wait (forever
    /// unless configured).
    pub fn wait(mut self, limit: Duration) -> Self {
        self.lock = self.lock.wait(limit);
        self
    }

    /// Sets a diagnostic note that is shown when the lock is inspected, at most 256 bytes.
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.lock = self.lock.note(note);
        self
    }

    /// Replaces all options of the underlying lock.
    pub fn with_options(mut self, options: LockOptions) -> Self {
        self.lock = self.lock.with_options(options);
        self
    }

    /// Waits to become the leader, then proclaims the value. Dropping the future releases anything
    /// that it acquired.
    ///
    /// # Errors
    /// * The errors of [`Lock::acquire`].
    /// * [`InvalidInput`](ErrorKind::InvalidInput) if the value is too long or another recipe uses
    ///   the name.
    /// * [`Unsupported`](ErrorKind::Unsupported) if the store has no KV support, or the options
    ///   specify an owner, `fair = false` or [`Local`](crate::OnUnavailable::Local).
    /// * [`Lost`](ErrorKind::Lost) if the lease was revoked before the value was proclaimed.
    pub async fn acquire(self) -> Result<Leadership> {
        let name = self.election.name.clone();
        match self.run(false).await? {
            Some(leadership) => Ok(leadership),
            None => Err(Error::new(
                ErrorKind::Timeout,
                format!("election {} already has a leader", name.map_err(Error::invalid_input)?),
            )),
        }
    }

    /// Becomes the leader without waiting. The inner result is [`Busy`] if there is another leader.
    ///
    /// # Errors
    /// The errors of [`acquire`](Self::acquire), except that it does not time out waiting for the
    /// lock.
    pub async fn try_acquire(self) -> Result<Result<Leadership, Busy>> {
        Ok(self.run(true).await?.ok_or(Busy))
    }

    async fn run(mut self, no_wait: bool) -> Result<Option<Leadership>> {
        let name = self.election.name.clone().map_err(Error::invalid_input)?;
        check_value_len(&name, &self.value)?;
        if no_wait {
            self.lock = self.lock.wait(Duration::ZERO);
        }
        self.lock.validate_for_election(&name)?;
        let kv_client = self.election.client.kv_client()?;
        let env = &kv_client.runtime.env;
        let until = self.lock.wait_deadline(env);
        if no_wait {
            self.check_name(&name, &kv_client.until(until)).await?;
            let lease = kv_client.unless_closing(self.lock.clone().try_acquire()).await?;
            let Ok(lease) = lease else { return Ok(None) };
            return self.take_office(lease, &kv_client, until).await.map(Some);
        }
        let mut refusals = RefusalRetry::new(&kv_client, &name, self.lock.options());
        loop {
            match self.wait_and_lead(&name, &kv_client, until).await {
                Ok(leadership) => return Ok(Some(leadership)),
                // The caller never led, and its wait covers the outage.
                Err(error) if error.is_lapse() && env.now() < until => {}
                Err(error) => refusals.backoff(error).await?,
            }
        }
    }

    /// Rejects a name that another recipe uses.
    async fn check_name(&self, name: &Name, reader: &KvClient) -> Result<()> {
        let attempt = self.election.client.attempt()?;
        let policy = self.lock.options().on_unavailable;
        let entry = attempt.fail_fast(policy, name, Box::pin(reader.get(name))).await?;
        record::read::<LeaderRecord>(RECORD_TAG, name, entry.as_ref()).map(drop)
    }

    async fn wait_and_lead(
        &self,
        name: &Name,
        kv_client: &KvClient,
        until: BootTime,
    ) -> Result<Leadership> {
        self.check_name(name, &kv_client.until(until)).await?;
        let acquire =
            self.lock.clone().with_remaining_wait(until, &kv_client.runtime.env).acquire();
        let lease = kv_client.unless_closing(acquire).await?;
        self.take_office(lease, kv_client, until).await
    }

    /// Proclaims the first value, at the latest by `until`.
    async fn take_office(
        &self,
        lease: Lease,
        kv_client: &KvClient,
        until: BootTime,
    ) -> Result<Leadership> {
        let name = lease.name().clone();
        let kv_client = kv_client.clone();
        lease.on_close(OnClose::Stop);
        // If the lease is lost, for example at shutdown, mark the record so that observers do not
        // have to wait for the lease to expire.
        let callback_client = kv_client.clone();
        let fencing_token = lease.stored_token();
        lease.on_lost_inline(move |reason| {
            drop(spawn_mark_resigned(
                callback_client,
                name,
                fencing_token,
                reason == LostReason::Shutdown,
            ));
        });
        let leadership = Leadership { lease, kv_client, proclaimed: Arc::default() };
        let first_write = leadership.kv_client.until(until);
        leadership.write(&first_write, &self.value).await?;
        leadership.keep_record_alive();
        Ok(leadership)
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
    /// Returns the underlying lease. Writes made as the leader should carry its fencing token.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Returns the lease's fencing token.
    #[must_use]
    pub fn fencing_token(&self) -> u64 {
        self.lease.stored_token()
    }

    /// Returns whether the lease is still held, without contacting the store. Once it returns
    /// `false`, it never returns `true` again.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.lease.is_held()
    }

    /// Replaces the value that observers see.
    ///
    /// # Errors
    /// [`Lost`](ErrorKind::Lost) if leadership has ended, [`InvalidInput`](ErrorKind::InvalidInput)
    /// if the value exceeds 60 KiB, or any store error. After a store error the caller is still the
    /// leader, and observers may see either the old or the new value.
    pub async fn proclaim(&self, value: impl Into<Vec<u8>>) -> Result<()> {
        self.write(&self.kv_client, &value.into()).await
    }

    fn keep_record_alive(&self) {
        let name = self.lease.name().clone();
        let fencing_token = self.lease.stored_token();
        let proclaimed = Arc::clone(&self.proclaimed);
        record::keep_alive(&self.lease, move |entry| {
            Ok(match record::read::<LeaderRecord>(RECORD_TAG, &name, entry)? {
                None => Some(proclaimed.lock().unwrap_or_else(PoisonError::into_inner).clone()),
                Some((record, _)) if record.fencing_token == fencing_token && !record.over => {
                    entry.map(|it| it.value.clone())
                }
                Some(_) => None,
            })
        });
    }

    async fn write(&self, kv_client: &KvClient, value: &[u8]) -> Result<()> {
        let name = self.lease.name();
        let fencing_token = self.lease.stored_token();
        check_value_len(name, value)?;
        self.lease.check(Duration::ZERO)?;
        let encoded =
            record::write(RECORD_TAG, &LeaderRecord { fencing_token, over: false }, value)?;
        let update = kv_client.update(name, |found| {
            match record::read::<LeaderRecord>(RECORD_TAG, name, found)? {
                Some((record, _))
                    if record.fencing_token > fencing_token
                        || (record.fencing_token == fencing_token && record.over) =>
                {
                    Err(Error::lost(name, LostReason::Superseded))
                }
                // This may be an earlier try of this write, whose response was lost.
                Some((record, old)) if record.fencing_token == fencing_token && old == value => {
                    Ok(UpdateAction::Done(()))
                }
                _ => {
                    let ttl = record::ttl(self.lease.state().ttl(), found);
                    Ok(UpdateAction::Write(encoded.clone(), Some(ttl), ()))
                }
            }
        });
        match self.lease.while_held(update).await {
            Ok(Err(error)) if error.lost_reason() == Some(LostReason::Superseded) => {
                // Report the loss now instead of at the next renewal.
                self.lease.report_loss().await;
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

    /// Gives up leadership and notifies observers. This method is idempotent. If the store is slow,
    /// the release and the notification continue in the background.
    pub async fn resign(&self) -> ReleaseStatus {
        // Do this even if the lease was already released, which does not notify observers.
        let marked = self.lease.lost_reason().is_none().then(|| self.spawn_mark_resigned());
        let released = self.lease.release().await;
        if let Some(marked) = marked {
            let env = &self.kv_client.runtime.env;
            timeout_at(env, env.now() + self.kv_client.store.time_limit(RESIGN_TIMEOUT), marked)
                .await;
        }
        released
    }

    fn spawn_mark_resigned(&self) -> oneshot::Receiver<()> {
        spawn_mark_resigned(
            self.kv_client.clone(),
            self.lease.name().clone(),
            self.lease.stored_token(),
            true,
        )
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        // There is nothing to do after a resignation or a loss, or in a forked child.
        if self.lease.is_held() {
            drop(self.spawn_mark_resigned());
        }
    }
}

/// Runs [`mark_resigned`] in a background task, and returns a receiver that completes with it. If
/// `track_in_flight` is set, shutdown waits for the task, as it does for a release.
fn spawn_mark_resigned(
    kv_client: KvClient,
    name: Name,
    fencing_token: u64,
    track_in_flight: bool,
) -> oneshot::Receiver<()> {
    let (done, marked) = oneshot::channel();
    let env = kv_client.runtime.env.clone();
    let in_flight =
        track_in_flight.then(|| kv_client.runtime.reaper.track_in_flight(&kv_client.store));
    env.spawn(Box::pin(async move {
        mark_resigned(&kv_client, &name, fencing_token).await;
        let _ = done.send(());
        drop(in_flight);
    }));
    marked
}

/// Removes the leader's value. The record stays for a while, marked as resigned, so that a write
/// that the leader still has in flight cannot restore the value.
async fn mark_resigned(kv_client: &KvClient, name: &Name, fencing_token: u64) {
    let update = kv_client.update(name, |found| {
        match record::read::<LeaderRecord>(RECORD_TAG, name, found)? {
            Some((record, _)) if record.fencing_token == fencing_token && !record.over => {
                let record = LeaderRecord { fencing_token, over: true };
                let ttl = record::ttl(Duration::ZERO, found);
                Ok(UpdateAction::Write(record::write(RECORD_TAG, &record, b"")?, Some(ttl), ()))
            }
            _ => Ok(UpdateAction::Done(())),
        }
    });
    if let Err(error) = update.await {
        let name = name.clone();
        kv_client.runtime.env.log_debug(move || {
tracing::debug!(%name, %error, "could not record resignation; observers wait for expiry");
});
    }
}

fn check_value_len(name: &Name, value: &[u8]) -> Result<()> {
    let len = value.len();
    let max = Election::MAX_VALUE;
    debug_assert!(max < KvEntry::MAX_VALUE);
    if len <= max {
        return Ok(());
    }
    Err(Error::invalid_input(format!(
        "the value for election {name} has {len} bytes; the maximum is {max}"
    )))
}

impl fmt::Debug for Leadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Leadership").field(&self.lease).finish()
    }
}
