//! The transport for Redis Cluster. It splits a pipeline by node, and follows redirections (Redis
//! Cluster specification, "Redirection and resharding").
//!
//! A command is sent again only after a reply that proves that it was not executed.

mod slots;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use leasehold_engine::raw::runtime::{Backoff, timeout_at};
use leasehold_engine::raw::{BootTime, Env};
use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use redis::{Arg, Cmd, Value, cmd};

use self::slots::{Node, SlotMap};
use super::codec::{decode, int, list, text};
use super::error::{Redirect, unavailable_reply};
use super::keys::slot;
use super::transport::query;
use super::url::{format_address, parse_address};
use super::{
    Address, ConnectionRole, FailoverListener, PubSub, RedisConfig, RedisUrl, Subscriber, Transport,
};

/// How long one slow node or migrating slot may delay the other commands of a pipeline.
const REQUEST_GRACE: Duration = Duration::from_millis(1500);
const RENEWAL_GRACE: Duration = Duration::from_millis(250);
/// Rounds without a delay. A redirection normally needs one.
const IMMEDIATE_ROUNDS: usize = 2;
const MIN_RETRY_DELAY: Duration = Duration::from_millis(5);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A [`Transport`] to the primaries of a cluster.
pub(super) struct Cluster {
    env: Env,
    slots: Arc<SlotMap>,
}

/// A command that has no final reply yet.
struct Pending {
    index: usize,
    /// The node that is importing its slot, after an `ASK` redirection.
    importer: Option<Arc<Node>>,
}

/// One pipeline on its way through the cluster.
struct Batch {
    role: ConnectionRole,
    grace: Duration,
    commands: Vec<Cmd>,
    replies: Vec<Value>,
    /// A final `WAIT`, which is sent to each node, and the worst reply to it.
    wait: Option<(Cmd, Value)>,
}

impl Cluster {
    pub(super) fn new(url: &RedisUrl, seeds: &[Address], env: &Env, config: &RedisConfig) -> Self {
        Self { env: env.clone(), slots: Arc::new(SlotMap::new(url, seeds, env, config)) }
    }

    async fn run(&self, mut batch: Batch) -> Result<Vec<Value>> {
        let deadline = self.env.now() + batch.grace;
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut pending: Vec<_> =
            (0..batch.commands.len()).map(|index| Pending { index, importer: None }).collect();
        for round in 0.. {
            if pending.is_empty() || (round > IMMEDIATE_ROUNDS && self.env.now() >= deadline) {
                break;
            }
            if round > IMMEDIATE_ROUNDS {
                self.env.sleep_until(backoff.next(&self.env)).await;
            }
            pending = self.send_round(&mut batch, pending).await?;
        }
        // A redirection would otherwise count as a permanent error.
        for Pending { index, .. } in pending {
            let message = format!("cluster slot {} is migrating", slot_of(&batch.commands[index]));
            batch.replies[index] =
                unavailable_reply(&Error::new(ErrorKind::StoreUnavailable, message));
        }
        batch.replies.extend(batch.wait.map(|(_, reply)| reply));
        Ok(batch.replies)
    }

    /// Sends each command to its node, and returns those that must be sent again.
    ///
    /// A failed node fails only its own commands. Otherwise it would end leases on all other nodes.
    async fn send_round(&self, batch: &mut Batch, pending: Vec<Pending>) -> Result<Vec<Pending>> {
        let mut groups = BTreeMap::<Address, (Arc<Node>, Vec<Pending>)>::new();
        let no_response = unavailable_reply(&Error::no_response());
        for command in pending {
            batch.replies[command.index] = no_response.clone();
            let node = match &command.importer {
                Some(node) => Arc::clone(node),
                None => self.slots.owner(slot_of(&batch.commands[command.index])).await?,
            };
            groups.entry(node.address.clone()).or_insert((node, Vec::new())).1.push(command);
        }
        let send = |(node, group): (Arc<Node>, Vec<Pending>)| {
            let role = batch.role;
            let commands = batch.commands_of(&group);
            async move { (node.transport.send(role, commands).await, node, group) }
        };
        let mut requests: FuturesUnordered<_> = groups.into_values().map(send).collect();
        let sent = self.env.now();
        let mut deadline = BootTime::NEVER;
        let mut again = Vec::new();
        // The clock starts once there is a reply to deliver.
        if batch.replies.iter().any(|it| !is_error(it)) {
            deadline = sent + batch.grace;
        }
        while let Some(Some((result, node, group))) =
            timeout_at(&self.env, deadline, requests.next()).await
        {
            match result {
                Ok(replies) => {
                    let now = self.env.now();
                    deadline = deadline.min(now + batch.grace.max(2 * now.since(sent)));
                    batch.record(&group, replies);
                    let redirect =
                        |it: &Pending| self.redirect(it, &node, &batch.replies[it.index]);
                    again.extend(group.iter().filter_map(redirect));
                }
                Err(error) => {
                    self.slots.discovery.request_refresh();
                    if group.len() == batch.commands.len() {
                        return Err(error);
                    }
                    group.iter().for_each(|it| batch.replies[it.index] = unavailable_reply(&error));
                }
            }
        }
        Ok(again)
    }

    /// Returns how to send a command again, if `reply` from `node` calls for that.
    fn redirect(&self, command: &Pending, node: &Node, reply: &Value) -> Option<Pending> {
        let target = |(host, port): Address| {
            self.slots.node(&(if host.is_empty() { node.address.0.clone() } else { host }, port))
        };
        let importer = match Redirect::of(reply)? {
            Redirect::Moved(slot, address) => {
                self.slots.set_owner(slot, &target(address));
                None
            }
            Redirect::Ask(address) => Some(target(address)),
            Redirect::TryAgain => None,
            Redirect::Down => {
                self.slots.discovery.request_refresh();
                return None;
            }
        };
        Some(Pending { index: command.index, importer })
    }

    /// Scans one primary after the other. A cursor has the form `<address> <the node's cursor>`.
    async fn scan(&self, command: &Cmd) -> Result<Value> {
        let cursor = argument(command, 1).and_then(|cursor| cursor.split_once(' '));
        let (address, cursor) = match cursor.and_then(|(it, rest)| Some((parse_address(it)?, rest)))
        {
            Some(position) => position,
            None => {
                self.slots.discovery.refresh(&self.slots).await?;
                (self.slots.primaries().swap_remove(0), "0")
            }
        };
        let mut scan = cmd("SCAN");
        scan.arg(cursor).arg((2..).map_while(|index| argument(command, index)).collect::<Vec<_>>());
        let reply = query(&self.slots.node(&address).transport, scan).await?;
        let (cursor, keys) = decode("SCAN", reply, |page| {
            let [cursor, keys] = list(page)? else { return None };
            Some((text(cursor)?.to_owned(), keys.clone()))
        })?;
        let next = match &*cursor {
            "0" => self.slots.primaries().into_iter().find(|next| *next > address),
            _ => Some(address),
        };
        let cursor = next.map_or("0".to_owned(), |it| format!("{} {cursor}", format_address(&it)));
        Ok(Value::Array(vec![Value::SimpleString(cursor), keys]))
    }
}

impl Batch {
    fn new(role: ConnectionRole, mut commands: Vec<Cmd>) -> Self {
        let wait = commands.pop_if(|last| argument(last, 0) == Some("WAIT"));
        let grace = match role {
            ConnectionRole::Requests => REQUEST_GRACE,
            ConnectionRole::Renewal => RENEWAL_GRACE,
        };
        let replies = vec![Value::Nil; commands.len()];
        let wait = wait.map(|wait| (wait, Value::Int(u16::MAX.into())));
        Self { role, grace, commands, replies, wait }
    }

    /// Returns the pipeline for one node.
    fn commands_of(&self, group: &[Pending]) -> Vec<Cmd> {
        let commands = group.iter().flat_map(|Pending { index, importer }| {
            let asking = importer.as_ref().map(|_| cmd("ASKING"));
            asking.into_iter().chain([self.commands[*index].clone()])
        });
        commands.chain(self.wait.iter().map(|(wait, _)| wait.clone())).collect()
    }

    /// Records the replies to that pipeline.
    fn record(&mut self, group: &[Pending], replies: Vec<Value>) {
        let mut replies = replies.into_iter();
        for Pending { index, importer } in group {
            self.replies[*index] = replies.nth(importer.iter().len()).unwrap_or_default();
        }
        // A node that only redirected has written nothing, and may be a replica that rejects WAIT.
        let executed = group.iter().any(|it| !is_error(&self.replies[it.index]));
        if let (Some((_, worst)), Some(reply)) = (&mut self.wait, replies.next())
            && executed
            && int::<u16>(&reply) < int(worst)
        {
            *worst = reply;
        }
    }
}

impl Transport for Cluster {
    fn send(&self, role: ConnectionRole, commands: Vec<Cmd>) -> BoxFuture<'_, Result<Vec<Value>>> {
        Box::pin(async move {
            match &commands[..] {
                [scan] if argument(scan, 0) == Some("SCAN") => Ok(vec![self.scan(scan).await?]),
                _ => self.run(Batch::new(role, commands)).await,
            }
        })
    }

    /// Subscribes on each node that is used, so a waiter is notified by its own lock's node. The
    /// copies that the cluster forwards to the other nodes are harmless.
    fn subscribe(&self, channel: &str, subscriber: Arc<dyn Subscriber>) -> PubSub {
        let _ = self.slots.subscription.set((channel.to_owned(), subscriber));
        PubSub::Uncounted
    }

    fn on_failover(&self, listener: FailoverListener) {
        let _ = self.slots.failover_listener.set(listener);
    }

    fn close(&self) {
        self.slots.close();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.close();
    }
}

fn is_error(reply: &Value) -> bool {
    matches!(reply, Value::ServerError(_))
}

fn argument(command: &Cmd, index: usize) -> Option<&str> {
    match command.args_iter().nth(index)? {
        Arg::Simple(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

/// Returns the slot of a command's first key, or 0 if it has none.
fn slot_of(command: &Cmd) -> usize {
    let is_script = matches!(argument(command, 0), Some("EVAL" | "EVALSHA"));
    argument(command, if is_script { 3 } else { 1 }).map_or(0, slot)
}
