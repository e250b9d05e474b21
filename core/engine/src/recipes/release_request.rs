//! Cooperative release requests: a client asks the holder to release a lock, and the holder
//! decides.
//!
//! A request is a KV entry whose key contains the holder's fencing token, so a delayed request
//! never reaches a later holder. Readers of one epoch share a key, as do the local holders of one
//! store lease with `fair = false`. A reader's epoch can equal a writer's token, so readers
//! ignore the requests that were addressed to that writer.
//!
//! The entry expires after the grace period, and the requester removes it earlier if it is no
//! longer needed. Only a holder that listens reads the entry: once, then about as often as it
//! renews. Between reads, the store pushes changes.
//!
//! Concurrent requesters must not remove each other's requests or change each other's grace
//! periods. The entry therefore holds a list of requests with ids, and a requester that finds
//! another request there leaves the entry to expire.
//!
//! A lock name can be as long as a key, so the key contains a digest of the name. The record
//! contains the full name, which the holder compares.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use derive_setters::Setters;
use futures_util::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};

use super::record;
use crate::client::KvClient;
use crate::client::UpdateAction;
use crate::lease::{ReleaseRequestWatcher, SeenRequests};
use crate::observability::{AuditAction, AuditOutcome, AuditTarget};
use crate::options::{HEARTBEAT_INTERVAL, MAX_WAIT, MIN_TTL};
use crate::runtime::run_unless;
use crate::store::issued_token;
use crate::store::{KvEntry, LockInfo, LockMode};
use crate::sys::BootTime;
use crate::{Client, ClientInfo, Error, ErrorKind, Lease, LockOptions, Name, Result};

pub(super) const RECORD_TAG: &str = "release-request";
/// A holder polls at least this often, whatever its ttl, in case a notification was lost.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// How long a request outlives its grace period, so that the requester still finds it to remove it.
const EXTRA_RETENTION: Duration = Duration::from_secs(1);
/// The maximum number of requests in one entry. The oldest are discarded first.
const MAX_REQUESTS: usize = 16;
/// The delay before the requester first checks for the release. It doubles after each check.
const INITIAL_POLL_DELAY: Duration = Duration::from_millis(10);

/// Options for [`Client::request_release`].
#[derive(Clone, PartialEq, Eq, Debug, Setters)]
#[setters(strip_option)]
#[non_exhaustive]
pub struct RequestReleaseOptions {
    /// The reason that is passed to the holder, at most 256 bytes.
    #[setters(into)]
    pub reason: String,
    /// How long the holder has to release the lock, from 10 ms to 365 days.
    pub grace_period: Duration,
    /// If set, only the holder with this fencing token is asked; otherwise all holders are. Use the
    /// token that [`inspect`](Client::inspect) reports. With `fair = false`, consecutive holders
    /// within one client share that token.
    pub fencing_token: Option<u64>,
}

/// A request to release a lock, as its holder receives it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ReleaseRequest {
    /// The client that made the request.
    pub requester: ClientInfo,
    /// The reason that the requester gave.
    pub reason: String,
    /// The remaining grace period. The requester may force-release the lease after it.
    pub grace_period: Duration,
}

/// The result of [`Client::request_release`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RequestReleaseResult {
    /// The lock was not held, or not with the given fencing token.
    NotHeld,
    /// The lease ended within the grace period, by release or otherwise.
    #[non_exhaustive]
    Released {
        /// The lease's fencing token if it has one, or the lowest one if there were multiple holders.
        fencing_token: Option<u64>,
        /// The former holder.
        client_info: Arc<ClientInfo>,
    },
    /// The grace period has elapsed and the lock is still held.
    #[non_exhaustive]
    StillHeld {
        /// The lease's fencing token if it has one, or the lowest one if multiple holders remain.
        fencing_token: Option<u64>,
        /// The holder.
        client_info: Arc<ClientInfo>,
        /// The fencing tokens of the other holders that were asked and still hold the lock.
        others: Vec<u64>,
    },
}

/// One request. A KV entry holds a list of these, oldest first.
#[derive(Clone, Serialize, Deserialize)]
struct ReleaseRequestRecord {
    /// A random id by which the requester recognizes its own request.
    id: String,
    lock: String,
    requester: ClientInfo,
    reason: String,
    /// Whether the request is addressed to readers.
    readers: bool,
    /// How long the entry outlives this request's grace period.
    beyond: Duration,
}

/// A holder to which a request is addressed.
#[derive(Clone)]
struct TargetHolder {
    mode: LockMode,
    /// As stores record it: 0 if there is none.
    fencing_token: u64,
    client_info: Arc<ClientInfo>,
}

impl Client {
    /// Asks the holders of a lock to release it, and waits up to `request.grace_period` for them.
    ///
    /// A holder receives the request only if it listens with [`Lease::release_requests`], and it
    /// may ignore the request. In that case, use [`force_release`](Self::force_release).
    ///
    /// The store lists at most 100 holders, so only those are asked. While there are more holders
    /// than that, the ones that were asked are assumed to still hold the lock. Readers that join
    /// the same epoch while the request is active receive it too.
    ///
    /// To obtain the lock, wait for it concurrently, so that the release hands it over. If this
    /// future is dropped, the request stays active until its grace period ends.
    ///
    /// # Errors
    /// * [`InvalidInput`](ErrorKind::InvalidInput) if the name or an option is invalid.
    /// * [`Unsupported`](ErrorKind::Unsupported) if the store has no KV support.
    /// * A store error after an outage of 15 s, or an error of the client's
    ///   [`AuditSink`](crate::observability::AuditSink).
    pub async fn request_release(
        &self,
        name: &str,
        request: &RequestReleaseOptions,
    ) -> Result<RequestReleaseResult> {
        let name = Name::from_caller(name)?;
        request.validate()?;
        let target = AuditTarget {
            action: AuditAction::RequestRelease,
            name: &name,
            fencing_token: request.fencing_token,
            reason: &request.reason,
        };
        let audit = self.audit(target)?;
        audit.begin()?;
        let found = self.send_request_and_wait(&name, request).await;
        audit.end(found, |found| match found {
            RequestReleaseResult::NotHeld => (AuditOutcome::NotHeld, None, None),
            RequestReleaseResult::Released { fencing_token, client_info } => {
                (AuditOutcome::Released, *fencing_token, Some(ClientInfo::clone(client_info)))
            }
            RequestReleaseResult::StillHeld { fencing_token, client_info, .. } => {
                (AuditOutcome::StillHeld, *fencing_token, Some(ClientInfo::clone(client_info)))
            }
        })
    }

    async fn send_request_and_wait(
        &self,
        name: &Name,
        options: &RequestReleaseOptions,
    ) -> Result<RequestReleaseResult> {
        let kv_client = self.kv_client()?;
        let env = kv_client.runtime.env.clone();
        let targets = holders(&kv_client.inspect(name).await?, options.fencing_token);
        let Some(TargetHolder { fencing_token, client_info, .. }) = targets.first().cloned() else {
            return Ok(RequestReleaseResult::NotHeld);
        };
        let requester = self.client_info()?;
        let id = env.attempt_id().as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        let lock = name.as_str().to_owned();
        let reason = options.reason.clone();
        let request = ReleaseRequestRecord {
            id,
            lock,
            requester,
            reason,
            readers: false,
            beyond: EXTRA_RETENTION,
        };
        // Write the requests concurrently and start the grace period afterwards, so that every
        // holder gets all of it.
        let writes = targets.chunk_by(|one, next| one.fencing_token == next.fencing_token).map(
            async |same| {
                let request = ReleaseRequestRecord {
                    readers: same[0].mode == LockMode::Shared,
                    ..request.clone()
                };
                let key = request_key(name, same[0].fencing_token)?;
                let is_only_request =
                    write_request(&kv_client, &key, &request, options.grace_period).await?;
                Ok::<_, Error>(is_only_request.then_some(key))
            },
        );
        let removable: Vec<_> = try_join_all(writes).await?.into_iter().flatten().collect();
        let deadline = env.now() + options.grace_period;
        let found = await_release(&kv_client, name, &targets, deadline).await;
        let removals =
            join_all(removable.iter().map(|key| remove_request(&kv_client, key, &request)));
        if let Some(error) = removals.await.into_iter().find_map(Result::err) {
            tracing::debug!(%name, %error, "could not remove the release request; it will expire");
        }
        let mut remaining = found?;
        remaining.dedup_by_key(|holder| holder.fencing_token);
        let mut remaining = remaining.into_iter();
        Ok(match remaining.next() {
            Some(TargetHolder { fencing_token, client_info, .. }) => {
                let others = remaining.map(|holder| holder.fencing_token).collect();
                let fencing_token = issued_token(fencing_token);
                RequestReleaseResult::StillHeld { fencing_token, client_info, others }
            }
            None => RequestReleaseResult::Released {
                fencing_token: issued_token(fencing_token),
                client_info,
            },
        })
    }
}

impl Lease {
    /// Waits for the next request to release this lease. Returns `None` when the lease ends. The
    /// holder decides whether to comply; nothing is released automatically.
    ///
    /// [`Client::close`] makes a request too, whose grace period is its timeout.
    ///
    /// Requests made before this call are returned too, if they are still active. The store pushes
    /// new requests immediately. As a fallback, the future also polls at a third of the ttl,
    /// limited to between 1 s and 1 minute.
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported) if the store has no KV support, or any store error
    /// that is not retryable.
    pub async fn release_requests(&self) -> Result<Option<ReleaseRequest>> {
        match self.release_request_watcher() {
            Some(watcher) => watcher.next().await,
            None => Ok(None),
        }
    }

    /// Calls `listener` with each request to release this lease. The listener runs on a thread of
    /// its own, and may block. Until the lease ends, this polls the store as
    /// [`release_requests`](Self::release_requests) does.
    pub fn on_release_requested(&self, listener: impl FnMut(ReleaseRequest) + Send + 'static) {
        let Some(watcher) = self.release_request_watcher() else { return };
        watcher.state.set_listens();
        // Each listener receives every request, including those that other listeners have seen.
        let watcher = ReleaseRequestWatcher { seen: Arc::default(), ..watcher };
        self.runtime().env.spawn(Box::pin(watcher.notify(listener)));
    }
}

impl ReleaseRequestWatcher {
    /// Calls `listener` with one request after another, until the lease ends.
    async fn notify(self, mut listener: impl FnMut(ReleaseRequest) + Send + 'static) {
        let env = &self.context.runtime.env;
        loop {
            let name = self.state.lease_ref().name.clone();
            let request = match self.next().await {
                Ok(Some(request)) => request,
                Ok(None) => break,
                Err(error) => {
                    env.log(move || tracing::warn!(%name, %error, "stopped watching for release requests"));
                    break;
                }
            };
            let log = env.clone();
            let call = env.spawn_user_code(async move {
                // A listener that panics still receives the next request.
                if catch_unwind(AssertUnwindSafe(|| listener(request))).is_err() {
                    log.log(move || tracing::error!(%name, "a release request listener panicked"));
                }
                listener
            });
            let Ok(returned) = call.await else { return };
            listener = returned;
        }
        // Its destructor is user code too.
        env.spawn_user_code(async move { drop(listener) });
    }

    async fn next(&self) -> Result<Option<ReleaseRequest>> {
        self.state.set_listens();
        let ended = self.state.ended(&self.released);
        let request =
            async { run_unless(self.closing_request(), self.request()).await.unwrap_or_else(Ok) };
        match run_unless(ended, request).await {
            Ok(Ok(request)) => Ok(Some(request)),
            // Closing the client also ends the lease, which is notified a moment later.
            Ok(Err(error)) if error.kind() != ErrorKind::ShutDown => Err(error),
            Ok(Err(_)) | Err(()) => Ok(None),
        }
    }

    /// Returns a request once, when the holder's own client begins to close.
    async fn closing_request(&self) -> ReleaseRequest {
        let closing = self.context.closing.wait().await;
        if std::mem::replace(&mut self.seen_requests().closing, true) {
            return std::future::pending().await;
        }
        let time = self.context.runtime.env.timestamp();
        ReleaseRequest {
            grace_period: closing.deadline.since(time.now),
            requester: self.context.process.client_info(time, &LockOptions::default()),
            reason: "the client is closing".to_owned(),
        }
    }

    async fn request(&self) -> Result<ReleaseRequest> {
        let kv_client = KvClient::new(Arc::clone(&self.context));
        let env = &self.context.runtime.env;
        let name = &self.state.lease_ref().name;
        let mut version = self.seen_requests().version;
        loop {
            let interval = (self.state.ttl() / 3).clamp(HEARTBEAT_INTERVAL, MAX_POLL_INTERVAL);
            // An upgrade changes the fencing token, so compute the key each time.
            let key = request_key(name, self.state.fencing_token())?;
            // Read once, then rely on notifications until the deadline.
            let deadline = env.now() + env.jitter(interval);
            let found = match kv_client
                .changed_with_poll_interval(&key, version, deadline, 2 * interval)
                .await
            {
                Ok(Some(found)) => found,
                Ok(None) => continue,
                // The watchdog decides whether the lease is lost.
                Err(error) if error.kind().is_retryable() => {
                    env.sleep_until(env.now() + env.jitter(HEARTBEAT_INTERVAL)).await;
                    continue;
                }
                Err(error) => return Err(error),
            };
            let Some(found) = found else {
                version = 0;
                continue;
            };
            let remaining_ttl = found.remaining_ttl.unwrap_or_default();
            let reader = LockMode::Shared;
            let always_shared =
                (self.state.lease_ref().mode, self.state.mode()) == (reader, reader);
            let mut requests = decode_requests(&key, Some(&found))?;
            requests.retain(|request| {
                let addressed =
                    request.lock == name.as_str() && (request.readers || !always_shared);
                addressed && request.is_active(remaining_ttl)
            });
            let mut seen = self.seen_requests();
            seen.ids.retain(|id| requests.iter().any(|request| request.id == *id));
            requests.retain(|request| !seen.ids.contains(&request.id));
            if requests.len() < 2 {
                seen.version = found.version;
            }
            if let Some(ReleaseRequestRecord { id, requester, reason, beyond, .. }) =
                requests.into_iter().next()
            {
                seen.ids.push(id);
                return Ok(ReleaseRequest {
                    requester,
                    reason,
                    grace_period: remaining_ttl.saturating_sub(beyond),
                });
            }
            version = found.version;
        }
    }

    fn seen_requests(&self) -> MutexGuard<'_, SeenRequests> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReleaseRequestRecord {
    /// Returns whether this request is still active, given the remaining ttl of its entry.
    fn is_active(&self, remaining_ttl: Duration) -> bool {
        self.beyond < remaining_ttl + EXTRA_RETENTION
    }
}

impl RequestReleaseOptions {
    /// Returns options that pass `reason` to all holders, and give them `grace_period` to release.
    #[must_use]
    pub fn new(reason: impl Into<String>, grace_period: Duration) -> Self {
        Self { reason: reason.into(), grace_period, fencing_token: None }
    }

    fn validate(&self) -> Result<()> {
        let grace_period = self.grace_period;
        let len = self.reason.len();
        if !(MIN_TTL..=MAX_WAIT).contains(&grace_period) {
            return Err(Error::invalid_input(format!(
                "the grace period must be between 10 ms and 365 days, got {grace_period:?}"
            )));
        }
        if len > ClientInfo::MAX_NOTE {
            let max = ClientInfo::MAX_NOTE;
            return Err(Error::invalid_input(format!(
                "the reason has {len} bytes; the maximum is {max}"
            )));
        }
        Ok(())
    }
}

/// Returns the holders in `view`, sorted by fencing token and filtered by `fencing_token` if set.
fn holders(view: &LockInfo, fencing_token: Option<u64>) -> Vec<TargetHolder> {
    let all = view.holders().map(|holder| TargetHolder {
        mode: holder.mode,
        fencing_token: holder.fencing_token.unwrap_or(0),
        client_info: Arc::clone(&holder.client_info),
    });
    let mut found: Vec<_> = all
        .filter(|holder| fencing_token.is_none_or(|token| holder.fencing_token == token))
        .collect();
    found.sort_by_key(|holder| holder.fencing_token);
    found
}

/// Returns the `targets` that still hold the lock at `deadline`. Returns an empty list as soon as
/// none does.
async fn await_release(
    kv_client: &KvClient,
    name: &Name,
    targets: &[TargetHolder],
    deadline: BootTime,
) -> Result<Vec<TargetHolder>> {
    let env = &kv_client.runtime.env;
    let mut delay = INITIAL_POLL_DELAY;
    loop {
        env.sleep_until((env.now() + delay).min(deadline)).await;
        let last = env.now() >= deadline;
        let remaining = still_holding(&kv_client.inspect(name).await?, targets);
        if remaining.is_empty() || last {
            return Ok(remaining);
        }
        delay = (delay * 2).min(HEARTBEAT_INTERVAL);
    }
}

/// Returns the `targets` that may still hold the lock according to `view`.
fn still_holding(view: &LockInfo, targets: &[TargetHolder]) -> Vec<TargetHolder> {
    let mut listed = holders(view, None);
    // If the list is truncated, any target may be among the unlisted holders.
    if view.holder_count > listed.len() as u64 {
        return targets.to_vec();
    }
    // An upgraded reader has a new token, so also match by client info. Readers share the
    // previous writer's token, so compare the mode too. Permits match by token only, because
    // they keep their tokens and those acquired in one batch can have the same client info.
    listed.retain(|holder| {
        targets.iter().any(|other| {
            (other.fencing_token, other.mode) == (holder.fencing_token, holder.mode)
                || !matches!(holder.mode, LockMode::Permits { .. })
                    && other.client_info == holder.client_info
        })
    });
    listed
}

/// Adds the request to the entry. Returns whether it is the only active request there.
async fn write_request(
    kv_client: &KvClient,
    key: &Name,
    request: &ReleaseRequestRecord,
    grace_period: Duration,
) -> Result<bool> {
    let mut is_only_request = true;
    kv_client
        .update(key, |found| {
            let mut requests = decode_requests(key, found)?;
            if requests.iter().any(|it| it.id == request.id) {
                return Ok(UpdateAction::Done(()));
            }
            let remaining = found.and_then(|entry| entry.remaining_ttl).unwrap_or_default();
            requests.retain(|it| it.is_active(remaining));
            is_only_request = requests.is_empty();
            requests.drain(..requests.len().saturating_sub(MAX_REQUESTS - 1));
            let ttl = remaining.max(grace_period + EXTRA_RETENTION);
            requests.iter_mut().for_each(|it| it.beyond += ttl - remaining);
            requests.push(ReleaseRequestRecord { beyond: ttl - grace_period, ..request.clone() });
            Ok(UpdateAction::Write(record::write(RECORD_TAG, &requests, b"")?, Some(ttl), ()))
        })
        .await?;
    Ok(is_only_request)
}

/// Deletes the entry if it holds only this request.
async fn remove_request(
    kv_client: &KvClient,
    key: &Name,
    request: &ReleaseRequestRecord,
) -> Result<()> {
    kv_client
        .update(key, |found| {
            let requests = decode_requests(key, found)?;
            Ok(match &requests[..] {
                [only] if only.id == request.id => {
                    UpdateAction::Write(Vec::new(), Some(Duration::ZERO), ())
                }
                _ => UpdateAction::Done(()),
            })
        })
        .await
}

fn decode_requests(key: &Name, found: Option<&KvEntry>) -> Result<Vec<ReleaseRequestRecord>> {
    Ok(record::read(RECORD_TAG, key, found)?.map_or_else(Vec::new, |(requests, _)| requests))
}

/// Returns the key of the requests for the lease on `name` with `fencing_token`.
fn request_key(name: &Name, fencing_token: u64) -> Result<Name> {
    let digest = sha1_smol::Sha1::from(name.as_str()).digest();
    Name::new(format!("{}{RECORD_TAG}:{fencing_token}:{digest}", Name::RESERVED_PREFIX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::HolderInfo;

    /// Returns a semaphore with `holder_count` holders, of which only one is listed.
    fn semaphore(listed_token: u64, holder_count: u64) -> LockInfo {
        let holder = Some(HolderInfo {
            mode: LockMode::Permits { count: 1, capacity: 10 },
            fencing_token: Some(listed_token),
            ..HolderInfo::default()
        });
        LockInfo { holder, holder_count, ..LockInfo::free(&Name::new("pool").unwrap()) }
    }

    #[test]
    fn an_unlisted_target_has_released_only_if_the_list_is_complete() {
        let targets = holders(&semaphore(7, 1), None);
        let tokens = |view| -> Vec<_> {
            still_holding(&view, &targets).iter().map(|holder| holder.fencing_token).collect()
        };
        assert_eq!(tokens(semaphore(8, 2)), [7]);
        assert_eq!(tokens(semaphore(8, 1)), [0; 0]);
    }
}
