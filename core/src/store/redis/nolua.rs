//! Locks without scripts, for servers that run none: one string for each, set if it is not there,
//! prolonged and deleted if it still has the token. `?lua=no` in the URL.
//!
//! What a single command can't do this mode has not, and says so in its capabilities: no queue (a waiter
//! looks again, and who looks first has the lock), no fence, no readers, permits or cells, not several
//! locks in one step, no tombstones. It needs a server that compares before it writes: SET … IFEQ and
//! DELEX … IFEQ (Redis 8.4, redis.io/commands/delex), or SET … IFEQ and DELIFEQ (Valkey 9,
//! valkey.io/commands/delifeq). The trap is to find out with a lock in hand that can't be given back: so
//! before the first SET the commands are tried with a token that no key has.
//!
//! Others that lock the key with SET NX, leasehold's own scripts among them, are excluded and exclude.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use super::keys::check_not_internal;
use super::link::{ConnectionRole, Dial};
use super::resp::{self, Value};
use super::session::{Listener, Session, refused};
use super::store::Settings;
use super::words::{foreign_key, hex_bytes, is_demoted, millis, not_renewed, odd, span};
use crate::store::{
    AcquireRequest, AcquireResponse, BackendListener, BatchMode, Cancel, Capabilities,
    CurrentHolder, FaultTolerance, ForceReleaseOptions, ForceReleaseResult, HolderInfo,
    InspectQuery, LeaseRef, LockInfo, LockMode, ReleaseResponse, RenewResponse, Store,
    SupportedModes, TokenSource, TtlScope,
};
use crate::sys::{AttemptId, BootTime, BoxFuture, Env};
use crate::{ClientInfo, Error, ErrorKind, LostReason, Name, Result};

/// How soon a waiter looks again the first time; twice as late each time after.
const FIRST_LOOK: Duration = Duration::from_millis(25);
/// The latest that it does.
const LAST_LOOK: Duration = Duration::from_millis(400);
/// Whoever has not looked for so long waits no more.
const OVER: Duration = Duration::from_secs(60);

/// One client's access to the locks of one server without scripts. Nothing is opened before the first
/// request.
pub struct NoLuaStore {
    env: Env,
    prefix: String,
    shown: String,
    requests: Session,
    renewals: Session,
    capabilities: Capabilities,
    /// How this server deletes a key that has a value; none until it was asked.
    delete: Mutex<Option<Delete>>,
    /// How often each waiter has looked, and when the last time.
    looks: Mutex<HashMap<AttemptId, (u32, BootTime)>>,
}

/// How a key is deleted that has a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Delete {
    /// DELEX key IFEQ value.
    Delex,
    /// DELIFEQ key value.
    Delifeq,
}

/// Nothing is pushed in this mode.
struct Deaf;

impl Listener for Deaf {
    fn ear(&self) -> Option<Arc<dyn super::conn::Ear>> {
        None
    }
    fn lost(&self) {}
}

impl Delete {
    const ALL: [Self; 2] = [Self::Delifeq, Self::Delex];

    fn command(self, key: &[u8], value: &[u8]) -> Vec<u8> {
        match self {
            Self::Delex => resp::command(&[b"DELEX", key, b"IFEQ", value]),
            Self::Delifeq => resp::command(&[b"DELIFEQ", key, value]),
        }
    }
}

/// What prolongs `key`, if its value is `value`; answers the value that it had.
fn prolong(key: &[u8], value: &[u8], ms: u64) -> Vec<u8> {
    let ms = ms.to_string();
    resp::command(&[b"SET", key, value, b"IFEQ", value, b"GET", b"PX", ms.as_bytes()])
}

/// The PX of a tenure of `span`: a key is gone once the clock is past its time, a tenure once the clock has
/// reached it, as with the scripts.
fn kept(span: Duration) -> u64 {
    millis(span).saturating_sub(1).max(1)
}

impl NoLuaStore {
    /// Access through `dial`.
    #[must_use]
    pub fn new(dial: Arc<dyn Dial>, env: &Env, settings: Settings) -> Self {
        let (prefix, shown) = (settings.prefix.clone(), settings.shown.clone());
        let settings = Arc::new(settings);
        let session = |purpose, beside| {
            let (dial, settings) = (Arc::clone(&dial), Arc::clone(&settings));
            Session::new(dial, purpose, env.clone(), settings, Vec::new(), Arc::new(Deaf), beside)
        };
        let renewals = session(ConnectionRole::Renewal, None);
        let capabilities = Capabilities {
            store: "redis-without-lua",
            modes: SupportedModes { exclusive: true, shared: false, permits: false },
            ttl: TtlScope::Lock,
            token_source: TokenSource::None,
            push: false,
            queue: false,
            tombstones: false,
            atomic_multi: false,
            local_clock: false,
            fault_tolerance: FaultTolerance {
                holder_crash: true,
                store_restart: false,
                clock_step: false,
            },
        };
        Self {
            env: env.clone(),
            prefix,
            shown,
            requests: session(ConnectionRole::Requests, Some(renewals.clone())),
            renewals,
            capabilities,
            delete: Mutex::default(),
            looks: Mutex::default(),
        }
    }

    fn key(&self, name: &Name) -> Vec<u8> {
        [self.prefix.as_bytes(), name.as_str().as_bytes()].concat()
    }

    /// Sends `commands` together and awaits their answers, errors among them.
    async fn send(&self, session: &Session, commands: Vec<Vec<u8>>) -> Result<Vec<Value>> {
        let conn = session.conn_or_of(&self.requests).await?;
        let replies: Vec<_> = commands.iter().map(|command| conn.request(command)).collect();
        let mut values = Vec::with_capacity(replies.len());
        for reply in replies {
            values.push(reply.value().await?);
        }
        if values.iter().any(is_demoted) && conn.alive() {
            self.requests.leave();
            self.renewals.leave();
        }
        Ok(values)
    }

    /// The same, once more where the connection was lost: only for what a late first copy can't undo.
    async fn send_again(&self, session: &Session, commands: Vec<Vec<u8>>) -> Result<Vec<Value>> {
        self.send_twice(session, commands).await.map(|(values, _)| values)
    }

    /// The same, and whether there were two copies.
    async fn send_twice(
        &self,
        session: &Session,
        commands: Vec<Vec<u8>>,
    ) -> Result<(Vec<Value>, bool)> {
        match self.send(session, commands.clone()).await {
            Err(error) if error.kind() == ErrorKind::StoreUnavailable => {
                self.send(session, commands).await.map(|values| (values, true))
            }
            answered => answered.map(|values| (values, false)),
        }
    }

    /// How this server deletes, which it is asked once. Nothing is changed by that: no key has the token
    /// that is asked for.
    async fn delete(&self, name: &Name) -> Result<Delete> {
        let known = *self.delete.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = known {
            return Ok(known);
        }
        let (key, nobody) = (self.key(name), hex_bytes(&self.env.attempt_id()));
        let mut commands = vec![prolong(&key, &nobody, 1000)];
        commands.extend(Delete::ALL.map(|delete| delete.command(&key, &nobody)));
        let answers = self.send_again(&self.requests, commands).await?;
        let (compares, deletes) = answers.split_first().ok_or_else(|| odd("SET", &Value::Nil))?;
        let mut lacking = Vec::new();
        if lacks(compares)? {
            lacking.push("SET with IFEQ");
        }
        let mut found = None;
        for (delete, answer) in Delete::ALL.into_iter().zip(deletes) {
            if !lacks(answer)? {
                found = found.or(Some(delete));
            }
        }
        if found.is_none() {
            lacking.push("DELEX and DELIFEQ");
        }
        match found.filter(|_| lacking.is_empty()) {
            Some(found) => {
                *self.delete.lock().unwrap_or_else(PoisonError::into_inner) = Some(found);
                Ok(found)
            }
            None => Err(Error::new(
                ErrorKind::Unsupported,
                format!(
                    "{} has no {}: lua=no needs Redis 8.4 or Valkey 9",
                    self.shown,
                    lacking.join(", and no ")
                ),
            )),
        }
    }

    async fn acquire_all(&self, asks: &[AcquireRequest]) -> Result<Vec<AcquireResponse>> {
        let Some(first) = asks.first() else { return Ok(Vec::new()) };
        self.delete(&first.name).await?;
        let set = |ask: &AcquireRequest| {
            let (key, attempt_id) = (self.key(&ask.name), hex_bytes(&ask.attempt_id));
            let ms = kept(ask.ttl + ask.lock_delay).to_string();
            resp::command(&[b"SET", &key, &attempt_id, b"NX", b"GET", b"PX", ms.as_bytes()])
        };
        let found = self.send(&self.requests, asks.iter().map(set).collect()).await?;
        let mut answers = Vec::with_capacity(asks.len());
        // Who holds the others, asked together.
        let mut taken = Vec::new();
        for (index, (ask, found)) in asks.iter().zip(&found).enumerate() {
            answers.push(match found {
                Value::Nil => {
                    self.looks().remove(&ask.attempt_id);
                    granted(ask)
                }
                Value::Text(value) if value[..] == hex_bytes(&ask.attempt_id) => {
                    // Asked before, and the answer was lost: prolonged below.
                    taken.push(index);
                    granted(ask)
                }
                Value::Text(_) => {
                    taken.push(index);
                    AcquireResponse::Busy { holder: None }
                }
                Value::Error(text) if no_text(text) => {
                    taken.push(index);
                    AcquireResponse::Busy { holder: None }
                }
                Value::Error(text) => return Err(refused(text)),
                other => return Err(odd("SET", other)),
            });
        }
        if taken.is_empty() {
            return Ok(answers);
        }
        let ask = |index: &usize| {
            let ask = &asks[*index];
            let key = self.key(&ask.name);
            match answers[*index] {
                AcquireResponse::Granted { .. } => {
                    prolong(&key, &hex_bytes(&ask.attempt_id), kept(ask.ttl + ask.lock_delay))
                }
                _ => resp::command(&[b"PTTL", &key]),
            }
        };
        let found = self.send(&self.requests, taken.iter().map(ask).collect()).await?;
        for (index, found) in taken.into_iter().zip(&found) {
            let ask = &asks[index];
            answers[index] = match (&answers[index], found) {
                (_, Value::Error(text)) => return Err(refused(text)),
                (AcquireResponse::Granted { .. }, Value::Text(value))
                    if value[..] == hex_bytes(&ask.attempt_id) =>
                {
                    self.looks().remove(&ask.attempt_id);
                    granted(ask)
                }
                // It ended in between.
                (AcquireResponse::Granted { .. }, _) => self.taken(ask, None),
                (_, Value::Int(left)) => self.taken(ask, Some(*left)),
                (_, other) => return Err(odd("PTTL", other)),
            };
        }
        Ok(answers)
    }

    /// The answer to an ask for a lock that is held for `left` more ms; -1: without an end, -2: no
    /// longer.
    fn taken(&self, ask: &AcquireRequest, left: Option<i64>) -> AcquireResponse {
        let left = left.filter(|left| *left != -2).unwrap_or(0);
        let expires_in = span(left);
        let holder = Some(CurrentHolder { expires_in, client_info: None });
        let Some(wait) = ask.wait else { return AcquireResponse::Busy { holder } };
        let look = {
            let (mut looks, now) = (self.looks(), self.env.now());
            if looks.len() == looks.capacity() {
                // The answer to a wait's last look may have come after its end.
                looks.retain(|_, (_, last)| now.since(*last) < OVER);
            }
            let (look, last) = looks.entry(ask.attempt_id).or_default();
            (*look, *last) = (look.saturating_add(1), now);
            *look - 1
        };
        let later = FIRST_LOOK.saturating_mul(1 << look.min(8)).min(LAST_LOOK);
        // At the lease's end, if that comes first: a key is gone once the clock is past its time.
        let end = expires_in.map_or(later, |left| left + Duration::from_millis(1));
        let retry_after = self.env.jitter(later).min(end).min(wait.heartbeat_interval);
        AcquireResponse::Queued { is_head: false, retry_after }
    }

    async fn renew_some(&self, holds: &[LeaseRef]) -> Result<Vec<RenewResponse>> {
        let left = |hold: &LeaseRef| resp::command(&[b"PTTL", &self.key(&hold.name)]);
        let left = self.send_again(&self.renewals, holds.iter().map(left).collect()).await?;
        // Never shortened: of a tenure that is ours this is at most what is left of it then.
        let keep = |(hold, left): (&LeaseRef, &Value)| {
            let left = left.int().and_then(|left| u64::try_from(left).ok()).unwrap_or_default();
            let ms = kept(hold.ttl + hold.lock_delay).max(left);
            prolong(&self.key(&hold.name), &hex_bytes(&hold.attempt_id), ms)
        };
        let commands = holds.iter().zip(&left).map(keep).collect();
        let had = self.send_again(&self.renewals, commands).await?;
        let renewed = holds.iter().zip(&had).map(|(hold, had)| match had {
            Value::Text(value) if value[..] == hex_bytes(&hold.attempt_id) => {
                Ok(RenewResponse::Renewed { granted_ttl: hold.ttl + hold.lock_delay })
            }
            Value::Nil => Ok(RenewResponse::Lost(LostReason::Expired)),
            Value::Text(_) => Ok(RenewResponse::Lost(LostReason::Superseded)),
            Value::Error(text) if no_text(text) => Ok(RenewResponse::Lost(LostReason::Superseded)),
            // Who asks for one is to hear why not; of several it may be one lock's key that is forbidden.
            Value::Error(text) if holds.len() > 1 => {
                Ok(not_renewed(&self.env, hold, refused(text)))
            }
            Value::Error(text) => Err(refused(text)),
            other => Err(odd("SET", other)),
        });
        renewed.collect()
    }

    async fn release_some(&self, holds: &[LeaseRef]) -> Result<Vec<ReleaseResponse>> {
        let Some(first) = holds.first() else { return Ok(Vec::new()) };
        let waited: Vec<bool> = {
            let mut looks = self.looks();
            holds.iter().map(|hold| looks.remove(&hold.attempt_id).is_some()).collect()
        };
        let delete = self.delete(&first.name).await?;
        let of =
            |hold: &LeaseRef| delete.command(&self.key(&hold.name), &hex_bytes(&hold.attempt_id));
        let commands = holds.iter().map(of).collect();
        let (done, twice) = self.send_twice(&self.requests, commands).await?;
        let released = done.iter().zip(waited).map(|(done, waited)| match done {
            Value::Int(1) => Ok(ReleaseResponse::Released),
            Value::Int(0) if waited => Ok(ReleaseResponse::Dequeued),
            // The first copy may have been what ended it.
            Value::Int(0) if twice => Ok(ReleaseResponse::Released),
            Value::Int(0) => Ok(ReleaseResponse::NotHeld),
            Value::Error(text) if no_text(text) => Ok(ReleaseResponse::NotHeld),
            Value::Error(text) => {
                // Another server may answer at the same address now. (To find out takes a write, for which a
                // full one has no room.)
                if text.contains("unknown command") {
                    *self.delete.lock().unwrap_or_else(PoisonError::into_inner) = None;
                }
                Err(refused(text))
            }
            other => Err(odd("the release", other)),
        });
        released.collect()
    }

    async fn view(&self, name: &Name) -> Result<LockInfo> {
        let key = self.key(name);
        let command = resp::command(&[b"PTTL", &key]);
        let left = self.send_again(&self.requests, vec![command]).await?;
        let holder = match left.first() {
            Some(Value::Int(-2)) => None,
            Some(Value::Int(left)) => Some(HolderInfo {
                mode: LockMode::Exclusive,
                fencing_token: 0,
                remaining_ttl: span(*left).unwrap_or(Duration::MAX),
                store_ttl: span(*left).unwrap_or(Duration::MAX),
                provisional: false,
                owner: None,
                client_info: nobody_known(),
            }),
            Some(Value::Error(text)) => return Err(refused(text)),
            other => return Err(odd("PTTL", other.unwrap_or(&Value::Nil))),
        };
        let holding = u64::from(holder.is_some());
        let (name, others, queue) = (name.clone(), Vec::new(), Vec::new());
        Ok(LockInfo {
            name,
            holder,
            others,
            holder_count: holding,
            waiters: queue,
            waiter_count: 0,
        })
    }

    fn looks(&self) -> MutexGuard<'_, HashMap<AttemptId, (u32, BootTime)>> {
        self.looks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cannot(&self, what: &str) -> Error {
        let store = self.capabilities.store;
        Error::new(ErrorKind::Unsupported, format!("the {store} store {what}"))
    }
}

/// Whether the server knows the command that it answered so.
fn lacks(answer: &Value) -> Result<bool> {
    match answer {
        Value::Error(text) if no_text(text) => Ok(false),
        Value::Error(text)
            if text.starts_with("ERR unknown command") || text.starts_with("ERR syntax") =>
        {
            Ok(true)
        }
        Value::Error(text) => Err(refused(text)),
        _ => Ok(false),
    }
}

/// Whether the key is no string: a lock in another library's layout, or no lock at all.
fn no_text(error: &str) -> bool {
    // The second is how Redis has DELEX say it.
    error.starts_with("WRONGTYPE") || error.starts_with("ERR Key should be of string type")
}

fn granted(ask: &AcquireRequest) -> AcquireResponse {
    AcquireResponse::Granted { fencing_token: 0, granted_ttl: ask.ttl + ask.lock_delay }
}

fn nobody_known() -> Arc<ClientInfo> {
    Arc::new(ClientInfo {
        note: "without scripts nothing is kept of a holder".to_owned(),
        ..ClientInfo::default()
    })
}

impl Store for NoLuaStore {
    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn acquire<'a>(
        &'a self,
        asks: &'a [AcquireRequest],
        how: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            self.capabilities.ensure_supported(asks)?;
            asks.iter()
                .try_for_each(|ask| check_not_internal(self.prefix.as_bytes(), &ask.name))?;
            if how == BatchMode::Atomic {
                if let Some(ask) = asks.iter().find(|ask| ask.wait.is_some()) {
                    return Err(crate::store::queue::rules::all_or_nothing_waits(&ask.name));
                }
                if asks.len() > 1 {
                    return Err(self.cannot("takes no several locks in one step"));
                }
            }
            if how == BatchMode::Convert {
                return Err(self.cannot("changes no tenure"));
            }
            self.acquire_all(asks).await
        })
    }

    fn renew<'a>(&'a self, holds: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(self.renew_some(holds))
    }

    fn release<'a>(
        &'a self,
        holds: &'a [LeaseRef],
        _: Cancel,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        Box::pin(self.release_some(holds))
    }

    fn inspect<'a>(&'a self, what: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        Box::pin(async move {
            match what {
                InspectQuery::Name(name) => Ok(vec![self.view(name).await?]),
                InspectQuery::Prefix { .. } => {
                    Err(self.cannot("can't list locks: to the server they are keys like others"))
                }
            }
        })
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        reason: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        Box::pin(async move {
            if reason.fencing_token.is_some() {
                return Err(self.cannot("has no fences to evict by"));
            }
            check_not_internal(self.prefix.as_bytes(), name)?;
            if !reason.foreign {
                return match self.view(name).await?.holder {
                    Some(_) => Err(foreign_key(name, "cannot be identified with lua=no")),
                    None => Ok(ForceReleaseResult::NotHeld),
                };
            }
            // Not DEL: what is no string is no lock of ours, but may be somebody's data.
            let command = resp::command(&[b"GETDEL", &self.key(name)]);
            match self.send(&self.requests, vec![command]).await?.first() {
                Some(Value::Nil) => Ok(ForceReleaseResult::NotHeld),
                Some(Value::Text(_)) => Ok(ForceReleaseResult::Released {
                    fencing_token: 0,
                    client_info: nobody_known(),
                }),
                Some(Value::Error(text)) => Err(refused(text)),
                other => Err(odd("GETDEL", other.unwrap_or(&Value::Nil))),
            }
        })
    }

    fn subscribe(&self, _: Weak<dyn BackendListener>) {}

    fn answered_at(&self) -> BootTime {
        self.requests.answered_at()
    }

    fn renewal_is_late(&self) {
        self.renewals.give_up_if_silent();
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match self.send(&self.requests, vec![resp::command(&[b"PING"])]).await?.first() {
                Some(Value::Error(text)) => Err(refused(text)),
                _ => Ok(()),
            }
        })
    }
}

impl Drop for NoLuaStore {
    fn drop(&mut self) {
        self.requests.close();
        self.renewals.close();
    }
}
