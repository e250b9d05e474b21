//! The [`Store`] implementation for Redlock.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_engine::raw::limits::lock_delay;
use leasehold_engine::raw::{
    AcquireRequest, Availability, BatchMode, Env, Grant, InspectQuery, KvStore, LeaseRef, Listing,
    Page, ReleaseResponse, RenewResponse, Store, StoreListener, TransferRequest, TryAcquire, Wait,
    WaitForGraph, isolate_failures,
};
use leasehold_engine::{
    BoxFuture, Capabilities, FaultTolerance, Finding, ForceReleaseOptions, ForceReleaseResult,
    LockInfo, Name, Result, TokenSource,
};
use redis::{ToRedisArgs, cmd};

use super::RedlockUrl;
use super::ballot::Ballot;
use super::nodes::{Call, Nodes};
use super::scripts::Scripts;
use crate::ConnectionRole;
use crate::codec::millis;
use crate::keys::KeyLayout;
use crate::scripts::{Invocation, Script};

/// A release knows only the lease's original ttl, which its holder may have extended.
const MIN_REPEAT_PERIOD: Duration = Duration::from_secs(600);

/// One client's access to the locks on a set of independent Redis servers.
pub(crate) struct RedlockStore {
    pub(super) env: Env,
    pub(super) nodes: Arc<Nodes>,
    pub(super) keys: KeyLayout,
    pub(super) scripts: Scripts,
    pub(super) listing: Listing,
    pub(super) next_round: AtomicU64,
    pub(super) availability: Availability,
    pub(super) capabilities: Capabilities,
    /// How long a node does not vote after its start: the longest time for which it keeps a lease.
    quarantine: Duration,
}

impl RedlockStore {
    /// Creates a store that connects on first use.
    pub(crate) fn new(url: &RedlockUrl, env: &Env) -> Self {
        let mut fault_tolerance = FaultTolerance::HOLDER_CRASH;
        fault_tolerance.store_restart = url.max_ttl.is_some();
        let mut capabilities = Capabilities::minimal("redlock", fault_tolerance);
        capabilities.token_source = TokenSource::Clock;
        capabilities.transfer = true;
        capabilities.listing = true;
        capabilities.tombstones = true;
        capabilities.max_ttl = url.max_ttl;
        Self {
            env: env.clone(),
            nodes: Arc::new(Nodes::new(url, env)),
            keys: KeyLayout::new(&url.nodes[0].1.config()),
            scripts: Scripts::new(),
            listing: Listing::default(),
            next_round: AtomicU64::new(1),
            availability: Availability::new(env.clone()),
            capabilities,
            quarantine: url.max_ttl.map_or(Duration::ZERO, |ttl| ttl + lock_delay(ttl)),
        }
    }

    /// Builds a call of `script` for a lease. `args` follow those that `lua/keys.lua` reads.
    pub(super) fn call(
        &self,
        script: &Arc<Script>,
        lease: &LeaseRef,
        args: impl ToRedisArgs,
    ) -> Call {
        self.call_as(script, &lease.name, &[&lease.attempt_id.to_hex()], args)
    }

    /// Like [`call`](Self::call), with any owner's id, and then the ids of other attempts whose
    /// tombstones the script writes.
    pub(super) fn call_as(
        &self,
        script: &Arc<Script>,
        name: &Name,
        ids: &[&str],
        args: impl ToRedisArgs,
    ) -> Call {
        let keys = self.keys.redlock_keys(name, ids);
        let invocation = Invocation::new(keys).arg((millis(self.quarantine), ids[0], args));
        Call {
            script: Arc::clone(script),
            invocation,
            role: ConnectionRole::Requests,
            repeat_until: None,
        }
    }

    /// Makes a call that ends a lease of `ttl` reach the nodes that are down now.
    pub(super) fn repeated(&self, call: Call, ttl: Duration) -> Call {
        let period = (ttl + lock_delay(ttl)).max(self.quarantine).max(MIN_REPEAT_PERIOD);
        Call { repeat_until: Some(self.env.now() + period), ..call }
    }
}

impl Store for RedlockStore {
    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn try_acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<TryAcquire>>> {
        Box::pin(async move {
            let unsupported = |feature, name| Err(self.capabilities.unsupported(feature, name));
            match (mode, requests) {
                (BatchMode::Atomic, [first, _, ..]) => unsupported("atomic batches", &first.name),
                (BatchMode::Convert, [first, ..]) => {
                    unsupported("changing a lease's mode", &first.name)
                }
                // Not `try_join_all`, because every failed round must withdraw its votes.
                _ => join_all(requests.iter().map(|it| self.run_round(it, self.nodes.clock_us())))
                    .await
                    .into_iter()
                    .collect(),
            }
        })
    }

    fn acquire<'a>(
        &'a self,
        request: &'a AcquireRequest,
        wait: &'a Arc<Wait>,
    ) -> BoxFuture<'a, Result<Grant>> {
        Box::pin(self.acquire_waiting(request, wait))
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(async move {
            let results = join_all(leases.iter().map(|lease| self.renew_one(lease))).await;
            isolate_failures(&self.env, leases, results, RenewResponse::Failed)
        })
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        _in_doubt: bool,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        Box::pin(async move {
            let results = join_all(leases.iter().map(|lease| self.release_one(lease))).await;
            isolate_failures(&self.env, leases, results, ReleaseResponse::Failed)
        })
    }

    fn transfer<'a>(
        &'a self,
        request: &'a TransferRequest,
    ) -> BoxFuture<'a, Result<Option<Grant>>> {
        Box::pin(self.transfer_one(request))
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        match query {
            InspectQuery::Name(name) => Box::pin(async { Ok(vec![self.lock_info(name).await?]) }),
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
        Box::pin(self.revoke(name, options))
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        None
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        None
    }

    fn subscribe(&self, _: Weak<dyn StoreListener>) {}

    fn availability(&self) -> &Availability {
        &self.availability
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        let ping = |nodes: Arc<Nodes>, index| async move { nodes.query(index, cmd("PING")).await };
        Box::pin(async move {
            Ballot::start(&self.nodes, ConnectionRole::Requests, ping).majority().await.map(drop)
        })
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.check_nodes(findings))
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.nodes.close())
    }
}
