//! Waits for a lock by watching older nodes.

use std::slice::from_ref;

use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::raw::session::{blocker, report_backlog};
use leasehold_engine::raw::{AcquireRequest, Grant, Wait};
use leasehold_engine::{Error, LockMode, Result};
use zookeeper_client as zk;

use super::acquire::Position;
use super::keys::{Contenders, Record, escape};
use super::store::ZooKeeperStore;

impl ZooKeeperStore {
    /// Waits until the lock is granted.
    pub(super) async fn acquire_waiting(
        &self,
        request: &AcquireRequest,
        wait: &Wait,
    ) -> Result<Grant> {
        self.capabilities.ensure_supported(from_ref(request))?;
        let result = async {
            let enqueue = Box::pin(self.availability.observe(self.enqueue(request, wait)));
            let mut position = self.admission.run(&self.env, enqueue).await?;
            while position.waiters_ahead().is_some() {
                let _ = wait.queued.set(());
                self.await_change(request, position).await?;
                position = self.availability.observe(self.position(request)).await?;
            }
            self.availability.observe(self.grant(request, &position)).await
        };
        let report = report_backlog(&self.env, wait, |it| self.write_backlog(request, it));
        let Ok(result) = run_unless(report, result).await;
        self.delete_if_rejected(request, result).await
    }

    /// Updates the backlog in a waiter's record, unless that has been changed or deleted.
    async fn write_backlog(&self, request: &AcquireRequest, backlog: u32) -> Result<()> {
        let attempt = self.attempts.get(request.attempt_id);
        let queued = attempt.and_then(|it| it.node.zip(it.session.connection()));
        let (node, connection) = queued.ok_or_else(Error::no_response)?;
        let found = connection.if_exists(connection.client.get_data(&node.path)).await?;
        let Some((record, stat)) =
            found.and_then(|(data, stat)| Some((Record::decode(&data)?, stat)))
        else {
            return Ok(());
        };
        let data = Record { backlog, ..record }.encode();
        let write = connection.client.set_data(&node.path, &data, Some(stat.version));
        connection.if_exists(write).await.map(drop)
    }

    /// Creates the attempt's node and, if it has to wait, its entry in the wait-for graph.
    async fn enqueue(&self, request: &AcquireRequest, wait: &Wait) -> Result<Position> {
        let position = self.position(request).await?;
        let Some(ahead) = position.waiters_ahead().filter(|_| !wait.queued.initialized()) else {
            return Ok(position);
        };
        let limit = request.wait.map_or(0, |wait| wait.max_queue);
        if ahead >= limit as usize {
            return Err(Error::queue_full(&request.name, limit));
        }
        if let Some(owner) = request.owner {
            let id = request.attempt_id.to_hex();
            let name = escape(&request.name);
            let path = format!("{}/{id}-{name}", self.url.waits_path(owner));
            let node = (path.as_str(), &[][..], zk::CreateMode::Ephemeral);
            self.create(&position.connection, request, node, |it| {
                it.wait_path = Some(path.clone())
            })
            .await?;
        }
        Ok(position)
    }

    /// Waits until the lock is worth reading again.
    async fn await_change(&self, request: &AcquireRequest, position: Position) -> Result<()> {
        // A read after a disconnect reports the outage, so that a timeout is not blamed on the holder.
        let mut states = position.connection.client.state_watcher();
        if let Some(watcher) = self.availability.observe(self.watch(request, &position)).await? {
            // The periodic read keeps the session in use.
            let recheck_at = self.env.now() + self.env.jitter(position.session.ttl / 2);
            // A caller that stops polling must not keep the session open.
            drop(position);
            timeout_at(&self.env, recheck_at, run_unless(states.changed(), watcher.changed()))
                .await;
        }
        Ok(())
    }

    /// Watches one predecessor, or the whole lock. Returns `None` if it has changed since the read.
    async fn watch(
        &self,
        request: &AcquireRequest,
        position: &Position,
    ) -> Result<Option<zk::OneshotWatcher>> {
        let Position { connection, contenders, index, .. } = position;
        let modes: Vec<_> = contenders.modes().take(*index).collect();
        if let Some(blocker) = blocker(&modes, request.mode) {
            let watch = connection.client.get_and_watch_data(&contenders.0[blocker].path);
            let Some((data, _, watcher)) = connection.if_exists(watch).await? else {
                return Ok(None);
            };
            let is_downgraded = request.mode == LockMode::Shared
                && contenders.0[blocker].attempt_id.is_some()
                && Record::is_shared(&data);
            return Ok((!is_downgraded).then_some(watcher));
        }
        let path = self.url.lock_path(&request.name);
        let watch = connection.client.list_and_watch_children(&path);
        let Some((children, watcher)) = connection.if_exists(watch).await? else { return Ok(None) };
        // Older nodes can only disappear, which changes the attempt's index.
        let is_unchanged =
            Contenders::parse(&path, &children).position(request.attempt_id) == Some(*index);
        Ok(is_unchanged.then_some(watcher))
    }
}
