//! Merges concurrent requests with the same key, as a database groups its commits.

use std::collections::HashMap;
use std::future::{pending, poll_fn};
use std::hash::Hash;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::oneshot;

use super::run_unless;
use crate::sys::{Env, lock};
use crate::{Error, ErrorKind, Result};

type Responder<R> = oneshot::Sender<Result<R>>;

const DEFAULT_MAX_BATCH: usize = 500;

type Pending<Q, R> = Vec<(Q, Responder<R>)>;

/// Runs one batch per key at a time. The requests that arrive meanwhile form the next batch.
pub struct Lanes<K, Q, R> {
    lanes: Arc<Mutex<HashMap<K, Pending<Q, R>>>>,
    max_batch: usize,
    /// How long a batch may go on after one of its callers has left.
    max_overrun: Option<Duration>,
}

impl<K, Q, R> Default for Lanes<K, Q, R> {
    fn default() -> Self {
        Self::with_max_batch(DEFAULT_MAX_BATCH)
    }
}

impl<K, Q, R> Lanes<K, Q, R> {
    pub(crate) fn with_max_batch(max_batch: usize) -> Self {
        Self { lanes: Arc::default(), max_batch, max_overrun: None }
    }

    /// Creates lanes for requests that must not be sent long after their cancellation. A batch is
    /// dropped `max_overrun` after one of its callers has left, and the others get no response.
    pub fn with_max_overrun(max_overrun: Duration) -> Self {
        Self { max_overrun: Some(max_overrun), ..Self::default() }
    }
}

impl<K: Clone + Eq + Hash + Send + 'static, Q: Send + 'static, R: Send + 'static> Lanes<K, Q, R> {
    /// Adds `request` to the next batch of `key`, and returns its response.
    ///
    /// `run` returns one response per request, and must be equivalent for all callers with this key.
    /// It runs in a task, so that no caller's cancellation affects another. A request that is
    /// cancelled before its batch begins is left out.
    pub fn submit<F, B>(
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
        let mut lanes = lock(&self.lanes);
        let is_running = lanes.contains_key(&key);
        lanes.entry(key.clone()).or_default().push((request, sender));
        drop(lanes);
        if !is_running {
            let mut lane = Lane { lanes: Arc::clone(&self.lanes), key: Some(key) };
            let max_batch = self.max_batch;
            let max_overrun = self.max_overrun;
            let task_env = env.clone();
            env.spawn(Box::pin(async move {
                while let Some((requests, mut senders)) = lane.next_batch(max_batch) {
                    let overrun = overrun(&task_env, &mut senders, max_overrun);
                    let responses = run_unless(overrun, run(requests)).await;
                    respond(senders, responses.unwrap_or_else(|()| Err(Error::no_response())));
                }
            }));
        }
        let dropped = || Error::new(ErrorKind::Internal, "internal error: a request was dropped");
        async move { response.await.unwrap_or_else(|_| Err(dropped())) }
    }
}

/// Completes `limit` after the first of the callers has left.
async fn overrun<R>(env: &Env, senders: &mut [Responder<R>], limit: Option<Duration>) {
    let Some(limit) = limit else { return pending().await };
    let left = poll_fn(|context| {
        let has_left = senders.iter_mut().any(|sender| sender.poll_closed(context).is_ready());
        if has_left { Poll::Ready(()) } else { Poll::Pending }
    });
    left.await;
    env.sleep_until(env.now() + limit).await;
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
    fn next_batch(&mut self, max_batch: usize) -> Option<(Vec<Q>, Vec<Responder<R>>)> {
        let mut lanes = lock(&self.lanes);
        let pending = lanes.get_mut(self.key.as_ref()?)?;
        pending.retain(|(_, sender)| !sender.is_closed());
        if pending.is_empty() {
            lanes.remove(&self.key.take()?);
            return None;
        }
        Some(pending.drain(..pending.len().min(max_batch)).unzip())
    }
}

impl<K: Eq + Hash, Q, R> Drop for Lane<K, Q, R> {
    fn drop(&mut self) {
        if let Some(key) = &self.key {
            let _pending = lock(&self.lanes).remove(key);
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests {
    use super::*;
    use crate::runtime::{block_on, default_env, timeout_at};

    #[test]
    fn a_batch_does_not_go_on_long_after_a_cancellation() {
        let env = default_env().unwrap();
        let lanes = Lanes::<(), bool, ()>::with_max_overrun(Duration::from_millis(10));
        let started = Arc::new(tokio::sync::Notify::new());
        let submit = |is_stuck| {
            let started = Arc::clone(&started);
            lanes.submit(&env, (), is_stuck, move |batch: Vec<bool>| {
                started.notify_one();
                async move { if batch[0] { pending().await } else { Ok(vec![()]) } }
            })
        };
        let cancelled = submit(true);
        block_on(started.notified());
        drop(cancelled);
        let next = timeout_at(&env, env.now() + Duration::from_secs(60), submit(false));
        assert!(block_on(next).is_some_and(|response| response.is_ok()));
    }
}
