//! Asking for a lock back: the holder is asked first, and decides.
//!
//! The request is a cell whose name has the fence in it, so one that comes late is found by nobody: the
//! next tenure listens for a cell of its own. (Readers with one epoch are one in this, and so are those of a
//! process who hold one tenure in turn. The epoch is the fence of the writer before them: what he was asked
//! is not for them.) It lives as long as the patience of who asks, and is taken away before that when it is no
//! longer needed. Only who listens looks for it: once, and then at the pace of the renewals; in between the
//! store pushes the news.
//!
//! Two traps. Two that ask at once must not take each other's request away, nor lend it their own grace: the
//! cell has both, each knows its own, and one that met another's leaves the cell to its end. And a name of
//! 1,024 bytes must fit with more beside it: the cell has the name's digest, and the name itself is compared.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};

use super::record;
use crate::client::KvClient;
use crate::client::UpdateAction;
use crate::lease::{ReleaseRequestWatcher, SeenRequests};
use crate::observability::{AuditAction, AuditOutcome, AuditTarget};
use crate::options::{HEARTBEAT_INTERVAL, MAX_WAIT, MIN_TTL};
use crate::runtime::run_unless;
use crate::store::{KvEntry, LockInfo, LockMode};
use crate::sys::{BootTime, MaybeSend};
use crate::{Client, ClientInfo, Error, ErrorKind, Lease, Name, Result};

pub(super) const RECORD_TAG: &str = "ask-back";
/// A holder whose push was lost looks at least this often, however long its lease.
const SLOWEST: Duration = Duration::from_secs(60);
/// A request stands so much longer than its grace: whoever made it then finds it, and takes it away.
const LINGER: Duration = Duration::from_secs(1);
/// So many requests are in a cell at most: the latest.
const MOST: usize = 16;
/// Who asks looks this soon whether the lock was given back, then half as often each time.
const FIRST_LOOK: Duration = Duration::from_millis(10);

/// How a lock is asked for back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestReleaseOptions {
    /// The reason, which the holder is told: at most 256 bytes.
    pub reason: String,
    /// How long the holder has to give it back; 10 ms to 365 days.
    pub grace_period: Duration,
    /// Ask only who holds it with this fence, as [`inspect`](Client::inspect) shows it: those of one client
    /// who hold it in turn have one fence there, not each its own. Without it all holders are asked.
    pub fencing_token: Option<u64>,
}

/// A request to give the lock back, as its holder gets it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReleaseRequest {
    /// Who asks.
    pub requester: ClientInfo,
    /// The reason.
    pub reason: String,
    /// What is left of the time that the holder has. Whoever asks may end the lease then.
    pub grace_period: Duration,
}

/// What a request to give a lock back came to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RequestReleaseResult {
    /// No one held the lock, or not with that fence.
    NotHeld,
    /// The tenure was over in time: given back, or ended otherwise.
    Released {
        /// Its fence; of several, that of the first.
        fencing_token: u64,
        /// Who held it.
        client_info: Arc<ClientInfo>,
    },
    /// The grace is over, and the lock is still held.
    StillHeld {
        /// The fence of the tenure; of several, that of the first that is left.
        fencing_token: u64,
        /// Who holds it.
        client_info: Arc<ClientInfo>,
        /// The fences of those that were asked besides and hold it too.
        others: Vec<u64>,
    },
}

/// What is in the cell: one or several, the latest last.
#[derive(Clone, Serialize, Deserialize)]
struct ReleaseRequestRecord {
    /// The request, which its maker knows again.
    id: String,
    lock: String,
    requester: ClientInfo,
    reason: String,
    /// Whether readers are asked.
    readers: bool,
    /// For so long the cell stays after the grace.
    beyond: Duration,
}

/// One who holds the lock.
#[derive(Clone)]
struct TargetHolder {
    mode: LockMode,
    fencing_token: u64,
    client_info: Arc<ClientInfo>,
}

impl Client {
    /// Asks whoever holds a lock to give it back, and waits at most `request.grace_period` until it is given back.
    /// The holder hears of it where it listens ([`Lease::release_requests`]), and may hold on; then
    /// [`force_release`](Self::force_release) is what is left. Of many holders the first 100 are asked, and while more hold
    /// the lock they count as holding it too: the store shows no more. Readers who come while others of the
    /// same epoch are asked are asked too.
    ///
    /// Whoever wants the lock should wait for it meanwhile: the release hands it over. Where this future
    /// is dropped, the request stands until its grace is over.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) for a name or a value out of bounds;
    /// [`Unsupported`](crate::ErrorKind::Unsupported) for a store without cells; as the store fails
    /// for longer than 15 s, and as the client's [`AuditSink`](crate::AuditSink) does.
    pub async fn request_release(
        &self,
        name: &str,
        request: &RequestReleaseOptions,
    ) -> Result<RequestReleaseResult> {
        let name = Name::from_caller(name)?;
        request.check()?;
        let matter = AuditTarget {
            action: AuditAction::RequestRelease,
            name: &name,
            fencing_token: request.fencing_token,
            reason: &request.reason,
        };
        let audit = self.audit(matter)?;
        audit.begin()?;
        let found = self.ask_and_wait(&name, request).await;
        audit.end(found, |found| match found {
            RequestReleaseResult::NotHeld => (AuditOutcome::NotHeld, None, None),
            RequestReleaseResult::Released { fencing_token, client_info } => {
                (AuditOutcome::Released, Some(*fencing_token), Some(ClientInfo::clone(client_info)))
            }
            RequestReleaseResult::StillHeld { fencing_token, client_info, .. } => (
                AuditOutcome::StillHeld,
                Some(*fencing_token),
                Some(ClientInfo::clone(client_info)),
            ),
        })
    }

    async fn ask_and_wait(
        &self,
        name: &Name,
        options: &RequestReleaseOptions,
    ) -> Result<RequestReleaseResult> {
        let kv_client = self.kv_client()?;
        let env = kv_client.runtime.env.clone();
        let asked = holders(&kv_client.view(name).await?, options.fencing_token);
        let Some(TargetHolder { fencing_token, client_info, .. }) = asked.first().cloned() else {
            return Ok(RequestReleaseResult::NotHeld);
        };
        let requester = self.client_info()?;
        let id = env.attempt_id().as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        let (lock, reason) = (name.as_str().to_owned(), options.reason.clone());
        let request =
            ReleaseRequestRecord { id, lock, requester, reason, readers: false, beyond: LINGER };
        // At the same time, and the grace counts from then: the last of many is to have all of it, too.
        let put =
            asked.chunk_by(|one, next| one.fencing_token == next.fencing_token).map(async |same| {
                let request = ReleaseRequestRecord {
                    readers: same[0].mode == LockMode::Shared,
                    ..request.clone()
                };
                let entry = cell_of(name, same[0].fencing_token)?;
                let alone = put(&kv_client, &entry, &request, options.grace_period).await?;
                Ok::<_, Error>(alone.then_some(entry))
            });
        let ours: Vec<_> = try_join_all(put).await?.into_iter().flatten().collect();
        let until = env.now() + options.grace_period;
        let found = until_over(&kv_client, name, &asked, until).await;
        let removals = join_all(ours.iter().map(|entry| take_away(&kv_client, entry, &request)));
        if let Some(error) = removals.await.into_iter().find_map(Result::err) {
            // It ends by itself.
            tracing::debug!(%name, %error, "a request to give the lock back is left to its end");
        }
        let mut left = found?;
        left.dedup_by_key(|whose| whose.fencing_token);
        let mut left = left.into_iter();
        Ok(match left.next() {
            Some(TargetHolder { fencing_token, client_info, .. }) => {
                let others = left.map(|whose| whose.fencing_token).collect();
                RequestReleaseResult::StillHeld { fencing_token, client_info, others }
            }
            None => RequestReleaseResult::Released { fencing_token, client_info },
        })
    }
}

impl Lease {
    /// Completes with the next request to give the lock back; with none when the lease is over. Whether
    /// to follow it is the holder's choice: nothing happens by itself.
    ///
    /// It hears of requests from before it was called too, as long as they stand. While this future
    /// exists it looks at a third of the ttl, as the renewals do, but once a second at the most and
    /// once a minute at the least; in between the store tells of a request at once.
    ///
    /// # Errors
    /// [`Unsupported`](crate::ErrorKind::Unsupported) for a store without cells; as the store fails, if
    /// trying again can't help.
    pub async fn release_requests(&self) -> Result<Option<ReleaseRequest>> {
        match self.ear() {
            Some(ear) => ear.next().await,
            None => Ok(None),
        }
    }

    /// Calls `listener` with each request to give the lock back, in leasehold's I/O pool: it must not
    /// block. It costs what [`release_requests`](Self::release_requests) costs, as long as the lease is held.
    pub fn on_release_requested(
        &self,
        mut listener: impl FnMut(ReleaseRequest) + MaybeSend + 'static,
    ) {
        let Some(ear) = self.ear() else { return };
        // What others of this lease have heard, this one hears too.
        let ear = ReleaseRequestWatcher { heard: Arc::default(), ..ear };
        let env = self.runtime().env.clone();
        let log = env.clone();
        env.spawn(Box::pin(async move {
            loop {
                match ear.next().await {
                    Ok(Some(request)) => {
                        // One that panics hears of the next request all the same.
                        if catch_unwind(AssertUnwindSafe(|| listener(request))).is_err() {
                            let name = ear.held.lease_ref().name.clone();
                            log.log(move || {
                                tracing::error!(%name, "a listener for requests panicked");
                            });
                        }
                    }
                    Ok(None) => return,
                    Err(error) => {
                        let name = &ear.held.lease_ref().name;
                        tracing::warn!(%name, %error, "requests to give the lock back go unheard");
                        return;
                    }
                }
            }
        }));
    }
}

impl ReleaseRequestWatcher {
    async fn next(&self) -> Result<Option<ReleaseRequest>> {
        let over = self.held.over(&self.released);
        match run_unless(over, self.request()).await {
            Ok(Ok(request)) => Ok(Some(request)),
            // The end of the client is the lease's, which is told of it a moment later.
            Ok(Err(error)) if error.kind() != ErrorKind::ShutDown => Err(error),
            Ok(Err(_)) | Err(()) => Ok(None),
        }
    }

    async fn request(&self) -> Result<ReleaseRequest> {
        let kv_client = KvClient::new(Arc::clone(&self.context));
        let (env, name) = (&self.context.runtime.env, &self.held.lease_ref().name);
        let mut heard = self.heard().version;
        loop {
            let pace = (self.held.ttl() / 3).clamp(HEARTBEAT_INTERVAL, SLOWEST);
            // A reader that writes now has another fence.
            let entry = cell_of(name, self.held.fencing_token())?;
            // One look, and then nothing but the push until this is over.
            let until = env.now() + env.jitter(pace);
            let found = match kv_client.changed_by_looks(&entry, heard, until, 2 * pace).await {
                Ok(Some(found)) => found,
                Ok(None) => continue,
                // Whether the lease is over is for the watchdog to say.
                Err(error) if error.kind().is_retryable() => {
                    env.sleep_until(env.now() + env.jitter(HEARTBEAT_INTERVAL)).await;
                    continue;
                }
                Err(error) => return Err(error),
            };
            let Some(found) = found else {
                heard = 0;
                continue;
            };
            let left = found.remaining_ttl.unwrap_or_default();
            let reader = LockMode::Shared;
            let always_read = (self.held.lease_ref().mode, self.held.mode()) == (reader, reader);
            let mut asked = asked_in(&entry, Some(&found))?;
            asked.retain(|asked| {
                let for_it = asked.lock == name.as_str() && (asked.readers || !always_read);
                for_it && asked.stands(left)
            });
            let mut known = self.heard();
            known.all.retain(|id| asked.iter().any(|asked| asked.id == *id));
            asked.retain(|asked| !known.all.contains(&asked.id));
            if asked.len() < 2 {
                known.version = found.version;
            }
            if let Some(ReleaseRequestRecord { id, requester, reason, beyond, .. }) =
                asked.into_iter().next()
            {
                known.all.push(id);
                return Ok(ReleaseRequest {
                    requester,
                    reason,
                    grace_period: left.saturating_sub(beyond),
                });
            }
            heard = found.version;
        }
    }

    fn heard(&self) -> MutexGuard<'_, SeenRequests> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReleaseRequestRecord {
    /// Whether it is not over in a cell that has so much left.
    fn stands(&self, left: Duration) -> bool {
        self.beyond < left + LINGER
    }
}

impl RequestReleaseOptions {
    fn check(&self) -> Result<()> {
        let (grace_period, long) = (self.grace_period, self.reason.len());
        if !(MIN_TTL..=MAX_WAIT).contains(&grace_period) {
            return Err(Error::invalid_input(format!(
                "grace is {grace_period:?}: 10 ms to 365 days are allowed"
            )));
        }
        if long > ClientInfo::MAX_NOTE {
            let most = ClientInfo::MAX_NOTE;
            return Err(Error::invalid_input(format!(
                "the reason has {long} bytes: at most {most} are allowed"
            )));
        }
        Ok(())
    }
}

/// The tenures of `view` with `fencing_token`, or all.
fn holders(view: &LockInfo, fencing_token: Option<u64>) -> Vec<TargetHolder> {
    let all = view.holder.iter().chain(&view.others);
    let mut found: Vec<_> = all
        .filter(|holder| {
            fencing_token.is_none_or(|fencing_token| holder.fencing_token == fencing_token)
        })
        .map(|holder| TargetHolder {
            mode: holder.mode,
            fencing_token: holder.fencing_token,
            client_info: Arc::clone(&holder.client_info),
        })
        .collect();
    found.sort_by_key(|whose| whose.fencing_token);
    found
}

/// Those of `asked` that still hold the lock at `until`; none as soon as none does.
async fn until_over(
    kv_client: &KvClient,
    name: &Name,
    asked: &[TargetHolder],
    until: BootTime,
) -> Result<Vec<TargetHolder>> {
    let env = &kv_client.runtime.env;
    let mut pause = FIRST_LOOK;
    loop {
        env.sleep_until((env.now() + pause).min(until)).await;
        let last = env.now() >= until;
        let view = kv_client.view(name).await?;
        let mut left = holders(&view, None);
        // Any of them may be among those that are not shown.
        if view.holder_count > left.len() as u64 {
            left = asked.to_vec();
        }
        // A reader that writes now has another fence; and readers have that of the writer before them. Permits keep theirs,
        // and those that were asked for together may have one profile.
        left.retain(|whose| {
            asked.iter().any(|other| {
                (other.fencing_token, other.mode) == (whose.fencing_token, whose.mode)
                    || !matches!(whose.mode, LockMode::Permits { .. })
                        && other.client_info == whose.client_info
            })
        });
        if left.is_empty() || last {
            return Ok(left);
        }
        pause = (pause * 2).min(HEARTBEAT_INTERVAL);
    }
}

/// Writes the request; whether it is the only one.
async fn put(
    kv_client: &KvClient,
    entry: &Name,
    request: &ReleaseRequestRecord,
    grace_period: Duration,
) -> Result<bool> {
    let mut alone = true;
    kv_client
        .update(entry, |found| {
            let mut asked = asked_in(entry, found)?;
            if asked.iter().any(|asked| asked.id == request.id) {
                return Ok(UpdateAction::Done(()));
            }
            let theirs = found.and_then(|entry| entry.remaining_ttl).unwrap_or_default();
            asked.retain(|asked| asked.stands(theirs));
            alone = asked.is_empty();
            asked.drain(..asked.len().saturating_sub(MOST - 1));
            let keep = theirs.max(grace_period + LINGER);
            asked.iter_mut().for_each(|asked| asked.beyond += keep - theirs);
            asked.push(ReleaseRequestRecord { beyond: keep - grace_period, ..request.clone() });
            Ok(UpdateAction::Write(record::write(RECORD_TAG, &asked, b"")?, Some(keep), ()))
        })
        .await?;
    Ok(alone)
}

/// Takes the request away, unless another has come over it.
async fn take_away(
    kv_client: &KvClient,
    entry: &Name,
    request: &ReleaseRequestRecord,
) -> Result<()> {
    kv_client
        .update(entry, |found| {
            let asked = asked_in(entry, found)?;
            Ok(match &asked[..] {
                [asked] if asked.id == request.id => {
                    UpdateAction::Write(Vec::new(), Some(Duration::ZERO), ())
                }
                _ => UpdateAction::Done(()),
            })
        })
        .await
}

fn asked_in(entry: &Name, found: Option<&KvEntry>) -> Result<Vec<ReleaseRequestRecord>> {
    Ok(record::read(RECORD_TAG, entry, found)?.map_or_else(Vec::new, |(asked, _)| asked))
}

/// The cell for requests to the tenure of `name` with `fencing_token`.
fn cell_of(name: &Name, fencing_token: u64) -> Result<Name> {
    let digest = sha1_smol::Sha1::from(name.as_str()).digest();
    Name::new(format!("{}{RECORD_TAG}:{fencing_token}:{digest}", Name::RESERVED_PREFIX))
}
