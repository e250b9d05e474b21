//! Renews leases, and moves their keys to other sessions.
//!
//! A key moves if its lease's ttl was extended, or if its session predates an election. A request that
//! moves it may fail, or arrive late. Until the move is seen, the key can therefore be on the new or
//! on an earlier session, and a renewal refreshes all of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{
    Compare, CompareOp, GetOptions, KeyValue, PutOptions, Txn, TxnOp, TxnOpResponse,
};
use futures_util::future::{join, join_all};
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::raw::{BootTime, LeaseRef, RenewResponse, isolate_failures, join_parts};
use leasehold_engine::{Error, LostReason, Result};

use super::attempts::Attempt;
use super::keys::reads;
use super::session::Session;
use super::store::{EtcdStore, MAX_LOCKS_PER_TXN};

/// Moves after an election delay a renewal by at most this, or by a tenth of its ttl. Later renewals
/// complete them.
const MAX_MOVE_DELAY: Duration = Duration::from_secs(1);

/// A lease whose key still exists.
struct Found<'a> {
    lease: &'a LeaseRef,
    /// As it was before the key was read.
    attempt: &'a Attempt,
    key: &'a KeyValue,
}

impl EtcdStore {
    pub(super) async fn renew_all(&self, leases: &[LeaseRef]) -> Result<Vec<RenewResponse>> {
        let sent = self.env.now();
        let granted =
            |lease: &LeaseRef| self.attempts.get(lease.attempt_id).filter(|it| it.granted);
        let attempts: Vec<_> = leases.iter().map(granted).collect();
        let sessions = attempts.iter().flatten().flat_map(Attempt::sessions);
        let sessions: BTreeMap<_, _> = sessions.map(|session| (session.id, session)).collect();
        let refreshes = join_all(sessions.values().map(|it| self.refresh(&self.renewals, it)));
        // A keep-alive alone proves nothing, because a key can be deleted while its session lives on.
        let chunks = || leases.chunks(MAX_LOCKS_PER_TXN).zip(attempts.chunks(MAX_LOCKS_PER_TXN));
        let keys = join_all(chunks().map(|(_, attempts)| self.read_keys(attempts)));
        let (refreshes, keys) = join(refreshes, keys).await;
        let mut error = refreshes.into_iter().find_map(Result::err);

        let mut found = Vec::new();
        for ((leases, attempts), keys) in chunks().zip(&keys) {
            for ((lease, attempt), key) in leases.iter().zip(attempts).zip(keys.iter().flatten()) {
                let both = attempt.as_ref().zip(key.as_ref());
                found.extend(both.map(|(attempt, key)| Found { lease, attempt, key }));
            }
        }
        if error.is_none() {
            error = self.move_in_time(&found, sent).await.err();
        }

        let error = error.unwrap_or_else(Error::no_response);
        let parts = chunks().zip(&keys).map(|((leases, attempts), keys)| {
            let respond = |keys: &Vec<Option<KeyValue>>| {
                let results =
                    leases.iter().zip(attempts).zip(keys).map(|((lease, attempt), key)| {
                        let response = self.response(lease, attempt.as_ref(), key.is_some(), sent);
                        response.ok_or_else(|| error.clone())
                    });
                isolate_failures(&self.env, leases, results, RenewResponse::Failed)
            };
            (leases.len(), keys.as_ref().map_err(Error::clone).and_then(respond))
        });
        join_parts(&self.env, leases, parts, RenewResponse::Failed)
    }

    /// Returns the key of each attempt, unless it was deleted since its grant.
    async fn read_keys(&self, attempts: &[Option<Attempt>]) -> Result<Vec<Option<KeyValue>>> {
        let keys_only = || Some(GetOptions::new().with_keys_only());
        let gets = attempts.iter().flatten().map(|it| TxnOp::get(it.key.clone(), keys_only()));
        let gets: Vec<_> = gets.collect();
        if gets.is_empty() {
            return Ok(vec![None; attempts.len()]);
        }
        let response = self.renewals.txn(&Txn::new().and_then(gets)).await?;
        let mut keys = reads(&response);
        let own_key = |attempt: &Option<Attempt>| {
            let revision = attempt.as_ref()?.create_revision;
            keys.next()?.pop().filter(|key| Some(key.create_revision()) == revision)
        };
        Ok(attempts.iter().map(own_key).collect())
    }

    /// Returns `None` if the renewal has failed.
    fn response(
        &self,
        lease: &LeaseRef,
        attempt: Option<&Attempt>,
        has_key: bool,
        sent: BootTime,
    ) -> Option<RenewResponse> {
        let Some(attempt) = attempt else { return Some(RenewResponse::Lost(LostReason::Revoked)) };
        if attempt.session.has_ended() || (!has_key && attempt.sessions().any(|it| it.has_ended()))
        {
            return Some(RenewResponse::Lost(LostReason::SessionExpired));
        }
        if !has_key {
            return Some(RenewResponse::Lost(LostReason::Revoked));
        }
        let mut granted_ttl = None;
        self.attempts.update(lease.attempt_id, |attempt| granted_ttl = attempt.renew(sent));
        let granted_ttl = granted_ttl.filter(|ttl| *ttl >= lease.ttl + lease.lock_delay)?;
        Some(RenewResponse::Renewed { granted_ttl })
    }

    /// Moves keys, but gives up after a short time unless a lease needs that for its ttl.
    async fn move_in_time(&self, found: &[Found<'_>], sent: BootTime) -> Result<()> {
        let time_limit = |Found { lease, attempt, .. }: &Found<'_>| {
            let is_extension = attempt.sessions().any(|it| it.ttl < lease.ttl + lease.lock_delay);
            let delay = MAX_MOVE_DELAY.min(lease.ttl / 10);
            if is_extension { BootTime::NEVER } else { self.env.now() + delay }
        };
        let moving: Vec<_> = found.iter().filter(|it| it.must_move()).collect();
        let Some(deadline) = moving.iter().map(|it| time_limit(it)).min() else { return Ok(()) };
        let moves = async {
            for chunk in moving.chunks(MAX_LOCKS_PER_TXN) {
                // A client's moves would otherwise reach etcd all at once, and delay its renewals.
                let _turn = self.moves.lock().await;
                self.move_keys(chunk, sent).await?;
            }
            Ok(())
        };
        timeout_at(&self.env, deadline, moves).await.unwrap_or(Ok(()))
    }

    /// Moves keys in one transaction. Each move takes effect only if its key is as it was read.
    async fn move_keys(&self, keys: &[&Found<'_>], sent: BootTime) -> Result<()> {
        let mut moves = Vec::new();
        for found in keys {
            moves.extend(self.choose_session(found, sent).await?.map(|session| (found, session)));
        }
        let put = |(Found { key, .. }, session): &(&&Found<'_>, Arc<Session>)| {
            let unchanged = Compare::mod_revision(key.key(), CompareOp::Equal, key.mod_revision());
            let options = PutOptions::new().with_ignore_value().with_lease(session.id);
            let put = TxnOp::put(key.key(), "", Some(options));
            TxnOp::txn(Txn::new().when([unchanged]).and_then([put]))
        };
        let txn = Txn::new().and_then(moves.iter().map(put).collect::<Vec<_>>());
        let responses = self.renewals.txn(&txn).await?.op_responses();
        for ((found, session), response) in moves.iter().zip(responses) {
            if matches!(response, TxnOpResponse::Txn(it) if it.succeeded()) {
                self.attempts.update(found.lease.attempt_id, |attempt| attempt.moved_to(session));
            }
        }
        Ok(())
    }

    /// Returns the session to move a key to, or `None` if a concurrent renewal is ahead of this one.
    async fn choose_session(
        &self,
        found: &Found<'_>,
        sent: BootTime,
    ) -> Result<Option<Arc<Session>>> {
        let Found { lease, attempt, .. } = found;
        let mut session = Arc::clone(&attempt.session);
        if !found.has_fit_session() {
            // The holder's deadline may follow from an earlier and longer ttl.
            let ttl = lease.ttl.max(session.ttl.saturating_sub(lease.lock_delay));
            session =
                self.session_for(&LeaseRef { ttl, ..(*lease).clone() }, session.shared).await?;
            if session.refreshed_at() < sent {
                self.refresh(&self.renewals, &session).await?;
            }
        }
        let mut is_chosen = false;
        self.attempts.update(lease.attempt_id, |current| {
            is_chosen = Arc::ptr_eq(&current.session, &attempt.session)
                && current.begin_move(&session, sent);
        });
        Ok(is_chosen.then_some(session))
    }
}

impl Found<'_> {
    fn has_fit_session(&self) -> bool {
        let session = &self.attempt.session;
        session.ttl >= self.lease.ttl + self.lease.lock_delay && !session.has_outlived_leader()
    }

    /// A key that an unanswered request has moved already is written again, which settles the move.
    fn must_move(&self) -> bool {
        !self.attempt.session.has_ended()
            && (!self.has_fit_session() || !self.attempt.earlier_sessions.is_empty())
    }
}
