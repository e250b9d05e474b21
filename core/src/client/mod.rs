//! Access to one store.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::acquire::{Attempt, ClientContext, Desk, KvClient};
use crate::observability::{Audit, AuditAction, AuditEvent, AuditOutcome, AuditSink, AuditTarget};
use crate::options::{DEFAULT_DEADLOCK_SEARCH_DEPTH, validate_depth};
use crate::owner::ProcessInfo;
use crate::runtime::Runtime;
use crate::store::{
    self, Capabilities, ForceReleaseOptions, ForceReleaseResult, InspectQuery, LockInfo, Store,
};
use crate::sys::fork::{ForkLocal, ForkSafeOnce};
use crate::sys::{BootTime, Env};
use crate::url::StoreUrl;
use crate::{ClientInfo, DeadlockStats, Error, ErrorKind, LockOptions, Name, Owner, Result};
use crate::{CountDownLatch, DoubleBarrier, Election, Lock, MultiLock, RwLock, Semaphore};

/// Access to one store, made from a URL. Cheap to clone, safe to share, lazy: nothing is opened
/// before the first request ([`ping`](Self::ping) proves the store). After `fork` the child's first
/// use opens a connection of its own.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    source: Source,
    defaults: Arc<LockOptions>,
    language: &'static str,
    audit: Option<Arc<dyn AuditSink>>,
    runtime: Option<Arc<Runtime>>,
    #[cfg(feature = "native")]
    io: Option<tokio::runtime::Handle>,
    deadlock_search_depth: u32,
    live: ForkSafeOnce<ClientContext>,
    closed: AtomicBool,
}

/// Where the store comes from.
enum Source {
    Url(StoreUrl),
    Given(ForkLocal<Arc<dyn Store>>),
}

/// How a client is made, beyond its URL.
#[derive(Clone, Debug, Default)]
pub struct ClientOptions {
    /// What a lock gets that names nothing else.
    pub defaults: LockOptions,
    /// The caller's language, for people who look at a lock. Default `rust`.
    pub language: Option<&'static str>,
    /// Who is told of each eviction and each request to give a lock back. Default: nobody.
    pub audit: Option<Arc<dyn AuditSink>>,
    /// A runtime of its own. Default: the process's shared one.
    pub runtime: Option<Arc<Runtime>>,
    /// The tokio runtime that drives the connection for requests: the caller's own saves a thread
    /// hop with each answer. It must have I/O enabled; while it is blocked, so are acquire and
    /// release, but never renewal, which stays on leasehold's lease thread. Where a server's answers
    /// come within 250 µs, one of its threads looks for the next for up to 100 µs at a time, after all
    /// tasks that can run have had their turn. Default: leasehold's pool. Of no effect for the
    /// embedded stores.
    #[cfg(feature = "native")]
    pub io: Option<tokio::runtime::Handle>,
    /// How many owners the search for deadlocks follows from one that waits to the next: 1 to 10,000.
    /// A longer circle is not found by this client's waits, which is counted and logged; those without a limit
    /// then last for ever. Default 64. Clients that wait for each other should have the same.
    pub deadlock_search_depth: Option<u32>,
}

impl Client {
    /// A client of the store at `url`: `memory://`, `memory://name`, `sqlite:///path`,
    /// `redis://[user:password@]host[:port][/database]`, `rediss://…`.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for what is no URL of a store,
    /// [`Unsupported`](ErrorKind::Unsupported) for a store that this version lacks.
    pub fn connect(url: &str) -> Result<Self> {
        Self::with_options(url, ClientOptions::default())
    }

    /// A client of the default store: `LEASEHOLD_URL` if it is set and not empty, else the file
    /// `~/.local/state/leasehold/locks.db` of the effective user. Its scope is this user on this
    /// host.
    ///
    /// # Errors
    /// As [`connect`](Self::connect), and where the user has no home. Never another place instead.
    #[cfg(feature = "sqlite")]
    pub fn connect_default() -> Result<Self> {
        Self::with_options(&default_url()?, ClientOptions::default())
    }

    /// A client with options.
    ///
    /// # Errors
    /// As [`connect`](Self::connect), and for defaults that are out of bounds.
    pub fn with_options(url: &str, options: ClientOptions) -> Result<Self> {
        Self::of(Source::Url(StoreUrl::parse(url)?.anchored()?), options)
    }

    /// A client of `store`: one of the caller's own, or one whose network is a simulator's. No other
    /// client may use it, and a forked child can't.
    ///
    /// # Errors
    /// For defaults that are out of bounds.
    pub fn from_store(store: Arc<dyn Store>, options: ClientOptions) -> Result<Self> {
        Self::of(Source::Given(ForkLocal::new(store)), options)
    }

    fn of(source: Source, options: ClientOptions) -> Result<Self> {
        options.defaults.validate()?;
        let deadlock_search_depth =
            validate_depth(options.deadlock_search_depth.unwrap_or(DEFAULT_DEADLOCK_SEARCH_DEPTH))?;
        Ok(Self {
            shared: Arc::new(Shared {
                source,
                defaults: Arc::new(options.defaults),
                language: options.language.unwrap_or("rust"),
                audit: options.audit,
                runtime: options.runtime,
                #[cfg(feature = "native")]
                io: options.io,
                deadlock_search_depth,
                live: ForkSafeOnce::new(),
                closed: AtomicBool::new(false),
            }),
        })
    }

    /// Where the locks live; none for a client over a given store.
    #[must_use]
    pub fn url(&self) -> Option<&StoreUrl> {
        match &self.shared.source {
            Source::Url(url) => Some(url),
            Source::Given(_) => None,
        }
    }

    /// What a lock gets that names nothing else.
    #[must_use]
    pub fn defaults(&self) -> &LockOptions {
        &self.shared.defaults
    }

    pub(crate) fn shared_defaults(&self) -> Arc<LockOptions> {
        Arc::clone(&self.shared.defaults)
    }

    /// Describes a lock; awaiting or acquiring it yields a [`Lease`](crate::Lease). The name is
    /// checked then.
    pub fn lock(&self, name: impl AsRef<str>) -> Lock {
        Lock::new(self.clone(), Name::from_caller(name))
    }

    /// Describes a read-write lock. The name is checked when it is acquired.
    pub fn rwlock(&self, name: impl AsRef<str>) -> RwLock {
        RwLock::new(self.lock(name))
    }

    /// Describes a semaphore of `capacity` permits. The name is checked when permits are acquired.
    pub fn semaphore(&self, name: impl AsRef<str>, capacity: u32) -> Semaphore {
        Semaphore::new(self.lock(name), capacity)
    }

    /// Describes an election. The name is checked when someone campaigns or observes.
    pub fn election(&self, name: impl AsRef<str>) -> Election {
        Election::new(self.clone(), self.lock(&name), Name::from_caller(name))
    }

    /// Describes a latch that opens once it was counted down by `count`. The name is checked when it is
    /// used. Who counts down several times should keep the object: the latch remembers each.
    pub fn count_down_latch(&self, name: impl AsRef<str>, count: u64) -> CountDownLatch {
        CountDownLatch::new(self.clone(), Name::from_caller(name), count)
    }

    /// Describes a double barrier for so many parties. The name is checked when it is used.
    pub fn double_barrier(&self, name: impl AsRef<str>, parties: u32) -> DoubleBarrier {
        DoubleBarrier::new(self.clone(), Name::from_caller(name), parties)
    }

    /// Describes several locks of this client, to be taken all or none. Each has its own options.
    pub fn multi_lock(&self, locks: impl IntoIterator<Item = Lock>) -> MultiLock {
        MultiLock::new(self.clone(), locks.into_iter().collect())
    }

    /// Whether `other` is this client or a clone of it.
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// A fresh identity, for the locks of one unit of work.
    ///
    /// # Errors
    /// As the store can't be opened.
    pub fn new_owner(&self) -> Result<Owner> {
        let live = self.live()?;
        let attempt_id = live.runtime.env.attempt_id();
        Ok(Owner::from_number(u128::from_be_bytes(*attempt_id.as_bytes())))
    }

    /// Proves that the store answers.
    ///
    /// # Errors
    /// As the store can't be opened or doesn't answer.
    pub async fn ping(&self) -> Result<()> {
        let live = self.live()?;
        live.response("ping", live.store().ping()).await
    }

    /// What the store can do, survive and promise.
    ///
    /// # Errors
    /// As the store can't be opened.
    pub fn capabilities(&self) -> Result<Capabilities> {
        Ok(self.live()?.store().capabilities().clone())
    }

    /// One lock, as people see it.
    ///
    /// # Errors
    /// For a name out of bounds, and as the store fails.
    pub async fn inspect(&self, name: &str) -> Result<LockInfo> {
        let name = Name::from_caller(name)?;
        self.live()?.desk.await_cleanup(&name, BootTime::NEVER).await;
        let views = self.look(&InspectQuery::Name(name.clone())).await?;
        views.into_iter().next().ok_or_else(|| {
            Error::new(ErrorKind::Internal, format!("the store has no view of lock {name}"))
        })
    }

    /// Locks that are held or waited for and start with `prefix`, in order of name: at most
    /// `limit`, only those after `after`.
    ///
    /// # Errors
    /// As the store fails.
    pub async fn list(
        &self,
        prefix: &str,
        after: Option<&Name>,
        limit: u32,
    ) -> Result<Vec<LockInfo>> {
        let query =
            InspectQuery::Prefix { prefix: prefix.to_owned(), after: after.cloned(), limit };
        self.look(&query).await
    }

    /// Ends a tenure from outside. Its holder is told `revoked` at its next renewal; until then
    /// only the fence keeps it from harm. [`request_release`](Self::request_release) asks it first.
    ///
    /// # Errors
    /// For a name out of bounds, and as the store fails; as the client's
    /// [`AuditSink`] fails, and nothing is ended then unless the message says so.
    pub async fn force_release(
        &self,
        name: &str,
        reason: &ForceReleaseOptions,
    ) -> Result<ForceReleaseResult> {
        let name = Name::from_caller(name)?;
        let matter = AuditTarget {
            action: AuditAction::ForceRelease,
            name: &name,
            fencing_token: reason.fencing_token,
            reason: &reason.reason,
        };
        let audit = self.audit(matter)?;
        audit.begin()?;
        let live = self.live()?;
        let evicted = live.response("eviction", live.store().force_release(&name, reason)).await;
        if let Ok(ForceReleaseResult::Released { fencing_token, .. }) = &evicted {
            tracing::warn!(%name, fencing_token, reason = reason.reason, "tenure ended from outside");
        }
        audit.end(evicted, |evicted| match evicted {
            ForceReleaseResult::Released { fencing_token, client_info } => (
                AuditOutcome::ForceReleased,
                Some(*fencing_token),
                Some(ClientInfo::clone(client_info)),
            ),
            ForceReleaseResult::NotHeld => (AuditOutcome::NotHeld, None, None),
        })
    }

    /// What is to be told of an interference by this client.
    pub(crate) fn audit(&self, matter: AuditTarget<'_>) -> Result<Audit> {
        let AuditTarget { action, name, fencing_token, reason } = matter;
        let event = AuditEvent {
            at_us: 0,
            actor: self.client_info()?,
            action,
            store: self.url().map(StoreUrl::to_string).unwrap_or_default(),
            lock: name.as_str().to_owned(),
            fencing_token,
            reason: reason.to_owned(),
            holder: None,
            outcome: AuditOutcome::Started,
            error: None,
        };
        let env = self.live()?.runtime.env.clone();
        Ok(Audit { env, sink: self.shared.audit.clone(), event })
    }

    /// What the searches for deadlocks came to so far, of the waits of this client in this process.
    ///
    /// # Errors
    /// As the store can't be opened.
    pub fn deadlock_stats(&self) -> Result<DeadlockStats> {
        Ok(self.live()?.desk.deadlock_stats())
    }

    /// How many leases of this client are held by this process, and how many of its attempts ask or
    /// wait.
    #[cfg(feature = "manager")]
    pub(crate) fn counts(&self) -> (usize, usize) {
        let Some(live) = self.shared.live.get() else { return (0, 0) };
        let held = live.runtime.watchdog.held(|held| Arc::ptr_eq(held.store(), live.store()));
        (held.len(), live.desk.asking())
    }

    /// The clock of this client.
    #[cfg(feature = "manager")]
    pub(crate) fn env(&self) -> Result<Env> {
        Ok(self.live()?.runtime.env.clone())
    }

    /// Ends this client and its clones: its holders are told (`shutdown`), its waiters refused, its
    /// leases given back. Waits for that at most `timeout`; answers whether it was enough. After it returns true, the
    /// client no longer touches an embedded store's files.
    pub async fn shutdown(&self, timeout: Duration) -> bool {
        self.shared.closed.store(true, Ordering::SeqCst);
        let Some(live) = self.shared.live.get() else { return true };
        let done = live.runtime.end(timeout, Some(live.store()), true).await;
        // Otherwise the remaining releases continue in the background, and need the store.
        if done {
            live.store().close();
        }
        done
    }

    pub(crate) fn attempt(&self) -> Result<Attempt> {
        self.live().map(Attempt::new)
    }

    /// The store's cells.
    pub(crate) fn kv_client(&self) -> Result<KvClient> {
        self.live().map(KvClient::new)
    }

    /// Who it is, now.
    pub(crate) fn client_info(&self) -> Result<ClientInfo> {
        let live = self.live()?;
        Ok(live.who.client_info(live.runtime.env.timestamp(), &self.shared.defaults))
    }

    async fn look(&self, query: &InspectQuery) -> Result<Vec<LockInfo>> {
        let live = self.live()?;
        live.responses("inspection", live.store().inspect(query)).await
    }

    fn live(&self) -> Result<Arc<ClientContext>> {
        if self.shared.closed.load(Ordering::Acquire) {
            return Err(Error::new(ErrorKind::ShutDown, "the client was shut down"));
        }
        let live = self.shared.live.get_or_try_init(|| {
            let runtime = match &self.shared.runtime {
                Some(own) => Arc::clone(own),
                None => shared_runtime()?,
            };
            runtime.reaper.start();
            let store = match &self.shared.source {
                Source::Url(url) => store::open(url, &self.shared.store_sys(&runtime.env))?,
                Source::Given(store) if store.forked() => {
                    return Err(Error::new(
                        ErrorKind::Forked,
                        "the client's store was given to it before the fork",
                    ));
                }
                Source::Given(store) => Arc::clone(store),
            };
            let desk = Arc::new(Desk::new(&runtime, store, self.shared.deadlock_search_depth));
            let (host, pid) = runtime.env.process();
            let who = ProcessInfo { host, pid, language: self.shared.language };
            Ok(ClientContext::new(runtime, desk, who))
        })?;
        // Not where it is made: two threads may each make one, and a store tells one desk only.
        live.subscribed.call_once(|| {
            let pushed: Arc<dyn store::BackendListener> = Arc::clone(&live.desk) as _;
            live.store().subscribe(Arc::downgrade(&pushed));
            live.runtime.adopt(&live.desk);
            // A shutdown beside this first use found nothing to end yet.
            if self.shared.closed.load(Ordering::SeqCst) {
                live.desk.close(true);
            }
        });
        Ok(live)
    }
}

impl Shared {
    #[cfg(feature = "native")]
    fn store_sys(&self, env: &Env) -> Env {
        match &self.io {
            Some(io) => env.hosted(io.clone()),
            None => env.clone(),
        }
    }

    #[cfg(not(feature = "native"))]
    fn store_sys(&self, env: &Env) -> Env {
        env.clone()
    }
}

#[cfg(feature = "native")]
fn shared_runtime() -> Result<Arc<Runtime>> {
    crate::runtime::shared()
}

#[cfg(not(feature = "native"))]
fn shared_runtime() -> Result<Arc<Runtime>> {
    Err(Error::invalid_input("a build without an operating system needs ClientOptions::runtime"))
}

#[cfg(feature = "sqlite")]
static SCOPE_SAID: std::sync::Once = std::sync::Once::new();

/// The URL of the default store.
///
/// # Errors
/// Where the user has no home folder, or `LEASEHOLD_URL` is not UTF-8.
#[cfg(feature = "sqlite")]
pub fn default_url() -> Result<String> {
    match std::env::var("LEASEHOLD_URL") {
        Ok(url) if !url.is_empty() => Ok(url),
        Err(cause @ std::env::VarError::NotUnicode(_)) => {
            Err(Error::invalid_input("LEASEHOLD_URL is not UTF-8").with_source(cause))
        }
        _ => default_sqlite_url(),
    }
}

/// The same for a program that has looked for `LEASEHOLD_URL` itself, as where a thread has an environment of its
/// own: the database file of this user on this host.
///
/// # Errors
/// Where the user has no home folder.
#[cfg(feature = "sqlite")]
pub fn default_sqlite_url() -> Result<String> {
    let home = crate::sys::home_dir::home().map_err(|cause| {
        let what =
            "the default store needs the user's home folder: name another, as by LEASEHOLD_URL";
        Error::new(ErrorKind::StoreFailed, what).with_source(cause)
    })?;
    let path = home.join(".local/state/leasehold/locks.db");
    SCOPE_SAID.call_once(|| {
        tracing::info!(path = %path.display(), "default store: locks of this user on this host");
    });
    StoreUrl::from_path(&path).map(|url| url.to_string())
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.shared.source {
            Source::Url(url) => write!(f, "Client({url})"),
            Source::Given(store) if store.forked() => f.write_str("Client(a parent's)"),
            Source::Given(store) => write!(f, "Client({})", store.capabilities().store),
        }
    }
}
