//! Implements [`Store`] for any [`RecordBackend`].

use std::collections::BTreeMap;
use std::slice::from_ref;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_engine::raw::runtime::Lanes;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{
    AcquireRequest, Availability, BatchMode, BootTime, Env, Grant, InspectQuery, KvStore, LeaseRef,
    Listing, ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, Store, StoreListener,
    TransferRequest, TryAcquire, Wait, WaitForGraph, isolate_failures,
};
use leasehold_engine::{
    BoxFuture, Capabilities, Error, ErrorKind, FaultTolerance, Finding, ForceReleaseOptions,
    ForceReleaseResult, LockInfo, Name, Result, TokenSource,
};
use tokio::sync::Semaphore;

use crate::clock::DATE_RESOLUTION;
use crate::commit::Records;
use crate::operation::{Operation, Outcome};
use crate::sweep::Sweeper;
use crate::wait::Waiters;
use crate::{Key, RecordBackend, Settings, Traffic};

/// The largest semaphore. All of its holders renew one record, and conflict with each other.
pub const MAX_CAPACITY: u32 = 32;
/// As many as the HTTP client has connections.
const MAX_CONCURRENT_COMMITS: usize = 16;
/// How long a lock's other requests wait for one whose caller has given up on it.
const MAX_OVERRUN: Duration = Duration::from_secs(1);

/// The client side of the record protocol.
pub struct RecordStore {
    capabilities: Capabilities,
    records: Arc<Records>,
    /// Runs one commit per lock at a time, so that a client does not conflict with itself.
    lanes: Lanes<Name, Operation, Outcome>,
    waiters: Waiters,
    listing: Listing,
    availability: Availability,
}

/// Takes the response out of the [`Outcome`] of an operation.
macro_rules! response {
    ($variant:ident, $outcome:expr) => {
        match $outcome {
            Outcome::$variant(response) => response,
            _ => unreachable!("each operation has the outcome of the same name"),
        }
    };
}

impl RecordStore {
    /// Creates the store with the scheme `store`, on a backend that no other store uses.
    #[must_use]
    pub fn new(
        store: &'static str,
        backend: Arc<dyn RecordBackend>,
        settings: Settings,
        env: &Env,
    ) -> Self {
        let records = Records {
            env: env.clone(),
            sweeper: Sweeper::new(env, &backend, settings.sweep),
            backend,
            settings,
            local: Default::default(),
            jumps: Default::default(),
            turns: Semaphore::new(MAX_CONCURRENT_COMMITS),
            views: Semaphore::new(MAX_CONCURRENT_COMMITS),
            last_progress_at: Default::default(),
        };
        let availability = Availability::new(env.clone());
        availability.set_connect_timeout(records.backend.login_timeout());
        Self {
            capabilities: Self::capabilities_of(store, &settings),
            records: Arc::new(records),
            lanes: Lanes::with_max_overrun(MAX_OVERRUN),
            waiters: Waiters::default(),
            listing: Listing::default(),
            availability,
        }
    }

    fn capabilities_of(store: &'static str, settings: &Settings) -> Capabilities {
        let mut capabilities = Capabilities::minimal(store, FaultTolerance::DURABLE);
        capabilities.modes.permits = true;
        capabilities.token_source = TokenSource::Clock;
        capabilities.transfer = true;
        capabilities.resize = true;
        capabilities.kv = true;
        capabilities.listing = true;
        capabilities.tombstones = true;
        capabilities.batched_renewals = false;
        // The writer and the reader each have a rounded `Date`.
        capabilities.expiry_margin = 2 * DATE_RESOLUTION + settings.clock_skew;
        capabilities
    }

    /// Adds `operation` to the next commit of lock `name`.
    fn submit(&self, name: &Name, operation: Operation) -> impl Future<Output = Result<Outcome>> {
        let records = Arc::clone(&self.records);
        let own_name = name.clone();
        self.lanes.submit(&self.records.env, name.clone(), operation, move |operations| {
            let records = Arc::clone(&records);
            let name = own_name.clone();
            async move { records.run(&name, Traffic::Requests, operations).await }
        })
    }

    /// Runs an operation that may free lock `name` for this client's waiters.
    async fn submit_and_wake(&self, name: &Name, operation: Operation) -> Result<Outcome> {
        self.submit(name, operation).await.inspect(|_| self.waiters.wake(name))
    }

    async fn try_once(&self, request: &AcquireRequest) -> Result<TryAcquire> {
        let capacity = request.mode.capacity().unwrap_or_default();
        let supported = self.capabilities.ensure_supported(from_ref(request));
        if let Err(error) = supported.and_then(|()| self.ensure_capacity(&request.name, capacity)) {
            return Ok(TryAcquire::Rejected(error));
        }
        let outcome = self.submit(&request.name, Operation::Acquire(request.clone())).await?;
        Ok(response!(Acquire, outcome))
    }

    fn ensure_capacity(&self, name: &Name, capacity: u32) -> Result<()> {
        if capacity <= MAX_CAPACITY {
            return Ok(());
        }
        let feature = format!("semaphores of more than {MAX_CAPACITY} permits");
        Err(self.capabilities.unsupported(&feature, name))
    }

    /// Renews the leases of one lock. It bypasses the lane, whose task is not on the watchdog's thread.
    async fn renew_lock(&self, name: &Name, leases: Vec<LeaseRef>) -> Vec<Result<RenewResponse>> {
        let count = leases.len();
        let operations = leases.into_iter().map(Operation::Renew).collect();
        match self.records.run(name, Traffic::Renewals, operations).await {
            Ok(outcomes) => outcomes.into_iter().map(|it| Ok(response!(Renew, it))).collect(),
            Err(error) => vec![Err(error); count],
        }
    }
}

impl Store for RecordStore {
    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn try_acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<TryAcquire>>> {
        Box::pin(async move {
            match (mode, requests) {
                (BatchMode::Convert, [first, ..]) => {
                    return Err(self.capabilities.unsupported("shared locks", &first.name));
                }
                (BatchMode::Atomic, [first, _, ..]) => {
                    return Err(self.capabilities.unsupported("atomic batches", &first.name));
                }
                _ => {}
            }
            let results = join_all(requests.iter().map(|request| self.try_once(request))).await;
            let isolate = |result: Result<TryAcquire>| match result {
                Err(error) if error.kind() == ErrorKind::StoreFailed => {
                    Ok(TryAcquire::Rejected(error))
                }
                result => result,
            };
            results.into_iter().map(isolate).collect()
        })
    }

    fn acquire<'a>(
        &'a self,
        request: &'a AcquireRequest,
        wait: &'a Arc<Wait>,
    ) -> BoxFuture<'a, Result<Grant>> {
        let try_once = move || {
            let timeout = self.availability.response_timeout(wait.deadline)
                + self.availability.time_to_wake();
            let send = self.try_once(request);
            self.availability.request(timeout, || self.last_response_at(), send)
        };
        Box::pin(self.waiters.acquire(&self.records.env, request, wait, try_once))
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(async move {
            let mut by_lock: BTreeMap<&Name, Vec<LeaseRef>> = BTreeMap::new();
            for lease in leases {
                by_lock.entry(&lease.name).or_default().push(lease.clone());
            }
            let renew =
                async |(name, leases)| (name, self.renew_lock(name, leases).await.into_iter());
            let mut responses: BTreeMap<_, _> =
                join_all(by_lock.into_iter().map(renew)).await.into_iter().collect();
            let next = |lease: &LeaseRef| responses.get_mut(&lease.name)?.next();
            let results: Vec<_> = leases.iter().filter_map(next).collect();
            isolate_failures(&self.records.env, leases, results, RenewResponse::Failed)
        })
    }

    /// `in_doubt` is not needed, because the store knows which of its writes had no response.
    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        _in_doubt: bool,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        let release = move |lease: &'a LeaseRef| async move {
            let operation = Operation::Release { attempt: lease.attempt_id, was_held: false };
            Ok(response!(Release, self.submit_and_wake(&lease.name, operation).await?))
        };
        Box::pin(async move {
            let results = join_all(leases.iter().map(release)).await;
            isolate_failures(&self.records.env, leases, results, ReleaseResponse::Failed)
        })
    }

    fn transfer<'a>(
        &'a self,
        request: &'a TransferRequest,
    ) -> BoxFuture<'a, Result<Option<Grant>>> {
        Box::pin(async move {
            let operation = Operation::Transfer(request.clone());
            Ok(response!(Transfer, self.submit(&request.to.name, operation).await?))
        })
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        Box::pin(self.records.inspect(&self.listing, query))
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        Box::pin(async move {
            let operation = Operation::ForceRelease { options: options.clone(), ended: None };
            response!(ForceRelease, self.submit_and_wake(name, operation).await?)
        })
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        Box::pin(async move {
            self.capabilities.ensure_resizable(name, request)?;
            self.ensure_capacity(name, request.to)?;
            Ok(response!(Resize, self.submit_and_wake(name, Operation::Resize(*request)).await?))
        })
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        None
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        Some(&*self.records)
    }

    fn subscribe(&self, _listener: Weak<dyn StoreListener>) {}

    fn availability(&self) -> &Availability {
        &self.availability
    }

    fn last_response_at(&self) -> BootTime {
        *lock(&self.records.last_progress_at)
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.records.view(&ping_key()?).await.map(drop) })
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        self.records.backend.diagnose(findings)
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.records.backend.close();
        Box::pin(std::future::ready(()))
    }
}

/// Returns the key of a record that is never written.
fn ping_key() -> Result<Key, Error> {
    Ok(Key::lock(&Name::new("leasehold:ping")?))
}
