//! Releases leases and waits.

use std::sync::atomic::{AtomicU32, Ordering};

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp, TxnOpResponse};
use futures_util::future::{join_all, try_join_all};
use leasehold_engine::Result;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{AttemptId, LeaseRef, ReleaseResponse, join_parts};

use super::attempts::Attempt;
use super::connection::send_txn;
use super::error::if_lease_exists;
use super::store::{EtcdStore, MAX_LOCKS_PER_TXN};

impl EtcdStore {
    /// Deletes the keys of `leases`, and forgets their attempts.
    pub(super) async fn delete_keys(&self, leases: &[LeaseRef]) -> Result<Vec<ReleaseResponse>> {
        let chunks = leases.chunks(MAX_LOCKS_PER_TXN);
        let results = join_all(chunks.clone().map(|leases| self.delete_chunk(leases))).await;
        join_parts(&self.env, leases, chunks.map(<[_]>::len).zip(results), ReleaseResponse::Failed)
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
                let mut sessions =
                    written.iter().flat_map(|(.., it)| it.sessions().chain([&it.origin]));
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
