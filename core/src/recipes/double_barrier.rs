//! The double barrier as Rust users see it: none goes in before all have come, none out before all
//! have left.
//!
//! Each member holds one permit of as many as there are parties, so one that dies is gone at its ttl
//! like any holder. The cell of the name says who came in which round, by the numbers of their permits,
//! which no other tenure ever has. The trap is the next round: a permit that was given back is taken
//! by one who must not pass for a member of the round before. So who comes while a round is full waits
//! until all of that are gone, and only then begins the next.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{record, until};
use crate::Semaphore;
use crate::client::KvClient;
use crate::client::UpdateAction;
use crate::options::WaitTimeout;
use crate::runtime::timeout_at;
use crate::store::MAX_LISTED;
use crate::sys::BootTime;
use crate::{Client, Error, ErrorKind, Lease, LockOptions, Name, ReleaseStatus, Result};

pub(super) const RECORD_TAG: &str = "barrier";
/// How long a member that does not wait for the others waits until they are told.
const PATIENCE: Duration = Duration::from_secs(1);

/// A double barrier for so many parties, to be used again and again.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::Client::connect("memory://")?;
/// let step = client.double_barrier("step", 1);
/// let inside = step.enter(None).await?;
/// // All are in.
/// inside.leave(None).await?;
/// // All have left.
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
pub struct DoubleBarrier {
    client: Client,
    name: Result<Name, String>,
    parties: u32,
    options: LockOptions,
}

/// A member between the two barriers. Dropping it leaves in the background.
#[must_use = "dropped at once, it leaves at once"]
pub struct BarrierGuard {
    lease: Lease,
    kv_client: KvClient,
    /// The round that was full; none while it enters.
    round: Option<GenerationId>,
    left: AtomicBool,
    /// Whether all members are known to have left.
    completed: AtomicBool,
}

/// What is in the cell: a round that gathers, or is full.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct BarrierGeneration {
    id: GenerationId,
    parties: u32,
    full: bool,
    /// Who came and has not left, dead or alive.
    members: Vec<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct GenerationId {
    /// The `number` of the round that created the record. Later rounds inherit it, so it changes
    /// only if the record expired or was lost.
    epoch: u64,
    /// The permit number of the member that began the round, which no other round has.
    number: u64,
}

/// Who lives of a round.
struct LiveMembers {
    members: Vec<u64>,
    /// When the first of them is dead unless it renews.
    look_at: BootTime,
    /// Who has a permit at all.
    all: Vec<u64>,
}

impl DoubleBarrier {
    /// The most parties: so many holders of one lock a store lists.
    pub const MAX_PARTIES: u32 = MAX_LISTED as u32;

    pub(crate) fn new(client: Client, name: Result<Name>, parties: u32) -> Self {
        let name = name.map_err(|error| error.message().to_owned());
        // The other defaults are for locks: a longest tenure would end a wait, a loose order can't be had.
        let LockOptions { ttl, note, .. } = client.defaults().clone();
        Self { client, name, parties, options: LockOptions { ttl, note, ..LockOptions::default() } }
    }

    /// How long a member counts as there without a sign of life. Default 30 s.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = ttl;
        self
    }

    /// Free text for people who look at the members, at most 256 bytes.
    #[must_use]
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.options.note = note.into();
        self
    }

    /// Comes, and waits until all have, at most `limit`; none: for ever. Dropping the future goes away
    /// again; where this fails it has gone away, unless the store can't be reached.
    ///
    /// # Errors
    /// [`Timeout`](ErrorKind::Timeout) where the wait ran out; [`InvalidInput`](ErrorKind::InvalidInput)
    /// for a wrong name or option, no parties or more than [`MAX_PARTIES`](Self::MAX_PARTIES), another number of
    /// parties than the others', and a name that another kind uses; [`Unsupported`](ErrorKind::Unsupported)
    /// for a store without permits or cells; [`Lost`](ErrorKind::Lost) where the lease ended meanwhile;
    /// [`StateLost`](ErrorKind::StateLost) if the store lost the barrier's state; or any store error.
    pub async fn enter(&self, limit: Option<Duration>) -> Result<BarrierGuard> {
        let name = self.name.clone().map_err(Error::invalid_input)?;
        let (parties, most) = (self.parties, Self::MAX_PARTIES);
        if !(1..=most).contains(&parties) {
            return Err(Error::invalid_input(format!(
                "barrier {name} has {parties} parties: 1 to {most}"
            )));
        }
        let kv_client = self.client.kv_client()?;
        let env = &kv_client.runtime.env;
        let until = until(env, limit)?;
        // Another kind's name is to be refused before the wait.
        record::read::<BarrierGeneration>(
            RECORD_TAG,
            &name,
            kv_client.until(until).get(&name).await?.as_ref(),
        )?;
        let left = |_| WaitTimeout::After(until.since(env.now()));
        let wait = limit.map_or(WaitTimeout::Unbounded, left);
        let permit = Semaphore::new(self.client.lock(name.as_str()), parties).permits(1);
        let lease = permit.options(LockOptions { wait, ..self.options.clone() }).acquire().await?;
        record::keep_alive(&lease, |entry| Ok(entry.map(|entry| entry.value.clone())));
        let (left, completed) = (AtomicBool::new(false), AtomicBool::new(false));
        let mut inside = BarrierGuard { lease, kv_client, round: None, left, completed };
        // The end of its client, or the process's, loses it: the others must not wait for its permit's end.
        let (kv_client, me) = (inside.kv_client.clone(), inside.lease.fencing_token());
        inside.lease.on_lost({
            let name = name.clone();
            move |reason| {
                go_in_background(kv_client, name, me, reason == crate::LostReason::Shutdown);
            }
        });
        match inside.lease.while_held(inside.come(parties, until)).await {
            Ok(Ok(round)) => {
                inside.round = Some(round);
                Ok(inside)
            }
            Ok(Err(error)) => {
                // Whoever comes once this is told must not be let in with it. Where the store fails, in the
                // background: it would only be waited for once more.
                if error.kind() != ErrorKind::StoreUnavailable {
                    inside.release().await;
                }
                Err(error)
            }
            Err(reason) => Err(Error::lost(&name, reason)),
        }
    }
}

impl BarrierGuard {
    /// The lease that it is there by.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Leaves, and waits until all have, at most `limit`; none: for ever. Whoever died counts as having
    /// left once its lease is over. Also where this fails this member has left, unless the `limit` is
    /// out of bounds; it may be called again, to wait once more.
    ///
    /// # Errors
    /// [`Timeout`](ErrorKind::Timeout) where the others are still in, [`Lost`](ErrorKind::Lost) where
    /// the lease ended before, so that the others went on without this member;
    /// [`StateLost`](ErrorKind::StateLost) if the barrier's state is gone; or any store error.
    pub async fn leave(&self, limit: Option<Duration>) -> Result<()> {
        let env = &self.kv_client.runtime.env;
        let until = until(env, limit)?;
        let name = self.lease.name();
        if let ReleaseStatus::Lost(reason) = self.go_out(until.max(env.now() + PATIENCE)).await {
            return Err(Error::lost(name, reason));
        }
        if !self.completed.load(Ordering::Acquire) {
            self.await_others(until).await?;
            self.completed.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Waits until every member of this round has left or lost its permit.
    async fn await_others(&self, until: BootTime) -> Result<()> {
        let (kv_client, name) = (self.kv_client.until(until), self.lease.name());
        loop {
            let entry = kv_client.get(name).await?;
            let round = record::read::<BarrierGeneration>(RECORD_TAG, name, entry.as_ref())?
                .map(|(round, _)| round);
            let round = round
                .filter(|round| self.round.is_some_and(|own| own.epoch == round.id.epoch))
                .ok_or_else(|| record::vanished(RECORD_TAG, name))?;
            // A new round begins only after all members of the previous one are gone.
            if Some(round.id) != self.round || round.members.is_empty() {
                return Ok(());
            }
            let living = living(&kv_client, name, &round).await?;
            let version = entry.map_or(0, |entry| entry.version);
            if living.members.is_empty() {
                // The permits would also be missing if the store lost its data after the first read.
                if kv_client.get(name).await?.is_some_and(|entry| entry.version == version) {
                    return Ok(());
                }
                continue;
            }
            kv_client.changed(name, version, until.min(living.look_at)).await?;
            if kv_client.runtime.env.now() >= until {
                let message = format!("timed out waiting for all parties to leave barrier {name}");
                return Err(kv_client.wait_expired(name, message));
            }
        }
    }

    /// Leaves, and does not wait for the others. Idempotent. Waits for the store as
    /// [`Lease::release`] does; where it is not told to the others meanwhile, they see it at the end
    /// of the permit.
    pub async fn release(&self) -> ReleaseStatus {
        let env = &self.kv_client.runtime.env;
        self.go_out(env.now() + PATIENCE).await
    }

    async fn go_out(&self, limit: BootTime) -> ReleaseStatus {
        if !self.left.load(Ordering::Acquire) && self.lease.is_held() {
            let (env, name) = (&self.kv_client.runtime.env, self.lease.name());
            match timeout_at(env, limit, go(&self.kv_client, name, self.lease.fencing_token()))
                .await
            {
                Some(Ok(())) => self.left.store(true, Ordering::Release),
                Some(Err(error)) => see_it_go(name, &error),
                None => self.go_in_background(),
            }
        }
        self.lease.release().await
    }

    /// Waits until a round with this member is full; its number.
    async fn come(&self, parties: u32, until: BootTime) -> Result<GenerationId> {
        let (env, name, me) =
            (&self.kv_client.runtime.env, self.lease.name(), self.lease.fencing_token());
        let error = match self.gather(&self.kv_client.until(until), parties, until).await {
            Err(error) if error.kind() == ErrorKind::Timeout => error,
            done => return done,
        };
        // The last one may have come just now, and be inside.
        match take_out(&self.kv_client.until(env.now()), name, me, false).await {
            Ok(Some(round)) => return Ok(round),
            Ok(None) => self.left.store(true, Ordering::Release),
            Err(_) => {}
        }
        Err(error)
    }

    fn go_in_background(&self) {
        let name = self.lease.name().clone();
        go_in_background(self.kv_client.clone(), name, self.lease.fencing_token(), true);
    }

    async fn gather(
        &self,
        kv_client: &KvClient,
        parties: u32,
        until: BootTime,
    ) -> Result<GenerationId> {
        let (env, name, me) =
            (&kv_client.runtime.env, self.lease.name(), self.lease.fencing_token());
        let (mut retry, mut joined_epoch) = (kv_client.retry(), None);
        loop {
            // The cell first: who is in it was granted before, and is seen in the view if it lives.
            let entry = kv_client.get(name).await?;
            let found = record::read::<BarrierGeneration>(RECORD_TAG, name, entry.as_ref())?
                .map(|(round, _)| round);
            let epoch = found.as_ref().map(|round| round.id.epoch);
            if joined_epoch.is_some() && epoch != joined_epoch {
                return Err(record::vanished(RECORD_TAG, name));
            }
            if let Some(round) = found.as_ref().filter(|round| round.members.contains(&me)) {
                if round.full {
                    return Ok(round.id);
                }
                joined_epoch = epoch;
            }
            let living = match &found {
                Some(round) => living(kv_client, name, round).await?,
                None => {
                    LiveMembers { members: Vec::new(), look_at: BootTime::NEVER, all: vec![me] }
                }
            };
            if !living.all.contains(&me) {
                // The store ended the permit, and others go on without this member: it must not gather them.
                return Err(self.lease.gone().await);
            }
            if let Some(BarrierGeneration { parties: theirs, .. }) = &found
                && *theirs != parties
                && !living.members.is_empty()
            {
                return Err(Error::invalid_input(format!(
                    "barrier {name} is for {theirs} parties and was asked for with {parties}"
                )));
            }
            let version = entry.as_ref().map_or(0, |entry| entry.version);
            let mut look_at = until;
            let next = match &found {
                Some(round) if round.full && !living.members.is_empty() => {
                    // Those of the round before are to leave, or to die.
                    look_at = until.min(living.look_at);
                    round.clone()
                }
                Some(round) if !round.full && !living.members.is_empty() => {
                    let mut members = living.members;
                    if !members.contains(&me) {
                        members.push(me);
                    }
                    // Each store lists them otherwise, and a change wakes all.
                    members.sort_unstable();
                    let full = members.len() == parties as usize;
                    BarrierGeneration { full, members, ..round.clone() }
                }
                _ => {
                    let id = GenerationId { epoch: epoch.unwrap_or(me), number: me };
                    BarrierGeneration { id, parties, full: parties == 1, members: vec![me] }
                }
            };
            if found.as_ref() != Some(&next) {
                let value = record::write(RECORD_TAG, &next, b"")?;
                let ttl = record::ttl(self.lease.state().ttl(), entry.as_ref());
                kv_client.try_set(&mut retry, name, version, &value, ttl).await?;
                // Whether it was written or not: what there is now shows it.
                continue;
            }
            kv_client.changed(name, version, look_at).await?;
            if env.now() >= until {
                let message = format!("timed out waiting for all parties to enter barrier {name}");
                return Err(kv_client.wait_expired(name, message));
            }
        }
    }
}

impl Drop for BarrierGuard {
    fn drop(&mut self) {
        // One that is lost, or a parent's, is seen to be gone by its permit.
        if !self.left.load(Ordering::Acquire) && self.lease.is_held() {
            self.go_in_background();
        }
    }
}

/// Who of the round holds its permit still.
async fn living(
    kv_client: &KvClient,
    name: &Name,
    round: &BarrierGeneration,
) -> Result<LiveMembers> {
    let view = kv_client.view(name).await?;
    let now = kv_client.runtime.env.now();
    let (mut members, mut look_at) = (Vec::new(), BootTime::NEVER);
    for holder in view.holder.iter().chain(&view.others) {
        if round.members.contains(&holder.fencing_token) {
            members.push(holder.fencing_token);
            look_at = look_at.min(now + holder.store_ttl + Duration::from_millis(1));
        }
    }
    let all = view.holder.iter().chain(&view.others).map(|holder| holder.fencing_token).collect();
    Ok(LiveMembers { members, look_at, all })
}

/// Takes member `me` out of the round. Where it is `awaited`, the end of the process waits for it, as for a
/// release.
fn go_in_background(kv_client: KvClient, name: Name, me: u64, awaited: bool) {
    let env = kv_client.runtime.env.clone();
    let in_flight = awaited.then(|| kv_client.runtime.reaper.track_in_flight(&kv_client.store));
    env.spawn(Box::pin(async move {
        if let Err(error) = go(&kv_client, &name, me).await {
            see_it_go(&name, &error);
        }
        drop(in_flight);
    }));
}

fn see_it_go(name: &Name, error: &Error) {
    tracing::debug!(%name, %error, "the others will see that the permit is gone");
}

/// Takes member `me` out of the round.
async fn go(kv_client: &KvClient, name: &Name, me: u64) -> Result<()> {
    take_out(kv_client, name, me, true).await.map(drop)
}

/// Takes member `me` out of the round; unless `also_full` only where that isn't full, whose number it answers
/// else. The empty round stays until it expires, as proof that all members left.
async fn take_out(
    kv_client: &KvClient,
    name: &Name,
    me: u64,
    also_full: bool,
) -> Result<Option<GenerationId>> {
    kv_client
        .update(name, |entry| {
            let Some((mut round, _)) = record::read::<BarrierGeneration>(RECORD_TAG, name, entry)?
            else {
                return Ok(UpdateAction::Done(None));
            };
            let Some(place) = round.members.iter().position(|member| *member == me) else {
                return Ok(UpdateAction::Done(None));
            };
            if round.full && !also_full {
                return Ok(UpdateAction::Done(Some(round.id)));
            }
            round.members.remove(place);
            let keep = Some(record::ttl(Duration::ZERO, entry));
            Ok(UpdateAction::Write(record::write(RECORD_TAG, &round, b"")?, keep, None))
        })
        .await
}

impl fmt::Debug for BarrierGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inside")
            .field("lease", &self.lease)
            .field("round", &self.round.map(|id| id.number))
            .finish_non_exhaustive()
    }
}
