//! The connections to the nodes, and requests to one node.

use std::slice::from_ref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use redis::{Cmd, Value};

use super::RedlockUrl;
use super::backlog::Backlog;
use super::scripts::Reply;
use crate::runtime::timeout_at;
use crate::store::redis::codec::decode;
use crate::store::redis::scripts::{Invocation, Script};
use crate::store::redis::transport::query;
use crate::store::redis::{ConnectionRole, Standalone, TcpConnector, Transport};
use crate::sys::{BootTime, Env, lock};
use crate::{Error, ErrorKind, Result};

/// A node that takes longer counts as failed. This delays a caller only if the other nodes
/// disagree, so it can be generous. Both phases of an acquire fit in the client's request timeout.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(2);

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
    /// The `run_id` in each node's last reply.
    run_ids: Mutex<Vec<Option<String>>>,
}

struct Node {
    address: String,
    transport: Standalone,
    /// Whether the last request got no response.
    suspect: AtomicBool,
    backlog: Mutex<Backlog>,
}

impl Nodes {
    pub(super) fn new(url: &RedlockUrl, env: &Env) -> Self {
        let nodes = url.nodes.iter().map(|(address, url)| Node {
            address: address.clone(),
            transport: Standalone::new(
                Arc::new(TcpConnector::new(url.clone())),
                env,
                &url.config(),
            ),
            suspect: AtomicBool::new(false),
            backlog: Mutex::default(),
        });
        let run_ids = Mutex::new(vec![None; url.nodes.len()]);
        Self { env: env.clone(), nodes: nodes.collect(), run_ids }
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

    pub(super) fn backlog(&self, index: usize) -> &Mutex<Backlog> {
        &self.nodes[index].backlog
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
        let (run_id, reply) = decode("a Redlock script", value, Reply::parse)?;
        lock(&self.run_ids)[index] = Some(run_id);
        // Checked for every reply, so that no majority counts one server twice.
        self.ensure_distinct()?;
        match reply {
            Reply::Quarantined(remaining) => Err(quarantine_error(remaining)),
            // The first copy of a release may have deleted the key.
            Reply::NotHeld if replies.resent => Ok(Reply::Released),
            reply => Ok(reply),
        }
    }

    /// Runs a command on one node.
    pub(super) async fn query(&self, index: usize, command: Cmd) -> Result<Value> {
        self.with_timeout(index, query(&self.nodes[index].transport, command)).await
    }

    pub(super) async fn close(&self) {
        self.flush_backlogs().await;
        self.nodes.iter().for_each(|node| node.transport.close());
    }

    pub(super) async fn with_timeout<T>(
        &self,
        index: usize,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let response = timeout_at(&self.env, self.env.now() + NODE_TIMEOUT, request).await;
        let response = response.unwrap_or_else(|| Err(Error::no_response()));
        self.nodes[index].suspect.store(response.is_err(), Ordering::Relaxed);
        response
    }

    fn ensure_distinct(&self) -> Result<()> {
        let run_ids = lock(&self.run_ids);
        for (second, run_id) in run_ids.iter().enumerate().filter(|(_, id)| id.is_some()) {
            if let Some(first) = run_ids[..second].iter().position(|other| other == run_id) {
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
         (see max_ttl and quarantine in docs/redlock.md)",
        remaining.as_secs_f64().ceil()
    );
    Error::new(ErrorKind::StoreUnavailable, message)
}
