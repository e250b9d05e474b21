//! Decides requests on a key-value entry, for stores without rate limiters of their own.
//!
//! One client's concurrent requests for a limiter form a batch, which costs one update.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::RECORD_TAG;
use super::clock::Reading;
use super::state::State;
use crate::client::{KvClient, UpdateAction};
use crate::options::REQUEST_TIMEOUT;
use crate::recipes::record;
use crate::runtime::Lanes;
use crate::store::{KvEntry, RateDecision, RateOperation, RateRequest};
use crate::sys::lock;
use crate::{Name, Result};

type Decisions = Vec<Result<RateDecision>>;

/// Decides `request` as part of the next batch.
pub(super) async fn decide(kv_client: &KvClient, request: &RateRequest) -> Result<RateDecision> {
    let lanes = kv_client.extension::<Lanes<Name, RateRequest, Result<RateDecision>>>();
    let env = &kv_client.runtime.env;
    let shared = kv_client.clone();
    // The callers retry, each for as long as it is willing to.
    let run =
        move |requests| update(shared.until(shared.runtime.env.now() + REQUEST_TIMEOUT), requests);
    lanes.submit(env, request.name.clone(), request.clone(), run).await?
}

async fn update(kv_client: KvClient, requests: Vec<RateRequest>) -> Result<Decisions> {
    let env = &kv_client.runtime.env;
    let requests = Arc::<[_]>::from(requests);
    let name = &requests[0].name;
    let decisions = Arc::new(Mutex::new(Ok(Vec::new())));
    let batch = Arc::clone(&requests);
    let result = Arc::clone(&decisions);
    let change = Box::new(move |entry: Option<&KvEntry>, now| {
        let taken = take_all(&batch, entry, Reading::Store(now));
        *lock(&result) = taken.clone().map(|(decisions, _)| decisions);
        taken.ok()?.1
    });
    if let Some(modified) = kv_client.kv()?.modify(name, change) {
        modified.await?;
        return lock(&decisions).clone();
    }
    let store_time = kv_client.store_time(name).await?;
    let read_at = env.now();
    let update = kv_client.update(name, |entry| {
        // Counting from the response gives a time that the store's clock has already reached.
        let now = store_time.map_or_else(
            || Reading::Client(env.timestamp().wall_us),
            |time| Reading::Store((time + env.now().since(read_at)).as_micros() as u64),
        );
        Ok(match take_all(&requests, entry, now)? {
            (decisions, None) => UpdateAction::Done(decisions),
            (decisions, Some((value, ttl))) => UpdateAction::Write(value, Some(ttl), decisions),
        })
    });
    update.await
}

/// The record of a limiter, and its ttl.
type Write = (Vec<u8>, Duration);

/// Decides `requests` in order, and returns what to write if any has taken permits.
fn take_all(
    requests: &[RateRequest],
    entry: Option<&KvEntry>,
    reading: Reading,
) -> Result<(Decisions, Option<Write>)> {
    let found = record::read::<State>(RECORD_TAG, &requests[0].name, entry)?;
    let mut state = found.map_or_else(|| State::new(&requests[0]), |(state, _)| state);
    let (now, must_write) = state.time(reading, entry.and_then(|entry| entry.remaining_ttl));
    let may_write = requests.iter().any(|request| request.operation == RateOperation::Take);
    let mut longest_ttl = (must_write && may_write).then_some(state.ttl);
    let mut take = |request| {
        let (decision, ttl) = state.take(request, now)?;
        longest_ttl = longest_ttl.max(ttl);
        Ok(decision)
    };
    let decisions = requests.iter().map(&mut take).collect();
    let Some(ttl) = longest_ttl else { return Ok((decisions, None)) };
    state.ttl = ttl;
    Ok((decisions, Some((record::write(RECORD_TAG, &state, b"")?, ttl))))
}
