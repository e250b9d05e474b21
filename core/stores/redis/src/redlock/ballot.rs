//! Sends a request to all nodes in parallel, and counts their responses.
//!
//! The caller continues as soon as it has enough responses. Each node's request runs in a task of
//! its own, so a slow node still receives it, and a follow-up request reaches each node in order.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::{Error, ErrorKind, Result};
use tokio::sync::SetOnce;

use super::nodes::{Call, Nodes};
use super::scripts::{NodeLease, Reply};
use crate::ConnectionRole;

/// How long a caller that may be about to exit waits for the nodes outside the majority.
const LINGER: Duration = Duration::from_millis(100);

type Response<T> = Arc<SetOnce<Result<T>>>;

/// One request to all nodes. Dropping it does not cancel the request.
pub(super) struct Ballot<T = Reply> {
    nodes: Arc<Nodes>,
    responses: Vec<Response<T>>,
}

/// The responses that a ballot has received so far.
pub(super) struct Tally<'a, T = Reply> {
    nodes: &'a Nodes,
    pub(super) replies: Vec<&'a T>,
    errors: Vec<(usize, &'a Error)>,
    pending: Vec<usize>,
}

impl<T: Send + Sync + 'static> Ballot<T> {
    /// Runs `request` for each node's index.
    pub(super) fn start<F>(
        nodes: &Arc<Nodes>,
        role: ConnectionRole,
        request: impl Fn(Arc<Nodes>, usize) -> F,
    ) -> Self
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let spawn = |index| spawn(nodes, role, request(Arc::clone(nodes), index));
        Self { nodes: Arc::clone(nodes), responses: (0..nodes.count()).map(spawn).collect() }
    }

    /// Waits until the responses are `decisive`, or until no more are worth waiting for.
    pub(super) async fn tally(&self, decisive: impl Fn(&Tally<'_, T>) -> bool) -> Tally<'_, T> {
        loop {
            let tally = self.snapshot();
            if decisive(&tally) || tally.is_final() {
                return tally;
            }
            select_all(tally.pending.iter().map(|index| Box::pin(self.responses[*index].wait())))
                .await;
        }
    }

    /// Waits until a majority has replied, whatever they say.
    pub(super) async fn majority(&self) -> Result<Vec<&T>> {
        let tally = self.tally(|tally| tally.has_quorum()).await;
        if tally.has_quorum() { Ok(tally.replies) } else { Err(tally.error()) }
    }

    /// Gives the remaining nodes a moment, because the request is lost if the process exits.
    pub(super) async fn linger(&self) {
        let env = &self.nodes.env;
        timeout_at(env, env.now() + LINGER, self.tally(|_| false)).await;
    }

    fn snapshot(&self) -> Tally<'_, T> {
        let (replies, errors, pending) = Default::default();
        let mut tally = Tally { nodes: &self.nodes, replies, errors, pending };
        for (index, response) in self.responses.iter().enumerate() {
            match response.get() {
                Some(Ok(reply)) => tally.replies.push(reply),
                Some(Err(error)) => tally.errors.push((index, error)),
                None => tally.pending.push(index),
            }
        }
        tally
    }
}

impl Ballot {
    /// Sends `call` to all nodes.
    pub(super) fn send(nodes: &Arc<Nodes>, call: Call) -> Self {
        let call = Arc::new(call);
        Self::start(nodes, call.role, |nodes, index| {
            let call = Arc::clone(&call);
            async move { nodes.deliver(index, &call).await }
        })
    }

    /// Sends `call` to each node once it has responded, if it is `needed` there. The other nodes'
    /// responses carry over to the new ballot.
    pub(super) fn follow_up(&self, call: Call, needed: fn(&Result<Reply>) -> bool) -> Self {
        let call = Arc::new(call);
        let follow_up = |(index, previous): (usize, &Response<Reply>)| {
            let previous = Arc::clone(previous);
            if previous.get().is_some_and(|response| !needed(response)) {
                return previous;
            }
            let nodes = Arc::clone(&self.nodes);
            let call = Arc::clone(&call);
            spawn(&self.nodes, call.role, async move {
                let previous = previous.wait().await;
                if needed(previous) { nodes.deliver(index, &call).await } else { previous.clone() }
            })
        };
        let responses = self.responses.iter().enumerate().map(follow_up).collect();
        Self { nodes: Arc::clone(&self.nodes), responses }
    }
}

/// Runs one node's request in a task.
fn spawn<T: Send + Sync + 'static>(
    nodes: &Nodes,
    role: ConnectionRole,
    request: impl Future<Output = Result<T>> + Send + 'static,
) -> Response<T> {
    let response = Arc::new(SetOnce::new());
    let slot = Arc::clone(&response);
    let task = Box::pin(request.map(move |result| _ = slot.set(result)));
    match role {
        ConnectionRole::Requests => nodes.env.spawn(task),
        ConnectionRole::Renewal => nodes.env.spawn_watchdog(task),
    }
    response
}

impl<T> Tally<'_, T> {
    pub(super) fn is_majority(&self, count: usize) -> bool {
        count > self.nodes.count() / 2
    }

    /// Returns whether `count` nodes leave too few others for a majority.
    pub(super) fn prevents_majority(&self, count: usize) -> bool {
        !self.is_majority(self.nodes.count() - count)
    }

    pub(super) fn has_quorum(&self) -> bool {
        self.is_majority(self.replies.len())
    }

    /// Returns the number of nodes that have failed or not yet responded.
    pub(super) fn unknown(&self) -> usize {
        self.errors.len() + self.pending.len()
    }

    pub(super) fn count(&self, matches: impl Fn(&T) -> bool) -> usize {
        self.replies.iter().filter(|reply| matches(reply)).count()
    }

    /// Once a majority has replied, suspect nodes are not waited for. Otherwise one unresponsive
    /// node would delay every split vote by its timeout.
    fn is_final(&self) -> bool {
        let only_suspects = self.pending.iter().all(|index| self.nodes.is_suspect(*index));
        self.prevents_majority(self.errors.len()) || (self.has_quorum() && only_suspects)
    }

    /// Returns the error for a request that no majority has decided, with each node's failure. It is
    /// transient unless permanent failures alone prevent a majority.
    pub(super) fn error(&self) -> Error {
        let is_permanent =
            |it: &&Error| it.kind() != ErrorKind::StoreUnavailable && !it.is_transient();
        let permanent: Vec<_> =
            self.errors.iter().map(|(_, it)| *it).filter(is_permanent).collect();
        let kind = if self.prevents_majority(permanent.len()) {
            permanent[0].kind()
        } else {
            ErrorKind::StoreUnavailable
        };
        let mut message = format!("no majority of the {} Redlock nodes agreed", self.nodes.count());
        for (index, error) in &self.errors {
            message += &format!("; {}: {error}", self.nodes.address(*index));
            message.extend(error.causes().iter().map(|cause| format!(": {cause}")));
        }
        Error::new(kind, message)
    }
}

impl<'a> Tally<'a> {
    /// Returns the lease that a majority holds with the same fencing token.
    pub(super) fn lease(&self) -> Option<&'a NodeLease> {
        let count = |token| self.copies().filter(|copy| copy.token == token).count();
        self.copies().find(|lease| self.is_majority(count(lease.token)))
    }

    /// Returns the lease with the highest fencing token on any node.
    pub(super) fn newest_copy(&self) -> Option<&'a NodeLease> {
        self.copies().max_by_key(|copy| copy.token)
    }

    fn copies(&self) -> impl Iterator<Item = &'a NodeLease> {
        self.replies.iter().filter_map(|reply| match reply {
            Reply::Held(lease) => Some(lease),
            _ => None,
        })
    }

    /// Returns whether so many nodes lack the lease that no majority can have it.
    pub(super) fn is_lost(&self) -> bool {
        self.prevents_majority(self.count(Reply::is_lost))
    }
}
