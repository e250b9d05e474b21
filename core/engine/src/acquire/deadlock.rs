//! Detects deadlocks between owners, across processes and languages.
//!
//! Every wait that has an owner runs its own check: once after a short delay, and then at each
//! heartbeat. A check searches the wait-for graph from the awaited lock to its holders, to the
//! locks that those owners wait for, and so on, until it returns to the waiting owner.
//!
//! Edges are read one after another, so the first may be gone before the last is read. To rule out
//! such phantom deadlocks, a cycle is read twice. Waits and leases are uninterrupted, so edges that
//! have the same attempt ids and fencing tokens in both reads all existed at the moment between the
//! reads (compare Chandy and Lamport's stable properties).
//!
//! The store still lists a lease for a while after it was lost or while it is being released. A
//! cycle is therefore ignored if this client knows that the lease which closes it has ended.
//!
//! The victim is the wait with the lowest deadlock priority, and among those the most recent. The
//! choice uses only data in the store, so all clients agree on it; otherwise two waits might fail,
//! or none. Only the victim's wait fails, and no lock is revoked. Its caller must then release the
//! locks that it holds.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use futures_util::future::try_join_all;

use super::Acquirer;
use crate::observability::DeadlockStats;
use crate::options::{HEARTBEAT_INTERVAL, REQUEST_TIMEOUT};
use crate::runtime::timeout_at;
use crate::store::{HolderInfo, InspectQuery, LockMode, MAX_LISTED, WaitEdge, WaitForGraph};
use crate::sys::AttemptId;
use crate::sys::wall_time;
use crate::{ClientInfo, Owner, Result};

/// The delay before the first check, so that short waits cost nothing.
const INITIAL_CHECK_DELAY: Duration = Duration::from_millis(25);
/// How long a victim waits for the count of blocked waiters.
const COUNT_TIMEOUT: Duration = Duration::from_millis(25);
/// Allows for the imprecision of clocks and timers.
const CLOCK_MARGIN: Duration = Duration::from_millis(5);

/// The live counters behind [`DeadlockStats`], and the configured search depth.
#[derive(Default)]
pub(super) struct DeadlockCounters {
    depth: u32,
    checks: AtomicU64,
    cycles_found: AtomicU64,
    victims: AtomicU64,
    max_cycle_len: AtomicU64,
    max_blocked_waiters: AtomicU64,
    max_chain_len: AtomicU64,
    truncated_checks: AtomicU64,
}

impl DeadlockCounters {
    pub(super) fn new(depth: u32) -> Self {
        Self { depth, ..Self::default() }
    }

    /// Counts an abandoned check. Only the first is logged, because it is likely to recur at every
    /// heartbeat.
    fn record_truncated(&self) {
        if self.truncated_checks.fetch_add(1, Ordering::Relaxed) == 0 {
            let depth = self.depth;
            tracing::warn!(
                depth,
                "deadlock check hit its depth or time limit and may miss a cycle"
            );
        }
    }

    pub(super) fn snapshot(&self) -> DeadlockStats {
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        DeadlockStats {
            checks: load(&self.checks),
            cycles_found: load(&self.cycles_found),
            victims: load(&self.victims),
            max_cycle_len: load(&self.max_cycle_len),
            max_blocked_waiters: load(&self.max_blocked_waiters),
            max_chain_len: load(&self.max_chain_len),
            truncated_checks: load(&self.truncated_checks),
        }
    }
}

/// Completes with a description of the cycle once this wait is the victim of a deadlock.
pub(super) async fn detect(acquirer: &Acquirer, owner: Owner, attempt: AttemptId) -> Vec<String> {
    let Some(graph) = acquirer.context.store.wait_graph() else {
        return std::future::pending().await;
    };
    let env = &acquirer.context.runtime.env;
    let mut delay = INITIAL_CHECK_DELAY;
    loop {
        env.sleep_until(env.now() + delay).await;
        delay = env.jitter(HEARTBEAT_INTERVAL);
        let check = check(graph, owner, attempt, acquirer);
        match timeout_at(env, env.now() + acquirer.context.store.time_limit(REQUEST_TIMEOUT), check)
            .await
        {
            Some(Ok(Some(cycle))) => {
                record_deadlock(acquirer, &cycle).await;
                let now = env.timestamp().wall_us;
                return cycle.iter().map(|edge| edge.describe(now)).collect();
            }
            Some(Err(error)) => tracing::debug!(%error, "deadlock check failed"),
            Some(Ok(None)) => {}
            None => acquirer.deadlocks.record_truncated(),
        }
    }
}

/// An edge of the wait-for graph: a waiting owner, and one holder that blocks it.
#[derive(Clone)]
struct Edge {
    owner: Owner,
    wait: WaitEdge,
    holder: HolderInfo,
    holder_owner: Owner,
}

impl Edge {
    /// Returns an edge to each owner that certainly blocks `wait`.
    fn from_wait(owner: Owner, wait: &WaitEdge) -> Vec<Self> {
        let edge_to = |holder: &HolderInfo| {
            // Skip a lease that its holder may already consider expired. The holder's deadline is
            // earlier than `remaining_ttl` by a thousandth of the ttl. The lock-delay is at least a
            // tenth of the ttl, so a hundredth of it covers that difference.
            let margin = holder.store_ttl.saturating_sub(holder.remaining_ttl) / 100 + CLOCK_MARGIN;
            let holder_owner = holder.owner.filter(|_| holder.remaining_ttl > margin)?;
            Some(Self { owner, wait: wait.clone(), holder: holder.clone(), holder_owner })
        };
        if let LockMode::Permits { .. } = wait.mode {
            // Any holder could free enough permits, so only a sole owner certainly blocks the wait.
            let [first, rest @ ..] = &wait.holders[..] else { return Vec::new() };
            let sole =
                wait.holders.len() < MAX_LISTED && rest.iter().all(|it| it.owner == first.owner);
            return if sole { edge_to(first).into_iter().collect() } else { Vec::new() };
        }
        wait.holders.iter().filter_map(edge_to).collect()
    }

    /// Returns whether `other` is the same wait for the same lease.
    fn is_same(&self, other: &Self) -> bool {
        (self.wait.attempt, self.holder.fencing_token, self.holder_owner)
            == (other.wait.attempt, other.holder.fencing_token, other.holder_owner)
    }

    /// The edge with the lowest rank is the victim.
    fn victim_rank(&self) -> (i32, Reverse<Option<SystemTime>>, [u8; 16]) {
        let WaitEdge { priority, client_info, attempt, .. } = &self.wait;
        let priority = client_info.deadlock_priority.unwrap_or(*priority);
        (priority, Reverse(client_info.since), *attempt.as_bytes())
    }

    fn describe(&self, now_us: u64) -> String {
        let since_us = self.holder.client_info.since.map_or(now_us, wall_time::to_micros);
        let seconds = now_us.saturating_sub(since_us) as f64 / 1e6;
        let waiter = describe_client(&self.wait.client_info);
        let holder = describe_client(&self.holder.client_info);
        let name = &self.wait.name;
        format!("{waiter} waits for lock {name}, held by {holder}, requested {seconds:.1} s ago")
    }
}

fn describe_client(client_info: &ClientInfo) -> String {
    let ClientInfo { host, pid, language, note, .. } = client_info;
    let note = if note.is_empty() { String::new() } else { format!(" ({note})") };
    format!("{language} process {pid} on {host}{note}")
}

/// Returns the cycle through this wait, if there is one and this wait is its victim.
async fn check(
    graph: &dyn WaitForGraph,
    owner: Owner,
    attempt: AttemptId,
    acquirer: &Acquirer,
) -> Result<Option<Vec<Edge>>> {
    let counters = &acquirer.deadlocks;
    counters.checks.fetch_add(1, Ordering::Relaxed);
    let Some(cycle) = find_cycle(graph, owner, attempt, counters).await? else { return Ok(None) };
    // Read all edges again. If each is unchanged, they all existed when the first read ended.
    let confirmed = try_join_all(cycle.iter().map(|edge| still_exists(graph, edge))).await?;
    if confirmed.contains(&false) {
        return Ok(None);
    }
    // Only for exclusive holders: a reader has the token of the previous writer, which may be an
    // ended lease of this owner.
    let has_ended = |edge: &Edge| {
        edge.holder.mode == LockMode::Exclusive
            && acquirer.context.reentrancy.has_ended(
                &edge.wait.name,
                owner,
                edge.holder.fencing_token.unwrap_or(0),
            )
    };
    if cycle.last().is_some_and(has_ended) {
        return Ok(None);
    }
    counters.cycles_found.fetch_add(1, Ordering::Relaxed);
    counters.max_cycle_len.fetch_max(cycle.len() as u64, Ordering::Relaxed);
    let victim = cycle.iter().min_by_key(|edge| edge.victim_rank());
    if victim.is_none_or(|edge| edge.wait.attempt != attempt) {
        return Ok(None);
    }
    counters.victims.fetch_add(1, Ordering::Relaxed);
    Ok(Some(cycle))
}

/// Returns whether the edge still exists.
async fn still_exists(graph: &dyn WaitForGraph, edge: &Edge) -> Result<bool> {
    let waits = graph.edges(edge.owner).await?;
    let mut edges = waits.iter().flat_map(|wait| Edge::from_wait(edge.owner, wait));
    Ok(edges.any(|it| it.is_same(edge)))
}

/// Records and logs how many waiters `cycle` blocks. To avoid delaying the victim, it falls back to
/// the cycle's length if the store does not respond quickly.
async fn record_deadlock(acquirer: &Acquirer, cycle: &[Edge]) {
    let env = &acquirer.context.runtime.env;
    let waits = timeout_at(env, env.now() + COUNT_TIMEOUT, count_waiters(acquirer, cycle)).await;
    let waits = waits.and_then(Result::ok).unwrap_or_default().max(cycle.len() as u64);
    acquirer.deadlocks.max_blocked_waiters.fetch_max(waits, Ordering::Relaxed);
    let name = &cycle[0].wait.name;
    tracing::info!(%name, owners = cycle.len(), waits, "deadlock detected; failing this wait");
}

/// Returns the total number of waiters for the locks in `cycle`.
async fn count_waiters(acquirer: &Acquirer, cycle: &[Edge]) -> Result<u64> {
    let names: BTreeSet<_> = cycle.iter().map(|edge| &edge.wait.name).collect();
    let names: Vec<InspectQuery> =
        names.into_iter().map(|name| InspectQuery::Name(name.clone())).collect();
    let infos = try_join_all(names.iter().map(|name| acquirer.context.store.inspect(name))).await?;
    Ok(infos.iter().flatten().map(|info| info.waiter_count).sum())
}

/// Returns the shortest cycle from this wait back to its owner, by breadth-first search.
async fn find_cycle(
    graph: &dyn WaitForGraph,
    owner: Owner,
    attempt: AttemptId,
    counters: &DeadlockCounters,
) -> Result<Option<Vec<Edge>>> {
    let mut waits = graph.edges(owner).await?;
    waits.retain(|wait| wait.attempt == attempt);
    let mut seen = HashSet::from([owner]);
    // The search frontier. All chains have the same length.
    let mut chains: Vec<Vec<Edge>> =
        waits.iter().flat_map(|wait| Edge::from_wait(owner, wait)).map(|edge| vec![edge]).collect();
    for _ in 0..counters.depth {
        let depth = chains.first().map_or(0, Vec::len) as u64;
        counters.max_chain_len.fetch_max(depth, Ordering::Relaxed);
        if let Some(index) = chains.iter().position(|chain| last_owner(chain) == Some(owner)) {
            return Ok(Some(chains.swap_remove(index)));
        }
        let open = chains.into_iter().filter_map(|chain| Some((last_owner(&chain)?, chain)));
        let mut open: Vec<_> = open.filter(|(next, _)| seen.insert(*next)).collect();
        let mut longer = Vec::new();
        while !open.is_empty() {
            // Read concurrently, because sequential reads from a remote store could time out.
            let batch = open.drain(..open.len().min(MAX_LISTED));
            longer.extend(
                try_join_all(batch.map(|(next, chain)| extend_chain(graph, next, chain)))
                    .await?
                    .into_iter()
                    .flatten(),
            );
        }
        if longer.is_empty() {
            return Ok(None);
        }
        chains = longer;
    }
    counters.record_truncated();
    Ok(None)
}

/// Returns `chain` extended by each outgoing edge of `next`, the owner at its end.
async fn extend_chain(
    graph: &dyn WaitForGraph,
    next: Owner,
    chain: Vec<Edge>,
) -> Result<Vec<Vec<Edge>>> {
    let waits = graph.edges(next).await?;
    let edges = waits.iter().flat_map(|wait| Edge::from_wait(next, wait));
    Ok(edges.map(|edge| [&chain[..], &[edge]].concat()).collect())
}

fn last_owner(chain: &[Edge]) -> Option<Owner> {
    chain.last().map(|edge| edge.holder_owner)
}
