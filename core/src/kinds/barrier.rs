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

use super::{Semaphore, record, until};
use crate::options::Patience;
use crate::runtime::within;
use crate::store::SHOWN;
use crate::sys::BootTime;
use crate::wait::{Next, Shelf};
use crate::{Client, Error, ErrorKind, Lease, LockOptions, Name, Release, Result};

pub(super) const WORD: &str = "barrier";
/// How long a member that does not wait for the others waits until they are told.
const PATIENCE: Duration = Duration::from_secs(1);

/// A double barrier for so many parties, to be used again and again.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::Client::connect("memory://")?;
/// let step = client.barrier("step", 1);
/// let inside = step.enter(None).await?;
/// // All are in.
/// inside.leave(None).await?;
/// // All have left.
/// # Ok(()) }) }
/// ```
#[derive(Clone, Debug)]
pub struct Barrier {
    client: Client,
    name: Result<Name, String>,
    parties: u32,
    options: LockOptions,
}

/// A member between the two barriers. Dropping it leaves in the background.
#[must_use = "dropped at once, it leaves at once"]
pub struct Inside {
    lease: Lease,
    shelf: Shelf,
    /// The round that was full; none while it enters.
    round: Option<RoundId>,
    left: AtomicBool,
    /// Whether all members are known to have left.
    completed: AtomicBool,
}

/// What is in the cell: a round that gathers, or is full.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Round {
    id: RoundId,
    parties: u32,
    full: bool,
    /// Who came and has not left, dead or alive.
    members: Vec<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct RoundId {
    /// The `number` of the round that created the record. Later rounds inherit it, so it changes
    /// only if the record expired or was lost.
    epoch: u64,
    /// The permit number of the member that began the round, which no other round has.
    number: u64,
}

/// Who lives of a round.
struct Living {
    members: Vec<u64>,
    /// When the first of them is dead unless it renews.
    look_at: BootTime,
    /// Who has a permit at all.
    all: Vec<u64>,
}

impl Barrier {
    /// The most parties: so many holders of one lock a store lists.
    pub const MOST: u32 = SHOWN as u32;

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
    /// for a wrong name or option, no parties or more than [`MOST`](Self::MOST), another number of
    /// parties than the others', and a name that another kind uses; [`Unsupported`](ErrorKind::Unsupported)
    /// for a store without permits or cells; [`Lost`](ErrorKind::Lost) where the lease ended meanwhile;
    /// [`StateLost`](ErrorKind::StateLost) if the store lost the barrier's state; or any store error.
    pub async fn enter(&self, limit: Option<Duration>) -> Result<Inside> {
        let name = self.name.clone().map_err(Error::invalid)?;
        let (parties, most) = (self.parties, Self::MOST);
        if !(1..=most).contains(&parties) {
            return Err(Error::invalid(format!(
                "barrier {name} has {parties} parties: 1 to {most}"
            )));
        }
        let shelf = self.client.shelf()?;
        let sys = &shelf.runtime.sys;
        let until = until(sys, limit)?;
        // Another kind's name is to be refused before the wait.
        record::read::<Round>(WORD, &name, shelf.until(until).get(&name).await?.as_ref())?;
        let left = |_| Patience::AtMost(until.since(sys.now()));
        let wait = limit.map_or(Patience::Forever, left);
        let permit = Semaphore::new(self.client.lock(name.as_str()), parties).permits(1);
        let lease = permit.options(LockOptions { wait, ..self.options.clone() }).acquire().await?;
        record::keep_alive(&lease, |cell| Ok(cell.map(|cell| cell.value.clone())));
        let (left, completed) = (AtomicBool::new(false), AtomicBool::new(false));
        let mut inside = Inside { lease, shelf, round: None, left, completed };
        // The end of its client, or the process's, loses it: the others must not wait for its permit's end.
        let (shelf, me) = (inside.shelf.clone(), inside.lease.fence());
        inside.lease.on_lost({
            let name = name.clone();
            move |reason| {
                go_in_background(shelf, name, me, reason == crate::LostReason::Shutdown);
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

impl Inside {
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
        let sys = &self.shelf.runtime.sys;
        let until = until(sys, limit)?;
        let name = self.lease.name();
        if let Release::Lost(reason) = self.go_out(until.max(sys.now() + PATIENCE)).await {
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
        let (shelf, name) = (self.shelf.until(until), self.lease.name());
        loop {
            let cell = shelf.get(name).await?;
            let round = record::read::<Round>(WORD, name, cell.as_ref())?.map(|(round, _)| round);
            let round = round
                .filter(|round| self.round.is_some_and(|own| own.epoch == round.id.epoch))
                .ok_or_else(|| record::vanished(WORD, name))?;
            // A new round begins only after all members of the previous one are gone.
            if Some(round.id) != self.round || round.members.is_empty() {
                return Ok(());
            }
            let living = living(&shelf, name, &round).await?;
            let version = cell.map_or(0, |cell| cell.version);
            if living.members.is_empty() {
                // The permits would also be missing if the store lost its data after the first read.
                if shelf.get(name).await?.is_some_and(|cell| cell.version == version) {
                    return Ok(());
                }
                continue;
            }
            shelf.changed(name, version, until.min(living.look_at)).await?;
            if shelf.runtime.sys.now() >= until {
                let message = format!("timed out waiting for all parties to leave barrier {name}");
                return Err(shelf.wait_expired(name, message));
            }
        }
    }

    /// Leaves, and does not wait for the others. Idempotent. Waits for the store as
    /// [`Lease::release`] does; where it is not told to the others meanwhile, they see it at the end
    /// of the permit.
    pub async fn release(&self) -> Release {
        let sys = &self.shelf.runtime.sys;
        self.go_out(sys.now() + PATIENCE).await
    }

    async fn go_out(&self, limit: BootTime) -> Release {
        if !self.left.load(Ordering::Acquire) && self.lease.is_held() {
            let (sys, name) = (&self.shelf.runtime.sys, self.lease.name());
            match within(sys, limit, go(&self.shelf, name, self.lease.fence())).await {
                Some(Ok(())) => self.left.store(true, Ordering::Release),
                Some(Err(error)) => see_it_go(name, &error),
                None => self.go_in_background(),
            }
        }
        self.lease.release().await
    }

    /// Waits until a round with this member is full; its number.
    async fn come(&self, parties: u32, until: BootTime) -> Result<RoundId> {
        let (sys, name, me) = (&self.shelf.runtime.sys, self.lease.name(), self.lease.fence());
        let error = match self.gather(&self.shelf.until(until), parties, until).await {
            Err(error) if error.kind() == ErrorKind::Timeout => error,
            done => return done,
        };
        // The last one may have come just now, and be inside.
        match take_out(&self.shelf.until(sys.now()), name, me, false).await {
            Ok(Some(round)) => return Ok(round),
            Ok(None) => self.left.store(true, Ordering::Release),
            Err(_) => {}
        }
        Err(error)
    }

    fn go_in_background(&self) {
        let name = self.lease.name().clone();
        go_in_background(self.shelf.clone(), name, self.lease.fence(), true);
    }

    async fn gather(&self, shelf: &Shelf, parties: u32, until: BootTime) -> Result<RoundId> {
        let (sys, name, me) = (&shelf.runtime.sys, self.lease.name(), self.lease.fence());
        let (mut retry, mut joined_epoch) = (shelf.retry(), None);
        loop {
            // The cell first: who is in it was granted before, and is seen in the view if it lives.
            let cell = shelf.get(name).await?;
            let found = record::read::<Round>(WORD, name, cell.as_ref())?.map(|(round, _)| round);
            let epoch = found.as_ref().map(|round| round.id.epoch);
            if joined_epoch.is_some() && epoch != joined_epoch {
                return Err(record::vanished(WORD, name));
            }
            if let Some(round) = found.as_ref().filter(|round| round.members.contains(&me)) {
                if round.full {
                    return Ok(round.id);
                }
                joined_epoch = epoch;
            }
            let living = match &found {
                Some(round) => living(shelf, name, round).await?,
                None => Living { members: Vec::new(), look_at: BootTime::NEVER, all: vec![me] },
            };
            if !living.all.contains(&me) {
                // The store ended the permit, and others go on without this member: it must not gather them.
                return Err(self.lease.gone().await);
            }
            if let Some(Round { parties: theirs, .. }) = &found
                && *theirs != parties
                && !living.members.is_empty()
            {
                return Err(Error::invalid(format!(
                    "barrier {name} is for {theirs} parties and was asked for with {parties}"
                )));
            }
            let version = cell.as_ref().map_or(0, |cell| cell.version);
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
                    Round { full, members, ..round.clone() }
                }
                _ => {
                    let id = RoundId { epoch: epoch.unwrap_or(me), number: me };
                    Round { id, parties, full: parties == 1, members: vec![me] }
                }
            };
            if found.as_ref() != Some(&next) {
                let value = record::write(WORD, &next, b"")?;
                let ttl = record::ttl(self.lease.held().ttl(), cell.as_ref());
                shelf.try_set(&mut retry, name, version, &value, ttl).await?;
                // Whether it was written or not: what there is now shows it.
                continue;
            }
            shelf.changed(name, version, look_at).await?;
            if sys.now() >= until {
                let message = format!("timed out waiting for all parties to enter barrier {name}");
                return Err(shelf.wait_expired(name, message));
            }
        }
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        // One that is lost, or a parent's, is seen to be gone by its permit.
        if !self.left.load(Ordering::Acquire) && self.lease.is_held() {
            self.go_in_background();
        }
    }
}

/// Who of the round holds its permit still.
async fn living(shelf: &Shelf, name: &Name, round: &Round) -> Result<Living> {
    let view = shelf.view(name).await?;
    let now = shelf.runtime.sys.now();
    let (mut members, mut look_at) = (Vec::new(), BootTime::NEVER);
    for holder in view.holder.iter().chain(&view.others) {
        if round.members.contains(&holder.fence) {
            members.push(holder.fence);
            look_at = look_at.min(now + holder.stored + Duration::from_millis(1));
        }
    }
    let all = view.holder.iter().chain(&view.others).map(|holder| holder.fence).collect();
    Ok(Living { members, look_at, all })
}

/// Takes member `me` out of the round. Where it is `awaited`, the end of the process waits for it, as for a
/// release.
fn go_in_background(shelf: Shelf, name: Name, me: u64, awaited: bool) {
    let sys = shelf.runtime.sys.clone();
    let under_way = awaited.then(|| shelf.runtime.reaper.wait_for_mine(shelf.store()));
    sys.spawn(Box::pin(async move {
        if let Err(error) = go(&shelf, &name, me).await {
            see_it_go(&name, &error);
        }
        drop(under_way);
    }));
}

fn see_it_go(name: &Name, error: &Error) {
    tracing::debug!(%name, %error, "the others will see that the permit is gone");
}

/// Takes member `me` out of the round.
async fn go(shelf: &Shelf, name: &Name, me: u64) -> Result<()> {
    take_out(shelf, name, me, true).await.map(drop)
}

/// Takes member `me` out of the round; unless `also_full` only where that isn't full, whose number it answers
/// else. The empty round stays until it expires, as proof that all members left.
async fn take_out(shelf: &Shelf, name: &Name, me: u64, also_full: bool) -> Result<Option<RoundId>> {
    shelf
        .update(name, |cell| {
            let Some((mut round, _)) = record::read::<Round>(WORD, name, cell)? else {
                return Ok(Next::Done(None));
            };
            let Some(place) = round.members.iter().position(|member| *member == me) else {
                return Ok(Next::Done(None));
            };
            if round.full && !also_full {
                return Ok(Next::Done(Some(round.id)));
            }
            round.members.remove(place);
            let keep = Some(record::ttl(Duration::ZERO, cell));
            Ok(Next::Write(record::write(WORD, &round, b"")?, keep, None))
        })
        .await
}

impl fmt::Debug for Inside {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inside")
            .field("lease", &self.lease)
            .field("round", &self.round.map(|id| id.number))
            .finish_non_exhaustive()
    }
}
