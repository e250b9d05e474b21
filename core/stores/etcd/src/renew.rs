//! Renews and releases leases.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use etcd_client::{
    Compare, CompareOp, GetOptions, KeyValue, PutOptions, Txn, TxnOp, TxnOpResponse,
};
use futures_util::future::{join_all, try_join, try_join_all};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{AttemptId, LeaseRef, ReleaseResponse, RenewResponse};
use leasehold_engine::{LostReason, Result};

use super::attempts::Attempt;
use super::connection::send_txn;
use super::error::if_lease_exists;
use super::keys::reads;
use super::store::{EtcdStore, MAX_LOCKS_PER_TXN};

impl EtcdStore {
    /// Renews leases. If that reveals an election, it also moves them to new sessions at once.
    pub(super) async fn renew_all(&self, leases: &[LeaseRef]) -> Result<Vec<RenewResponse>> {
        let responses = self.renew_once(leases).await?;
        let must_move = |(lease, response): (&LeaseRef, &RenewResponse)| {
            let attempt = self.attempts.get(lease.attempt_id);
            matches!(response, RenewResponse::Renewed { .. })
                && attempt.is_some_and(|attempt| attempt.session.has_outlived_leader())
        };
        if leases.iter().zip(&responses).any(must_move) {
            return self.renew_once(leases).await;
        }
        Ok(responses)
    }

    /// Refreshes the sessions, and checks that each key still exists. A keep-alive alone proves
    /// nothing, because a key can be deleted while its session lives on.
    async fn renew_once(&self, leases: &[LeaseRef]) -> Result<Vec<RenewResponse>> {
        for lease in leases {
            self.fit_session(lease).await?;
        }
        let attempts =
            leases.iter().filter_map(|it| Some((it.attempt_id, self.attempts.get(it.attempt_id)?)));
        let attempts: Vec<_> = attempts.filter(|(_, attempt)| attempt.granted).collect();
        let sessions: BTreeMap<_, _> =
            attempts.iter().map(|(_, it)| (it.session.id, &*it.session)).collect();
        let refreshes =
            try_join_all(sessions.values().map(|session| self.refresh(&self.renewals, session)));
        let keys =
            try_join_all(attempts.chunks(MAX_LOCKS_PER_TXN).map(|chunk| self.read_keys(chunk)));
        let (alive, keys) = try_join(refreshes, keys).await?;
        let alive: BTreeMap<_, _> = sessions.into_keys().zip(alive).collect();
        let checks = attempts.iter().zip(keys.into_iter().flatten()).map(|((id, attempt), key)| {
            let session_alive = alive[&attempt.session.id];
            async move { (id.to_hex(), self.check(*id, attempt, session_alive, key).await) }
        });
        let responses: BTreeMap<_, _> = join_all(checks).await.into_iter().collect();
        let response = |lease: &LeaseRef| responses.get(&lease.attempt_id.to_hex()).copied();
        Ok(leases
            .iter()
            .map(|it| response(it).unwrap_or(RenewResponse::Lost(LostReason::Revoked)))
            .collect())
    }

    /// Chooses another session for a lease whose ttl was extended, or whose session predates an
    /// election.
    ///
    /// The choice is never undone. A request that moves the key may arrive late, so every later
    /// renewal must complete the move.
    async fn fit_session(&self, lease: &LeaseRef) -> Result<()> {
        let is_unfit = |Attempt { session, .. }: &Attempt| {
            session.ttl < lease.ttl + lease.lock_delay || session.has_outlived_leader()
        };
        let Some(attempt) = self.attempts.get(lease.attempt_id).filter(is_unfit) else {
            return Ok(());
        };
        // The holder's deadline may follow from an earlier and longer ttl.
        let ttl = lease.ttl.max(attempt.session.ttl.saturating_sub(lease.lock_delay));
        let longest = LeaseRef { ttl, ..lease.clone() };
        let session = self.session_for(&longest, attempt.session.shared).await?;
        self.attempts.update(lease.attempt_id, |attempt| {
            if is_unfit(attempt) {
                attempt.session = session;
            }
        });
        Ok(())
    }

    async fn read_keys(&self, attempts: &[(AttemptId, Attempt)]) -> Result<Vec<Option<KeyValue>>> {
        let get = |(_, it): &(_, Attempt)| {
            TxnOp::get(it.key.clone(), Some(GetOptions::new().with_keys_only()))
        };
        let txn = Txn::new().and_then(attempts.iter().map(get).collect::<Vec<_>>());
        Ok(reads(&self.renewals.txn(&txn).await?).map(|mut keys| keys.pop()).collect())
    }

    async fn check(
        &self,
        id: AttemptId,
        attempt: &Attempt,
        session_alive: bool,
        key: Option<KeyValue>,
    ) -> RenewResponse {
        if !session_alive {
            return RenewResponse::Lost(LostReason::SessionExpired);
        }
        let Some(key) = key.filter(|key| Some(key.create_revision()) == attempt.create_revision)
        else {
            return RenewResponse::Lost(LostReason::Revoked);
        };
        let session = &attempt.session;
        if key.lease() != session.id {
            let unchanged = Compare::mod_revision(key.key(), CompareOp::Equal, key.mod_revision());
            let options = PutOptions::new().with_ignore_value().with_lease(session.id);
            let txn =
                Txn::new().when([unchanged]).and_then([TxnOp::put(key.key(), "", Some(options))]);
            if !self.renewals.txn(&txn).await.is_ok_and(|response| response.succeeded()) {
                return RenewResponse::Failed;
            }
        }
        // A concurrent extension may be moving the key to a session that this call did not refresh.
        match self.attempts.get(id) {
            Some(current) if !Arc::ptr_eq(&current.session, session) => RenewResponse::Failed,
            _ => RenewResponse::Renewed { granted_ttl: session.ttl },
        }
    }

    /// Deletes the keys of `leases`, and forgets their attempts.
    pub(super) async fn delete_keys(&self, leases: &[LeaseRef]) -> Result<Vec<ReleaseResponse>> {
        let chunks = leases.chunks(MAX_LOCKS_PER_TXN).map(|leases| self.delete_chunk(leases));
        let results: Result<Vec<_>> = join_all(chunks).await.into_iter().collect();
        Ok(results?.concat())
    }

    async fn delete_chunk(&self, leases: &[LeaseRef]) -> Result<Vec<ReleaseResponse>> {
        let attempts = leases.iter().enumerate().filter_map(|(index, lease)| {
            Some((index, lease.attempt_id, self.attempts.get(lease.attempt_id)?))
        });
        let attempts: Vec<_> = attempts.collect();
        let written: Vec<_> =
            attempts.iter().filter(|(.., attempt)| attempt.may_have_key()).collect();
        let mut responses = vec![ReleaseResponse::NotHeld; leases.len()];
        match self.send_deletes(&written).await {
            Ok(deleted) => {
                for (_, id, attempt) in attempts.iter().filter(|(.., it)| it.puts_in_doubt == 0) {
                    // Two concurrent releases must not both give the id back.
                    if let Some(key_id) = self.attempts.remove(*id).and(attempt.key_id) {
                        lock(&self.key_ids).give_back(key_id);
                    }
                }
                for ((index, _, attempt), _) in
                    written.iter().zip(deleted).filter(|(_, deleted)| *deleted)
                {
                    responses[*index] = if attempt.granted {
                        ReleaseResponse::Released
                    } else {
                        ReleaseResponse::Dequeued
                    };
                }
            }
            Err(error) => {
                // Sessions that are never refreshed again take their keys with them.
                let mut sessions = written.iter().flat_map(|(.., it)| [&it.origin, &it.session]);
                if !sessions.clone().all(|session| session.expires_at() < self.env.now()) {
                    return Err(error);
                }
                sessions.by_ref().for_each(|session| self.end_session(session));
            }
        }
        attempts.iter().for_each(|(_, id, attempt)| self.forget(*id, attempt));
        Ok(responses)
    }

    /// Returns for each attempt whether its key existed, or may have been deleted by an earlier try.
    async fn send_deletes(&self, attempts: &[&(usize, AttemptId, Attempt)]) -> Result<Vec<bool>> {
        if attempts.is_empty() {
            return Ok(Vec::new());
        }
        let in_doubt = attempts.iter().filter(|(.., attempt)| attempt.puts_in_doubt > 0);
        try_join_all(in_doubt.map(|(_, id, attempt)| self.put_tombstone(*id, attempt))).await?;
        let txn =
            Txn::new().and_then(attempts.iter().map(|(.., it)| delete(it)).collect::<Vec<_>>());
        let tries = AtomicU32::new(0);
        let send = |client| {
            tries.fetch_add(1, Ordering::Relaxed);
            send_txn(client, txn.clone())
        };
        let responses = self.requests.call(send).await?.op_responses();
        let resent = tries.into_inner() > 1;
        let existed = |response: &TxnOpResponse| match response {
            TxnOpResponse::Txn(it) if it.succeeded() => {
                matches!(it.op_responses().first(), Some(TxnOpResponse::Delete(it)) if it.deleted() > 0)
            }
            _ => false,
        };
        Ok(responses.iter().map(|response| resent || existed(response)).collect())
    }

    /// Prevents a late request from creating the attempt's key.
    ///
    /// Such a request needs the attempt's session, so a tombstone on that session lasts exactly long
    /// enough. The session is retired, so that tombstones cannot accumulate on it.
    pub(super) async fn put_tombstone(&self, id: AttemptId, attempt: &Attempt) -> Result<()> {
        attempt.origin.retire();
        let put = TxnOp::put(
            self.keys.tombstone(id),
            "",
            Some(PutOptions::new().with_lease(attempt.origin.id)),
        );
        let txn = Txn::new().and_then([put]);
        let send = |client| async { if_lease_exists(send_txn(client, txn.clone()).await) };
        self.requests.call(send).await.map(drop)
    }

    /// Forgets an attempt that has no key.
    pub(super) fn forget(&self, id: AttemptId, attempt: &Attempt) {
        self.attempts.remove(id);
        if !attempt.session.shared {
            self.revoke_in_background(attempt.session.id);
        }
    }
}

/// Deletes an attempt's keys. If it arrives late, it spares a later attempt's key of the same name.
fn delete(attempt: &Attempt) -> TxnOp {
    let key = || attempt.key.clone();
    let is_own =
        attempt.create_revision.map(|it| Compare::create_revision(key(), CompareOp::Equal, it));
    let wait_key = Vec::from_iter(attempt.wait_key.clone().map(|key| TxnOp::delete(key, None)));
    let both = [vec![TxnOp::delete(key(), None)], wait_key.clone()].concat();
    TxnOp::txn(Txn::new().when(Vec::from_iter(is_own)).and_then(both).or_else(wait_key))
}
