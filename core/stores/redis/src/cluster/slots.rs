//! The nodes of a cluster, and the slots that each serves.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use leasehold_engine::raw::Env;
use leasehold_engine::raw::runtime::{run_unless, silence, timeout_at};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use redis::{Value, cmd};

use crate::codec::{decode, int, list, text};
use crate::discovery::{Discovery, REFRESH_TIMEOUT, Refresh};
use crate::handshake::Subscription;
use crate::keys::SLOTS;
use crate::transport::query;
use crate::url::format_address;
use crate::{
    Address, FailoverListener, RedisConfig, RedisUrl, Standalone, TcpConnector, Transport,
};

/// How long to wait for one node's slot map before also querying the next.
const HEDGE_DELAY: Duration = Duration::from_millis(250);

/// A node, which is connected to on first use.
pub(super) struct Node {
    pub(super) address: Address,
    pub(super) transport: Standalone,
}

/// The client's view of a cluster.
pub(super) struct SlotMap {
    env: Env,
    url: RedisUrl,
    config: RedisConfig,
    seeds: Vec<Address>,
    pub(super) discovery: Arc<Discovery>,
    pub(super) subscription: OnceLock<Subscription>,
    pub(super) failover_listener: OnceLock<FailoverListener>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    nodes: BTreeMap<Address, Arc<Node>>,
    /// The primary of each slot. Empty until the first refresh.
    owners: Vec<Option<Arc<Node>>>,
    primaries: BTreeSet<Address>,
    replicas: BTreeSet<Address>,
    refreshes: usize,
    closed: bool,
}

/// One entry of the reply to `CLUSTER SLOTS`.
struct SlotRange {
    slots: RangeInclusive<usize>,
    primary: Address,
    replicas: Vec<Address>,
}

impl SlotMap {
    pub(super) fn new(url: &RedisUrl, seeds: &[Address], env: &Env, config: &RedisConfig) -> Self {
        Self {
            env: env.clone(),
            url: url.clone(),
            config: config.clone(),
            seeds: seeds.to_vec(),
            discovery: Discovery::new(env),
            subscription: OnceLock::new(),
            failover_listener: OnceLock::new(),
            state: Mutex::default(),
        }
    }

    /// Returns the primary of `slot`. Without one, any primary redirects or reports the problem.
    pub(super) async fn owner(self: &Arc<Self>, slot: usize) -> Result<Arc<Node>> {
        loop {
            let owner = {
                let owners = &lock(&self.state).owners;
                owners.get(slot).into_iter().chain(owners).flatten().next().cloned()
            };
            match owner {
                Some(node) => return Ok(node),
                None => self.discovery.refresh(self).await?,
            }
        }
    }

    /// Returns the primaries, sorted by address.
    pub(super) fn primaries(&self) -> Vec<Address> {
        lock(&self.state).primaries.iter().cloned().collect()
    }

    /// Records a `MOVED` redirection. Other slots have probably moved too.
    pub(super) fn set_owner(&self, slot: usize, node: &Arc<Node>) {
        if let Some(owner) = lock(&self.state).owners.get_mut(slot) {
            *owner = Some(Arc::clone(node));
        }
        self.discovery.request_refresh();
    }

    pub(super) fn node(&self, address: &Address) -> Arc<Node> {
        self.node_in(&mut lock(&self.state), address)
    }

    pub(super) fn close(&self) {
        self.discovery.stop();
        let mut state = lock(&self.state);
        state.closed = true;
        state.nodes.values().for_each(|node| node.transport.close());
    }

    fn node_in(&self, state: &mut State, address: &Address) -> Arc<Node> {
        if let Some(node) = state.nodes.get(address) {
            return Arc::clone(node);
        }
        let url = self.url.server(address);
        let config = RedisConfig { redacted_url: url.to_string(), ..self.config.clone() };
        let transport =
            Standalone::new(Arc::new(TcpConnector::new(url, &self.env)), &self.env, &config);
        if let Some((channel, subscriber)) = self.subscription.get() {
            transport.subscribe(channel, Arc::clone(subscriber));
        }
        let discovery = Arc::clone(&self.discovery);
        let listener = self.failover_listener.get().cloned();
        transport.on_failover(Arc::new(move || {
            discovery.request_refresh();
            listener.iter().for_each(|listener| listener());
        }));
        if state.closed {
            transport.close();
        }
        let node = Arc::new(Node { address: address.clone(), transport });
        state.nodes.insert(address.clone(), Arc::clone(&node));
        node
    }

    /// Returns the nodes to query. It rotates among the primaries, because one may have a stale view.
    fn candidates(&self) -> Vec<Address> {
        let mut state = lock(&self.state);
        state.refreshes = state.refreshes.wrapping_add(1);
        let mut candidates: Vec<_> = state.primaries.iter().cloned().collect();
        candidates.rotate_left(state.refreshes % state.primaries.len().max(1));
        let seeds = self.seeds.iter().filter(|seed| !state.primaries.contains(*seed));
        candidates.extend(seeds.chain(&state.replicas).cloned());
        candidates
    }

    /// Uses `CLUSTER SLOTS`, because Redis 6.2 lacks its successor `CLUSTER SHARDS`.
    async fn read_slots(&self, address: Address) -> Result<Vec<SlotRange>> {
        let node = self.node(&address);
        let reply = query(&node.transport, cmd("CLUSTER").arg("SLOTS").take()).await?;
        let ranges: Vec<_> = decode("CLUSTER SLOTS", reply, |reply| {
            list(reply)?.iter().map(|range| parse_range(range, &address.0)).collect()
        })?;
        if ranges.is_empty() {
            let message = format!("the cluster node {} knows no slots", format_address(&address));
            return Err(Error::new(ErrorKind::StoreUnavailable, message));
        }
        Ok(ranges)
    }

    fn install(&self, ranges: &[SlotRange]) {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        state.owners = vec![None; SLOTS];
        for SlotRange { slots, primary, .. } in ranges {
            let node = self.node_in(state, primary);
            state.owners[slots.clone()].fill(Some(node));
        }
        state.replicas = ranges.iter().flat_map(|range| range.replicas.clone()).collect();
        let primaries = ranges.iter().map(|range| range.primary.clone()).collect();
        let previous = std::mem::replace(&mut state.primaries, primaries);
        let replaced = previous.difference(&state.primaries);
        let replaced: Vec<_> = replaced.filter_map(|it| state.nodes.get(it).cloned()).collect();
        // Another node's connections close when its last request has finished.
        state.nodes.retain(|address, _| state.primaries.contains(address));
        drop(guard);
        for node in replaced {
            let address = format_address(&node.address);
            self.env.log(move || tracing::info!(address, "a cluster node is no longer a primary"));
            node.transport.disconnect();
            self.failover_listener.get().inspect(|listener| listener());
        }
    }
}

impl Refresh for SlotMap {
    fn refresh(self: Arc<Self>) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let env = &self.env;
            let mut candidates = self.candidates().into_iter();
            let mut queries = FuturesUnordered::new();
            let mut error = Error::no_response();
            let started = env.now();
            let mut limit = pin!(silence(env, REFRESH_TIMEOUT, || started));
            loop {
                queries.extend(candidates.next().map(|address| self.read_slots(address)));
                let next = timeout_at(env, env.now() + HEDGE_DELAY, queries.next());
                let Ok(next) = run_unless(&mut limit, next).await else { break };
                match next {
                    Some(Some(Ok(ranges))) => {
                        self.install(&ranges);
                        return Ok(());
                    }
                    // A configuration error says more than an unreachable node.
                    Some(Some(Err(cause))) if error.kind() == ErrorKind::StoreUnavailable => {
                        error = cause;
                    }
                    Some(None) => break,
                    _ => {}
                }
            }
            Err(error)
        })
    }
}

/// Parses `[first, last, primary, replica…]`. A node without a host is on `default_host`.
fn parse_range(range: &Value, default_host: &str) -> Option<SlotRange> {
    let address = |node: &Value| {
        let [host, port, ..] = list(node)? else { return None };
        let host = text(host).filter(|host| !host.is_empty()).unwrap_or(default_host);
        Some((host.to_owned(), int(port)?))
    };
    let [first, last, primary, replicas @ ..] = list(range)? else { return None };
    let first: usize = int(first)?;
    let last: usize = int(last)?;
    (first <= last && last < SLOTS).then_some(SlotRange {
        slots: first..=last,
        primary: address(primary)?,
        replicas: replicas.iter().filter_map(address).collect(),
    })
}
