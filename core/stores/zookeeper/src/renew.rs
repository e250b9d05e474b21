//! Renews and releases leases.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::{OptionFuture, join, join_all};
use leasehold_engine::raw::{BootTime, LeaseRef, ReleaseResponse, RenewResponse, isolate_failures};
use leasehold_engine::{LostReason, Result};

use super::attempts::Attempt;
use super::connection::Connection;
use super::store::ZooKeeperStore;

impl ZooKeeperStore {
    /// Refreshes the sessions, and then checks that each node still exists. A refresh alone proves
    /// nothing, because a node can be deleted while its session lives on.
    pub(super) async fn renew_all(&self, leases: &[LeaseRef]) -> Result<Vec<RenewResponse>> {
        let sent = self.env.now();
        let attempts: Vec<_> = leases.iter().map(|lease| self.renewable(lease)).collect();
        let mut sessions = BTreeMap::new();
        for (lease, attempt) in leases.iter().zip(&attempts) {
            let Ok(Some(Attempt { session, auto_renew, .. })) = attempt else { continue };
            let entry = sessions.entry(Arc::as_ptr(session).addr());
            let (_, until) = entry.or_insert((Arc::clone(session), BootTime::default()));
            // After an outage, a renewed lease takes what it can get now, and renews again sooner.
            if !auto_renew {
                *until = (*until).max(sent + lease.ttl + lease.lock_delay);
            }
        }
        let refreshes = sessions.values().map(|(session, until)| session.refresh(*until));
        let refreshes = join_all(refreshes.collect::<Vec<_>>()).await;
        let refreshes: &BTreeMap<_, _> = &sessions.into_keys().zip(refreshes).collect();
        let renew = |attempt: Result<Option<Attempt>>| async move {
            let attempt = attempt?;
            if let Some(Attempt { session, .. }) = &attempt {
                refreshes[&Arc::as_ptr(session).addr()].clone()?;
            }
            check(attempt, sent).await
        };
        let results = join_all(attempts.into_iter().map(renew)).await;
        isolate_failures(&self.env, leases, results, RenewResponse::Failed)
    }

    /// Returns the attempt that holds `lease`, if there is one. It fails if its session is too short,
    /// because a node cannot move to another.
    fn renewable(&self, lease: &LeaseRef) -> Result<Option<Attempt>> {
        let attempt = self.attempts.get(lease.attempt_id).filter(|attempt| attempt.granted);
        if let Some(Attempt { session, auto_renew, .. }) = &attempt {
            session.ensure_covers(lease, *auto_renew)?;
        }
        Ok(attempt)
    }

    /// Deletes the nodes of an attempt, and forgets it.
    pub(super) async fn delete(&self, lease: &LeaseRef) -> Result<ReleaseResponse> {
        let Some(attempt) = self.attempts.get(lease.attempt_id) else {
            return Ok(ReleaseResponse::NotHeld);
        };
        // A session that has ended is never refreshed again, and takes its nodes with it.
        let existed = match attempt.session.connection() {
            Some(connection) => self.delete_nodes(&connection, &attempt, lease).await?,
            None => false,
        };
        self.attempts.remove(lease.attempt_id);
        Ok(match (existed, attempt.granted) {
            (true, true) => ReleaseResponse::Released,
            (true, false) => ReleaseResponse::Dequeued,
            (false, _) => ReleaseResponse::NotHeld,
        })
    }

    /// Returns whether the attempt's node existed, or may have been deleted by an earlier try.
    async fn delete_nodes(
        &self,
        connection: &Connection,
        attempt: &Attempt,
        lease: &LeaseRef,
    ) -> Result<bool> {
        let Some(node) = self.find_node(connection, attempt, &lease.name, lease.attempt_id).await?
        else {
            return Ok(false);
        };
        let resent = attempt.delete_sent.swap(true, Ordering::Relaxed);
        let delete = |path: &String| connection.if_exists(connection.client.delete(path, None));
        let (deleted, wait) =
            join(delete(&node.path), OptionFuture::from(attempt.wait_path.as_ref().map(delete)))
                .await;
        wait.transpose()?;
        Ok(deleted?.is_some() || resent)
    }
}

/// Checks the node of an attempt whose session has just been refreshed, or has ended.
async fn check(attempt: Option<Attempt>, sent: BootTime) -> Result<RenewResponse> {
    let Some(Attempt { session, node: Some(node), .. }) = attempt else {
        return Ok(RenewResponse::Lost(LostReason::Revoked));
    };
    let Some(connection) = session.connection() else {
        return Ok(RenewResponse::Lost(LostReason::SessionExpired));
    };
    Ok(match connection.call(connection.client.check_stat(&node.path)).await? {
        Some(_) => RenewResponse::Renewed { granted_ttl: session.granted_ttl(sent) },
        None => RenewResponse::Lost(LostReason::Revoked),
    })
}
