//! `/api/graph`: which processes wait for which others.
//!
//! The nodes are processes, because most waiters have no owner. A cycle of processes need not be a
//! deadlock, since different threads may hold and wait. Only a cycle of long waits is reported.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use leasehold::ClientInfo;
use serde_json::{Value, json};

use super::App;
use super::api::{lock_json, stores_json};
use super::error::ApiResult;
use crate::monitor::LockState;
use crate::table::has_details;

/// The graph has the locks with the longest waits, which include those of a lasting deadlock.
const MAX_LOCKS: usize = 20;
/// The number of holders, and of waiters, that are included for each lock.
const MAX_CLIENTS: usize = 5;
const MIN_DEADLOCK_WAIT: Duration = Duration::from_secs(5);

/// A host name and a process id.
type Process<'s> = (&'s str, u32);
/// A waiter, and a holder that blocks it.
type Edge<'s> = (Process<'s>, Process<'s>);

pub(super) async fn get(State(app): State<Arc<App>>) -> ApiResult {
    let snapshot = app.snapshot().await?;
    let mut locks: Vec<_> = snapshot.locks.iter().filter(|lock| lock.waiter_count > 0).collect();
    let total = locks.len();
    locks.sort_by_cached_key(|lock| Reverse(lock.longest_wait()));
    locks.truncate(MAX_LOCKS);
    let edges: Vec<_> = locks.iter().flat_map(|lock| long_waits(lock)).collect();
    let describe = |lock: &&Arc<LockState>| {
        let mut node = lock_json(lock, MAX_CLIENTS);
        node["in_cycle"] = long_waits(lock).any(|edge| is_in_cycle(edge, &edges)).into();
        node
    };
    Ok(Json(json!({
        "stores": stores_json(&app, &snapshot.stores),
        "total": total,
        "locks": locks.iter().map(describe).collect::<Value>(),
    })))
}

fn long_waits(lock: &LockState) -> impl Iterator<Item = Edge<'_>> {
    let waiters = lock.waiters.iter().take(MAX_CLIENTS);
    let waiters = waiters.filter(|waiter| waiter.waiting_for >= MIN_DEADLOCK_WAIT);
    let edges = waiters.flat_map(|waiter| {
        let holders = lock.holders.iter().take(MAX_CLIENTS);
        // A lock that keeps changing hands is busy, not deadlocked.
        holders.filter(|holder| holder.held_for >= MIN_DEADLOCK_WAIT).filter_map(|holder| {
            Some((process(&waiter.info.client_info)?, process(&holder.info.client_info)?))
        })
    });
    edges.filter(|(waiter, holder)| waiter != holder)
}

fn process(client: &ClientInfo) -> Option<Process<'_>> {
    has_details(client).then_some((&client.host, client.pid))
}

/// Returns whether `holder` waits for `waiter`, directly or through other processes.
fn is_in_cycle<'s>((waiter, holder): Edge<'s>, edges: &[Edge<'s>]) -> bool {
    let mut reached = HashSet::from([holder]);
    let mut pending = vec![holder];
    while let Some(process) = pending.pop() {
        let blockers = edges.iter().filter(|edge| edge.0 == process).map(|edge| edge.1);
        pending.extend(blockers.filter(|blocker| reached.insert(*blocker)));
    }
    reached.contains(&waiter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edges_that_lead_into_or_out_of_a_cycle_are_not_in_it() {
        let edges = [(1, 2), (2, 3), (3, 1), (4, 1), (3, 5)].map(|(a, b)| (("h", a), ("h", b)));
        assert_eq!(edges.map(|edge| is_in_cycle(edge, &edges)), [true, true, true, false, false]);
    }
}
