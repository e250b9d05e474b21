//! The store's requests as calls of its scripts.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use super::dialect::Dialect;
use super::digits::Digits;
use super::keys::Places;
use super::link::{ConnectionRole, Dial};
use super::pushes::{Heard, Pushes};
use super::resp::{self, Value};
use super::returns::Returns;
use super::script::{ASKS, Call, Once, Script, Scripts, waiters_of_both};
use super::session::{Session, refused};
use super::words::{
    answer, broken, each, each_apart, forbids_a_key, foreign_key, hex, hex_bytes, is_demoted,
    millis, not_renewed, odd, read, released, renewal, resized, same_terms, view, write_ask,
    write_own, write_terms,
};
use crate::runtime::all;
use crate::store::{
    AcquireRequest, AcquireResponse, BackendListener, BatchMode, Cancel, Capabilities, Company,
    FaultTolerance, ForceReleaseOptions, ForceReleaseResult, InspectQuery, KvStore, LeaseRef,
    LockInfo, LockMode, MAX_LISTED, ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse,
    Store, SupportedModes, TokenSource, TtlScope, WaitForGraph,
};
use crate::sys::{BootTime, BoxFuture, Env};
use crate::{Name, Result};

/// Locks in one script call: a server has one thread, and others wait for it.
pub(super) const BATCH: usize = 100;
/// How often the first in line looks at a lock that another library holds: it won't tell us of its
/// release, and its own waiters look this often or oftener.
const GLANCE: Duration = Duration::from_millis(100);
/// Keys that SCAN looks at in one step.
const SCANNED: &[u8] = b"1000";

/// How a server is spoken to.
#[derive(Clone)]
pub struct Settings {
    /// The ACL user; none for `default`.
    pub username: Option<String>,
    /// Its password.
    pub password: Option<String>,
    /// The database's number.
    pub database: u32,
    /// What comes before each lock's name in its key, after the dialect's own prefix. Default empty.
    pub prefix: String,
    /// Whose layout the locks have. Default [`Dialect::Plain`].
    pub dialect: Dialect,
    /// Whose locks of the same names are held together with them, for a migration. Default none.
    pub dual: Option<Dialect>,
    /// Whether scripts may run in the server. Default true; without them there is
    /// [`NoLuaStore`](super::NoLuaStore).
    pub lua: bool,
    /// The server in messages; holds no secret.
    pub shown: String,
    /// The expression that gives the scripts the time, for tests only. Default: the server's clock.
    #[doc(hidden)]
    pub clock: Option<&'static str>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            username: None,
            password: None,
            database: 0,
            prefix: String::new(),
            dialect: Dialect::Plain,
            dual: None,
            lua: true,
            shown: "the Redis server".to_owned(),
            clock: None,
        }
    }
}

/// One client's access to the locks of one server. Nothing is opened before the first request.
pub struct RedisStore {
    pub(super) env: Env,
    pub(super) places: Arc<Places>,
    pub(super) scripts: Arc<Scripts>,
    /// Where waiters are told.
    channel: String,
    /// Where watchers of cells are told: where waiters of one lock are.
    pub(super) whole: String,
    ear: Arc<Pushes>,
    returns: Arc<Returns>,
    pub(super) requests: Session,
    pub(super) renewals: Session,
    capabilities: Capabilities,
}

impl RedisStore {
    /// Access through `dial`.
    ///
    /// # Panics
    /// Where the settings' two locks would be one key; a URL that says so is refused.
    #[must_use]
    pub fn new(dial: Arc<dyn Dial>, env: &Env, settings: Settings) -> Self {
        let (dialect, dual) = (settings.dialect, settings.dual);
        if let Some(Err(refused)) = dual.map(|it| dialect.check_second(&settings.prefix, it)) {
            panic!("{refused}");
        }
        let scripts = match settings.clock {
            Some(clock) => Arc::new(Scripts::with_clock(dialect, dual, clock)),
            None => Scripts::shipped(dialect, dual),
        };
        let places = Arc::new(Places::of(&settings.prefix, dialect, dual));
        let me = hex(&env.attempt_id());
        let whole = format!("leasehold:p:{me}");
        let half = dual.map(|second| waiters_of_both(second) + &me);
        let channel = half.clone().unwrap_or_else(|| whole.clone());
        let channels = std::iter::once(whole.clone()).chain(half.clone()).collect();
        let settings = Arc::new(settings);
        let to = OnceLock::new();
        let half = half.map(|half| (half, env.clone()));
        let ear = Arc::new(Pushes { to, half, places: Arc::clone(&places) });
        let session = |purpose, channels, heard, beside| {
            let (dial, settings, heard) =
                (Arc::clone(&dial), Arc::clone(&settings), Arc::new(Heard(heard)));
            Session::new(dial, purpose, env.clone(), settings, channels, heard, beside)
        };
        let renewals = session(ConnectionRole::Renewal, Vec::new(), None, None);
        let (heard, beside) = (Some(Arc::clone(&ear)), Some(renewals.clone()));
        let requests = session(ConnectionRole::Requests, channels, heard, beside);
        // Other libraries' layouts know one holder: what they would make of several is not known, and
        // a hash has no room for the mark that keeps them out.
        let several = dialect == Dialect::Plain && dual.is_none();
        let capabilities = Capabilities {
            store: "redis",
            modes: SupportedModes { exclusive: true, shared: several, permits: several },
            ttl: TtlScope::Lock,
            token_source: TokenSource::Clock,
            push: true,
            queue: true,
            tombstones: true,
            atomic_multi: true,
            local_clock: false,
            fault_tolerance: FaultTolerance {
                holder_crash: true,
                store_restart: false,
                clock_step: false,
            },
        };
        let env = env.clone();
        let returns = Arc::default();
        Self {
            env,
            places,
            scripts,
            channel,
            whole,
            ear,
            returns,
            requests,
            renewals,
            capabilities,
        }
    }

    /// Calls `script`, which the server may not know yet. With `again`, once more where the
    /// connection was lost, which takes it away: only for a step that a late first copy can't undo.
    pub(super) async fn call(
        &self,
        session: &Session,
        script: &Arc<Script>,
        call: &Call,
        again: &mut bool,
    ) -> Result<Value> {
        loop {
            let conn = session.conn_or_of(&self.requests).await?;
            let each = self.places.each();
            let mut answer = conn.call(script, call, each).value().await;
            // See `hand_out`.
            if matches!(answer, Ok(Value::Nil)) && call.shares(script, each) {
                answer = conn.request(&script.by_sha(call)).value().await;
            }
            if matches!(&answer, Ok(Value::Error(text)) if text.starts_with("NOSCRIPT")) {
                answer = conn.request(&script.whole(call)).value().await;
            }
            // Those who were refused on it together leave it once.
            if answer.as_ref().is_ok_and(is_demoted) && conn.alive() {
                self.requests.leave();
                self.renewals.leave();
            }
            match answer {
                Ok(Value::Error(text)) => return Err(broken(&text)),
                Ok(value) => return Ok(value),
                Err(_) if std::mem::take(again) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// A call about the locks of `names`, `count` of them.
    pub(super) fn about<'n>(&self, names: impl Iterator<Item = &'n Name>, count: usize) -> Call {
        Call::new(count * self.places.each(), |keys| {
            for name in names {
                self.places.write(keys, name);
            }
        })
    }

    async fn acquire_some(
        &self,
        asks: &[AcquireRequest],
        how: BatchMode,
    ) -> Result<Vec<AcquireResponse>> {
        let exclusive = asks.iter().all(|ask| ask.mode == LockMode::Exclusive);
        let call = {
            let alike = how == BatchMode::Independent
                && exclusive
                && asks.iter().all(|ask| same_terms(ask, &asks[0]));
            // The keys of one lock come once.
            let of_one = alike && asks.iter().all(|ask| ask.name == asks[0].name);
            let count = if of_one { 1 } else { asks.len() };
            let mut call = self.about(asks.iter().map(|ask| &ask.name).take(count), count);
            if alike {
                write_terms(&mut call, &asks[0], &self.channel);
                asks.iter().for_each(|ask| write_own(&mut call, ask));
            } else {
                asks.iter().for_each(|ask| write_ask(&mut call, ask, &self.channel));
            }
            call.apart = asks.len() > count;
            call.wanted = true;
            call.once = if of_one { Once::May } else { Once::No };
            call.patient =
                asks.iter().all(|ask| ask.wait.is_some_and(|wait| wait.company != Company::None));
            // Who stands behind others finds the lock taken.
            call.whole = call.patient;
            match how {
                BatchMode::Atomic => call.of_all(b"all"),
                BatchMode::Convert => call.of_all(b"held"),
                BatchMode::Independent => &mut call,
            };
            call
        };
        if let [AcquireRequest { name, wait: Some(wait), .. }] = asks
            && wait.company == Company::Releasing
        {
            self.returns.over(&self.env, name).await;
        }
        let script = if exclusive { &self.scripts.acquire } else { &self.scripts.acquire_any };
        let value = self.call(&self.requests, script, &call, &mut false).await?;
        let glance = || self.env.jitter(GLANCE);
        let answers = each(&value, asks, |ask, value| answer(ask, value, glance))?;
        let waits = asks.iter().zip(&answers).filter_map(|(ask, answer)| match answer {
            AcquireResponse::Queued { .. } => ask.wait,
            _ => None,
        });
        if let Some(waiter_ttl) = waits.map(|wait| wait.waiter_ttl).max() {
            // Each heartbeat notes it anew; without the note the wait is in the queue all the same.
            if let Err(error) = self.note_wants(asks, &answers).await {
                tracing::warn!(%error, "who waits for what was not noted: a deadlock is found late");
            }
            self.requests.expect_push(waiter_ttl);
        }
        Ok(answers)
    }

    async fn renew_some(&self, holds: &[LeaseRef], alone: bool) -> Result<Vec<RenewResponse>> {
        let left = self.renew_alike(holds).await?;
        let renewed =
            |hold: &LeaseRef| RenewResponse::Renewed { granted_ttl: hold.ttl + hold.lock_delay };
        let mut renewals: Vec<RenewResponse> = holds.iter().map(renewed).collect();
        if left.is_empty() {
            return Ok(renewals);
        }
        let holds: Vec<&LeaseRef> = left.iter().map(|at| &holds[*at]).collect();
        let call = {
            let mut call = self.about(holds.iter().map(|hold| &hold.name), holds.len());
            for hold in &holds {
                call.text(&hex_bytes(&hold.attempt_id)).number(millis(hold.ttl + hold.lock_delay));
                match hold.mode {
                    LockMode::Exclusive => call.number(millis(hold.lock_delay)),
                    _ => call.text(format!("+{}", millis(hold.lock_delay)).as_bytes()),
                };
            }
            call
        };
        let value = self.call(&self.renewals, &self.scripts.renew, &call, &mut true).await?;
        let read = |hold: &&LeaseRef, value: &Value| renewal(&self.env, hold, value);
        let told = match alone {
            true => each(&value, &holds, read)?,
            false => each_apart(&value, &holds, read)?,
        };
        for (at, renewal) in left.into_iter().zip(told) {
            renewals[at] = renewal;
        }
        Ok(renewals)
    }

    async fn release_some(
        &self,
        holds: &[LeaseRef],
        cancel: Cancel,
    ) -> Result<Vec<ReleaseResponse>> {
        let mut again = true;
        if cancel == Cancel::No
            && let Some(released) = self.release_alike(holds, &mut again).await?
        {
            return Ok(released);
        }
        let call = {
            // Those who held one tenure in turn say once whose it is.
            let of_one = holds.len() > 1 && holds.iter().all(|hold| hold.name == holds[0].name);
            let names = holds.iter().map(|hold| &hold.name);
            let count = if of_one { 1 } else { holds.len() };
            let mut call = self.about(names.take(count), count);
            call.apart = of_one;
            call.whole = cancel != Cancel::No;
            let mut digits = Digits::default();
            for hold in holds {
                let attempt_id = hex_bytes(&hold.attempt_id);
                match cancel {
                    Cancel::No => call.text(&attempt_id),
                    Cancel::Tombstone(span) => {
                        call.joined(&[digits.of(millis(span)), b" ", &attempt_id])
                    }
                };
            }
            call
        };
        let _on_its_way = call.apart.then(|| self.returns.begin(&holds[0].name));
        let value = self.call(&self.requests, &self.scripts.release, &call, &mut again).await?;
        if value.text() == Some(b"in turn") {
            let turns = std::iter::repeat_n(ReleaseResponse::Dequeued, holds.len() - 1);
            return Ok(turns.chain([ReleaseResponse::Released]).collect());
        }
        each(&value, holds, |_, value| match released(value)? {
            ReleaseResponse::NotHeld if !again => Some(ReleaseResponse::Released),
            released => Some(released),
        })
    }

    /// Renews `holds` together, or each by itself where the user may not touch the keys of one. Who asks for one
    /// `alone` is to hear why not; an error would be that of all others, too.
    async fn renew_each(&self, holds: &[LeaseRef], alone: bool) -> Result<Vec<RenewResponse>> {
        match self.renew_some(holds, alone).await {
            Err(error) if !alone && forbids_a_key(&error) => {
                let each = holds.iter().map(async |hold| {
                    let renewed = self.renew_some(std::slice::from_ref(hold), true).await;
                    Ok(renewed.unwrap_or_else(|error| vec![not_renewed(&self.env, hold, error)]))
                });
                all(each).await
            }
            renewed => renewed,
        }
    }

    /// The same for their release.
    async fn release_each(
        &self,
        holds: &[LeaseRef],
        cancel: Cancel,
    ) -> Result<Vec<ReleaseResponse>> {
        match self.release_some(holds, cancel).await {
            Err(error) if holds.len() > 1 && forbids_a_key(&error) => {
                let each = holds.iter().map(std::slice::from_ref);
                all(each.map(|hold| self.release_some(hold, cancel))).await
            }
            released => released,
        }
    }

    async fn view(&self, names: &[Name]) -> Result<Vec<LockInfo>> {
        let mut views = Vec::with_capacity(names.len());
        for names in names.chunks(BATCH) {
            let mut call = self.about(names.iter(), names.len());
            call.number(MAX_LISTED as u64);
            let value = self.call(&self.requests, &self.scripts.inspect, &call, &mut true).await?;
            views.extend(each(&value, names, view)?);
        }
        Ok(views)
    }

    /// Names of locks that have state in the server, in order. Looks at every key of the database.
    async fn names(&self, prefix: &str) -> Result<Vec<Name>> {
        let pattern = self.places.pattern(prefix);
        let conn = self.requests.conn().await?;
        let (mut cursor, mut names) = (b"0".to_vec(), Vec::new());
        loop {
            let scan = [b"SCAN", &cursor[..], b"MATCH", &pattern, b"COUNT", SCANNED];
            let page = conn.request(&resp::command(&scan)).value().await?;
            if let Value::Error(text) = &page {
                return Err(refused(text));
            }
            let Some([next, found]) = page.list() else { return Err(odd("SCAN", &page)) };
            for key in found.list().unwrap_or_default() {
                let name = key.text().and_then(|key| self.places.name_of_state(key));
                // What stands for any text in the pattern may have been a part of the name.
                let name = name.filter(|name| name.starts_with(prefix));
                names.extend(name.and_then(|name| Name::new(name).ok()));
            }
            cursor = next.text().ok_or_else(|| odd("SCAN", &page))?.to_vec();
            if cursor == b"0" {
                names.sort_unstable();
                names.dedup();
                return Ok(names);
            }
        }
    }
}

impl Store for RedisStore {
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
            asks.iter().try_for_each(|ask| self.places.check(&ask.name))?;
            if how == BatchMode::Atomic {
                if let Some(ask) = asks.iter().find(|ask| ask.wait.is_some()) {
                    return Err(crate::store::queue::rules::all_or_nothing_waits(&ask.name));
                }
                if let Some(answers) = self.acquire_alike(asks).await? {
                    return Ok(answers);
                }
                return if asks.is_empty() {
                    Ok(vec![])
                } else {
                    self.acquire_some(asks, how).await
                };
            }
            let most = if asks.iter().any(|ask| ask.wait.is_some()) { ASKS } else { BATCH };
            if (1..=most).contains(&asks.len()) {
                return self.acquire_some(asks, how).await;
            }
            all(asks.chunks(most).map(|asks| self.acquire_some(asks, how))).await
        })
    }

    fn renew<'a>(&'a self, holds: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        let alone = holds.len() == 1;
        Box::pin(all(holds.chunks(BATCH).map(move |holds| self.renew_each(holds, alone))))
    }

    fn release<'a>(
        &'a self,
        holds: &'a [LeaseRef],
        cancel: Cancel,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        if (1..=BATCH).contains(&holds.len()) {
            return Box::pin(self.release_each(holds, cancel));
        }
        Box::pin(all(holds.chunks(BATCH).map(move |holds| self.release_each(holds, cancel))))
    }

    fn inspect<'a>(&'a self, what: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        Box::pin(async move {
            let (prefix, after, limit) = match what {
                InspectQuery::Name(name) => return self.view(std::slice::from_ref(name)).await,
                InspectQuery::Prefix { prefix, after, limit } => (prefix, after, *limit as usize),
            };
            let names = self.names(prefix).await?;
            let begin = after.as_ref().map_or(0, |after| names.partition_point(|it| it <= after));
            let mut views = Vec::new();
            for names in names[begin..].chunks(BATCH) {
                if views.len() >= limit {
                    break;
                }
                let busy = |view: &LockInfo| view.holder.is_some() || view.waiter_count > 0;
                views.extend(self.view(names).await?.into_iter().filter(busy));
            }
            views.truncate(limit);
            Ok(views)
        })
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        reason: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        Box::pin(async move {
            self.places.check(name)?;
            let mut call = self.about(std::iter::once(name), 1);
            match reason.fencing_token {
                Some(fencing_token) => call.number(fencing_token),
                None => call.text(b""),
            };
            call.number(u64::from(reason.foreign));
            let value =
                self.call(&self.requests, &self.scripts.force_release, &call, &mut false).await?;
            match value.list() {
                Some([Value::Int(0)]) => Ok(ForceReleaseResult::NotHeld),
                Some([Value::Int(2)]) => Err(foreign_key(name, "was not written by leasehold")),
                Some([Value::Int(1), fencing_token, client_info]) => {
                    Ok(ForceReleaseResult::Released {
                        fencing_token: fencing_token
                            .int()
                            .and_then(|it| u64::try_from(it).ok())
                            .unwrap_or_default(),
                        client_info: read(client_info),
                    })
                }
                _ => Err(odd("the eviction", &value)),
            }
        })
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        change: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        Box::pin(async move {
            self.capabilities.ensure_resizable(name, change)?;
            let mut call = self.about(std::iter::once(name), 1);
            call.number(change.from).number(change.to).number(change.version);
            let value = self.call(&self.requests, &self.scripts.resize, &call, &mut false).await?;
            resized(&value).ok_or_else(|| odd("the change", &value))
        })
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        Some(self)
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }

    fn subscribe(&self, to: Weak<dyn BackendListener>) {
        // Once per store, by the contract.
        let _ = self.ear.to.set(to);
    }

    fn answered_at(&self) -> BootTime {
        self.requests.answered_at()
    }

    fn renewal_is_late(&self) {
        self.renewals.give_up_if_silent();
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let conn = self.requests.conn().await?;
            match conn.request(&resp::command(&[b"PING"])).value().await? {
                Value::Error(text) => Err(refused(&text)),
                _ => Ok(()),
            }
        })
    }
}

impl Drop for RedisStore {
    fn drop(&mut self) {
        self.requests.close();
        self.renewals.close();
    }
}
