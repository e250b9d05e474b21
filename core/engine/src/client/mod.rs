//! The client and its options.

mod close;
mod kv;
mod kv_sharing;
mod observe;
mod options;

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};

use crate::acquire::{Acquirer, Attempt};
use crate::lease::ClientContext;
use crate::observability::{
    Audit, AuditAction, AuditEvent, AuditOutcome, AuditSink, AuditTarget, DeadlockStats,
    LazyMonitor, Tracer,
};
use crate::options::{DEFAULT_DEADLOCK_SEARCH_DEPTH, validate_depth};
use crate::runtime::timeout_at;
use crate::store::queue::{QueueBackend, QueueStore};
use crate::store::{
    Capabilities, CredentialsProvider, CustomTransport, DIAGNOSIS_TIMEOUT, Finding,
    ForceReleaseOptions, ForceReleaseResult, InspectQuery, LockInfo, OpenContext, Store,
    StoreListener, StoreUrl,
};
use crate::sys::fork::ForkLocal;
use crate::sys::{BootTime, BoxFuture, ForkSafeOnce};
use crate::watchdog::Runtime;
use crate::{ClientInfo, Error, ErrorKind, Lease, LockOptions, Name, Owner, Result, RetryPolicy};

pub use close::close_together;
pub(crate) use kv::KvClient;
#[cfg(feature = "recipes")]
pub(crate) use kv::UpdateAction;
pub use options::ClientOptions;

/// A client for one store. `leasehold::connect` creates it.
///
/// A client is cheap to clone and safe to share between threads. It connects on the first request;
/// call [`ping`](Self::ping) to check the store early. After `fork`, the child opens its own
/// connection on first use.
///
/// ```
/// # fn main() -> leasehold::Result<()> { leasehold::block_on(async {
/// let client = leasehold::connect("memory://")?;
/// let total = client.lock("invoice:42").with_lock(async |_lease| 41 + 1).await?;
/// assert_eq!(total, 42);
/// // Before the process exits, wait for work that still holds a lock.
/// client.close(std::time::Duration::from_secs(5)).await;
/// # Ok(()) }) }
/// ```
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    source: Source,
    defaults: Arc<LockOptions>,
    language: String,
    audit: Option<Arc<dyn AuditSink>>,
    runtime: Option<Arc<Runtime>>,
    transport: Option<CustomTransport>,
    credentials: Option<Arc<dyn CredentialsProvider>>,
    deadlock_search_depth: u32,
    retry: RetryPolicy,
    monitor: Arc<LazyMonitor>,
    /// False for the clients of a manager, which share its monitor.
    owns_monitor: bool,
    tracer: Option<Arc<dyn Tracer>>,
    /// Per-process state. The `Once` subscribes to the store after initialization, so that a thread
    /// that loses the race to initialize this field does not subscribe.
    process: ForkSafeOnce<(Arc<Acquirer>, Once)>,
    closed: AtomicBool,
}

/// Where the store comes from.
enum Source {
    Url(StoreUrl),
    Custom(ForkLocal<Arc<dyn Store>>),
}

impl Client {
    /// Creates a client for a URL that has been parsed. `leasehold::connect` takes the URL as text.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if an option is out of range.
    pub fn from_url(url: StoreUrl, options: ClientOptions) -> Result<Self> {
        Self::from_source(Source::Url(url), options, None)
    }

    /// Like [`from_url`](Self::from_url), with the monitor that a manager's clients share.
    #[cfg(feature = "manager")]
    #[doc(hidden)]
    pub fn with_monitor(
        url: StoreUrl,
        options: ClientOptions,
        monitor: Arc<LazyMonitor>,
    ) -> Result<Self> {
        Self::from_source(Source::Url(url), options, Some(monitor))
    }

    /// Creates a client for a custom or simulated store. The store must not be shared with another
    /// client, and a forked child cannot use it.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if an option is out of range.
    pub fn from_store(store: Arc<dyn Store>, options: ClientOptions) -> Result<Self> {
        Self::from_source(Source::Custom(ForkLocal::new(store)), options, None)
    }

    /// Like [`from_store`](Self::from_store), for a backend of the queue protocol.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if an option is out of range.
    pub fn from_queue_backend(
        backend: Arc<dyn QueueBackend>,
        options: ClientOptions,
    ) -> Result<Self> {
        let runtime = options.runtime.clone().map_or_else(shared_runtime, Ok)?;
        Self::from_store(Arc::new(QueueStore::new(backend, &runtime.env.for_store())), options)
    }

    fn from_source(
        source: Source,
        options: ClientOptions,
        monitor: Option<Arc<LazyMonitor>>,
    ) -> Result<Self> {
        options.defaults.validate()?;
        options.defaults.on_unavailable.validate_as_default()?;
        options.retry.validate()?;
        if options.credentials.is_some() && options.transport.is_some() {
            let message = "a credentials provider cannot be combined with a custom transport";
            return Err(Error::invalid_input(message));
        }
        if options.credentials.is_some()
            && !matches!(&source, Source::Url(url) if url.parsed().accepts_credentials_provider())
        {
            let message = "this store cannot use a credentials provider: \
                only Redis (except Redlock), PostgreSQL, MySQL and MariaDB can";
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        let deadlock_search_depth =
            validate_depth(options.deadlock_search_depth.unwrap_or(DEFAULT_DEADLOCK_SEARCH_DEPTH))?;
        Ok(Self {
            shared: Arc::new(Shared {
                source,
                owns_monitor: monitor.is_none(),
                monitor: monitor.map_or_else(|| options.new_monitor(), Ok)?,
                tracer: options.tracer,
                defaults: Arc::new(options.defaults),
                language: options.language.unwrap_or_else(|| "rust".to_owned()),
                audit: options.audit,
                runtime: options.runtime,
                transport: options.transport,
                credentials: options.credentials,
                deadlock_search_depth,
                retry: options.retry,
                process: ForkSafeOnce::new(),
                closed: AtomicBool::new(false),
            }),
        })
    }

    /// Returns the store's URL, or `None` if the client was not created from a URL.
    #[must_use]
    pub fn url(&self) -> Option<&StoreUrl> {
        match &self.shared.source {
            Source::Url(url) => Some(url),
            Source::Custom(_) => None,
        }
    }

    /// Returns the default options of this client's locks.
    #[must_use]
    pub fn defaults(&self) -> &LockOptions {
        &self.shared.defaults
    }

    pub(crate) fn shared_defaults(&self) -> Arc<LockOptions> {
        Arc::clone(&self.shared.defaults)
    }

    /// Returns the time of the client's clock if it belongs to a test store.
    pub(crate) fn test_store_time(&self) -> Option<crate::sys::Timestamp> {
        let env = &self.shared.runtime.as_ref()?.env;
        env.skips_time().then(|| env.timestamp())
    }

    pub(crate) fn tracer(&self) -> Option<&Arc<dyn Tracer>> {
        self.shared.tracer.as_ref()
    }

    /// Returns whether `other` is this client or a clone of it.
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Creates a unique owner for the locks of one unit of work.
    ///
    /// # Errors
    /// Fails if the client is closed or the store cannot be opened.
    pub fn new_owner(&self) -> Result<Owner> {
        let context = self.context()?;
        let attempt_id = context.runtime.env.attempt_id();
        Ok(Owner::from_id(u128::from_be_bytes(*attempt_id.as_bytes())))
    }

    /// Takes over a lease that was [detached](Lease::detach), by a client of the same store in any
    /// process or language.
    ///
    /// The new lease has the same fencing token, mode and ttl, and is renewed automatically. It has no
    /// owner and no `max_hold`. Of several calls with one ticket, at most one succeeds. An outage is
    /// retried for 15 s.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the ticket was altered, [`Lost`](ErrorKind::Lost)
    /// if it was used or its lease has ended, or any store error.
    pub async fn resume(&self, ticket: &str) -> Result<Lease> {
        self.attempt()?.resume(ticket, self.defaults()).await
    }

    /// Checks that the store responds.
    ///
    /// # Errors
    /// Fails if the client is closed, or if the store cannot be opened or does not respond.
    pub async fn ping(&self) -> Result<()> {
        let context = self.context()?;
        context.request(context.store.ping()).await
    }

    /// Checks the store for settings that break locks, and returns the findings, most severe first.
    ///
    /// It changes no lock, creates no tables, and takes at most 30 s. A store that cannot be reached
    /// or rejects the client is a finding, not an error. `docs/operations/doctor.md` lists the checks.
    ///
    /// # Errors
    /// Fails if the client is closed or this build does not include the store.
    pub async fn diagnose(&self) -> Result<Vec<Finding>> {
        let context = self.context()?;
        let mut findings = Vec::new();
        let env = &context.runtime.env;
        let checks = context.store.diagnose(&mut findings);
        let result = timeout_at(env, env.now() + DIAGNOSIS_TIMEOUT, checks).await;
        if let Err(error) = result.unwrap_or_else(|| Err(Error::no_response())) {
            findings.push(Finding::from_error(&error));
        }
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        Ok(findings)
    }

    /// Returns the features and guarantees of the store.
    ///
    /// # Errors
    /// Fails if the client is closed or the store cannot be opened.
    pub fn capabilities(&self) -> Result<Capabilities> {
        Ok(self.context()?.store.capabilities().clone())
    }

    /// Returns a snapshot of a lock's holders and waiters.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for an invalid name, or any store error.
    pub async fn inspect(&self, name: &str) -> Result<LockInfo> {
        let name = Name::from_caller(name)?;
        self.context()?.await_cleanup(&name, BootTime::NEVER).await;
        let infos = self.query(&InspectQuery::Name(name.clone())).await?;
        infos.into_iter().next().ok_or_else(|| {
            Error::new(
                ErrorKind::Internal,
                format!("the store returned no snapshot of lock {name}"),
            )
        })
    }

    /// Lists the locks that have holders or waiters and whose names start with `prefix`.
    ///
    /// Returns at most `limit` locks, sorted by name. To get the next page, pass the last name as
    /// `after`.
    ///
    /// # Errors
    /// Any store error.
    pub async fn list(
        &self,
        prefix: &str,
        after: Option<&Name>,
        limit: u32,
    ) -> Result<Vec<LockInfo>> {
        crate::misuse::reject_store_url("prefix", prefix)?;
        let query =
            InspectQuery::Prefix { prefix: prefix.to_owned(), after: after.cloned(), limit };
        self.query(&query).await
    }

    /// Ends a lease without its holder's cooperation.
    ///
    /// The holder learns of the loss (`revoked`) at its next renewal. Until then, only the fencing
    /// token protects the resource. To ask the holder first, use
    /// [`request_release`](Self::request_release).
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for an invalid name, any store error, or an error
    /// of the client's [`AuditSink`]. After an audit error, no lease was released unless the
    /// message says so.
    pub async fn force_release(
        &self,
        name: &str,
        options: &ForceReleaseOptions,
    ) -> Result<ForceReleaseResult> {
        let name = Name::from_caller(name)?;
        let target = AuditTarget {
            action: AuditAction::ForceRelease,
            name: &name,
            fencing_token: options.fencing_token,
            reason: &options.reason,
        };
        let audit = self.audit(target)?;
        audit.begin()?;
        let context = self.context()?;
        let result = context.request(context.store.force_release(&name, options)).await;
        if let Ok(ForceReleaseResult::Released { fencing_token, .. }) = &result {
            tracing::info!(%name, fencing_token, reason = options.reason, "lease force-released");
            context.monitor.force_released(&name, *fencing_token, &options.reason);
        }
        audit.end(result, |result| match result {
            ForceReleaseResult::Released { fencing_token, client_info } => {
                (AuditOutcome::ForceReleased, *fencing_token, Some(ClientInfo::clone(client_info)))
            }
            ForceReleaseResult::NotHeld => (AuditOutcome::NotHeld, None, None),
        })
    }

    /// Prepares the audit record of an administrative action by this client.
    #[doc(hidden)]
    pub fn audit(&self, target: AuditTarget<'_>) -> Result<Audit> {
        let AuditTarget { action, name, fencing_token, reason } = target;
        let env = self.context()?.runtime.env.clone();
        let event = AuditEvent {
            store: self.url().map(StoreUrl::to_string).unwrap_or_default(),
            fencing_token,
            reason: reason.to_owned(),
            ..AuditEvent::new(env.timestamp().wall(), self.client_info()?, action, name)
        };
        Ok(Audit { env, sink: self.shared.audit.clone(), event })
    }

    /// Returns this client's deadlock detection statistics for the current process.
    ///
    /// # Errors
    /// Fails if the client is closed or the store cannot be opened.
    pub fn deadlock_stats(&self) -> Result<DeadlockStats> {
        Ok(self.acquirer()?.deadlock_stats())
    }

    /// Returns the numbers of this client's held leases and in-flight attempts in this process.
    #[cfg(feature = "manager")]
    #[doc(hidden)]
    pub fn counts(&self) -> (usize, usize) {
        let Some(context) = self.opened() else { return (0, 0) };
        let held =
            context.runtime.watchdog.leases(|lease| Arc::ptr_eq(lease.store(), &context.store));
        (held.len(), context.attempts.len())
    }

    /// Returns this client's clock and executor.
    #[doc(hidden)]
    pub fn env(&self) -> Result<crate::sys::Env> {
        Ok(self.context()?.runtime.env.clone())
    }

    pub(crate) fn attempt(&self) -> Result<Attempt> {
        self.acquirer().map(Attempt::new)
    }

    /// Returns a client for the store's key-value entries.
    pub(crate) fn kv_client(&self) -> Result<KvClient> {
        self.context().map(KvClient::new)
    }

    /// Returns the information that identifies this client, with the current time.
    pub(crate) fn client_info(&self) -> Result<ClientInfo> {
        let context = self.context()?;
        Ok(context.process.client_info(context.runtime.env.timestamp(), &self.shared.defaults))
    }

    /// Returns the client's store, and opens it if this process has not yet.
    #[doc(hidden)]
    pub fn store(&self) -> Result<Arc<dyn Store>> {
        Ok(Arc::clone(&self.context()?.store))
    }

    /// Awaits a request to the [store](Self::store), within the request timeout and without retries.
    #[doc(hidden)]
    pub async fn request<T>(&self, request: BoxFuture<'_, Result<T>>) -> Result<T> {
        self.context()?.request(request).await
    }

    async fn query(&self, query: &InspectQuery) -> Result<Vec<LockInfo>> {
        let context = self.context()?;
        context.request(context.store.inspect(query)).await
    }

    fn context(&self) -> Result<Arc<ClientContext>> {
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

    fn open(&self) -> Result<Arc<Acquirer>> {
        let runtime = self.shared.runtime.clone().map_or_else(shared_runtime, Ok)?;
        let store = match &self.shared.source {
            Source::Url(url) => url.parsed().open(&OpenContext {
                env: runtime.env.for_store(),
                credentials: self.shared.credentials.clone(),
                transport: self.shared.transport.clone(),
            })?,
            Source::Custom(store) if store.forked() => {
                let message = "the client's store was created before the fork";
                return Err(Error::new(ErrorKind::Forked, message));
            }
            Source::Custom(store) => Arc::clone(store),
        };
        let language = self.shared.language.clone();
        let monitor = self.shared.monitor.get()?;
        let url = self.url().map(StoreUrl::to_string);
        let listener = Arc::clone(&monitor);
        // Each client of `memory://` has a store of its own.
        let shared_url = url.as_deref().filter(|url| !url.starts_with("memory:")).map(Arc::from);
        store.availability().on_change(move |is_up| listener.store_changed(url.as_deref(), is_up));
        let retry = self.shared.retry;
        let context =
            Arc::new(ClientContext::new(runtime, store, shared_url, language, retry, monitor));
        Ok(Arc::new(Acquirer::new(context, self.shared.deadlock_search_depth)))
    }
}

#[cfg(feature = "native")]
fn shared_runtime() -> Result<Arc<Runtime>> {
    crate::watchdog::shared_runtime()
}

/// Each client has its own watchdog, because Cloudflare Workers cancel the timers of a request when
/// it ends, which must not affect the clients of other requests.
#[cfg(not(feature = "native"))]
fn shared_runtime() -> Result<Arc<Runtime>> {
    Ok(Arc::new(Runtime::new(crate::runtime::default_env()?)))
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.shared.source {
            Source::Url(url) => write!(f, "Client({url})"),
            Source::Custom(store) if store.forked() => {
                f.write_str("Client(inherited through fork)")
            }
            Source::Custom(store) => write!(f, "Client({})", store.capabilities().store),
        }
    }
}
