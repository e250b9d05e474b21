//! A distributed double barrier: no member enters until all have arrived, and none finishes leaving
//! until all have left.
//!
//! Each member holds one permit of a semaphore whose capacity is the number of parties, so a
//! crashed member expires like any other holder. A KV record lists the members of the current
//! generation by the fencing tokens of their permits, which are unique.
//!
//! A released permit can go to a newcomer, which must not count as a member of the previous
//! generation. A newcomer that finds a full generation therefore waits until all of its members are
//! gone, and then starts the next one.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{deadline_after, record};
use crate::Semaphore;
use crate::client::KvClient;
use crate::client::UpdateAction;
use crate::options::WaitTimeout;
use crate::runtime::timeout_at;
use crate::store::MAX_LISTED;
use crate::sys::BootTime;
use crate::{Client, Error, ErrorKind, Lease, LockOptions, Name, ReleaseStatus, Result};

pub(super) const RECORD_TAG: &str = "barrier";
/// How long a leaving member waits for its removal from the record before it continues that in the
/// background. `leave` waits longer if its own timeout allows.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// A reusable double barrier for a fixed number of parties.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let step = client.double_barrier("step", 1);
/// let inside = step.enter(None).await?;
/// // All parties have entered.
/// inside.leave(None).await?;
/// // All parties have left.
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
pub struct DoubleBarrier {
    client: Client,
    name: Result<Name, String>,
    parties: u32,
    options: LockOptions,
}

/// Membership in a barrier, between entering and leaving. Dropping it leaves in the background.
#[must_use = "dropping the guard leaves the barrier immediately"]
pub struct BarrierGuard {
    lease: Lease,
    kv_client: KvClient,
    /// The generation that this member entered with, or `None` while it is still entering.
    generation: Option<GenerationId>,
    left: AtomicBool,
    /// Whether all members are known to have left.
    completed: AtomicBool,
}

/// The barrier's state in the KV store: one generation, either filling up or full.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct BarrierGeneration {
    id: GenerationId,
    parties: u32,
    full: bool,
    /// The fencing tokens of the members that have arrived and not left, including crashed ones.
    members: Vec<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct GenerationId {
    /// The `number` of the generation that created the record. Later generations inherit it, so it
    /// changes only if the record expired or was lost.
    epoch: u64,
    /// The fencing token of the member that started the generation, which makes it unique.
    number: u64,
}

/// The members of a generation that still hold their permits.
struct LiveMembers {
    members: Vec<u64>,
    /// When the first of their permits expires, unless it is renewed.
    recheck_at: BootTime,
    /// The fencing tokens of all permit holders, whether or not they are members.
    holders: Vec<u64>,
}

impl DoubleBarrier {
    /// The maximum number of parties. It equals the number of holders that a store lists per lock.
    pub const MAX_PARTIES: u32 = MAX_LISTED as u32;

    pub(crate) fn new(client: Client, name: Result<Name>, parties: u32) -> Self {
        let name = name.map_err(|error| error.message().to_owned());
        // The client's other defaults do not suit a barrier: `max_hold` would cut a wait short, and
        // permits do not support `fair = false`.
        let LockOptions { ttl, note, .. } = client.defaults().clone();
        Self { client, name, parties, options: LockOptions { ttl, note, ..LockOptions::default() } }
    }

    /// Sets how long a member counts as present without renewing its lease. The default is the
    /// client's default ttl (30 s unless configured).
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = ttl;
        self
    }

    /// Sets a diagnostic note that is shown when the members are inspected, at most 256 bytes.
    #[must_use]
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.options.note = note.into();
        self
    }

    /// Joins the barrier and waits until all parties have arrived, for at most `limit`. `None`
    /// waits forever.
    ///
    /// Dropping the future withdraws from the barrier. A call that fails has also withdrawn, unless
    /// the store is unreachable.
    ///
    /// # Errors
    /// * [`Timeout`](ErrorKind::Timeout) if the wait expires.
    /// * [`InvalidInput`](ErrorKind::InvalidInput) if the name or an option is invalid, the number
    ///   of parties is zero, exceeds [`MAX_PARTIES`](Self::MAX_PARTIES) or differs from that of the
    ///   other members, or another recipe uses the name.
    /// * [`Unsupported`](ErrorKind::Unsupported) if the store has no semaphore or KV support.
    /// * [`Lost`](ErrorKind::Lost) if the member's lease was lost while it waited.
    /// * [`StateLost`](ErrorKind::StateLost) if the store lost the barrier's state.
    /// * Any store error.
    pub async fn enter(&self, limit: Option<Duration>) -> Result<BarrierGuard> {
        let name = self.name.clone().map_err(Error::invalid_input)?;
        let parties = self.parties;
        let max = Self::MAX_PARTIES;
        if !(1..=max).contains(&parties) {
            return Err(Error::invalid_input(format!(
                "barrier {name} has {parties} parties; the number must be between 1 and {max}"
            )));
        }
        let kv_client = self.client.kv_client()?;
        let env = &kv_client.runtime.env;
        let deadline = deadline_after(env, limit)?;
        // Reject a name that another recipe uses before waiting.
        record::read::<BarrierGeneration>(
            RECORD_TAG,
            &name,
            kv_client.until(deadline).get(&name).await?.as_ref(),
        )?;
        let remaining = |_| WaitTimeout::After(deadline.since(env.now()));
        let wait = limit.map_or(WaitTimeout::Unbounded, remaining);
        let permit = Semaphore::new(self.client.lock(name.as_str()), parties).permits(1);
        let lease =
            permit.with_options(LockOptions { wait, ..self.options.clone() }).acquire().await?;
        record::keep_alive(&lease, |entry| Ok(entry.map(|entry| entry.value.clone())));
        let left = AtomicBool::new(false);
        let completed = AtomicBool::new(false);
        let mut guard = BarrierGuard { lease, kv_client, generation: None, left, completed };
        // If the lease is lost, for example at shutdown, leave the generation so that the other
        // members do not have to wait for the permit to expire.
        let kv_client = guard.kv_client.clone();
        let member_id = guard.lease.stored_token();
        guard.lease.on_lost_inline({
            let name = name.clone();
            move |reason| {
                leave_in_background(
                    kv_client,
                    name,
                    member_id,
                    reason == crate::LostReason::Shutdown,
                );
            }
        });
        let arrival = guard.lease.while_held(guard.arrive(parties, deadline));
        match guard.kv_client.watching("the parties of barrier", &name, deadline, arrival).await {
            Ok(Ok(generation)) => {
                guard.generation = Some(generation);
                Ok(guard)
            }
            Ok(Err(error)) => {
                // Withdraw before returning, so that a later arrival does not count this member.
                // During an outage, the guard's drop does it in the background to avoid waiting
                // again.
                if error.kind() != ErrorKind::StoreUnavailable {
                    guard.release().await;
                }
                Err(error)
            }
            Err(reason) => Err(Error::lost(&name, reason)),
        }
    }
}

impl BarrierGuard {
    /// Returns the lease on this member's permit.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Leaves the barrier and waits until all parties have left, for at most `limit`. `None` waits
    /// forever. A crashed member counts as having left once its lease expires.
    ///
    /// This member leaves even if the call fails, unless `limit` is invalid. Call it again to
    /// continue waiting.
    ///
    /// # Errors
    /// * [`Timeout`](ErrorKind::Timeout) if other members have not left in time.
    /// * [`Lost`](ErrorKind::Lost) if the lease was lost earlier, so that the other members
    ///   continued without this one.
    /// * [`StateLost`](ErrorKind::StateLost) if the barrier's state is gone.
    /// * Any store error.
    pub async fn leave(&self, limit: Option<Duration>) -> Result<()> {
        let env = &self.kv_client.runtime.env;
        let deadline = deadline_after(env, limit)?;
        let name = self.lease.name();
        if let ReleaseStatus::Lost(reason) = self
            .leave_and_release(
                deadline.max(env.now() + self.kv_client.store.time_limit(LEAVE_TIMEOUT)),
            )
            .await
        {
            return Err(Error::lost(name, reason));
        }
        if !self.completed.load(Ordering::Acquire) {
            self.await_others(deadline).await?;
            self.completed.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Waits until every member of this generation has left or lost its permit.
    async fn await_others(&self, deadline: BootTime) -> Result<()> {
        let kv_client = self.kv_client.until(deadline);
        let name = self.lease.name();
        loop {
            let entry = kv_client.get(name).await?;
            let generation = record::read::<BarrierGeneration>(RECORD_TAG, name, entry.as_ref())?
                .map(|(generation, _)| generation);
            let generation = generation
                .filter(|generation| {
                    self.generation.is_some_and(|own| own.epoch == generation.id.epoch)
                })
                .ok_or_else(|| record::vanished(RECORD_TAG, name))?;
            // A new generation starts only after all members of the previous one are gone.
            if Some(generation.id) != self.generation || generation.members.is_empty() {
                return Ok(());
            }
            let live = live_members(&kv_client, name, &generation).await?;
            let version = entry.map_or(0, |entry| entry.version);
            if live.members.is_empty() {
                // The permits would also be missing if the store lost its data since the read.
                if kv_client.get(name).await?.is_some_and(|entry| entry.version == version) {
                    return Ok(());
                }
                continue;
            }
            kv_client.changed(name, version, deadline.min(live.recheck_at)).await?;
            if kv_client.runtime.env.now() >= deadline {
                let message = format!("timed out waiting for all parties to leave barrier {name}");
                return Err(kv_client.wait_expired(name, message));
            }
        }
    }

    /// Leaves the barrier without waiting for the other members. This method is idempotent.
    ///
    /// It waits up to 1 s to update the barrier's record, and then as long as [`Lease::release`]
    /// does. If the update fails, the other members notice when the permit would have expired.
    pub async fn release(&self) -> ReleaseStatus {
        let env = &self.kv_client.runtime.env;
        self.leave_and_release(env.now() + self.kv_client.store.time_limit(LEAVE_TIMEOUT)).await
    }

    async fn leave_and_release(&self, limit: BootTime) -> ReleaseStatus {
        if !self.left.load(Ordering::Acquire) && self.lease.is_held() {
            let env = &self.kv_client.runtime.env;
            let name = self.lease.name();
            match timeout_at(
                env,
                limit,
                remove_member(&self.kv_client, name, self.lease.stored_token()),
            )
            .await
            {
                Some(Ok(())) => self.left.store(true, Ordering::Release),
                Some(Err(error)) => log_leave_failure(&self.kv_client, name, error),
                None => self.leave_in_background(),
            }
        }
        self.lease.release().await
    }

    /// Waits until a generation that includes this member is full, and returns its id.
    async fn arrive(&self, parties: u32, deadline: BootTime) -> Result<GenerationId> {
        let env = &self.kv_client.runtime.env;
        let name = self.lease.name();
        let member_id = self.lease.stored_token();
        let error =
            match self.join_and_wait(&self.kv_client.until(deadline), parties, deadline).await {
                Err(error) if error.kind() == ErrorKind::Timeout => error,
                result => return result,
            };
        // The last party may have just arrived and entered, counting this member.
        match remove_member_if(&self.kv_client.until(env.now()), name, member_id, false).await {
            Ok(Some(generation)) => return Ok(generation),
            Ok(None) => self.left.store(true, Ordering::Release),
            Err(_) => {}
        }
        Err(error)
    }

    fn leave_in_background(&self) {
        let name = self.lease.name().clone();
        leave_in_background(self.kv_client.clone(), name, self.lease.stored_token(), true);
    }

    async fn join_and_wait(
        &self,
        kv_client: &KvClient,
        parties: u32,
        deadline: BootTime,
    ) -> Result<GenerationId> {
        let env = &kv_client.runtime.env;
        let name = self.lease.name();
        let member_id = self.lease.stored_token();
        let mut retry = kv_client.retry();
        let mut joined_epoch = None;
        loop {
            // Read the record before the holders. Every member in the record got its permit
            // earlier, so it is listed as a holder unless it is gone.
            let entry = kv_client.get(name).await?;
            let found = record::read::<BarrierGeneration>(RECORD_TAG, name, entry.as_ref())?
                .map(|(generation, _)| generation);
            let epoch = found.as_ref().map(|generation| generation.id.epoch);
            if joined_epoch.is_some() && epoch != joined_epoch {
                return Err(record::vanished(RECORD_TAG, name));
            }
            if let Some(generation) =
                found.as_ref().filter(|generation| generation.members.contains(&member_id))
            {
                if generation.full {
                    return Ok(generation.id);
                }
                joined_epoch = epoch;
            }
            let live = match &found {
                Some(generation) => live_members(kv_client, name, generation).await?,
                None => LiveMembers {
                    members: Vec::new(),
                    recheck_at: BootTime::NEVER,
                    holders: vec![member_id],
                },
            };
            if !live.holders.contains(&member_id) {
                // The store no longer has this member's permit, so the member must not be counted.
                return Err(self.lease.report_loss().await);
            }
            if let Some(BarrierGeneration { parties: stored, .. }) = &found
                && *stored != parties
                && !live.members.is_empty()
            {
                return Err(Error::invalid_input(format!(
                    "barrier {name} is in use with {stored} parties but was requested with \
                     {parties}"
                )));
            }
            let version = entry.as_ref().map_or(0, |entry| entry.version);
            let mut recheck_at = deadline;
            let next = match &found {
                Some(generation) if generation.full && !live.members.is_empty() => {
                    // Wait for the members of the previous generation to leave or expire.
                    recheck_at = deadline.min(live.recheck_at);
                    generation.clone()
                }
                Some(generation) if !generation.full && !live.members.is_empty() => {
                    let mut members = live.members;
                    if !members.contains(&member_id) {
                        members.push(member_id);
                    }
                    // Stores list holders in different orders, and every write wakes all members.
                    members.sort_unstable();
                    let full = members.len() == parties as usize;
                    BarrierGeneration { full, members, ..generation.clone() }
                }
                _ => {
                    let id = GenerationId { epoch: epoch.unwrap_or(member_id), number: member_id };
                    BarrierGeneration { id, parties, full: parties == 1, members: vec![member_id] }
                }
            };
            if found.as_ref() != Some(&next) {
                let value = record::write(RECORD_TAG, &next, b"")?;
                let ttl = record::ttl(self.lease.state().ttl(), entry.as_ref());
                kv_client.try_set(&mut retry, name, version, &value, ttl).await?;
                // The next read shows whether the write succeeded.
                continue;
            }
            kv_client.changed(name, version, recheck_at).await?;
            if env.now() >= deadline {
                let message = format!("timed out waiting for all parties to enter barrier {name}");
                return Err(kv_client.wait_expired(name, message));
            }
        }
    }
}

impl Drop for BarrierGuard {
    fn drop(&mut self) {
        // A lost lease is handled by its loss callback, and an inherited one by the parent process.
        if !self.left.load(Ordering::Acquire) && self.lease.is_held() {
            self.leave_in_background();
        }
    }
}

/// Returns the members of `generation` that still hold their permits.
async fn live_members(
    kv_client: &KvClient,
    name: &Name,
    generation: &BarrierGeneration,
) -> Result<LiveMembers> {
    let view = kv_client.inspect(name).await?;
    let now = kv_client.runtime.env.now();
    let mut members = Vec::new();
    let mut recheck_at = BootTime::NEVER;
    for holder in view.holders() {
        if let Some(id) = holder.fencing_token.filter(|id| generation.members.contains(id)) {
            members.push(id);
            recheck_at = recheck_at.min(now + holder.store_ttl + Duration::from_millis(1));
        }
    }
    let holders = view.holders().filter_map(|holder| holder.fencing_token).collect();
    Ok(LiveMembers { members, recheck_at, holders })
}

/// Removes a member from the generation in a background task. If `track_in_flight` is set, shutdown
/// waits for the task, as it does for a release.
fn leave_in_background(kv_client: KvClient, name: Name, member_id: u64, track_in_flight: bool) {
    let env = kv_client.runtime.env.clone();
    let in_flight =
        track_in_flight.then(|| kv_client.runtime.reaper.track_in_flight(&kv_client.store));
    env.spawn(Box::pin(async move {
        if let Err(error) = remove_member(&kv_client, &name, member_id).await {
            log_leave_failure(&kv_client, &name, error);
        }
        drop(in_flight);
    }));
}

fn log_leave_failure(kv_client: &KvClient, name: &Name, error: Error) {
    let name = name.clone();
    kv_client.runtime.env.log_debug(move || {
tracing::debug!(%name, %error, "could not leave the barrier; members will notice at expiry");
});
}

/// Removes a member from the generation, even if that is full.
async fn remove_member(kv_client: &KvClient, name: &Name, member_id: u64) -> Result<()> {
    remove_member_if(kv_client, name, member_id, true).await.map(drop)
}

/// Removes a member from the generation. If the generation is full and `even_if_full` is not set,
/// changes nothing and returns the generation's id.
///
/// An empty generation stays until it expires, as proof that all members left.
async fn remove_member_if(
    kv_client: &KvClient,
    name: &Name,
    member_id: u64,
    even_if_full: bool,
) -> Result<Option<GenerationId>> {
    kv_client
        .update(name, |entry| {
            let Some((mut generation, _)) =
                record::read::<BarrierGeneration>(RECORD_TAG, name, entry)?
            else {
                return Ok(UpdateAction::Done(None));
            };
            let Some(index) = generation.members.iter().position(|member| *member == member_id)
            else {
                return Ok(UpdateAction::Done(None));
            };
            if generation.full && !even_if_full {
                return Ok(UpdateAction::Done(Some(generation.id)));
            }
            generation.members.remove(index);
            let ttl = Some(record::ttl(Duration::ZERO, entry));
            Ok(UpdateAction::Write(record::write(RECORD_TAG, &generation, b"")?, ttl, None))
        })
        .await
}

impl fmt::Debug for BarrierGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BarrierGuard")
            .field("lease", &self.lease)
            .field("generation", &self.generation.map(|id| id.number))
            .finish_non_exhaustive()
    }
}
