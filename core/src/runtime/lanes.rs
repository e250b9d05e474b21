//! Merges concurrent requests with the same key, as a database groups its commits.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use crate::sys::{Env, lock};
use crate::{Error, ErrorKind, Result};

type Responder<R> = oneshot::Sender<Result<R>>;

const MAX_BATCH: usize = 500;

type Pending<Q, R> = Vec<(Q, Responder<R>)>;

/// Runs one batch per key at a time. The requests that arrive meanwhile form the next batch.
pub(crate) struct Lanes<K, Q, R>(Arc<Mutex<HashMap<K, Pending<Q, R>>>>);

impl<K, Q, R> Default for Lanes<K, Q, R> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Clone + Eq + Hash + Send + 'static, Q: Send + 'static, R: Send + 'static> Lanes<K, Q, R> {
    /// Adds `request` to the next batch of `key`, and returns its response.
    ///
    /// `run` returns one response per request, and must be equivalent for all callers with this key.
    /// It runs in a task, so that no caller's cancellation affects another. A request that is
    /// cancelled before its batch begins is left out.
    pub(crate) fn submit<F, B>(
        &self,
        env: &Env,
        key: K,
        request: Q,
        run: F,
    ) -> impl Future<Output = Result<R>> + use<K, Q, R, F, B>
    where
        F: Fn(Vec<Q>) -> B + Send + 'static,
        B: Future<Output = Result<Vec<R>>> + Send,
    {
        let (sender, response) = oneshot::channel();
        let mut lanes = lock(&self.0);
        let is_running = lanes.contains_key(&key);
        lanes.entry(key.clone()).or_default().push((request, sender));
        drop(lanes);
        if !is_running {
            let mut lane = Lane { lanes: Arc::clone(&self.0), key: Some(key) };
            env.spawn(Box::pin(async move {
                while let Some((requests, senders)) = lane.next_batch() {
                    respond(senders, run(requests).await);
                }
            }));
        }
        let dropped = || Error::new(ErrorKind::Internal, "internal error: a request was dropped");
        async move { response.await.unwrap_or_else(|_| Err(dropped())) }
    }
}

fn respond<R>(senders: Vec<Responder<R>>, responses: Result<Vec<R>>) {
    match responses {
        Ok(responses) => {
            senders.into_iter().zip(responses).for_each(|(to, it)| drop(to.send(Ok(it))))
        }
        Err(error) => senders.into_iter().for_each(|to| drop(to.send(Err(error.clone())))),
    }
}

/// A running lane. If its task panics, dropping it fails the pending requests and frees the key.
struct Lane<K: Eq + Hash, Q, R> {
    lanes: Arc<Mutex<HashMap<K, Pending<Q, R>>>>,
    key: Option<K>,
}

impl<K: Eq + Hash, Q, R> Lane<K, Q, R> {
    /// Takes the next batch, or ends the lane if there is none.
    fn next_batch(&mut self) -> Option<(Vec<Q>, Vec<Responder<R>>)> {
        let mut lanes = lock(&self.lanes);
        let pending = lanes.get_mut(self.key.as_ref()?)?;
        pending.retain(|(_, sender)| !sender.is_closed());
        if pending.is_empty() {
            lanes.remove(&self.key.take()?);
            return None;
        }
        Some(pending.drain(..pending.len().min(MAX_BATCH)).unzip())
    }
}

impl<K: Eq + Hash, Q, R> Drop for Lane<K, Q, R> {
    fn drop(&mut self) {
        if let Some(key) = &self.key {
            let _pending = lock(&self.lanes).remove(key);
        }
    }
}
