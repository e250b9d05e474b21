//! Creates an attempt's node, and decides whether it holds the lock.
//!
//! A create cannot be repeated, because each one gets a new sequence number. If its response was
//! lost, the attempt looks for a node with its id before it creates another.

use std::sync::Arc;

use futures_util::future::join;
use leasehold_engine::raw::session::{min_initial_ttl, new_grant};
use leasehold_engine::raw::{
    AcquireRequest, AttemptId, BootTime, ClientRecord, CurrentHolder, Grant, LeaseRef, TryAcquire,
    lease_deadline,
};
use leasehold_engine::{Error, ErrorKind, LockMode, Name, Result};
use zookeeper_client as zk;

use super::attempts::{Attempt, Node};
use super::connection::Connection;
use super::keys::{Contenders, Record};
use super::session::Session;
use super::store::ZooKeeperStore;

/// One attempt's view of its lock.
///
/// It comes from a server that may lag behind, but that has seen the attempt's own node. It can
/// therefore only show predecessors that are gone, and never miss one.
pub(super) struct Position {
    pub(super) session: Arc<Session>,
    pub(super) connection: Connection,
    pub(super) contenders: Contenders,
    /// The attempt's index in `contenders`.
    pub(super) index: usize,
    /// A time before the read.
    sent: BootTime,
}

impl Position {
    /// Returns how many waiters are ahead, or `None` if the attempt holds the lock.
    pub(super) fn waiters_ahead(&self) -> Option<usize> {
        self.index.checked_sub(self.contenders.split().0.len())
    }
}

impl ZooKeeperStore {
    /// Acquires a lock without waiting.
    pub(super) async fn try_acquire_one(&self, request: &AcquireRequest) -> Result<TryAcquire> {
        let result = async {
            let position = self.admission.run(&self.env, Box::pin(self.position(request))).await?;
            if position.waiters_ahead().is_none() {
                return Ok(TryAcquire::Granted(self.grant(request, &position).await?));
            }
            let Position { connection, contenders, .. } = position;
            let lease = LeaseRef::of(request);
            let holder = connection.client.get_data(&contenders.0[0].path);
            let (holder, deleted) = join(connection.if_exists(holder), self.delete(&lease)).await;
            deleted?;
            let record = holder.ok().flatten().and_then(|(data, _)| Record::decode(&data));
            let client_info = record.map(|record| record.client.into_parts().0);
            Ok(TryAcquire::Busy(Some(CurrentHolder { expires_in: None, client_info })))
        };
        self.delete_if_rejected(request, result.await).await
    }

    /// The caller does not release an attempt that was rejected outright.
    pub(super) async fn delete_if_rejected<T>(
        &self,
        request: &AcquireRequest,
        result: Result<T>,
    ) -> Result<T> {
        if result.as_ref().is_err_and(|error| error.kind().is_rejection()) {
            self.delete(&LeaseRef::of(request)).await?;
        }
        result
    }

    /// Creates the attempt's node unless it exists, and reads the lock.
    ///
    /// # Errors
    /// If the node was deleted, or the lock is in use in an incompatible mode.
    pub(super) async fn position(&self, request: &AcquireRequest) -> Result<Position> {
        let name = &request.name;
        let id = request.attempt_id;
        let attempt = self.attempt(request).await?;
        let sent = self.env.now();
        let connection = attempt.session.connection().ok_or_else(|| request.cancelled())?;
        let mut contenders = None;
        if attempt.node.is_none() {
            let reported_at = attempt.session.heartbeat.reported_at();
            let mut node = self.find_node(&connection, &attempt, name, id).await?;
            if node.is_none() {
                // `join` polls in order, so the listing follows the create unless that is repeated.
                let create = self.create_contender(&connection, &attempt, request);
                let (created, listed) = join(create, self.list(&connection, name)).await;
                node = Some(created?);
                contenders = listed.ok().filter(|it| it.position(id).is_some());
            }
            attempt.session.confirm(reported_at);
            self.attempts.update(id, |attempt| attempt.node = node);
        }
        let mut contenders = match contenders {
            Some(contenders) => contenders,
            None => self.list(&connection, name).await?,
        };
        apply_downgrade(&connection, &mut contenders).await?;
        let index = contenders.position(id).ok_or_else(|| request.cancelled())?;
        let first = &contenders.0[0];
        let own = &contenders.0[index];
        if first.attempt_id.is_some() && !first.mode.is_compatible(request.mode) {
            return Err(request.mode_conflict(first.mode));
        }
        if own.has_overflowed() {
            let path = self.url.lock_path(name);
            let message =
                format!("lock {name} has used all sequence numbers: delete the node {path:?}");
            return Err(Error::new(ErrorKind::StoreFailed, message));
        }
        Ok(Position { session: attempt.session, connection, contenders, index, sent })
    }

    /// Returns the state of an attempt, which is new unless the request is a retry.
    async fn attempt(&self, request: &AcquireRequest) -> Result<Attempt> {
        if let Some(attempt) = self.attempts.get(request.attempt_id) {
            return Ok(attempt);
        }
        let session = self.session_for(request.ttl + request.lock_delay).await?;
        session.ensure_covers(&LeaseRef::of(request), request.auto_renew)?;
        let attempt = Attempt::new(session, request.auto_renew);
        self.attempts.insert(request.attempt_id, attempt).ok_or_else(|| request.cancelled())
    }

    /// Returns the attempt's node, even if the response to its create was lost.
    pub(super) async fn find_node(
        &self,
        connection: &Connection,
        attempt: &Attempt,
        name: &Name,
        id: AttemptId,
    ) -> Result<Option<Node>> {
        if attempt.node.is_some() || !attempt.create_sent {
            return Ok(attempt.node.clone());
        }
        connection.barrier().await?;
        let mut contenders = self.list(connection, name).await?;
        let Some(index) = contenders.position(id) else { return Ok(None) };
        let path = contenders.0.swap_remove(index).path;
        let stat = connection.call(connection.client.check_stat(&path)).await?;
        Ok(stat.map(|stat| Node { path, fencing_token: stat.czxid.cast_unsigned() }))
    }

    async fn create_contender(
        &self,
        connection: &Connection,
        attempt: &Attempt,
        request: &AcquireRequest,
    ) -> Result<Node> {
        let &AcquireRequest { attempt_id, mode, lock_delay, .. } = request;
        let prefix = self.url.contender_prefix(&request.name, attempt_id, mode);
        let session_ttl = attempt.session.ttl;
        let client = ClientRecord::of(request);
        let data =
            Record { mode: mode.encode(), session_ttl, lock_delay, client, backlog: 0 }.encode();
        let node = (prefix.as_str(), data.as_slice(), zk::CreateMode::EphemeralSequential);
        let created = self.create(connection, request, node, |it| it.create_sent = true).await;
        if created.as_ref().is_err_and(|error| error.kind() == ErrorKind::StoreFailed) {
            self.attempts.update(attempt_id, |attempt| attempt.create_sent = false);
        }
        let (stat, sequence) = created?.ok_or_else(|| request.cancelled())?;
        Ok(Node { path: format!("{prefix}{sequence}"), fencing_token: stat.czxid.cast_unsigned() })
    }

    /// Creates a node of an attempt, and its parents. Returns `None` if the node exists.
    ///
    /// The request is queued in one step with `mark`. A concurrent release therefore either prevents
    /// the request, or sees the mark and is queued behind it.
    pub(super) async fn create(
        &self,
        connection: &Connection,
        request: &AcquireRequest,
        (path, data, mode): (&str, &[u8], zk::CreateMode),
        mark: impl Fn(&mut Attempt),
    ) -> Result<Option<(zk::Stat, zk::CreateSequence)>> {
        let parent = path.rsplit_once('/').unwrap_or_default().0;
        loop {
            let mut create = None;
            self.attempts.update(request.attempt_id, |attempt| {
                mark(attempt);
                create = Some(connection.client.create(path, data, &connection.options(mode)));
            });
            match connection.response(create.ok_or_else(|| request.cancelled())?).await? {
                // ZooKeeper can delete an empty container at any time.
                Err(zk::Error::NoNode) => {
                    connection.create_all(parent, zk::CreateMode::Container).await?;
                }
                Err(zk::Error::NodeExists) => return Ok(None),
                created => return created.map(Some).map_err(|error| connection.error(error)),
            }
        }
    }

    /// Lists a lock's contenders, with the modes in which they were created.
    pub(super) async fn list(&self, connection: &Connection, name: &Name) -> Result<Contenders> {
        let path = self.url.lock_path(name);
        Ok(Contenders::parse(&path, &connection.children(&path).await?))
    }

    /// Returns the grant for an attempt that holds the lock.
    pub(super) async fn grant(
        &self,
        request: &AcquireRequest,
        position: &Position,
    ) -> Result<Grant> {
        let Position { session, sent, .. } = position;
        let ttl = request.ttl.min(session.ttl.saturating_sub(request.lock_delay));
        let until = *sent + min_initial_ttl(ttl, request.auto_renew) + request.lock_delay;
        if session.expires_at() < until && !session.refresh(until).await? {
            return Err(request.cancelled());
        }
        let mut token = None;
        self.attempts.update(request.attempt_id, |attempt| {
            attempt.granted = true;
            token = attempt.node.as_ref().map(|node| node.fencing_token);
        });
        let token = token.ok_or_else(|| request.cancelled())?;
        let granted_ttl = session.granted_ttl(*sent).saturating_sub(request.lock_delay);
        Ok(new_grant(Some(token), lease_deadline(*sent, granted_ttl.min(ttl)), ttl))
    }

    /// Turns a writer into a reader. A node cannot be renamed, so only its data changes.
    pub(super) async fn downgrade(&self, request: &AcquireRequest) -> Result<TryAcquire> {
        if request.mode != LockMode::Shared {
            return Err(self.capabilities.unsupported("upgrades", &request.name));
        }
        let cancelled = || Ok(TryAcquire::Rejected(request.cancelled()));
        let attempt = self.attempts.get(request.attempt_id).filter(|attempt| attempt.granted);
        let held = attempt.and_then(|it| it.node.zip(it.session.connection()));
        let Some((Node { path, fencing_token }, connection)) = held else { return cancelled() };
        let found = connection.if_exists(connection.client.get_data(&path)).await?;
        let Some(record) = found.and_then(|(data, _)| Record::decode(&data)) else {
            return cancelled();
        };
        let data = Record { mode: request.mode.encode(), ..record }.encode();
        if connection.if_exists(connection.client.set_data(&path, &data, None)).await?.is_none() {
            return cancelled();
        }
        // The lease keeps its deadline.
        Ok(TryAcquire::Granted(Grant::new(
            Some(fencing_token),
            self.env.now(),
            BootTime::default(),
        )))
    }
}

/// Corrects the mode of a writer that has become a reader, if that affects other readers. Only the
/// oldest contender can be such a writer.
pub(super) async fn apply_downgrade(
    connection: &Connection,
    contenders: &mut Contenders,
) -> Result<()> {
    if let [first, second, ..] = &mut contenders.0[..]
        && first.attempt_id.is_some()
        && (first.mode, second.mode) == (LockMode::Exclusive, LockMode::Shared)
        && let Some((data, _)) =
            connection.if_exists(connection.client.get_data(&first.path)).await?
        && Record::is_shared(&data)
    {
        first.mode = LockMode::Shared;
    }
    Ok(())
}
