//! The backend for servers that run no scripts (`?lua=no`).
//!
//! A lock is one string key and nothing else. There is no queue, so waiters poll, and there are no
//! fencing tokens, shared modes or tombstones. Renewal and release need the conditional commands of
//! Redis 8.4 (`SET IFEQ`, `DELEX`) or Valkey 9 (`SET IFEQ`, `DELIFEQ`).

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use redis::{Cmd, Value, cmd};

use super::codec::{decode, duration, int, millis, text};
use super::diagnose;
use super::error::{Failure, check, foreign_key};
use super::keys::KeyLayout;
use super::notify::Notifications;
use super::store::{FAULT_TOLERANCE, renew_responses};
use super::transport::{query, send_idempotent};
use super::{ConnectionRole, RedisConfig, Transport};
use crate::store::queue::{AcquireResponse, BackendListener, QueueBackend, rules};
use crate::store::{
    AcquireRequest, BatchMode, Capabilities, CurrentHolder, Finding, ForceReleaseOptions,
    ForceReleaseResult, HolderInfo, InspectQuery, LeaseRef, LockInfo, ReleaseResponse,
    RenewResponse,
};
use crate::sys::{AttemptId, BootTime, BoxFuture, Env, lock};
use crate::{Error, ErrorKind, LostReason, Name, Result};

const INITIAL_POLL_DELAY: Duration = Duration::from_millis(25);
const MAX_POLL_DELAY: Duration = Duration::from_millis(400);
/// A waiter that has not polled for this long is forgotten.
const POLL_STATE_TTL: Duration = Duration::from_secs(60);
const UNKNOWN_HOLDER: &str = "nothing is stored about the holder with lua=no";

pub(super) struct ScriptlessStore {
    env: Env,
    transport: Arc<dyn Transport>,
    keys: KeyLayout,
    redacted_url: String,
    capabilities: Capabilities,
    notifications: Arc<Notifications>,
    /// `None` until the server has been probed.
    delete: Mutex<Option<ConditionalDelete>>,
    /// Each waiter's next poll delay, and when it last polled.
    polls: Mutex<HashMap<AttemptId, (Duration, BootTime)>>,
}

#[derive(Clone, Copy)]
enum ConditionalDelete {
    Delifeq,
    Delex,
}

impl ConditionalDelete {
    const ALL: [Self; 2] = [Self::Delifeq, Self::Delex];

    fn command(self, key: &str, attempt: AttemptId) -> Cmd {
        match self {
            Self::Delifeq => command("DELIFEQ", (key, attempt.to_hex())),
            Self::Delex => command("DELEX", (key, "IFEQ", attempt.to_hex())),
        }
    }
}

fn command(name: &str, args: impl redis::ToRedisArgs) -> Cmd {
    let mut command = cmd(name);
    command.arg(args);
    command
}

/// Extends the key if `attempt` holds it. The reply is the key's previous value.
fn extend(key: &str, attempt: AttemptId, px: u64) -> Cmd {
    let id = attempt.to_hex();
    command("SET", (key, &id, "IFEQ", &id, "GET", "PX", px))
}

/// Redis deletes a key only once the clock has passed its expiry.
fn px(duration: Duration) -> u64 {
    millis(duration).saturating_sub(1).max(1)
}

/// The previous value of a lock key.
#[derive(Clone, Copy, PartialEq)]
enum Previous {
    Free,
    Own,
    Other,
}

impl Previous {
    fn parse(reply: Value, attempt: AttemptId) -> Result<Self> {
        if Failure::of(&reply) == Some(Failure::WrongType) {
            return Ok(Self::Other);
        }
        decode("SET", reply, |reply| match reply {
            Value::Nil => Some(Self::Free),
            Value::BulkString(_) if text(reply) == Some(&attempt.to_hex()) => Some(Self::Own),
            Value::BulkString(_) => Some(Self::Other),
            _ => None,
        })
    }
}

impl ScriptlessStore {
    pub(super) fn new(transport: Arc<dyn Transport>, env: &Env, config: &RedisConfig) -> Self {
        let capabilities = Capabilities::minimal("redis-without-lua", FAULT_TOLERANCE);
        Self {
            env: env.clone(),
            notifications: Notifications::new(&*transport),
            transport,
            keys: KeyLayout::new(config),
            redacted_url: config.redacted_url.clone(),
            capabilities,
            delete: Mutex::default(),
            polls: Mutex::default(),
        }
    }

    /// Finds the server's conditional delete. This happens before the first acquire, because a lock
    /// could not be released without it. The probes use an unknown id, so they change nothing.
    async fn probe(&self, name: &Name) -> Result<ConditionalDelete> {
        if let Some(delete) = *lock(&self.delete) {
            return Ok(delete);
        }
        let (key, unknown) = (self.keys.lock_key(name).into_owned(), self.env.attempt_id());
        let deletes = ConditionalDelete::ALL.map(|delete| delete.command(&key, unknown));
        let commands =
            || [extend(&key, unknown, 1000)].into_iter().chain(deletes.clone()).collect();
        let (replies, _) =
            send_idempotent(&*self.transport, ConnectionRole::Requests, commands).await?;
        let supported = replies.into_iter().map(|reply| match Failure::of(&reply) {
            Some(Failure::UnknownCommand) => Ok(false),
            Some(Failure::WrongType) => Ok(true),
            _ => check(reply).map(|_| true),
        });
        let supported = supported.collect::<Result<Vec<_>>>()?;
        let delete =
            ConditionalDelete::ALL.into_iter().zip(&supported[1..]).find(|(_, found)| **found);
        let missing = match (supported[0], delete) {
            (true, Some((delete, _))) => return Ok(*lock(&self.delete).insert(delete)),
            (true, None) => "DELEX and DELIFEQ",
            (false, Some(_)) => "SET with IFEQ",
            (false, None) => "SET with IFEQ, and no DELEX and DELIFEQ",
        };
        let message =
            format!("{} has no {missing}: lua=no needs Redis 8.4 or Valkey 9", self.redacted_url);
        Err(Error::new(ErrorKind::Unsupported, message))
    }

    async fn acquire_each(&self, requests: &[AcquireRequest]) -> Result<Vec<AcquireResponse>> {
        let key = |request: &AcquireRequest| self.keys.lock_key(&request.name).into_owned();
        let ttl = |request: &AcquireRequest| px(request.ttl + request.lock_delay);
        let set =
            |it| command("SET", (key(it), it.attempt_id.to_hex(), "NX", "GET", "PX", ttl(it)));
        let replies = self
            .transport
            .send(ConnectionRole::Requests, requests.iter().map(set).collect())
            .await?;
        let previous =
            requests.iter().zip(replies).map(|(it, reply)| Previous::parse(reply, it.attempt_id));
        let previous = previous.collect::<Result<Vec<_>>>()?;

        // A repeated request extends its own key. For a busy lock, the caller needs the expiry.
        let follow_ups =
            requests.iter().zip(&previous).filter_map(|(request, previous)| match previous {
                Previous::Free => None,
                Previous::Own => Some(extend(&key(request), request.attempt_id, ttl(request))),
                Previous::Other => Some(command("PTTL", key(request))),
            });
        let mut replies =
            self.transport.send(ConnectionRole::Requests, follow_ups.collect()).await?.into_iter();
        let responses = requests.iter().zip(previous).map(|(request, previous)| {
            let mut reply = || replies.next().unwrap_or_default();
            Ok(match previous {
                Previous::Other => match check(reply())? {
                    Value::Int(-2) => self.busy(request, Some(Duration::ZERO)),
                    ttl => self.busy(request, duration(&ttl)),
                },
                Previous::Own if Previous::parse(reply(), request.attempt_id)? != Previous::Own => {
                    self.busy(request, Some(Duration::ZERO))
                }
                _ => {
                    lock(&self.polls).remove(&request.attempt_id);
                    let granted_ttl = request.ttl + request.lock_delay;
                    AcquireResponse::Granted { fencing_token: 0, granted_ttl }
                }
            })
        });
        responses.collect()
    }

    fn busy(&self, request: &AcquireRequest, expires_in: Option<Duration>) -> AcquireResponse {
        let Some(wait) = request.wait else {
            return AcquireResponse::Busy {
                holder: Some(CurrentHolder { expires_in, client_info: None }),
            };
        };
        let (mut polls, now) = (lock(&self.polls), self.env.now());
        if polls.len() == polls.capacity() {
            // The reply to a waiter's last poll can arrive after its release.
            polls.retain(|_, (_, last)| now.since(*last) < POLL_STATE_TTL);
        }
        let delay = polls.get(&request.attempt_id).map_or(INITIAL_POLL_DELAY, |(delay, _)| *delay);
        polls.insert(request.attempt_id, ((delay * 2).min(MAX_POLL_DELAY), now));
        let until_expiry = expires_in.map_or(delay, |ttl| ttl + Duration::from_millis(1));
        let retry_after = self.env.jitter(delay).min(until_expiry).min(wait.heartbeat_interval);
        AcquireResponse::Queued { is_head: false, retry_after }
    }

    async fn inspect_one(&self, name: &Name) -> Result<LockInfo> {
        let commands = || vec![command("PTTL", self.keys.lock_key(name).into_owned())];
        let (mut replies, _) =
            send_idempotent(&*self.transport, ConnectionRole::Requests, commands).await?;
        let holders = match check(replies.pop().unwrap_or_default())? {
            Value::Int(-2) => Vec::new(),
            ttl => vec![HolderInfo::foreign(duration(&ttl), UNKNOWN_HOLDER)],
        };
        let count = holders.len() as u64;
        Ok(LockInfo::new(name, (holders, count), (Vec::new(), 0)))
    }

    fn unsupported(&self, feature: &str) -> Error {
        let message = format!("the {} store does not support {feature}", self.capabilities.store);
        Error::new(ErrorKind::Unsupported, message)
    }
}

impl QueueBackend for ScriptlessStore {
    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            self.capabilities.ensure_supported(requests)?;
            requests.iter().try_for_each(|request| self.keys.validate(&request.name))?;
            let Some(first) = requests.first() else { return Ok(Vec::new()) };
            match (mode, requests.iter().find(|request| request.wait.is_some())) {
                (BatchMode::Atomic, Some(waits)) => {
                    return Err(rules::atomic_batch_wait_error(&waits.name));
                }
                (BatchMode::Atomic, _) if requests.len() > 1 => {
                    return Err(self.unsupported("atomic batches"));
                }
                (BatchMode::Convert, _) => return Err(self.unsupported("changing a lease's mode")),
                _ => self.probe(&first.name).await?,
            };
            self.acquire_each(requests).await
        })
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(async move {
            let (transport, key) =
                (&*self.transport, |lease: &LeaseRef| self.keys.lock_key(&lease.name).into_owned());
            // SET replaces the expiry, so it is read first in order never to shorten it.
            let commands = || leases.iter().map(|lease| command("PTTL", key(lease))).collect();
            let (ttls, _) = send_idempotent(transport, ConnectionRole::Renewal, commands).await?;
            let renew = |(lease, ttl): (&LeaseRef, &Value)| {
                if lease.ttl.is_zero() {
                    // A check must not undo a renewal that ran after the expiry was read.
                    let id = lease.attempt_id.to_hex();
                    return command("SET", (key(lease), &id, "IFEQ", &id, "GET", "KEEPTTL"));
                }
                extend(
                    &key(lease),
                    lease.attempt_id,
                    px(lease.ttl + lease.lock_delay).max(int(ttl).unwrap_or(0)),
                )
            };
            let commands = || leases.iter().zip(&ttls).map(renew).collect();
            let (replies, _) =
                send_idempotent(transport, ConnectionRole::Renewal, commands).await?;
            let results = leases.iter().zip(replies).map(|(lease, reply)| {
                Ok(match Previous::parse(reply, lease.attempt_id)? {
                    Previous::Own => None,
                    Previous::Free => Some(LostReason::Expired),
                    Previous::Other => Some(LostReason::Superseded),
                })
            });
            renew_responses(&self.env, leases, results)
        })
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        _: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        Box::pin(async move {
            let Some(first) = leases.first() else { return Ok(Vec::new()) };
            let was_waiting =
                |lease: &LeaseRef| lock(&self.polls).remove(&lease.attempt_id).is_some();
            let waiting: Vec<bool> = leases.iter().map(was_waiting).collect();
            let delete = self.probe(&first.name).await?;
            let release = |lease: &LeaseRef| {
                delete.command(&self.keys.lock_key(&lease.name), lease.attempt_id)
            };
            let commands = || leases.iter().map(release).collect();
            let (replies, resent) =
                send_idempotent(&*self.transport, ConnectionRole::Requests, commands).await?;
            let responses = replies.into_iter().zip(waiting).map(|(reply, waiting)| {
                match Failure::of(&reply) {
                    Some(Failure::WrongType) => return Ok(ReleaseResponse::NotHeld),
                    // Another server may have taken over the address.
                    Some(Failure::UnknownCommand) => *lock(&self.delete) = None,
                    _ => {}
                }
                Ok(match decode("release", reply, int::<u8>)? {
                    0 if waiting => ReleaseResponse::Dequeued,
                    0 if !resent => ReleaseResponse::NotHeld,
                    _ => ReleaseResponse::Released,
                })
            });
            responses.collect()
        })
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        Box::pin(async move {
            match query {
                InspectQuery::Name(name) => Ok(vec![self.inspect_one(name).await?]),
                InspectQuery::Prefix { .. } => Err(self.unsupported("listing locks")),
            }
        })
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        Box::pin(async move {
            if options.fencing_token.is_some() {
                return Err(self.unsupported("fencing tokens"));
            }
            self.keys.validate(name)?;
            if !options.foreign {
                return match self.inspect_one(name).await?.holder {
                    Some(_) => Err(foreign_key(name, "cannot be identified with lua=no")),
                    None => Ok(ForceReleaseResult::NotHeld),
                };
            }
            // Unlike DEL, this leaves application data of other types alone.
            Ok(
                match query(
                    &*self.transport,
                    command("GETDEL", self.keys.lock_key(name).into_owned()),
                )
                .await?
                {
                    Value::Nil => ForceReleaseResult::NotHeld,
                    _ => {
                        let client_info = HolderInfo::foreign(None, UNKNOWN_HOLDER).client_info;
                        ForceReleaseResult::Released { fencing_token: None, client_info }
                    }
                },
            )
        })
    }

    fn subscribe(&self, listener: Weak<dyn BackendListener>) {
        let _ = self.notifications.listener.set(listener);
    }

    fn last_response_at(&self) -> BootTime {
        self.transport.last_response_at()
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { query(&*self.transport, cmd("PING")).await.map(drop) })
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async {
            diagnose::check_server(&*self.transport, &self.env, findings).await?;
            let name = diagnose::unused_name(&self.env)?;
            let commands = ["PTTL", "GETDEL"]
                .map(|it| (it, command(it, self.keys.lock_key(&name).into_owned())));
            diagnose::check_commands(&*self.transport, commands.into(), findings).await?;
            self.probe(&name).await.map(drop)
        })
    }

    fn close(&self) {
        self.transport.close();
    }
}
