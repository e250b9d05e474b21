//! The wait-for graph on Redis.
//!
//! An owner's waits are in the queues of many locks, so each owner has an index of them. The index
//! is updated separately and may be stale. It only says which locks to read.

use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::raw::{AcquireRequest, AttemptId, MAX_LISTED, WaitEdge, WaitForGraph};
use leasehold_engine::{BoxFuture, Name, Owner, Result};
use redis::cmd;

use super::ConnectionRole;
use super::codec::{self, decode, list, millis, text};
use super::error::check;
use super::scripts::Invocation;
use super::store::RedisStore;
use super::transport::query;

impl RedisStore {
    /// Adds the queued requests to their owners' indexes. The next heartbeat repairs a failure.
    pub(super) async fn record_waits(&self, queued: Vec<&AcquireRequest>) {
        let calls = queued.into_iter().filter_map(|request| {
            let call = Invocation::new([self.keys.waits_key(request.owner?)]);
            Some(call.arg((
                index_entry(request.attempt_id, &request.name),
                millis(request.wait?.waiter_ttl),
            )))
        });
        let calls: Vec<_> = calls.collect();
        let replies = self
            .scripts
            .record_wait
            .call_each(&*self.transport, ConnectionRole::Requests, &calls)
            .await;
        if let Err(error) =
            replies.and_then(|it| it.values.into_iter().try_for_each(|it| check(it).map(drop)))
        {
            self.env.log(move || {
                tracing::warn!(%error, "cannot record a wait; deadlock detection may be delayed");
            });
        }
    }
}

impl WaitForGraph for RedisStore {
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>> {
        Box::pin(async move {
            let mut range = cmd("ZRANGE");
            range.arg((self.keys.waits_key(owner), 0, -1));
            let index = query(&*self.transport, range).await?;
            let waits = list(&index).unwrap_or_default().iter().filter_map(|entry| {
                let (attempt, name) = text(entry)?.split_once(' ')?;
                Some((AttemptId::from_hex(attempt)?, Name::new(name).ok()?))
            });
            let waits: Vec<_> = waits.collect();
            let call = |(attempt, name): &(AttemptId, Name)| {
                self.invocation(name).arg((MAX_LISTED, attempt.to_hex()))
            };
            let calls: Vec<_> = waits.iter().map(call).collect();
            let replies = self
                .scripts
                .inspect
                .call_each(&*self.transport, ConnectionRole::Requests, &calls)
                .await?;
            let mut edges = Vec::new();
            for ((attempt, name), reply) in waits.into_iter().zip(replies.values) {
                let (mut lock, priority) =
                    decode("inspect", reply, |it| codec::lock_info(&name, it))?;
                let Some(waiter) = lock.waiters.pop() else { continue };
                let holders = lock.holder.into_iter().chain(lock.others).collect();
                let mode = waiter.mode;
                let client_info = waiter.client_info;
                edges.push(WaitEdge { name, attempt, mode, priority, client_info, holders });
            }
            Ok(edges)
        })
    }

    fn remove_edge(&self, owner: Owner, attempt: AttemptId, name: &Name) {
        let mut remove = cmd("ZREM");
        remove.arg((self.keys.waits_key(owner), index_entry(attempt, name)));
        let env = self.env.clone();
        let transport = std::sync::Arc::clone(&self.transport);
        self.env.spawn(Box::pin(async move {
            timeout_at(&env, env.now() + REQUEST_TIMEOUT, query(&*transport, remove)).await;
        }));
    }
}

fn index_entry(attempt: AttemptId, name: &Name) -> String {
    format!("{} {}", attempt.to_hex(), name.as_str())
}
