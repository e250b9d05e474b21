//! Acquires a lock in rounds of two phases.
//!
//! 1. **Vote.** Each node whose key is free reserves it briefly, and proposes a fencing token above
//!    the last one that it has stored.
//! 2. **Confirm.** If a majority has voted, the client sends the highest proposal to the voters, or the
//!    time that a majority's clocks have reached if that is higher. Each voter
//!    checks it against its last token, stores it, and extends the key to the full ttl.
//!
//! The lease is granted once a majority has confirmed. Any two majorities share a node, so there is
//! one holder, and each token exceeds the previous one. This is the write-back of Attiya, Bar-Noy
//! and Dolev, "Sharing memory robustly in message-passing systems" (1995). After a failed round,
//! the client withdraws its votes.
//!
//! An attempt's first vote also *offers* a token: the nodes' current time, as far as the client knows it.
//! A node for which that token is high enough runs both phases at once, so a free lock usually takes
//! one round trip. Later rounds make no offer, because a client that crashed after a split vote would
//! then block nodes for its whole ttl.

use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_engine::Result;
use leasehold_engine::raw::limits::TOMBSTONE_TTL;
use leasehold_engine::raw::{
    AcquireRequest, BootTime, CurrentHolder, Grant, LeaseRef, TryAcquire, Wait, lease_deadline,
};

use super::RedlockStore;
use super::ballot::{Ballot, Tally};
use super::lease::needs_repair;
use super::nodes::NODE_TIMEOUT;
use super::scripts::{NodeLease, Reply};
use crate::codec::{encode_client, millis};
use crate::error::data_key;

/// A vote outlasts both phases. If its client crashes, it blocks the node no longer than this.
const VOTE_TTL: Duration = NODE_TIMEOUT.saturating_mul(2);
const INITIAL_POLL_DELAY: Duration = Duration::from_millis(10);
const MAX_POLL_DELAY: Duration = Duration::from_millis(250);

impl RedlockStore {
    /// Repeats rounds until one succeeds.
    pub(super) async fn acquire_waiting(
        &self,
        request: &AcquireRequest,
        wait: &Wait,
    ) -> Result<Grant> {
        let mut max_delay = INITIAL_POLL_DELAY;
        loop {
            let offer = if wait.queued.initialized() { None } else { self.nodes.clock_us() };
            match self.availability.observe(self.run_round(request, offer)).await? {
                TryAcquire::Granted(grant) => return Ok(grant),
                TryAcquire::Rejected(error) => return Err(error),
                TryAcquire::Busy(_) => _ = wait.queued.set(()),
            }
            // The whole delay is random, so that clients that split a vote do not collide again.
            self.env.sleep_until(self.env.now() + self.env.random_up_to(max_delay)).await;
            max_delay = (max_delay * 2).min(MAX_POLL_DELAY);
        }
    }

    /// Runs one round. An error means that no majority has replied.
    pub(super) async fn run_round(
        &self,
        request: &AcquireRequest,
        offer: Option<u64>,
    ) -> Result<TryAcquire> {
        if let Err(error) = self.validate(request) {
            return Ok(TryAcquire::Rejected(error));
        }
        let lease = LeaseRef::of(request);
        let round = self.next_round.fetch_add(1, Ordering::Relaxed);
        let duration = request.ttl + request.lock_delay;
        let terms = (round, request.token_count(), millis(duration));
        let record = (millis(request.lock_delay), encode_client(request));
        let vote = (terms, millis(duration.min(VOTE_TTL)), offer.unwrap_or(0), record);

        let sent = self.env.now();
        let mut ballot = Ballot::send(&self.nodes, self.call(&self.scripts.vote, &lease, vote));
        let is_decided = |tally: &Tally<'_>| {
            let has_votes = tally.is_majority(tally.count(Reply::is_vote));
            (has_votes && self.nodes.clocks_agree())
                || tally.is_majority(tally.count(Reply::is_busy))
        };
        let votes = ballot.tally(is_decided).await;
        if let Some(held) = votes.lease() {
            return Ok(self.grant(&lease, &ballot, held, sent));
        }
        let token = choose_token(&votes, self.nodes.token_time_us());
        if let Some(token) = token {
            let sent = self.env.now();
            let confirm = self.call(&self.scripts.confirm, &lease, (terms, token));
            ballot = ballot.follow_up(confirm, |it| it.as_ref().is_ok_and(Reply::is_vote));
            if let Some(held) = ballot.tally(|tally| tally.lease().is_some()).await.lease() {
                return Ok(self.grant(&lease, &ballot, held, sent));
            }
        }
        let result = refusal(request, &ballot.tally(|_| true).await);
        // A node that failed to respond may have voted.
        let abort = self.call(&self.scripts.abort, &lease, (round, millis(TOMBSTONE_TTL)));
        // Unlike a confirmed key, a vote soon expires by itself.
        let may_be_confirmed = token.or(offer).is_some();
        let abort = if may_be_confirmed { self.repeated(abort, request.ttl) } else { abort };
        ballot.follow_up(abort, |it| !it.as_ref().is_ok_and(Reply::is_busy)).linger().await;
        result
    }

    /// Grants a lease that a majority has extended after `sent`, and copies it to the other nodes.
    fn grant(
        &self,
        lease: &LeaseRef,
        ballot: &Ballot,
        held: &NodeLease,
        sent: BootTime,
    ) -> TryAcquire {
        let valid_until = lease_deadline(sent, lease.ttl);
        ballot.follow_up(self.repair(lease, held, Some(valid_until)), needs_repair);
        TryAcquire::Granted(Grant::new(Some(held.token), self.env.now(), valid_until))
    }

    fn validate(&self, request: &AcquireRequest) -> Result<()> {
        self.capabilities.ensure_supported(std::slice::from_ref(request))?;
        self.keys.validate(&request.name)
    }
}

/// Returns the token to confirm, if a majority has voted. A repeated request keeps its token.
fn choose_token(tally: &Tally<'_>, clock_us: u64) -> Option<u64> {
    let proposals = tally.replies.iter().filter_map(|reply| match reply {
        Reply::Vote { token, confirmed } => Some((*confirmed, *token)),
        Reply::Held(offered) => Some((false, offered.token)),
        _ => None,
    });
    let (confirmed, token) = proposals.max()?;
    let token = if confirmed { token } else { token.max(clock_us) };
    tally.is_majority(tally.count(Reply::is_vote)).then_some(token)
}

/// Explains a failed round. A split vote counts as busy.
fn refusal(request: &AcquireRequest, tally: &Tally<'_>) -> Result<TryAcquire> {
    if tally.replies.contains(&&Reply::Cancelled) {
        return Ok(TryAcquire::Rejected(request.cancelled()));
    }
    if tally.is_majority(tally.count(Reply::is_data)) {
        return Ok(TryAcquire::Rejected(data_key(request.name.as_str())));
    }
    if !tally.has_quorum() {
        return Err(tally.error());
    }
    let holder = tally.holder().map(|(_, holder)| holder);
    Ok(TryAcquire::Busy(Some(CurrentHolder {
        expires_in: holder.map(|it| it.store_ttl).filter(|ttl| *ttl != Duration::MAX),
        client_info: holder
            .filter(|it| it.fencing_token.is_some())
            .map(|it| it.client_info.clone()),
    })))
}
