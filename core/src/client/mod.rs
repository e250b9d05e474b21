//! Access to one store.

mod kv;

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use crate::acquire::{Acquirer, Attempt};
use crate::lease::ClientContext;
use crate::observability::{Audit, AuditAction, AuditEvent, AuditOutcome, AuditSink, AuditTarget};
use crate::options::{DEFAULT_DEADLOCK_SEARCH_DEPTH, validate_depth};
use crate::runtime::timeout_at;
use crate::store::queue::{QueueBackend, QueueStore};
use crate::store::{
    self, Capabilities, ForceReleaseOptions, ForceReleaseResult, InspectQuery, LockInfo, Store,
    StoreListener, StoreUrl,
};
use crate::sys::fork::ForkLocal;
use crate::sys::{BootTime, ForkSafeOnce};
use crate::watchdog::Runtime;
use crate::{ClientInfo, DeadlockStats, Error, ErrorKind, LockOptions, Name, Owner, Result};

pub(crate) use kv::{KvClient, UpdateAction};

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
    deadlock_search_depth: u32,
    /// The `Once` subscribes to the store. A thread that loses the race to create this must not.
    process: ForkSafeOnce<(Arc<Acquirer>, Once)>,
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

    /// Like [`from_store`](Self::from_store), for a backend of the queue protocol.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for defaults that are out of bounds.
    #[allow(clippy::arc_with_non_send_sync, reason = "a WebAssembly host is single-threaded")]
    pub fn from_queue_backend(
        backend: Arc<dyn QueueBackend>,
        options: ClientOptions,
    ) -> Result<Self> {
        let runtime = options.runtime.clone().map_or_else(shared_runtime, Ok)?;
        Self::from_store(Arc::new(QueueStore::new(backend, &runtime.env)), options)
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
                deadlock_search_depth,
                process: ForkSafeOnce::new(),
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
        live.request(BootTime::NEVER, live.store.ping()).await
    }

    /// What the store can do, survive and promise.
    ///
    /// # Errors
    /// As the store can't be opened.
    pub fn capabilities(&self) -> Result<Capabilities> {
        Ok(self.live()?.store.capabilities().clone())
    }

    /// One lock, as people see it.
    ///
    /// # Errors
    /// For a name out of bounds, and as the store fails.
    pub async fn inspect(&self, name: &str) -> Result<LockInfo> {
        let name = Name::from_caller(name)?;
        self.live()?.await_cleanup(&name, BootTime::NEVER).await;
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
        let evicted = live.request(BootTime::NEVER, live.store.force_release(&name, reason)).await;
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
        Ok(self.acquirer()?.deadlock_stats())
    }

    /// How many leases of this client are held by this process, and how many of its attempts ask or
    /// wait.
    #[cfg(feature = "manager")]
    pub(crate) fn counts(&self) -> (usize, usize) {
        let Some(live) = self.opened() else { return (0, 0) };
        let held = live.runtime.watchdog.leases(|held| Arc::ptr_eq(held.store(), &live.store));
        (held.len(), live.attempts.len())
    }

    /// The clock of this client.
    #[cfg(feature = "manager")]
    pub(crate) fn env(&self) -> Result<crate::sys::Env> {
        Ok(self.live()?.runtime.env.clone())
    }

    /// Closes this client and its clones. Waiters are cancelled, leases are reported as lost
    /// (`shutdown`) and released, and then the store's connections and files are closed.
    ///
    /// Returns whether that finished within `timeout`. Otherwise the releases continue in the
    /// background, and the connections close when they have finished and the client is dropped.
    pub async fn close(&self, timeout: Duration) -> bool {
        self.shared.closed.store(true, Ordering::SeqCst);
        let Some(live) = self.opened() else { return true };
        let deadline = live.runtime.env.now() + timeout;
        let done = live.runtime.end(timeout, Some(&live.store), true).await;
        // Otherwise the remaining releases continue in the background, and need the store.
        if done {
            timeout_at(&live.runtime.env, deadline, live.store.close()).await;
        }
        done
    }

    pub(crate) fn attempt(&self) -> Result<Attempt> {
        self.acquirer().map(Attempt::new)
    }

    /// The store's cells.
    pub(crate) fn kv_client(&self) -> Result<KvClient> {
        self.live().map(KvClient::new)
    }

    /// Who it is, now.
    pub(crate) fn client_info(&self) -> Result<ClientInfo> {
        let live = self.live()?;
        Ok(live.process.client_info(live.runtime.env.timestamp(), &self.shared.defaults))
    }

    async fn look(&self, query: &InspectQuery) -> Result<Vec<LockInfo>> {
        let live = self.live()?;
        live.request(BootTime::NEVER, live.store.inspect(query)).await
    }

    fn live(&self) -> Result<Arc<ClientContext>> {
        Ok(Arc::clone(&self.acquirer()?.context))
    }

    /// Returns the context if this process has used the client.
    fn opened(&self) -> Option<Arc<ClientContext>> {
        self.shared.process.get().map(|process| Arc::clone(&process.0.context))
    }

    /// Returns this process's state, opening the store on first use.
    fn acquirer(&self) -> Result<Arc<Acquirer>> {
        if self.shared.closed.load(Ordering::Acquire) {
            return Err(Error::closed());
        }
        let process =
            self.shared.process.get_or_try_init(|| self.open().map(|it| (it, Once::new())))?;
        let (acquirer, subscribed) = &*process;
        subscribed.call_once(|| {
            let listener: Arc<dyn StoreListener> = Arc::clone(&acquirer.context) as _;
            acquirer.context.store.subscribe(Arc::downgrade(&listener));
            // A concurrent `close` may have found nothing to close yet.
            if self.shared.closed.load(Ordering::SeqCst) {
                acquirer.context.attempts.cancel_all(true);
            }
        });
        Ok(Arc::clone(acquirer))
    }

    #[allow(clippy::arc_with_non_send_sync, reason = "a WebAssembly host is single-threaded")]
    fn open(&self) -> Result<Arc<Acquirer>> {
        let runtime = self.shared.runtime.clone().map_or_else(shared_runtime, Ok)?;
        let store = match &self.shared.source {
            Source::Url(url) => store::open(url, &runtime.env)?,
            Source::Given(store) if store.forked() => {
                let message = "the client's store was created before the fork";
                return Err(Error::new(ErrorKind::Forked, message));
            }
            Source::Given(store) => Arc::clone(store),
        };
        let context = Arc::new(ClientContext::new(runtime, store, self.shared.language));
        Ok(Arc::new(Acquirer::new(context, self.shared.deadlock_search_depth)))
    }
}

#[cfg(feature = "native")]
fn shared_runtime() -> Result<Arc<Runtime>> {
    crate::watchdog::shared_runtime()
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
