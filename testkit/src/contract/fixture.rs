//! Helpers for the queue cases: requests with default values, and synchronous calls to the store.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use leasehold::raw::queue::{AcquireResponse, Heartbeat, HeartbeatResponse, QueueBackend};
use leasehold::raw::{
    AcquireRequest, AttemptId, BatchMode, InspectQuery, KvEntry, KvStore, LeaseRef, QueueOptions,
    ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, WaitEdge, WatchResponse,
};
use leasehold::{
    Capabilities, ClientInfo, ForceReleaseOptions, ForceReleaseResult, LockInfo, LockMode, Name,
    Owner, Result,
};

use super::{ClientId, RecordingListener, StoreHarness};

/// The default ttl of a request.
pub const TTL: Duration = Duration::from_secs(30);
/// The default lock-delay: how long the store keeps a lease beyond its ttl.
pub const LOCK_DELAY: Duration = Duration::from_secs(3);
/// The default time after which a waiter without heartbeats expires.
pub const WAITER_TTL: Duration = Duration::from_millis(2500);
/// The time within which a waiter must confirm a hand-off.
pub const HANDOFF_TTL: Duration = Duration::from_millis(1500);
/// The interval between a waiter's heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Wraps a [`StoreHarness`] and generates attempt ids.
///
/// Requests go through the first client unless a method takes a [`ClientId`]. Inspection and
/// key-value reads use the second client, except for [`Self::list`]. Methods that do not return a
/// `Result` panic if the store fails.
pub struct Fixture<'r> {
    harness: &'r mut dyn StoreHarness,
    attempts: u64,
}

impl<'r> Fixture<'r> {
    /// Creates a fixture for `harness`.
    pub fn new(harness: &'r mut dyn StoreHarness) -> Self {
        Self { harness, attempts: 0 }
    }

    /// Returns the harness.
    pub fn harness(&mut self) -> &mut dyn StoreHarness {
        self.harness
    }

    /// Returns the store's capabilities.
    pub fn capabilities(&self) -> Capabilities {
        self.store(ClientId::First).capabilities().clone()
    }

    /// Creates an exclusive request with a new attempt id, which does not wait.
    pub fn request(&mut self, name: &str) -> AcquireRequest {
        self.attempts += 1;
        let mut bytes = [0xA5; 16];
        // The first four bytes identify the client, so each attempt appears to have its own.
        let number = u32::try_from(self.attempts).unwrap_or_default().to_be_bytes();
        bytes[..4].copy_from_slice(&number);
        bytes[4..8].copy_from_slice(&number);
        let mut client_info = ClientInfo::default();
        client_info.host = "test-host".to_owned();
        client_info.pid = 1000 + u32::try_from(self.attempts).unwrap_or_default();
        client_info.language = "rust".to_owned();
        client_info.since = Some(leasehold::raw::sys::wall_time::from_micros(1));
        client_info.note = format!("attempt {}", self.attempts);
        client_info.deadlock_priority = self.attempts.is_multiple_of(2).then_some(-3);
        AcquireRequest {
            name: parse_name(name),
            mode: LockMode::Exclusive,
            attempt_id: AttemptId::from_bytes(bytes),
            ttl: TTL,
            lock_delay: LOCK_DELAY,
            auto_renew: true,
            wait: None,
            owner: None,
            client_info: Arc::new(client_info),
        }
    }

    /// Creates a request that waits, and expires after [`WAITER_TTL`] unless it is repeated.
    pub fn waiter(&mut self, name: &str) -> AcquireRequest {
        let wait = QueueOptions {
            waiter_ttl: WAITER_TTL,
            handoff_ttl: HANDOFF_TTL,
            direct_handoff: false,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            max_queue: 10_000,
            priority: 0,
            token_count: 1,
            backlog: 0,
        };
        AcquireRequest { wait: Some(wait), ..self.request(name) }
    }

    /// Creates a request that waits, and stays queued for an hour without heartbeats.
    pub fn long_waiter(&mut self, name: &str) -> AcquireRequest {
        let mut request = self.waiter(name);
        if let Some(wait) = &mut request.wait {
            wait.waiter_ttl = Duration::from_secs(3600);
        }
        request
    }

    /// Sends `requests` as one batch from `client`.
    pub fn try_acquire_many(
        &self,
        client: ClientId,
        requests: &[AcquireRequest],
        batch_mode: BatchMode,
    ) -> Result<Vec<AcquireResponse>> {
        let responses = self.run(self.store(client).acquire(requests, batch_mode))?;
        assert_eq!(responses.len(), requests.len(), "one response per request");
        Ok(responses)
    }

    /// Sends `requests` as one batch.
    pub fn acquire_many(
        &self,
        requests: &[AcquireRequest],
        batch_mode: BatchMode,
    ) -> Vec<AcquireResponse> {
        expect_ok(self.try_acquire_many(ClientId::First, requests, batch_mode))
    }

    /// Sends all `calls` concurrently, and returns the responses of each.
    pub fn acquire_concurrently(
        &self,
        calls: &[(&[AcquireRequest], BatchMode)],
    ) -> Vec<Vec<AcquireResponse>> {
        let store = self.store(ClientId::First);
        let mut calls: Vec<_> = calls
            .iter()
            .map(|(requests, batch_mode)| (store.acquire(requests, *batch_mode), None))
            .collect();
        self.run(poll_fn(|context| {
            for (call, responses) in &mut calls {
                if responses.is_none()
                    && let Poll::Ready(found) = call.as_mut().poll(context)
                {
                    *responses = Some(found);
                }
            }
            if calls.iter().all(|(_, responses)| responses.is_some()) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        }));
        calls.into_iter().filter_map(|(_, responses)| responses).map(expect_ok).collect()
    }

    /// Sends `request` from `client`.
    pub fn acquire_from(&self, client: ClientId, request: &AcquireRequest) -> AcquireResponse {
        let responses =
            self.try_acquire_many(client, std::slice::from_ref(request), BatchMode::Independent);
        single(expect_ok(responses))
    }

    /// Sends `request`.
    pub fn acquire(&self, request: &AcquireRequest) -> AcquireResponse {
        self.acquire_from(ClientId::First, request)
    }

    /// Sends `request`, asserts that it is granted, and returns the fencing token.
    pub fn grant(&self, request: &AcquireRequest) -> u64 {
        self.grant_from(ClientId::First, request)
    }

    /// Sends `request` from `client`, asserts that it is granted, and returns the fencing token.
    pub fn grant_from(&self, client: ClientId, request: &AcquireRequest) -> u64 {
        match self.acquire_from(client, request) {
            AcquireResponse::Granted { fencing_token: token, .. } => token,
            other => panic!("expected lock {} to be granted, got {other:?}", request.name),
        }
    }

    /// Sends `request`, asserts that it is queued, and returns whether it is the head of the queue.
    pub fn enqueue(&self, request: &AcquireRequest) -> bool {
        self.enqueue_from(ClientId::First, request)
    }

    /// Sends `request` from `client`, asserts that it is queued, and returns whether it is the
    /// head.
    pub fn enqueue_from(&self, client: ClientId, request: &AcquireRequest) -> bool {
        match self.acquire_from(client, request) {
            AcquireResponse::Queued { is_head, .. } => is_head,
            other => panic!("expected to be queued for lock {}, got {other:?}", request.name),
        }
    }

    /// Sends one heartbeat for `waiters`, which wait for the same lock.
    pub fn heartbeat(&self, waiters: &[AcquireRequest]) -> HeartbeatResponse {
        let heartbeat = Heartbeat { name: waiters[0].name.clone(), waiters: waiters.to_vec() };
        expect_ok(single(expect_ok(self.run(self.store(ClientId::First).heartbeat(&[heartbeat])))))
    }

    /// Renews the lease of `request` with the request's ttl.
    pub fn renew(&self, request: &AcquireRequest) -> RenewResponse {
        single(self.renew_many(&[LeaseRef::of(request)]))
    }

    /// Renews `leases` in one batch.
    pub fn renew_many(&self, leases: &[LeaseRef]) -> Vec<RenewResponse> {
        expect_ok(self.run(self.store(ClientId::First).renew(leases)))
    }

    /// Releases the lease or queue position of `request` from `client`.
    pub fn release_from(
        &self,
        client: ClientId,
        request: &AcquireRequest,
        tombstone_ttl: Option<Duration>,
    ) -> ReleaseResponse {
        single(expect_ok(
            self.run(self.store(client).release(&[LeaseRef::of(request)], tombstone_ttl)),
        ))
    }

    /// Releases `leases` in one batch.
    pub fn release_many(&self, leases: &[LeaseRef]) -> Vec<ReleaseResponse> {
        expect_ok(self.run(self.store(ClientId::First).release(leases, None)))
    }

    /// Releases the lease or queue position of `request`.
    pub fn release(&self, request: &AcquireRequest) -> ReleaseResponse {
        self.release_from(ClientId::First, request, None)
    }

    /// Releases `request` and leaves a tombstone for `duration`.
    pub fn cancel(&self, request: &AcquireRequest, duration: Duration) -> ReleaseResponse {
        self.release_from(ClientId::First, request, Some(duration))
    }

    /// Resizes the semaphore `name` from `client`, if its last resize has `version`.
    pub fn resize(
        &self,
        client: ClientId,
        name: &str,
        (from, to): (u32, u32),
        version: u64,
    ) -> ResizeResponse {
        let request = ResizeRequest { from, to, version };
        expect_ok(self.run(self.store(client).resize(&parse_name(name), &request)))
    }

    /// Resizes the semaphore `name` at version 0, and returns any error.
    pub fn try_resize(&self, name: &str, (from, to): (u32, u32)) -> Result<ResizeResponse> {
        let request = ResizeRequest { from, to, version: 0 };
        self.run(self.store(ClientId::First).resize(&parse_name(name), &request))
    }

    /// Force-releases `name`. If `token` is given, only a lease with that token is released.
    pub fn force_release(&self, name: &str, token: Option<u64>) -> ForceReleaseResult {
        // A store without fencing tokens cannot distinguish its own locks from foreign keys.
        let foreign =
            self.store(ClientId::First).capabilities().token_source == leasehold::TokenSource::None;
        let mut options = ForceReleaseOptions::because("the contract suite").foreign(foreign);
        options.fencing_token = token;
        expect_ok(self.run(self.store(ClientId::First).force_release(&parse_name(name), &options)))
    }

    /// Returns a snapshot of the lock `name`.
    pub fn inspect(&self, name: &str) -> LockInfo {
        let query = InspectQuery::Name(parse_name(name));
        let info = single(expect_ok(self.run(self.store(ClientId::Second).inspect(&query))));
        assert_eq!(info.name, parse_name(name), "inspect returns the requested lock");
        info
    }

    /// Returns the wait-for edges of `owner`.
    pub fn wait_edges(&self, owner: Option<Owner>) -> Vec<WaitEdge> {
        let store = self.store(ClientId::Second);
        let graph = store.wait_graph().expect("the store has a wait-for graph");
        expect_ok(self.run(graph.edges(owner.expect("an owner"))))
    }

    /// Returns the fencing token of the holder of `name`, or `None` if the lock is free.
    pub fn holder_token(&self, name: &str) -> Option<u64> {
        self.inspect(name).holder.map(|holder| holder.fencing_token.unwrap_or(0))
    }

    /// Asserts that the holders of `name` are exactly the attempts of `requests`.
    pub(super) fn assert_holders(&self, name: &str, requests: &[&AcquireRequest]) {
        let info = self.inspect(name);
        let holders = info.holder.iter().chain(&info.others);
        let mut actual: Vec<_> = holders.map(|holder| &holder.client_info.note).collect();
        let mut expected: Vec<_> =
            requests.iter().map(|request| &request.client_info.note).collect();
        actual.sort_unstable();
        expected.sort_unstable();
        assert_eq!(actual, expected, "holders of {name}");
        assert_eq!(info.holder_count, requests.len() as u64);
    }

    /// Lists the names of locks that have a holder or a waiter.
    pub fn list(&self, prefix: &str, after: Option<&str>, limit: u32) -> Vec<String> {
        let query =
            InspectQuery::Prefix { prefix: prefix.to_owned(), after: after.map(parse_name), limit };
        let infos = expect_ok(self.run(self.store(ClientId::First).inspect(&query)));
        infos.into_iter().map(|info| info.name.as_str().to_owned()).collect()
    }

    /// Returns the key-value API of `client`.
    pub fn kv(&self, client: ClientId) -> &dyn KvStore {
        self.store(client).kv().expect("the store has a key-value API")
    }

    /// Reads the entry `name`.
    pub fn kv_get(&self, name: &str) -> Option<KvEntry> {
        expect_ok(self.run(self.kv(ClientId::Second).get(&parse_name(name))))
    }

    /// Writes the entry `name` if its version is `version`.
    pub fn kv_set(
        &self,
        name: &str,
        version: u64,
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<(bool, Option<KvEntry>)> {
        self.run(self.kv(ClientId::First).compare_and_set(&parse_name(name), version, value, ttl))
    }

    /// Watches the entry `name` from `client`.
    pub fn watch(
        &self,
        client: ClientId,
        name: &str,
        version: u64,
        ttl: Duration,
    ) -> WatchResponse {
        expect_ok(self.run(self.kv(client).watch(&parse_name(name), version, ttl)))
    }

    /// Pings the store.
    pub fn ping(&self) -> Result<()> {
        self.run(self.store(ClientId::First).ping())
    }

    /// Returns the listener that records the notifications of `client`.
    pub fn listener(&self, client: ClientId) -> &RecordingListener {
        self.harness.listener(client)
    }

    /// Advances the store's clock by `duration`.
    pub fn advance(&self, duration: Duration) {
        self.harness.advance(duration);
    }

    /// Advances the store's clock by one tick less than `duration`.
    pub fn advance_almost(&self, duration: Duration) {
        self.harness.advance(duration - self.harness.tick());
    }

    /// Advances the store's clock by one tick.
    pub fn advance_tick(&self) {
        self.harness.advance(self.harness.tick());
    }

    /// Asserts that `found` differs from `expected` by less than one tick of the store's clock.
    ///
    /// # Panics
    /// Panics if the difference is larger.
    pub fn assert_within_tick(&self, found: Duration, expected: Duration, what: &str) {
        assert!(
            found.abs_diff(expected) < self.harness.tick(),
            "{what}: expected {expected:?}, got {found:?}"
        );
    }

    fn store(&self, client: ClientId) -> &dyn QueueBackend {
        self.harness.store(client)
    }

    /// Runs `future` to completion.
    pub fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let mut value = None;
        {
            let filled = pin!(async { value = Some(future.await) });
            self.harness.drive(filled);
        }
        value.expect("the harness runs the future to completion")
    }
}

/// Parses a lock name.
pub(super) fn parse_name(text: &str) -> Name {
    Name::new(text).expect("a valid name")
}

fn single<T>(mut values: Vec<T>) -> T {
    assert_eq!(values.len(), 1, "one response per request");
    values.remove(0)
}

fn expect_ok<T>(result: Result<T>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("the store failed: {error:?}"),
    }
}
