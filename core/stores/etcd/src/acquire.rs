//! Creates an attempt's key, and decides whether it holds the lock.
//!
//! The first transaction creates the key only if the lock has no other keys, so a busy lock is not
//! written to. Otherwise, if the request can share the lock or is willing to wait, a second
//! transaction creates the key behind the existing ones.

use std::slice::from_ref;
use std::sync::atomic::{AtomicBool, Ordering};

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use futures_util::future::try_join_all;
use leasehold_engine::raw::session::{holder_count, new_grant};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{
    AcquireRequest, BootTime, CurrentHolder, Grant, LeaseRef, TryAcquire, lease_deadline,
};
use leasehold_engine::{Error, LockMode, Result};

use super::attempts::Attempt;
use super::connection::send_txn;
use super::error::if_lease_exists;
use super::keys::{Contenders, Record, reads, revision};
use super::store::EtcdStore;

/// When a transaction creates its keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Create {
    IfUnused,
    Always,
}

/// One attempt's view of its lock.
pub(super) struct Position {
    pub(super) attempt: Attempt,
    pub(super) contenders: Contenders,
    /// The store's revision at the time of the read.
    pub(super) revision: i64,
}

impl Position {
    pub(super) fn index(&self) -> Option<usize> {
        self.contenders.position(&self.attempt.key)
    }

    /// Returns whether the attempt holds the lock or, if it has no key yet, would hold it.
    ///
    /// # Errors
    /// If the attempt's key was deleted, or the lock is in use in an incompatible mode.
    pub(super) fn fits(&self, request: &AcquireRequest) -> Result<bool> {
        let contenders = &self.contenders.0;
        let index = self.index();
        let create_revision = index.map(|index| contenders[index].create_revision);
        if create_revision != self.attempt.create_revision {
            return Err(request.cancelled());
        }
        if let Some(first) = contenders.first().filter(|first| first.record.is_some())
            && !first.mode.is_compatible(request.mode)
        {
            return Err(request.mode_conflict(first.mode));
        }
        let index = index.unwrap_or(contenders.len());
        Ok(holder_count(self.contenders.modes().take(index).chain([request.mode])) > index)
    }

    fn current_holder(&self) -> CurrentHolder {
        let record = self.contenders.0.first().and_then(|holder| holder.record.clone());
        CurrentHolder { expires_in: None, client_info: record.map(|it| it.client.into_parts().0) }
    }
}

impl EtcdStore {
    /// Acquires all of `requests` or none, without waiting.
    pub(super) async fn try_acquire_all(
        &self,
        requests: &[AcquireRequest],
    ) -> Result<Vec<TryAcquire>> {
        let sent = self.env.now();
        let fits = |positions: &[Position]| -> Vec<_> {
            positions
                .iter()
                .zip(requests)
                .map(|(position, request)| position.fits(request))
                .collect()
        };
        let all_fit =
            |positions: &[Position]| fits(positions).iter().all(|it| matches!(it, Ok(true)));
        let Some(mut positions) = self.create_keys(requests, Create::IfUnused).await? else {
            return Ok(cancelled(requests));
        };
        if all_fit(&positions) && positions.iter().any(|position| position.index().is_none()) {
            let Some(created) = self.create_keys(requests, Create::Always).await? else {
                return Ok(cancelled(requests));
            };
            positions = created;
        }
        if all_fit(&positions) {
            let grants = requests.iter().map(|request| self.grant(request, sent));
            return Ok(grants
                .map(|it| it.map_or_else(TryAcquire::Rejected, TryAcquire::Granted))
                .collect());
        }
        self.delete_keys(&requests.iter().map(LeaseRef::of).collect::<Vec<_>>()).await?;
        let results =
            fits(&positions).into_iter().zip(&positions).map(|(fits, position)| match fits {
                Ok(true) => TryAcquire::Busy(None),
                Ok(false) => TryAcquire::Busy(Some(position.current_holder())),
                Err(error) => TryAcquire::Rejected(error),
            });
        Ok(results.collect())
    }

    /// Creates the keys of `requests` in one transaction, unless they exist, and reads their locks.
    /// Returns `None` if an attempt has ended.
    pub(super) async fn create_keys(
        &self,
        requests: &[AcquireRequest],
        when: Create,
    ) -> Result<Option<Vec<Position>>> {
        loop {
            let attempts =
                try_join_all(requests.iter().map(|request| self.attempt(request))).await?;
            let Some(attempts) = attempts.into_iter().collect::<Option<Vec<_>>>() else {
                return Ok(None);
            };
            let response = match self.send_puts(requests, &attempts, when).await {
                Ok(PutResult::Response(response)) => response,
                Ok(PutResult::Ended) => return Ok(None),
                Ok(PutResult::SessionMissing) => {
                    if self.drop_ended_sessions(requests, &attempts).await? {
                        continue;
                    } else {
                        return Ok(None);
                    }
                }
                Err(error) => {
                    self.forget_unsent(requests);
                    return Err(error);
                }
            };
            let positions = requests.iter().zip(reads(&response)).map(|(request, keys)| {
                let contenders = self.keys.contenders(&request.name, &keys);
                let attempt = self.attempts.get(request.attempt_id)?;
                let position = Position { attempt, contenders, revision: revision(&response) };
                // An unconditional transaction leaves no key only if the attempt has a tombstone.
                (when == Create::IfUnused || position.index().is_some()).then_some(position)
            });
            return Ok(positions.collect());
        }
    }

    /// Returns the state of an attempt, which is new unless the request is a retry.
    async fn attempt(&self, request: &AcquireRequest) -> Result<Option<Attempt>> {
        let &AcquireRequest { attempt_id, auto_renew, .. } = request;
        if let Some(attempt) = self.attempts.get(attempt_id) {
            return Ok(Some(attempt));
        }
        let session = self.session_for(&LeaseRef::of(request), auto_renew).await?;
        let key_id = lock(&self.key_ids).take();
        let key = self.keys.contender(&request.name, key_id);
        Ok(self.attempts.insert(attempt_id, Attempt::new(key, Some(key_id), session)))
    }

    /// Sends the transaction, and records which keys exist and which requests had no response.
    async fn send_puts(
        &self,
        requests: &[AcquireRequest],
        attempts: &[Attempt],
        when: Create,
    ) -> Result<PutResult> {
        let wait_key = |request: &AcquireRequest| {
            let owner = request.owner.filter(|_| when == Create::Always && request.wait.is_some());
            owner.map(|owner| self.keys.waits(owner) + &request.attempt_id.to_hex())
        };
        let txn = self.create_txn(requests, attempts, when, wait_key);
        let ended = AtomicBool::new(false);
        let send = |client| {
            // Counted before it is sent, so that a concurrent release writes a tombstone.
            let active = requests.iter().all(|request| {
                self.attempts.update(request.attempt_id, |attempt| {
                    attempt.puts_in_doubt += 1;
                    attempt.wait_key = attempt.wait_key.take().or_else(|| wait_key(request));
                })
            });
            ended.store(!active, Ordering::Relaxed);
            let txn = if active { txn.clone() } else { Txn::new() };
            async { if_lease_exists(send_txn(client, txn).await) }
        };
        let result = self.requests.call(send).await;
        if ended.load(Ordering::Relaxed) {
            return Ok(PutResult::Ended);
        }
        if result
            .as_ref()
            .is_err_and(|error| error.kind() == leasehold_engine::ErrorKind::StoreUnavailable)
        {
            return result.map(|_| PutResult::Ended);
        }
        let mut locks = result.iter().flatten().flat_map(reads);
        for request in requests {
            let keys = locks.next().unwrap_or_default();
            self.attempts.update(request.attempt_id, |attempt| {
                let own = keys.iter().find(|it| it.key() == attempt.key.as_bytes());
                attempt.create_revision =
                    attempt.create_revision.or(own.map(|it| it.create_revision()));
                attempt.puts_in_doubt = attempt.puts_in_doubt.saturating_sub(1);
            });
        }
        drop(locks);
        Ok(result?.map_or(PutResult::SessionMissing, PutResult::Response))
    }

    fn create_txn(
        &self,
        requests: &[AcquireRequest],
        attempts: &[Attempt],
        when: Create,
        wait_key: impl Fn(&AcquireRequest) -> Option<String>,
    ) -> Txn {
        let absent = |key: String| Compare::create_revision(key, CompareOp::Equal, 0);
        let mut conditions = Vec::new();
        let mut puts = Vec::new();
        let mut read_after = Vec::new();
        let mut read_otherwise = Vec::new();
        for (request, attempt) in requests.iter().zip(attempts) {
            let read_lock = self.keys.read_lock(&request.name, None);
            read_after.push(match (when, attempt.create_revision) {
                // The new key is the only one. A range would also scan all uncompacted deletions.
                (Create::IfUnused, None) => TxnOp::get(attempt.key.clone(), None),
                _ => read_lock.clone(),
            });
            read_otherwise.push(read_lock);
            // A key that was deleted must not be created again.
            if attempt.create_revision.is_some() {
                continue;
            }
            conditions.push(absent(self.keys.tombstone(request.attempt_id)));
            conditions.push(match when {
                Create::IfUnused => absent(self.keys.lock(&request.name)).with_prefix(),
                Create::Always => absent(attempt.key.clone()),
            });
            let on_session = || Some(PutOptions::new().with_lease(attempt.origin.id));
            puts.push(TxnOp::put(attempt.key.clone(), Record::of(request).encode(), on_session()));
            puts.extend(
                wait_key(request).map(|key| TxnOp::put(key, request.name.as_str(), on_session())),
            );
        }
        Txn::new().when(conditions).and_then([puts, read_after].concat()).or_else(read_otherwise)
    }

    /// Forgets the attempts whose session has ended, so that they start again on a new one. Returns
    /// false if one of them had a key, because an attempt never gets a second one.
    async fn drop_ended_sessions(
        &self,
        requests: &[AcquireRequest],
        attempts: &[Attempt],
    ) -> Result<bool> {
        for (request, attempt) in requests.iter().zip(attempts) {
            if !self.refresh(&self.requests, &attempt.origin).await? {
                if attempt.create_revision.is_some() {
                    return Ok(false);
                }
                self.attempts.remove(request.attempt_id);
            }
        }
        Ok(true)
    }

    /// The caller does not release an attempt that was rejected outright.
    fn forget_unsent(&self, requests: &[AcquireRequest]) {
        for id in requests.iter().map(|request| request.attempt_id) {
            if let Some(attempt) = self.attempts.get(id).filter(|it| !it.may_have_key()) {
                self.forget(id, &attempt);
            }
        }
    }

    /// Returns the grant for an attempt that held the lock at some time after `sent`.
    pub(super) fn grant(&self, request: &AcquireRequest, sent: BootTime) -> Result<Grant> {
        let mut grant = None;
        self.attempts.update(request.attempt_id, |attempt| {
            attempt.granted = true;
            let token = attempt.create_revision.map(i64::cast_unsigned);
            let session = attempt.session.deadline(request.lock_delay);
            let valid_until = session.min(lease_deadline(sent, request.ttl));
            grant = Some(new_grant(token, valid_until, request.ttl));
        });
        grant.ok_or_else(|| request.cancelled())
    }

    /// Turns a writer into a reader. The key keeps its create revision, and so its position.
    pub(super) async fn downgrade(&self, request: &AcquireRequest) -> Result<TryAcquire> {
        if request.mode != LockMode::Shared {
            return Err(self.capabilities.unsupported("upgrades", &request.name));
        }
        let cancelled = || Ok(TryAcquire::Rejected(request.cancelled()));
        let Some(attempt) = self.attempts.get(request.attempt_id) else { return cancelled() };
        let contenders = self.read_lock(&request.name, attempt.create_revision).await?.0;
        let own = contenders.position(&attempt.key).map(|index| &contenders.0[index]);
        let (Some(revision), Some(record)) =
            (attempt.create_revision, own.and_then(|it| it.record.clone()))
        else {
            return cancelled();
        };
        let value = Record { mode: request.mode.encode(), ..record }.encode();
        let put =
            TxnOp::put(attempt.key.clone(), value, Some(PutOptions::new().with_ignore_lease()));
        let exists = Compare::create_revision(attempt.key, CompareOp::Equal, revision);
        if !self.requests.txn(&Txn::new().when([exists]).and_then([put])).await?.succeeded() {
            return cancelled();
        }
        // The lease keeps its deadline.
        let token = Some(revision.cast_unsigned());
        Ok(TryAcquire::Granted(Grant::new(token, self.env.now(), BootTime::default())))
    }

    /// Tries one lock of a batch whose requests succeed or fail independently.
    pub(super) async fn try_acquire_one(&self, request: &AcquireRequest) -> Result<TryAcquire> {
        let results = self.try_acquire_all(from_ref(request)).await?;
        results.into_iter().next().ok_or_else(Error::no_response)
    }
}

enum PutResult {
    Response(etcd_client::TxnResponse),
    /// An attempt was released meanwhile.
    Ended,
    /// etcd no longer has one of the sessions.
    SessionMissing,
}

fn cancelled(requests: &[AcquireRequest]) -> Vec<TryAcquire> {
    requests.iter().map(|request| TryAcquire::Rejected(request.cancelled())).collect()
}
