//! The connections to the nodes, and requests to one node.

use std::slice::from_ref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_engine::raw::runtime::within_limit;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env};
use leasehold_engine::{Error, ErrorKind, Result};
use redis::{Cmd, Value};

use super::RedlockUrl;
use super::missed_calls::MissedCalls;
use super::scripts::{Reply, Report};
use crate::codec::decode;
use crate::scripts::{Invocation, Script};
use crate::transport::query;
use crate::{ConnectionRole, Standalone, TcpConnector, Transport};

/// The floor of the time limit after which a node counts as failed. This delays a caller only if the other nodes
/// disagree, so it can be generous. Both phases of an acquire fit in the client's request timeout.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// Clocks that are closer than this agree.
const MAX_SKEW_US: u64 = 1_000_000;

/// One script call, which can be sent to any node.
pub(super) struct Call {
    pub(super) script: Arc<Script>,
    pub(super) invocation: Invocation,
    pub(super) role: ConnectionRole,
    /// Until when the call is repeated on a node that has missed it.
    pub(super) repeat_until: Option<BootTime>,
}

/// The nodes of one client, which are addressed by their index in the URL.
pub(super) struct Nodes {
    pub(super) env: Env,
    nodes: Vec<Node>,
    seen: Mutex<Vec<Seen>>,
}

/// What a node has last reported about itself.
#[derive(Clone, Default)]
struct Seen {
    /// Empty until it is known.
    run_id: String,
    /// Its clock in microseconds, and when that reply arrived.
    clock: Option<(u64, BootTime)>,
}

struct Node {
    address: String,
    transport: Standalone,
    /// Whether the last request got no response.
    suspect: AtomicBool,
    missed_calls: Mutex<MissedCalls>,
}

impl Nodes {
    pub(super) fn new(url: &RedlockUrl, env: &Env) -> Self {
        let nodes = url.nodes.iter().map(|(address, url)| Node {
            address: address.clone(),
            transport: Standalone::new(
                Arc::new(TcpConnector::new(url.clone(), env)),
                env,
                &url.config(),
            ),
            suspect: AtomicBool::new(false),
            missed_calls: Mutex::default(),
        });
        let seen = Mutex::new(vec![Seen::default(); url.nodes.len()]);
        Self { env: env.clone(), nodes: nodes.collect(), seen }
    }

    pub(super) fn count(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn address(&self, index: usize) -> &str {
        &self.nodes[index].address
    }

    pub(super) fn transport(&self, index: usize) -> &dyn Transport {
        &self.nodes[index].transport
    }

    pub(super) fn missed_calls(&self, index: usize) -> &Mutex<MissedCalls> {
        &self.nodes[index].missed_calls
    }

    pub(super) fn is_suspect(&self, index: usize) -> bool {
        self.nodes[index].suspect.load(Ordering::Relaxed)
    }

    /// Runs a script on one node. A node in quarantine counts as unavailable.
    pub(super) async fn call(&self, index: usize, call: &Call) -> Result<Reply> {
        let transport = &self.nodes[index].transport;
        let send = call.script.call_each(transport, call.role, from_ref(&call.invocation));
        let mut replies = self.with_timeout(index, send).await?;
        let value = replies.values.pop().unwrap_or_default();
        let reply = decode("a Redlock script", value, |value| {
            let (report, reply) = Reply::parse(value)?;
            self.record(index, &report);
            Some(reply)
        })?;
        // Checked for every reply, so that no majority counts one server twice.
        self.ensure_distinct()?;
        match reply {
            Reply::Quarantined(remaining) => Err(quarantine_error(remaining)),
            // The first copy of a release may have deleted the key.
            Reply::NotHeld if replies.resent => Ok(Reply::Released),
            reply => Ok(reply),
        }
    }

    /// Runs a script on one node, and returns its reply as it is.
    pub(super) async fn evaluate(
        &self,
        index: usize,
        script: &Script,
        invocation: &Invocation,
    ) -> Result<Value> {
        let transport = &self.nodes[index].transport;
        let send = script.call_each(transport, ConnectionRole::Requests, from_ref(invocation));
        Ok(self.with_timeout(index, send).await?.values.pop().unwrap_or_default())
    }

    /// Runs a command on one node.
    pub(super) async fn query(&self, index: usize, command: Cmd) -> Result<Value> {
        self.with_timeout(index, query(&self.nodes[index].transport, command)).await
    }

    pub(super) async fn close(&self) {
        self.flush_missed_calls().await;
        self.nodes.iter().for_each(|node| node.transport.close());
    }

    pub(super) async fn with_timeout<T>(
        &self,
        index: usize,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let response = within_limit(&self.env, NODE_TIMEOUT, request).await;
        let response = response.unwrap_or_else(|| Err(Error::no_response()));
        self.nodes[index].suspect.store(response.is_err(), Ordering::Relaxed);
        response
    }

    /// Returns a time in microseconds that the clocks of a majority have reached, if so many have
    /// replied. The clocks of a minority therefore cannot move it ahead.
    pub(super) fn clock_us(&self) -> Option<u64> {
        self.clocks_us().into_iter().nth_back(self.count() / 2)
    }

    /// Returns the time that a new fencing token must have reached. If no majority agrees on it, as when
    /// one node is down and another is wrong, this client's clock decides between the nodes' clocks.
    pub(super) fn token_time_us(&self) -> u64 {
        let reached = self.clock_us().unwrap_or(0);
        if self.clocks_agree() {
            return reached;
        }
        let latest = self.clocks_us().pop().unwrap_or(0);
        self.env.timestamp().wall_us.min(latest).max(reached)
    }

    /// Returns whether the clocks of a majority are known, and are close to each other. Otherwise
    /// [`clock_us`](Self::clock_us) may be the time of a node that is behind.
    pub(super) fn clocks_agree(&self) -> bool {
        let agree = |majority: &[u64]| majority[majority.len() - 1] - majority[0] <= MAX_SKEW_US;
        self.clocks_us().windows(self.count() / 2 + 1).any(agree)
    }

    /// Returns the times that the nodes' clocks have reached, in ascending order. It allows for the same
    /// drift as a lease's deadline does.
    fn clocks_us(&self) -> Vec<u64> {
        let now = self.env.now();
        let advanced = |(clock_us, received): (u64, BootTime)| {
            let elapsed = now.since(received);
            clock_us + (elapsed - elapsed / 1000).as_micros() as u64
        };
        let mut clocks: Vec<_> =
            lock(&self.seen).iter().filter_map(|seen| seen.clock.map(advanced)).collect();
        clocks.sort_unstable();
        clocks
    }

    fn record(&self, index: usize, report: &Report<'_>) {
        let seen = &mut lock(&self.seen)[index];
        if report.clock_us > 0 {
            seen.clock = Some((report.clock_us, self.env.now()));
        }
        if !report.run_id.is_empty() {
            report.run_id.clone_into(&mut seen.run_id);
        }
    }

    fn ensure_distinct(&self) -> Result<()> {
        let seen = lock(&self.seen);
        for (second, node) in seen.iter().enumerate().filter(|(_, node)| !node.run_id.is_empty()) {
            if let Some(first) = seen[..second].iter().position(|other| other.run_id == node.run_id)
            {
                return Err(Error::invalid_input(format!(
                    "{} and {} in the Redlock URL are the same server; each node must be a separate one",
                    self.address(first),
                    self.address(second)
                )));
            }
        }
        Ok(())
    }
}

fn quarantine_error(remaining: Duration) -> Error {
    let message = format!(
        "it started recently and may have lost leases, so it does not vote for another {:.0}s \
         (see max_ttl and quarantine in docs/stores/redlock.md)",
        remaining.as_secs_f64().ceil()
    );
    Error::new(ErrorKind::StoreUnavailable, message)
}
