//! The search for deadlocks: owners that wait for each other, in any number of processes and languages.
//!
//! Each wait of an owner looks for itself: soon after it began, for most waits are short, and then with
//! each heartbeat. It follows the chain from its own lock to who holds it, to what that owner waits for,
//! and so on, until it comes back to itself. The trap is the phantom: the links are read one after
//! another, and those read first may be gone by the end. So a cycle is read twice. A wait is one stay in
//! a queue and a tenure is contiguous; links of the same attempts and fences that are found both times
//! all stood together at the moment between (after Chandy and Lamport's stable properties).
//!
//! What the store can't tell is whether the owner that looks still holds what closes the cycle: a tenure
//! that was lost, or is being given back, stands there for a while yet and ends by itself. So a wait does
//! not end for a tenure that this client knows to be over.
//!
//! All who find a cycle name the same victim, for it is chosen by what lies in the store with each wait:
//! the one with the lowest priority, of these the youngest. A choice that each program made for itself
//! would end two waits, or none. Only that wait ends; no lock is taken from anyone. The caller then MUST
//! release what it holds.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;

use super::Acquirer;
use crate::options::{HEARTBEAT_INTERVAL, REQUEST_TIMEOUT};
use crate::runtime::timeout_at;
use crate::store::{HolderInfo, InspectQuery, LockMode, MAX_LISTED, WaitEdge, WaitForGraph};
use crate::sys::AttemptId;
use crate::{ClientInfo, Owner, Result};

/// Before the first look: a wait that ends sooner costs nothing.
const FIRST_LOOK: Duration = Duration::from_millis(25);
/// Clocks and timers are not more exact than that.
const SURE: Duration = Duration::from_millis(5);

/// What the searches for deadlocks of one client's waits came to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct DeadlockStats {
    /// Looks taken.
    pub checks: u64,
    /// Cycles found, also those whose victim was another's wait.
    pub cycles_found: u64,
    /// Waits that were ended: they were the victims.
    pub victims: u64,
    /// Owners in the longest cycle found.
    pub max_cycle_len: u64,
    /// How severe the worst deadlock of a victim of this client was: the waits for any of its locks, in
    /// the cycle and behind it. All of them stood still.
    pub max_blocked_waiters: u64,
    /// Owners in the longest chain of waits followed, cycle or not.
    pub max_chain_len: u64,
    /// Looks that came to no end: along a chain of [`deadlock_search_depth`](crate::ClientOptions::deadlock_search_depth)
    /// owners, or within 5 s.
    pub truncated_checks: u64,
}

/// The same while it is counted.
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

    /// Said once: what is too long for one look is so for the next, with each heartbeat.
    fn truncated_checks(&self) {
        if self.truncated_checks.fetch_add(1, Ordering::Relaxed) == 0 {
            let depth = self.depth;
            tracing::warn!(depth, "a search for deadlocks came to no end: one may go unseen");
        }
    }

    pub(super) fn snapshot(&self) -> DeadlockStats {
        let of = |count: &AtomicU64| count.load(Ordering::Relaxed);
        DeadlockStats {
            checks: of(&self.checks),
            cycles_found: of(&self.cycles_found),
            victims: of(&self.victims),
            max_cycle_len: of(&self.max_cycle_len),
            max_blocked_waiters: of(&self.max_blocked_waiters),
            max_chain_len: of(&self.max_chain_len),
            truncated_checks: of(&self.truncated_checks),
        }
    }
}

/// Completes with the cycle that this wait closes, if it is to end for it; else never.
pub(super) async fn detect(acquirer: &Acquirer, owner: Owner, attempt: AttemptId) -> Vec<String> {
    let Some(graph) = acquirer.context.store.wait_graph() else {
        return std::future::pending().await;
    };
    let env = &acquirer.context.runtime.env;
    let mut pause = FIRST_LOOK;
    loop {
        env.sleep_until(env.now() + pause).await;
        pause = env.jitter(HEARTBEAT_INTERVAL);
        let look = look(graph, owner, attempt, acquirer);
        match timeout_at(env, env.now() + REQUEST_TIMEOUT, look).await {
            Some(Ok(Some(cycle))) => {
                severity(acquirer, &cycle).await;
                let now = env.timestamp().wall_us;
                return cycle.iter().map(|link| link.told(now)).collect();
            }
            Some(Err(error)) => tracing::debug!(%error, "the search for a deadlock failed"),
            Some(Ok(None)) => {}
            None => acquirer.deadlocks.truncated_checks(),
        }
    }
}

/// One wait in a chain: who waits, and one that keeps it waiting.
#[derive(Clone)]
struct Edge {
    owner: Owner,
    want: WaitEdge,
    holder: HolderInfo,
    holds: Owner,
}

impl Edge {
    /// The links from what `owner` wants to each owner that it can't go on without.
    fn of(owner: Owner, want: &WaitEdge) -> Vec<Self> {
        let held = |holder: &HolderInfo| {
            // The store keeps a tenure for a while after its holder was told of the end, and a holder believes a
            // little less than it was told: by a thousandth of the ttl, of which the rest is a tenth at least.
            let margin = holder.store_ttl.saturating_sub(holder.remaining_ttl) / 100 + SURE;
            let holds = holder.owner.filter(|_| holder.remaining_ttl > margin)?;
            Some(Self { owner, want: want.clone(), holder: holder.clone(), holds })
        };
        if let LockMode::Permits { .. } = want.mode {
            // Any of several holders may make room: only who holds all of it is waited for for sure.
            let [first, rest @ ..] = &want.holders[..] else { return Vec::new() };
            let sole =
                want.holders.len() < MAX_LISTED && rest.iter().all(|it| it.owner == first.owner);
            return if sole { held(first).into_iter().collect() } else { Vec::new() };
        }
        want.holders.iter().filter_map(held).collect()
    }

    /// Whether `other` is the same wait for the same tenure.
    fn is(&self, other: &Self) -> bool {
        (self.want.attempt, self.holder.fencing_token, self.holds)
            == (other.want.attempt, other.holder.fencing_token, other.holds)
    }

    /// Who goes first as the victim is the smallest.
    fn victim_rank(&self) -> (i32, Reverse<u64>, [u8; 16]) {
        let WaitEdge { priority, client_info, attempt, .. } = &self.want;
        let priority = client_info.deadlock_priority.unwrap_or(*priority);
        (priority, Reverse(client_info.since_us), *attempt.as_bytes())
    }

    fn told(&self, now_us: u64) -> String {
        let seconds = now_us.saturating_sub(self.holder.client_info.since_us) as f64 / 1e6;
        let (waiter, holder) = (who(&self.want.client_info), who(&self.holder.client_info));
        let name = &self.want.name;
        format!("{waiter} waits for lock {name}, held by {holder} that asked {seconds:.1} s ago")
    }
}

fn who(client_info: &ClientInfo) -> String {
    let ClientInfo { host, pid, language, note, .. } = client_info;
    let note = if note.is_empty() { String::new() } else { format!(" ({note})") };
    format!("{language} process {pid} on {host}{note}")
}

/// The cycle through this wait, if there is one and this wait is its victim.
async fn look(
    graph: &dyn WaitForGraph,
    owner: Owner,
    attempt: AttemptId,
    acquirer: &Acquirer,
) -> Result<Option<Vec<Edge>>> {
    let searches = &acquirer.deadlocks;
    searches.checks.fetch_add(1, Ordering::Relaxed);
    let Some(cycle) = find(graph, owner, attempt, searches).await? else { return Ok(None) };
    // All at once, now that the first reading is over: each link stood before this and stands after.
    let again = try_join_all(cycle.iter().map(|link| again(graph, link))).await?;
    if again.contains(&false) {
        return Ok(None);
    }
    // A reader's number is the fence of the writer before it, which may have been this owner.
    let over = |link: &Edge| {
        link.holder.mode == LockMode::Exclusive
            && acquirer.context.reentrancy.is_over(
                &link.want.name,
                owner,
                link.holder.fencing_token,
            )
    };
    if cycle.last().is_some_and(over) {
        return Ok(None);
    }
    searches.cycles_found.fetch_add(1, Ordering::Relaxed);
    searches.max_cycle_len.fetch_max(cycle.len() as u64, Ordering::Relaxed);
    let victim = cycle.iter().min_by_key(|link| link.victim_rank());
    if victim.is_none_or(|link| link.want.attempt != attempt) {
        return Ok(None);
    }
    searches.victims.fetch_add(1, Ordering::Relaxed);
    Ok(Some(cycle))
}

/// The link, if it is still found.
async fn again(graph: &dyn WaitForGraph, link: &Edge) -> Result<bool> {
    let wants = graph.edges(link.owner).await?;
    let mut links = wants.iter().flat_map(|want| Edge::of(link.owner, want));
    Ok(links.any(|it| it.is(link)))
}

/// Counts and logs how many stand still because of `cycle`. The victim must not wait for that: what the
/// store doesn't say in time is taken for the cycle's own waits.
async fn severity(acquirer: &Acquirer, cycle: &[Edge]) {
    let env = &acquirer.context.runtime.env;
    let waits = timeout_at(env, env.now() + FIRST_LOOK, wait_graph(acquirer, cycle)).await;
    let waits = waits.and_then(Result::ok).unwrap_or_default().max(cycle.len() as u64);
    acquirer.deadlocks.max_blocked_waiters.fetch_max(waits, Ordering::Relaxed);
    let name = &cycle[0].want.name;
    tracing::warn!(%name, owners = cycle.len(), waits, "a deadlock: this wait is ended");
}

/// How many wait for any of the locks that `cycle` waits for.
async fn wait_graph(acquirer: &Acquirer, cycle: &[Edge]) -> Result<u64> {
    let names: BTreeSet<_> = cycle.iter().map(|link| &link.want.name).collect();
    let names: Vec<InspectQuery> =
        names.into_iter().map(|name| InspectQuery::Name(name.clone())).collect();
    let views = try_join_all(names.iter().map(|name| acquirer.context.store.inspect(name))).await?;
    Ok(views.iter().flatten().map(|view| view.waiter_count).sum())
}

/// A chain of waits from this one back to its owner: the shortest.
async fn find(
    graph: &dyn WaitForGraph,
    owner: Owner,
    attempt: AttemptId,
    searches: &DeadlockCounters,
) -> Result<Option<Vec<Edge>>> {
    let mut wants = graph.edges(owner).await?;
    wants.retain(|want| want.attempt == attempt);
    let mut seen = HashSet::from([owner]);
    // Chains of the same length, all that are not closed yet.
    let mut chains: Vec<Vec<Edge>> =
        wants.iter().flat_map(|want| Edge::of(owner, want)).map(|link| vec![link]).collect();
    for _ in 0..searches.depth {
        let deep = chains.first().map_or(0, Vec::len) as u64;
        searches.max_chain_len.fetch_max(deep, Ordering::Relaxed);
        if let Some(index) = chains.iter().position(|chain| end(chain) == Some(owner)) {
            return Ok(Some(chains.swap_remove(index)));
        }
        let open = chains.into_iter().filter_map(|chain| Some((end(&chain)?, chain)));
        let mut open: Vec<_> = open.filter(|(next, _)| seen.insert(*next)).collect();
        let mut longer = Vec::new();
        while !open.is_empty() {
            // Together: on a far store the owners of a crowd, one after another, would take longer than a look may.
            let some = open.drain(..open.len().min(MAX_LISTED));
            longer.extend(
                try_join_all(some.map(|(next, chain)| on_from(graph, next, chain)))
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
    searches.truncated_checks();
    Ok(None)
}

/// `chain` with each link that follows it, from the owner `next` at its end.
async fn on_from(
    graph: &dyn WaitForGraph,
    next: Owner,
    chain: Vec<Edge>,
) -> Result<Vec<Vec<Edge>>> {
    let wants = graph.edges(next).await?;
    let links = wants.iter().flat_map(|want| Edge::of(next, want));
    Ok(links.map(|link| [&chain[..], &[link]].concat()).collect())
}

fn end(chain: &[Edge]) -> Option<Owner> {
    chain.last().map(|link| link.holds)
}
