//! The queue backend for Redis. Each operation on a lock is one script call.

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use leasehold_engine::raw::queue::{
    AcquireResponse, BackendListener, Heartbeat, HeartbeatResponse, QueueBackend, rules,
};
use leasehold_engine::raw::{
    AcquireRequest, BatchMode, BootTime, Env, InspectQuery, KvStore, LeaseRef, Listing, Page,
    RateLimitStore, ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, TransferRequest,
    WaitForGraph, isolate_failures, issued_token,
};
use leasehold_engine::{
    BoxFuture, Capabilities, Error, ErrorKind, FaultTolerance, Finding, ForceReleaseOptions,
    ForceReleaseResult, LockInfo, LostReason, Name, Result,
};
use redis::{Value, cmd};
use smallvec::SmallVec;

use super::codec::{self, Text, decode, id, int, list, millis, text};
use super::diagnose;
use super::error::foreign_key;
use super::keys::KeyLayout;
use super::notify::Notifications;
use super::replication::Replicated;
use super::scripts::{Invocation, Scripts};
use super::sharding::check_sharding;
use super::transport::query;
use super::{ConnectionRole, Dialect, Protocol, PubSub, RedisConfig, ServerMode, Transport};

/// How often the first waiter checks a lock whose release will not be notified.
const HEAD_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the other waiters check if the transport has no pub/sub.
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_millis(300);
/// If requests are metered, the interval grows to the time waited so far, divided by this. A waiter
/// still sends its heartbeat every second, without which it would miss its hand-off.
const METERED_BACKOFF_DIVISOR: u32 = 2;

pub(super) const FAULT_TOLERANCE: FaultTolerance = FaultTolerance::HOLDER_CRASH;

/// One client's access to the locks of a Redis deployment.
pub(super) struct RedisStore {
    pub(super) env: Env,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) keys: KeyLayout,
    pub(super) scripts: Scripts,
    pub(super) listing: Listing,
    config: RedisConfig,
    channel: String,
    notifications: Arc<Notifications>,
    capabilities: Capabilities,
    /// The result of [`Transport::is_restricted`], once it is known.
    restricted: OnceLock<bool>,
    restricted_capabilities: Capabilities,
}

/// Returns what remains of `capabilities` on a connection without notifications, as through a proxy.
fn without_notifications(mut capabilities: Capabilities) -> Capabilities {
    capabilities.push = false;
    capabilities.skips_dead_waiters = false;
    capabilities.watch_events = false;
    capabilities.listing = false;
    capabilities.max_atomic_batch = 1;
    capabilities
}

impl RedisStore {
    pub(super) fn new(transport: Arc<dyn Transport>, env: &Env, config: &RedisConfig) -> Self {
        let keys = KeyLayout::new(config);
        let notifications = Notifications::new(&*transport);
        let channel = keys.channel(env.attempt_id());
        let pubsub = transport.subscribe(&channel, Arc::clone(&notifications) as _);
        let mut capabilities = Capabilities::of_queue_store("redis", false, FAULT_TOLERANCE);
        capabilities.push = pubsub != PubSub::Unsupported;
        capabilities.watch_events = capabilities.push;
        capabilities.skips_dead_waiters = pubsub == PubSub::Counted;
        // Other libraries' layouts have room for one holder only.
        let plain = config.dialect == Dialect::Plain && config.dual.is_none();
        (capabilities.modes.shared, capabilities.modes.permits) = (plain, plain);
        (capabilities.upgrade, capabilities.phase_fair) = (plain, plain);
        capabilities.resize = plain;
        if config.mode == ServerMode::Cluster {
            capabilities.max_atomic_batch = 1;
        }
        let restricted = config.protocol.filter(|it| *it == Protocol::Resp2).map(|_| true.into());
        Self {
            env: env.clone(),
            transport,
            keys,
            scripts: Scripts::new(config),
            listing: Listing::default(),
            config: config.clone(),
            channel,
            notifications,
            restricted: restricted.unwrap_or_default(),
            // A sharding proxy would write all locks of a batch to the first one's server.
            restricted_capabilities: without_notifications(capabilities.clone()),
            capabilities,
        }
    }

    /// Returns where this client is notified, or an empty string if it polls.
    pub(super) fn channel(&self) -> &str {
        if self.capabilities().push { &self.channel } else { "" }
    }

    /// Finds out whether the server is restricted. If so, and `feature` is given, it fails.
    pub(super) async fn negotiate(&self, feature: Option<&str>) -> Result<()> {
        if self.restricted.get().is_none() {
            let _ = self.restricted.set(self.transport.is_restricted().await?);
        }
        let Some(feature) = feature.filter(|_| self.restricted.get() == Some(&true)) else {
            return Ok(());
        };
        let url = &self.config.redacted_url;
        let message = format!("{feature} needs RESP3, because {url} may be a sharding proxy");
        Err(Error::new(ErrorKind::Unsupported, message))
    }

    /// Rejects requests that this deployment cannot serve safely.
    async fn validate(&self, requests: &[AcquireRequest], mode: BatchMode) -> Result<()> {
        self.capabilities.ensure_supported(requests)?;
        requests.iter().try_for_each(|request| self.keys.validate(&request.name))?;
        let wait = (self.config.wait_replicas > 0).then_some("wait_replicas");
        self.negotiate(self.config.dual.map(|_| "dual").or(wait)).await?;
        if mode == BatchMode::Atomic && requests.len() > self.capabilities().max_atomic_batch {
            let feature = "atomic batches on a sharded deployment";
            return Err(self.capabilities.unsupported(feature, &requests[0].name));
        }
        Ok(())
    }

    /// Returns the transport for one operation, which waits for replicas if it `extends` a lease.
    fn replicated(&self, extends: bool) -> Replicated<'_> {
        let required = if extends { self.config.wait_replicas } else { 0 };
        Replicated::new(&*self.transport, required, self.config.wait_timeout)
    }

    pub(super) fn invocation(&self, name: &Name) -> Invocation {
        Invocation::new(self.keys.script_keys(name))
    }

    /// Builds one script call for `requests`.
    fn acquire_invocation(&self, requests: &[AcquireRequest]) -> Invocation {
        let keys = requests.iter().flat_map(|request| self.keys.script_keys(&request.name));
        requests.iter().fold(Invocation::new(keys), |call, request| {
            let terms = fmt::from_fn(|f| self.write_terms(f, request));
            call.arg((id(request.attempt_id), codec::encode_client(request), Text(terms)))
        })
    }

    /// Writes the words that `read_request` in `acquire.lua` lists.
    fn write_terms(&self, f: &mut fmt::Formatter<'_>, request: &AcquireRequest) -> fmt::Result {
        let duration = millis(request.ttl + request.lock_delay);
        let lock_delay = millis(request.lock_delay);
        write!(f, "{} {duration} {lock_delay} {}", request.mode.encoded(), request.token_count())?;
        let Some(wait) = &request.wait else { return Ok(()) };
        write!(f, " {} {}", millis(wait.waiter_ttl).max(1), millis(wait.handoff_ttl))?;
        write!(f, " {} {}", wait.max_queue, wait.priority)?;
        let needs_subscriber = u8::from(self.capabilities().skips_dead_waiters);
        let is_direct = u8::from(wait.direct_handoff && self.sees_delivery());
        write!(f, " {needs_subscriber} {is_direct} {} {}", wait.backlog, self.channel())
    }

    fn poll_interval(
        &self,
        waiter: Option<&AcquireRequest>,
        is_head: bool,
        holder_is_foreign: bool,
    ) -> Duration {
        let interval = match (is_head, self.capabilities().push) {
            (true, push) if holder_is_foreign || !push => self.env.jitter(HEAD_POLL_INTERVAL),
            (false, false) => self.env.jitter(FOLLOWER_POLL_INTERVAL),
            _ => Duration::MAX,
        };
        if !self.transport.is_metered() {
            return interval;
        }
        let now = self.env.timestamp().wall();
        let waited = waiter.and_then(|waiter| now.duration_since(waiter.client_info.since?).ok());
        interval.max(waited.unwrap_or(Duration::MAX) / METERED_BACKOFF_DIVISOR)
    }

    async fn acquire_batch(
        &self,
        requests: &[AcquireRequest],
        mode: BatchMode,
    ) -> Result<Vec<AcquireResponse>> {
        self.validate(requests, mode).await?;
        let is_atomic = mode == BatchMode::Atomic;
        if let Some(request) = requests.iter().find(|request| is_atomic && request.wait.is_some()) {
            return Err(rules::atomic_batch_wait_error(&request.name));
        }
        let (script, per_call) = match mode {
            BatchMode::Atomic => (&self.scripts.acquire_all, requests.len().max(1)),
            BatchMode::Independent => (&self.scripts.acquire, 1),
            BatchMode::Convert => (&self.scripts.convert, 1),
        };
        let calls: SmallVec<[_; 1]> =
            requests.chunks(per_call).map(|requests| self.acquire_invocation(requests)).collect();
        let transport = self.replicated(true);
        let replies = script.call_each(&transport, ConnectionRole::Requests, &calls).await?;
        let mut responses = Vec::with_capacity(requests.len());
        for (requests, reply) in requests.chunks(per_call).zip(replies.values) {
            responses.extend(decode("acquire", reply, |reply| {
                let replies = if is_atomic { list(reply)? } else { std::slice::from_ref(reply) };
                let each = requests.iter().zip(replies).map(|(request, reply)| {
                    let interval =
                        |is_head, foreign| self.poll_interval(Some(request), is_head, foreign);
                    codec::acquire_response(request, reply, interval)
                });
                let each = each.collect::<Option<SmallVec<[_; 1]>>>();
                each.filter(|_| replies.len() == requests.len())
            })?);
        }
        let is_queued =
            |(_, response): &(_, &_)| matches!(response, AcquireResponse::Queued { .. });
        self.record_waits(
            requests.iter().zip(&responses).filter(is_queued).map(|it| it.0).collect(),
        )
        .await;
        if responses.iter().any(|it| matches!(it, AcquireResponse::Granted { .. })) {
            transport.ensure_acknowledged()?;
        }
        Ok(responses)
    }

    async fn heartbeat_batch(
        &self,
        heartbeats: &[Heartbeat],
    ) -> Result<Vec<Result<HeartbeatResponse>>> {
        let call = |heartbeat: &Heartbeat| {
            heartbeat.options().fold(self.invocation(&heartbeat.name), |call, (attempt, wait)| {
                call.arg((
                    id(attempt),
                    millis(wait.waiter_ttl),
                    millis(wait.handoff_ttl),
                    wait.backlog,
                ))
            })
        };
        let calls: Vec<_> = heartbeats.iter().map(call).collect();
        let script = &self.scripts.heartbeat;
        let replies = script.call_each(&*self.transport, ConnectionRole::Requests, &calls).await?;
        self.record_waits(heartbeats.iter().flat_map(|it| &it.waiters).collect()).await;
        let response = |(heartbeat, reply): (&Heartbeat, _)| {
            let oldest = heartbeat.waiters.first();
            let interval = |is_head, foreign| self.poll_interval(oldest, is_head, foreign);
            decode("heartbeat", reply, |it| codec::heartbeat_response(heartbeat, it, interval))
        };
        Ok(heartbeats.iter().zip(replies.values).map(response).collect())
    }
}

impl QueueBackend for RedisStore {
    fn capabilities(&self) -> &Capabilities {
        match self.restricted.get() {
            Some(true) => &self.restricted_capabilities,
            _ => &self.capabilities,
        }
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(self.acquire_batch(requests, mode))
    }

    fn heartbeat<'a>(
        &'a self,
        heartbeats: &'a [Heartbeat],
    ) -> BoxFuture<'a, Result<Vec<Result<HeartbeatResponse>>>> {
        Box::pin(self.heartbeat_batch(heartbeats))
    }

    /// A hand-off neither waits for replicas nor takes the second key of `dual=`.
    fn sees_delivery(&self) -> bool {
        self.capabilities().skips_dead_waiters
            && self.config.wait_replicas == 0
            && self.config.dual.is_none()
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(async move {
            let call = |lease: &LeaseRef| {
                self.invocation(&lease.name)
                    .arg((id(lease.attempt_id), Text(lease.mode.encoded())))
                    .arg((millis(lease.ttl + lease.lock_delay), millis(lease.lock_delay)))
            };
            let calls: Vec<_> = leases.iter().map(call).collect();
            let transport = self.replicated(leases.iter().any(|lease| !lease.ttl.is_zero()));
            let replies =
                self.scripts.renew.call_each(&transport, ConnectionRole::Renewal, &calls).await?;
            let parse = |reply: &Value| match text(reply)? {
                "renewed" => Some(None),
                reason => LostReason::ALL.iter().copied().find(|it| it.code() == reason).map(Some),
            };
            let result = |(lease, reply): (&LeaseRef, _)| match decode("renew", reply, parse)? {
                Some(reason) => Ok(RenewResponse::Lost(reason)),
                None => {
                    transport.ensure_acknowledged()?;
                    Ok(RenewResponse::Renewed { granted_ttl: lease.ttl + lease.lock_delay })
                }
            };
            let results = leases.iter().zip(replies.values).map(result);
            isolate_failures(&self.env, leases, results, RenewResponse::Failed)
        })
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        Box::pin(async move {
            let tombstone_ttl = tombstone_ttl.map_or(0, millis);
            let call = |lease: &LeaseRef| {
                self.invocation(&lease.name).arg((id(lease.attempt_id), tombstone_ttl))
            };
            let calls: SmallVec<[_; 1]> = leases.iter().map(call).collect();
            let replies = self
                .scripts
                .release
                .call_each(&*self.transport, ConnectionRole::Requests, &calls)
                .await?;
            let parse = |reply: &Value| match text(reply)? {
                "released" => Some(ReleaseResponse::Released),
                "dequeued" => Some(ReleaseResponse::Dequeued),
                "not_held" if replies.resent => Some(ReleaseResponse::Released),
                "not_held" => Some(ReleaseResponse::NotHeld),
                _ => None,
            };
            let results = replies.values.into_iter().map(|reply| decode("release", reply, parse));
            isolate_failures(&self.env, leases, results, ReleaseResponse::Failed)
        })
    }

    fn transfer<'a>(&'a self, request: &'a TransferRequest) -> BoxFuture<'a, Result<Option<u64>>> {
        Box::pin(async move {
            let TransferRequest { from, to, .. } = request;
            self.keys.validate(&to.name)?;
            let call = self
                .invocation(&to.name)
                .arg((id(*from), id(to.attempt_id)))
                .arg((millis(to.ttl + to.lock_delay), millis(to.lock_delay)))
                .arg(codec::encode_resumer(request));
            let transport = self.replicated(true);
            let reply = self.scripts.transfer.call(&transport, call).await?;
            transport.ensure_acknowledged()?;
            decode("transfer", reply, |reply| {
                int(reply).map(|token| Some(token).filter(|it| *it != 0))
            })
        })
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        match query {
            InspectQuery::Name(name) => Box::pin(self.inspect_each(std::slice::from_ref(name))),
            InspectQuery::Prefix { prefix, after, limit } => {
                Box::pin(self.list(Page { prefix, after: after.as_ref(), limit: *limit as usize }))
            }
        }
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        Box::pin(async move {
            self.keys.validate(name)?;
            let token = options.fencing_token.map(|token| token.to_string()).unwrap_or_default();
            let call = self.invocation(name).arg((token, options.foreign));
            let reply = self.scripts.force_release.call(&*self.transport, call).await?;
            decode("force release", reply, |reply| match codec::status(reply)? {
                ("released", [token, client]) => Some(Ok(ForceReleaseResult::released(
                    issued_token(int(token)?),
                    codec::decode_client(client).0,
                ))),
                ("not_held", []) => Some(Ok(ForceReleaseResult::NotHeld)),
                ("foreign", []) => Some(Err(foreign_key(name, "was not written by leasehold"))),
                _ => None,
            })?
        })
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        Box::pin(async move {
            self.capabilities.ensure_resizable(name, request)?;
            let call = self.invocation(name).arg((request.from, request.to, request.version));
            decode(
                "resize",
                self.scripts.resize.call(&*self.transport, call).await?,
                codec::resize_response,
            )
        })
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        Some(self)
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }

    fn rate_limits(&self) -> Option<&dyn RateLimitStore> {
        Some(self)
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
            let keys: Vec<_> = self.keys.script_keys(&name).map(|key| key.to_string()).collect();
            let scripts = diagnose::ScriptSet::Queue(&self.channel);
            let earlier_findings = findings.len();
            diagnose::check_scripts(&*self.transport, &keys, scripts, findings).await?;
            let may_run_scripts = findings.len() == earlier_findings;
            self.negotiate(None).await?;
            if may_run_scripts && self.capabilities().max_atomic_batch > 1 {
                findings.extend(
                    check_sharding(&*self.transport, &self.env, &self.config.prefix).await?,
                );
            }
            Ok(())
        })
    }

    fn close(&self) {
        self.transport.close();
    }
}
