//! Rate limiters on Redis. Each request is one call of `rate_limit.lua`, on one key.

use std::time::Duration;

use leasehold_engine::raw::{RateDecision, RateLimitStore, RateRequest};
use leasehold_engine::{BoxFuture, Result};

use super::codec::{decode, int, millis, status, text};
use super::scripts::Invocation;
use super::store::RedisStore;

impl RateLimitStore for RedisStore {
    fn decide<'a>(&'a self, request: &'a RateRequest) -> BoxFuture<'a, Result<RateDecision>> {
        let call = Invocation::new([self.keys.rate_key(&request.name)])
            .arg((request.algorithm.code(), request.window_us, request.limit, request.capacity))
            .arg((request.weight, &request.id, RateRequest::ID_LEN * RateRequest::REMEMBERED_IDS))
            .arg((RateRequest::SLOTS, millis(RateRequest::RETENTION), request.operation.code()));
        Box::pin(async move {
            let reply = self.scripts.rate_limit.call(&*self.transport, call).await?;
            decode("a rate limiter's request", reply, |reply| match status(reply)? {
                (status @ ("allowed" | "denied"), [remaining, retry_after]) => {
                    let mut decision = RateDecision::default();
                    decision.allowed = status == "allowed";
                    decision.remaining = int(remaining)?;
                    decision.retry_after = Duration::from_micros(int(retry_after)?);
                    Some(Ok(decision))
                }
                ("conflict", [algorithm, window]) => {
                    Some(Err(request.conflict(text(algorithm)?, int(window)?)))
                }
                _ => None,
            })?
        })
    }
}
