//! Creates an attempt's key, and decides whether it holds the lock.
//!
//! A request that waits creates its key behind the existing ones, in one transaction. One that does not
//! wait creates it only if the lock has no other keys, so a busy lock is not written to. If it can share
//! the lock, a second transaction creates the key.

use std::slice::from_ref;
use std::sync::atomic::{AtomicBool, Ordering};

use etcd_client::{
    Compare, CompareOp, GetOptions, PutOptions, SortOrder, SortTarget, Txn, TxnOp, TxnResponse,
};
use futures_util::future::try_join_all;
use leasehold_engine::raw::session::new_grant;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{
    AcquireRequest, BootTime, CurrentHolder, Grant, LeaseRef, TryAcquire, lease_deadline,
};
use leasehold_engine::{Error, LockMode, Result};

use super::attempts::Attempt;
use super::connection::send_txn;
use super::error::if_lease_exists;
use super::keys::{Record, read_responses, reads, revision};
use super::position::{Position, Scope};
use super::store::EtcdStore;

/// When a transaction creates its keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Create {
    IfUnused,
    Always,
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
            |positions: &[Position]| fits(positions).iter().all(|it| matches!(it, Ok(Some(true))));
        let Some(mut positions) = self.create_keys(requests, Create::IfUnused).await? else {
            return Ok(cancelled(requests));
        };
        if all_fit(&positions) && positions.iter().any(|position| position.own_revision.is_none()) {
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
        let mut results = Vec::new();
        for (request, position) in requests.iter().zip(&positions) {
            results.push(match position.fits(request) {
                Ok(Some(true)) => TryAcquire::Busy(None),
                Ok(_) => TryAcquire::Busy(Some(self.current_holder(request, position).await)),
                Err(error) => TryAcquire::Rejected(error),
            });
        }
        Ok(results)
    }

    /// Describes the oldest contender, if that can be read.
    async fn current_holder(&self, request: &AcquireRequest, position: &Position) -> CurrentHolder {
        let mut oldest = position.predecessors.first().cloned();
        if position.scope == Scope::Page && position.key_count > position.predecessors.len() {
            let first = GetOptions::new().with_prefix().with_limit(1);
            let first = first.with_sort(SortTarget::Create, SortOrder::Ascend);
            let read =
                Txn::new().and_then([TxnOp::get(self.keys.lock(&request.name), Some(first))]);
            let keys = self.requests.txn(&read).await.ok().and_then(|it| reads(&it).next());
            oldest = keys.and_then(|keys| self.keys.contenders(&request.name, &keys).0.pop());
        }
        let client_info = oldest.and_then(|it| it.record).map(|it| it.client.into_parts().0);
        CurrentHolder { expires_in: None, client_info }
    }

    /// Reads an attempt's position. It reads all keys if the page does not show whether the attempt fits.
    pub(super) async fn read_position(
        &self,
        request: &AcquireRequest,
        attempt: &Attempt,
        mut scope: Scope,
    ) -> Result<Position> {
        loop {
            let read = Txn::new().and_then(self.keys.read_position(request, attempt, scope));
            let response = self.requests.txn(&read).await?;
            let found = Vec::from_iter(read_responses(&response));
            let position =
                self.keys.position(request, attempt.clone(), (scope, revision(&response)), &found);
            if !matches!(position.fits(request), Ok(None)) {
                return Ok(position);
            }
            scope = Scope::All;
        }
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
            return self.positions(requests, when, &response).await;
        }
    }

    /// Parses the response to [`create_txn`](Self::create_txn).
    async fn positions(
        &self,
        requests: &[AcquireRequest],
        when: Create,
        response: &TxnResponse,
    ) -> Result<Option<Vec<Position>>> {
        let found = Vec::from_iter(read_responses(response));
        // Each request has the same number of reads, and a page has more than one.
        let per_request = (found.len() / requests.len()).max(1);
        let scope = if per_request == 1 { Scope::All } else { Scope::Page };
        let mut positions = Vec::new();
        for (request, found) in requests.iter().zip(found.chunks(per_request)) {
            let Some(attempt) = self.attempts.get(request.attempt_id) else { return Ok(None) };
            let mut position =
                self.keys.position(request, attempt, (scope, revision(response)), found);
            // An unconditional transaction leaves no key only if the attempt has a tombstone.
            if when == Create::Always && position.own_revision.is_none() {
                return Ok(None);
            }
            if matches!(position.fits(request), Ok(None)) {
                position = self.read_position(request, &position.attempt, Scope::All).await?;
            }
            positions.push(position);
        }
        Ok(Some(positions))
    }

    /// Returns the state of an attempt, which is new unless the request is a retry.
    async fn attempt(&self, request: &AcquireRequest) -> Result<Option<Attempt>> {
        let &AcquireRequest { attempt_id, auto_renew, .. } = request;
        if let Some(attempt) = self.attempts.get(attempt_id) {
            return Ok(Some(attempt));
        }
        let session = self.session_for(&LeaseRef::of(request), auto_renew).await?;
        let key_id = lock(&self.key_ids).take();
        let key = self.keys.contender(&request.name, request.mode, key_id);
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
        let keys: Vec<_> = result.iter().flatten().flat_map(reads).flatten().collect();
        for request in requests {
            self.attempts.update(request.attempt_id, |attempt| {
                let own = keys.iter().find(|it| it.key() == attempt.key.as_bytes());
                attempt.create_revision =
                    attempt.create_revision.or(own.map(|it| it.create_revision()));
                attempt.puts_in_doubt = attempt.puts_in_doubt.saturating_sub(1);
            });
        }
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
        // A batch has room for only one read per lock.
        let scope = if requests.len() == 1 { Scope::Page } else { Scope::All };
        for (request, attempt) in requests.iter().zip(attempts) {
            let read_position = self.keys.read_position(request, attempt, scope);
            read_after.extend(match (when, attempt.create_revision) {
                // The new key is the only one. A range would also scan all uncompacted deletions.
                (Create::IfUnused, None) => vec![TxnOp::get(attempt.key.clone(), None)],
                _ => read_position.clone(),
            });
            read_otherwise.extend(read_position);
            // A key that was deleted must not be created again.
            if attempt.create_revision.is_some() {
                continue;
            }
            conditions.push(absent(self.keys.tombstone(request.attempt_id)));
            let is_unused = absent(self.keys.lock(&request.name)).with_prefix();
            conditions.push(match when {
                Create::IfUnused => is_unused.clone(),
                Create::Always => absent(attempt.key.clone()),
            });
            let on_session = || Some(PutOptions::new().with_lease(attempt.origin.id));
            puts.push(TxnOp::put(attempt.key.clone(), Record::of(request).encode(), on_session()));
            if let Some(key) = wait_key(request) {
                // etcd evaluates all conditions before the first put.
                let put = TxnOp::put(key, request.name.as_str(), on_session());
                puts.push(TxnOp::txn(Txn::new().when([is_unused]).or_else([put])));
            }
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
        let results = Box::pin(self.try_acquire_all(from_ref(request)));
        let results = self.admission.run(&self.env, results).await?;
        results.into_iter().next().ok_or_else(Error::no_response)
    }
}

enum PutResult {
    Response(TxnResponse),
    /// An attempt was released meanwhile.
    Ended,
    /// etcd no longer has one of the sessions.
    SessionMissing,
}

fn cancelled(requests: &[AcquireRequest]) -> Vec<TryAcquire> {
    requests.iter().map(|request| TryAcquire::Rejected(request.cancelled())).collect()
}
