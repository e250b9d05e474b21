//! A connection that is made when it is needed and made again when it was lost.
//!
//! The connecting is a task of its own, so that no caller's cancellation stops it for the others.
//! A server that can't be reached is tried again with growing pauses; meanwhile every request fails
//! at once with the last reason, for its caller knows best what to do without a store.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::conn::{Conn, Ear};
use super::link::{ConnectionRole, Dial};
use super::resp::{self, Value};
use super::store::Settings;
use super::words::{DEMOTED, code};
use crate::runtime::timeout_at;
use crate::sys::{BootTime, Env, MaybeSend, MaybeSync};
use crate::{Error, ErrorKind, Result};

/// How long one attempt to connect may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The least that an attempt to connect for renewals gets, where the last one was quick. A network
/// that swallows the first packet must not cost a short lease the time that it has left.
const QUICK_TIMEOUT: Duration = Duration::from_millis(500);
/// A renewal waits no longer for a connection of its own where there is another. Where it takes longer, it was made
/// before.
const SOON: Duration = Duration::from_millis(100);
/// Where connecting took longer, a hand-off has no time for it: its first renewal must find a connection.
const FAR: Duration = Duration::from_millis(50);
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LAST_PAUSE: Duration = Duration::from_secs(1);

/// What a session tells of.
pub(super) trait Listener: MaybeSend + MaybeSync {
    /// What the server pushed.
    fn ear(&self) -> Option<Arc<dyn Ear>>;
    /// A connection was lost: pushes may have been, too.
    fn lost(&self);
}

/// One of a store's connections.
#[derive(Clone)]
pub(super) struct Session {
    inner: Arc<Inner>,
}

struct Inner {
    dial: Arc<dyn Dial>,
    purpose: ConnectionRole,
    env: Env,
    settings: Arc<Settings>,
    /// The channels to listen on.
    channels: Vec<String>,
    listener: Arc<dyn Listener>,
    /// That for renewals, which is connected with this one where the server is far away.
    renewals: Option<Session>,
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    at: At,
    pause: Duration,
    /// How long the next attempt to connect may take.
    patience: Duration,
}

enum At {
    Idle { not_before: BootTime, reason: Option<Refusal> },
    Connecting,
    Live(Arc<Conn>),
    Closed,
}

/// Why there is no connection, for all who ask for one.
struct Refusal {
    kind: ErrorKind,
    text: String,
    is_transient: bool,
}

impl Refusal {
    fn of(error: &Error) -> Self {
        let causes = error.causes();
        let causes: String = causes.iter().map(|cause| format!(": {cause}")).collect();
        let text = format!("{}{causes}", error.message());
        Self { kind: error.kind(), text, is_transient: error.is_transient() }
    }

    fn error(&self) -> Error {
        let error = Error::new(self.kind, self.text.clone());
        if self.is_transient { error.transient() } else { error }
    }
}

impl Session {
    pub(super) fn new(
        dial: Arc<dyn Dial>,
        purpose: ConnectionRole,
        env: Env,
        settings: Arc<Settings>,
        channels: Vec<String>,
        listener: Arc<dyn Listener>,
        renewals: Option<Session>,
    ) -> Self {
        let at = At::Idle { not_before: BootTime::default(), reason: None };
        let state = Mutex::new(State { at, pause: FIRST_PAUSE, patience: CONNECT_TIMEOUT });
        let changed = Notify::new();
        let inner =
            Inner { dial, purpose, env, settings, channels, listener, renewals, state, changed };
        Self { inner: Arc::new(inner) }
    }

    /// Connects for requests to come.
    fn prepare(&self) {
        let mut state = self.inner.state();
        let wanted = match &state.at {
            At::Idle { not_before, .. } => *not_before <= self.inner.env.now(),
            At::Live(conn) => !conn.alive(),
            At::Connecting | At::Closed => false,
        };
        if wanted {
            state.at = At::Connecting;
            drop(state);
            self.inner.start();
        }
    }

    /// The connection, made now if there is none.
    ///
    /// # Errors
    /// [`StoreUnavailable`](ErrorKind::StoreUnavailable) where the server can't be reached,
    /// [`StoreFailed`](ErrorKind::StoreFailed) where it refuses us.
    pub(super) async fn conn(&self) -> Result<Arc<Conn>> {
        let mut tried = false;
        loop {
            if let Some(conn) = self.answering().await {
                return Ok(conn);
            }
            let changed = self.inner.changed.notified();
            {
                let mut state = self.inner.state();
                match &state.at {
                    At::Live(conn) if conn.alive() => continue,
                    At::Closed => {
                        return Err(Error::new(ErrorKind::ShutDown, "the store was closed"));
                    }
                    At::Idle { not_before, reason: Some(reason) }
                        if tried || *not_before > self.inner.env.now() =>
                    {
                        return Err(reason.error());
                    }
                    At::Idle { .. } | At::Live(_) => {
                        state.at = At::Connecting;
                        drop(state);
                        self.inner.start();
                    }
                    At::Connecting => {}
                }
            }
            tried = true;
            changed.await;
        }
    }

    /// The connection that there is, if it can be used.
    async fn answering(&self) -> Option<Arc<Conn>> {
        let conn = self.live().filter(|conn| conn.alive() && conn.is_open())?;
        (!conn.is_forgotten() || self.inner.hears(&conn).await).then_some(conn)
    }

    /// The connection, or else that of `other`: a server that takes no new ones, or our password no more, still
    /// answers on what it has. So it does where the network swallows new ones, and nothing says so.
    pub(super) async fn conn_or_of(&self, other: &Self) -> Result<Arc<Conn>> {
        if Arc::ptr_eq(&self.inner, &other.inner) {
            return self.conn().await;
        }
        let env = &self.inner.env;
        let own = timeout_at(env, env.now() + SOON, self.conn()).await;
        match own {
            Some(Ok(conn)) => Ok(conn),
            Some(Err(error)) => other.answering().await.ok_or(error),
            None => match other.answering().await {
                Some(conn) => Ok(conn),
                None => self.conn().await,
            },
        }
    }

    /// Gives up the connection to a server that [`is_demoted`](super::words::is_demoted): its name may lead to the
    /// new one by now, and what the old one says of the locks is old. Not one that is new itself: it leads to where
    /// the name does, and who asked again at once would do so without a pause.
    pub(super) fn leave(&self) {
        let now = self.inner.env.now();
        if let Some(conn) = self.live().filter(|conn| now.since(conn.since) > LAST_PAUSE) {
            conn.fail(DEMOTED);
            if !self.inner.channels.is_empty() {
                // Who only listens asks for no other.
                self.prepare();
            }
        }
    }

    /// The requests have a new connection, `begun` then. The name may lead to another server than before, which alone
    /// knows of what is granted from now on: renewals, too, are to go there.
    fn follow(&self, begun: BootTime) {
        if let Some(conn) = self.live().filter(|conn| conn.since < begun) {
            conn.fail("the requests have a new connection");
        }
    }

    /// The connection, if there is one now.
    pub(super) fn live(&self) -> Option<Arc<Conn>> {
        match &self.inner.state().at {
            At::Live(conn) => Some(Arc::clone(conn)),
            _ => None,
        }
    }

    /// When a request was last answered on the connection that there is now.
    pub(super) fn answered_at(&self) -> BootTime {
        self.live().map_or_else(BootTime::default, |conn| conn.pipe().answered_at)
    }

    /// An answer should be there by now: is the server?
    pub(super) fn give_up_if_silent(&self) {
        if let Some(conn) = self.live() {
            conn.give_up_if_silent();
        }
    }

    /// A waiter was told that it is queued: its grant will come without a request, `timeout_at` that.
    pub(super) fn expect_push(&self, timeout_at: Duration) {
        if let Some(conn) = self.live() {
            conn.expect_push(timeout_at);
        }
    }

    /// Closes the connection for good.
    pub(super) fn close(&self) {
        let old = std::mem::replace(&mut self.inner.state().at, At::Closed);
        if let At::Live(conn) = old {
            conn.fail("the store was closed");
        }
        self.inner.changed.notify_waiters();
    }
}

impl Inner {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn spawn(&self, task: crate::sys::BoxFuture<'static, ()>) {
        match self.purpose {
            ConnectionRole::Requests => self.env.spawn(task),
            ConnectionRole::Renewal => self.env.spawn_watchdog(task),
        }
    }

    /// Whether the server answers on `conn`, which is given up where it doesn't.
    async fn hears(&self, conn: &Arc<Conn>) -> bool {
        let ping = resp::command(&[b"PING"]);
        let answer =
            timeout_at(&self.env, self.env.now() + QUICK_TIMEOUT, conn.request(&ping).value());
        let answered = matches!(answer.await, Some(Ok(_)));
        if !answered {
            conn.fail("it was idle for long, and the server did not answer");
        }
        answered
    }

    fn start(self: &Arc<Self>) {
        let inner = Arc::clone(self);
        // Made here: a runtime that was shut down never begins.
        let gone = Gone { inner: Arc::clone(&inner), conn: None, armed: true };
        self.spawn(Box::pin(async move {
            let mut gone = gone;
            let began = inner.env.now();
            let limit = began + inner.state().patience;
            let connected = match timeout_at(&inner.env, limit, inner.connect()).await {
                Some(result) => result,
                None => Err(Error::new(
                    ErrorKind::StoreUnavailable,
                    format!("{} did not answer in time", inner.settings.shown),
                )),
            };
            gone.armed = false;
            inner.settle(connected, began);
        }));
    }

    fn settle(&self, connected: Result<Arc<Conn>>, begun: BootTime) {
        let took = self.env.now().since(begun);
        let (mut unwanted, is_live) = (None, connected.is_ok());
        {
            let mut state = self.state();
            let closed = matches!(state.at, At::Closed);
            match connected {
                Ok(conn) if closed => unwanted = Some(conn),
                Ok(conn) => {
                    state.at = At::Live(conn);
                    state.pause = FIRST_PAUSE;
                    if self.purpose == ConnectionRole::Renewal {
                        state.patience = (took * 10).clamp(QUICK_TIMEOUT, CONNECT_TIMEOUT);
                    }
                }
                Err(_) if closed => {}
                Err(error) => {
                    let reason = Refusal::of(&error);
                    let text = reason.text.clone();
                    self.env.log(move || tracing::debug!(reason = text, "no connection to Redis"));
                    let not_before = self.env.now() + self.env.jitter(state.pause);
                    state.at = At::Idle { not_before, reason: Some(reason) };
                    state.pause = (state.pause * 2).min(LAST_PAUSE);
                    state.patience = (state.patience * 2).min(CONNECT_TIMEOUT);
                }
            }
        }
        if let Some(conn) = unwanted {
            conn.fail("the store was closed");
        } else if is_live && let Some(renewals) = &self.renewals {
            renewals.follow(begun);
            if took > FAR {
                renewals.prepare();
            }
        }
        self.changed.notify_waiters();
    }

    async fn connect(self: &Arc<Self>) -> Result<Arc<Conn>> {
        let link = self.dial.dial(self.purpose).await?;
        let ear = if self.channels.is_empty() { None } else { self.listener.ear() };
        let conn = Arc::new(Conn::new(link, self.purpose, self.env.clone(), ear));
        let (driven, inner) = (Arc::clone(&conn), Arc::clone(self));
        self.spawn(Box::pin(async move {
            let conn = Some(Arc::clone(&driven));
            let mut gone = Gone { inner: Arc::clone(&inner), conn, armed: true };
            let reason = driven.drive().await;
            gone.armed = false;
            tracing::debug!(reason, "connection to Redis lost");
            // Who waits would ask at once, be refused by the same server, and so on without a pause.
            if reason != DEMOTED {
                inner.listener.lost();
            }
        }));
        let greeting = Greeting(Some(Arc::clone(&conn)));
        self.greet(&conn).await?;
        greeting.done();
        Ok(conn)
    }

    /// Says who we are, in one round trip.
    async fn greet(&self, conn: &Arc<Conn>) -> Result<()> {
        let settings = &self.settings;
        let mut hello: Vec<&[u8]> = vec![b"HELLO", b"3"];
        let user = settings.username.as_deref().unwrap_or("default");
        if let Some(password) = &settings.password {
            hello.extend([b"AUTH".as_slice(), user.as_bytes(), password.as_bytes()]);
        }
        hello.extend([b"SETNAME".as_slice(), b"leasehold"]);
        let database = settings.database.to_string();
        let mut steps = vec![resp::command(&hello)];
        if settings.database > 0 {
            steps.push(resp::command(&[b"SELECT", database.as_bytes()]));
        }
        let mut bytes = Vec::new();
        if !self.channels.is_empty() {
            // Answered by pushes; what follows shows that it was done.
            let mut subscribe: Vec<&[u8]> = vec![b"SUBSCRIBE"];
            subscribe.extend(self.channels.iter().map(|channel| channel.as_bytes()));
            bytes = resp::command(&subscribe);
        }
        bytes.extend(resp::command(&[b"PING"]));
        steps.push(bytes);
        let replies: Vec<_> = steps.iter().map(|step| conn.request(step)).collect();
        for reply in replies {
            let reply = reply.value().await.map_err(|cause| self.ungreeted(cause))?;
            if says(&reply, b"proto", b"2") {
                // Its pushes would be taken for answers.
                return Err(refused("NOPROTO the server goes on in RESP2"));
            }
            if says(&reply, b"mode", b"cluster") {
                return Err(refused("MOVED the server is a node of a cluster"));
            }
            if says(&reply, b"mode", b"sentinel") {
                let text = format!("{} is a Sentinel, which has no locks", settings.shown);
                return Err(Error::new(ErrorKind::Unsupported, text));
            }
            if says(&reply, b"role", b"replica") {
                // Reads would succeed here, and the client would then wait for writes forever.
                let text = format!("{} is a replica: connect to the primary", settings.shown);
                return Err(Error::new(ErrorKind::StoreUnavailable, text));
            }
            if let Value::Error(text) = reply {
                let text = match &settings.password {
                    Some(password) if !password.is_empty() => text.replace(&**password, "***"),
                    _ => text,
                };
                return Err(refused(&text));
            }
        }
        Ok(())
    }

    /// Where a server ends the connection instead of an answer: one that wants TLS does not say so.
    fn ungreeted(&self, cause: Error) -> Error {
        if cause.kind() != ErrorKind::StoreUnavailable {
            return cause;
        }
        let shown = &self.settings.shown;
        let plain = shown.starts_with("redis://");
        let hint = if plain {
            "; one that wants TLS is rediss://"
        } else {
            "; it may be full (maxclients), speak no TLS, or want the clients' certificates (tls-auth-clients), \
             which is not supported"
        };
        Error::new(cause.kind(), format!("{shown} did not answer the greeting{hint}"))
            .with_source(cause)
    }
}

/// Whether that is the greeting of a server that says `word` of this. A cluster's node that has all slots would serve
/// single locks, and refuse any two that are asked for together; a Sentinel would answer a ping.
fn says(reply: &Value, of: &[u8], word: &[u8]) -> bool {
    let is = |value: &Value, word: &[u8]| match value {
        Value::Int(number) => number.to_string().as_bytes() == word,
        value => value.text() == Some(word),
    };
    reply.list().unwrap_or_default().chunks(2).any(|pair| match pair {
        [key, value] => is(key, of) && is(value, word),
        _ => false,
    })
}

/// A task of the session's that may be dropped: it runs on the caller's runtime where the caller
/// asked for that, and nobody may wait for what such a task would have done.
struct Gone {
    inner: Arc<Inner>,
    conn: Option<Arc<Conn>>,
    armed: bool,
}

impl Drop for Gone {
    fn drop(&mut self) {
        if !self.armed {
            return;
        }
        let reason = "the runtime that drives the connection was shut down";
        match &self.conn {
            Some(conn) => {
                conn.fail(reason);
                self.inner.listener.lost();
            }
            None => {
                let error = Error::new(ErrorKind::StoreUnavailable, reason);
                self.inner.settle(Err(error), self.inner.env.now());
            }
        }
    }
}

const RIGHTS: &str = ": docs/redis.md lists the rights that the user needs";

const RESP3: &str =
    ": Redis 6.2 or newer is needed, on Redis Cloud and Enterprise 7.2 or newer with RESP3 enabled";

/// A connection that nobody uses before its greeting was answered: it is closed where that is
/// refused, or is given up because it takes too long. Its driver would keep it open for ever.
struct Greeting(Option<Arc<Conn>>);

impl Greeting {
    fn done(mut self) {
        self.0 = None;
    }
}

impl Drop for Greeting {
    fn drop(&mut self) {
        if let Some(conn) = self.0.take() {
            conn.fail("the greeting was not answered, or refused");
        }
    }
}

/// What an error reply of the server means to the caller.
pub(super) fn refused(text: &str) -> Error {
    let code = code(text);
    let kind = match code {
        "LOADING" | "BUSY" | "MASTERDOWN" | "CLUSTERDOWN" | "TRYAGAIN" | "READONLY"
        | "NOREPLICAS" | "UNKILLABLE" => ErrorKind::StoreUnavailable,
        "MOVED" | "ASK" | "CROSSSLOT" | "NOPROTO" => ErrorKind::Unsupported,
        _ if text.contains("max number of clients") => ErrorKind::StoreUnavailable,
        _ => ErrorKind::StoreFailed,
    };
    let hint = match code {
        "NOAUTH" | "WRONGPASS" => ": user and password stand in the URL",
        "NOPERM" => RIGHTS,
        // A script's own command: in the words of Redis up to 7.0, and of those after it.
        _ if text.contains("user executing the script can't") || text.contains("ACL failure") => {
            RIGHTS
        }
        "MOVED" | "ASK" | "CROSSSLOT" => ": this version has no Redis Cluster",
        "OOM" => ": the server's memory is full",
        "NOPROTO" => RESP3,
        _ if text.contains("unknown command") && text.contains("HELLO") => RESP3,
        _ => "",
    };
    // Some servers repeat what they were sent, and we sent the password or a token.
    let text = text.split(", with args").next().unwrap_or_default();
    let shown: String = text.chars().filter(|c| !c.is_control()).take(300).collect();
    let error = Error::new(kind, format!("Redis answered {shown:?}{hint}"));
    if matches!(code, "OOM" | "MISCONF") { error.transient() } else { error }
}
