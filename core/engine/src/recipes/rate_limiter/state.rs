//! The two algorithms, as pure functions. `rate_limit.lua` has the same rules for Redis, and a test
//! checks that both agree. Times are microseconds.
//!
//! The sliding window keeps a log of admissions. Admissions in the same slot share one entry, which
//! has the time of the latest. A permit can therefore return up to one slot late, but never early.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::clock::Reading;
use crate::Result;
use crate::options::MAX_WAIT;
use crate::store::{RateAlgorithm, RateDecision, RateOperation, RateRequest};

/// A limiter's state after its latest admission.
#[derive(Serialize, Deserialize)]
pub(super) struct State {
    algorithm: String,
    window: u64,
    /// The time of the latest admission. It never decreases, even if the clock steps back.
    at: u64,
    /// What is added to a clock that is behind that time.
    offset: u64,
    /// The ttl with which the state was written.
    pub(super) ttl: Duration,
    /// The permits in use. Only a token bucket has fractions.
    #[serde(serialize_with = "to_text", deserialize_with = "from_text")]
    used: f64,
    /// The concatenated ids of the latest admissions, newest first.
    ids: String,
    /// A sliding window's times and weights, oldest first.
    log: VecDeque<(u64, u64)>,
}

/// By default, `serde_json` can change the last bit of a number that it parses.
fn to_text<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(number)
}

fn from_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
}

impl State {
    pub(super) fn new(request: &RateRequest) -> Self {
        Self {
            algorithm: request.algorithm.code().to_owned(),
            window: request.window_us,
            at: 0,
            offset: 0,
            ttl: Duration::ZERO,
            used: 0.0,
            ids: String::new(),
            log: VecDeque::new(),
        }
    }

    /// Returns the limiter's time, and whether the state must be written even if nothing is admitted.
    /// That is so after a step of the store's clock, which also delays the entry's expiry.
    pub(super) fn time(
        &mut self,
        reading: Reading,
        remaining_ttl: Option<Duration>,
    ) -> (u64, bool) {
        let age = self.ttl.saturating_sub(remaining_ttl.unwrap_or(self.ttl));
        let offset = reading.offset(self.at, self.offset, age);
        let has_stepped_back = matches!(reading, Reading::Store(_)) && offset > self.offset;
        self.offset = offset;
        (reading.micros() + offset, has_stepped_back)
    }

    /// Decides `request` at the time `now`. If it took or freed permits, also returns the ttl with
    /// which the state must be written.
    pub(super) fn take(
        &mut self,
        request: &RateRequest,
        now: u64,
    ) -> Result<(RateDecision, Option<Duration>)> {
        if request.operation == RateOperation::Reset {
            *self = Self::new(request);
            let free = RateDecision {
                allowed: true,
                remaining: request.capacity,
                ..RateDecision::default()
            };
            return Ok((free, Some(RateRequest::RETENTION)));
        }
        if self.at == 0 {
            // After a reset, the next admission decides these, as it does for a new limiter.
            *self = Self::new(request);
        }
        if self.algorithm != request.algorithm.code() || self.window != request.window_us {
            return Err(request.conflict(&self.algorithm, self.window));
        }
        self.advance(request, now);
        let excess = self.used + request.weight as f64 - request.capacity as f64;
        let (wait, ttl) = if self.ids.contains(&request.id) {
            (None, None)
        } else if excess > 0.0 {
            // A clock that is a little behind must catch up first.
            let lag = (self.at - now).min(self.window);
            (Some(self.time_to_return(request, excess) + lag), None)
        } else if request.operation == RateOperation::Peek {
            (None, None)
        } else {
            self.admit(request);
            let idle_after = Duration::from_micros(self.time_to_return(request, self.used));
            (None, Some(idle_after + RateRequest::RETENTION))
        };
        let decision = RateDecision {
            allowed: wait.is_none(),
            // The cast rounds down, and saturates at zero if the limit was lowered.
            remaining: (request.capacity as f64 - self.used) as u64,
            retry_after: Duration::from_micros(wait.unwrap_or(0)),
        };
        Ok((decision, ttl))
    }

    /// Frees the permits whose time has passed.
    fn advance(&mut self, request: &RateRequest, now: u64) {
        let elapsed = now.saturating_sub(self.at);
        self.at += elapsed;
        let returned = match request.algorithm {
            RateAlgorithm::SlidingWindow => {
                let expired = self.log.partition_point(|(at, _)| at + self.window <= self.at);
                self.log.drain(..expired).map(|(_, weight)| weight as f64).sum()
            }
            RateAlgorithm::TokenBucket => {
                elapsed as f64 * request.limit as f64 / self.window as f64
            }
        };
        self.used = (self.used - returned).max(0.0);
    }

    /// Returns how long it takes until `permits` of those in use are free.
    fn time_to_return(&self, request: &RateRequest, mut permits: f64) -> u64 {
        match request.algorithm {
            RateAlgorithm::SlidingWindow => {
                let last_needed = self.log.iter().find(|(_, weight)| {
                    permits -= *weight as f64;
                    permits <= 0.0
                });
                last_needed.map_or(self.window, |(at, _)| at + self.window - self.at)
            }
            RateAlgorithm::TokenBucket => {
                // Only a lowered limit can need longer than the bound.
                let time = (permits * self.window as f64 / request.limit as f64).ceil() as u64;
                time.min(MAX_WAIT.as_micros() as u64)
            }
        }
    }

    fn admit(&mut self, request: &RateRequest) {
        self.used += request.weight as f64;
        let ids = request.id.chars().chain(self.ids.chars());
        self.ids = ids.take(RateRequest::ID_LEN * RateRequest::REMEMBERED_IDS).collect();
        if request.algorithm == RateAlgorithm::SlidingWindow {
            let slot = self.window.div_ceil(RateRequest::SLOTS);
            match self.log.back_mut() {
                Some(last) if last.0 / slot == self.at / slot => {
                    *last = (self.at, last.1 + request.weight);
                }
                _ => self.log.push_back((self.at, request.weight)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Name;

    const HOUR_US: i64 = 3_600_000_000;

    fn request(id: u64, limit: u64) -> RateRequest {
        RateRequest {
            name: Name::new("n").unwrap(),
            operation: RateOperation::Take,
            algorithm: RateAlgorithm::SlidingWindow,
            window_us: 1_000_000,
            limit,
            capacity: limit,
            weight: 1,
            id: format!("{id:016x},"),
        }
    }

    /// Returns how many calls a limiter of 5 per second admits in 100 s, on a store that measures ttls as
    /// etcd does. There is a call every 10 ms, from a client whose clock has the error `skew(call)`.
    fn admitted(skew: impl Fn(u64) -> i64) -> usize {
        let mut stored = serde_json::to_string(&State::new(&request(0, 5))).unwrap();
        let mut written_at = 0;
        let admits = |call: &u64| {
            let mut state: State = serde_json::from_str(&stored).unwrap();
            let time = call * 10_000;
            let granted_ttl = Duration::from_secs(state.ttl.as_secs_f64().ceil() as u64);
            let remaining = granted_ttl.saturating_sub(Duration::from_micros(time - written_at));
            let reading = Reading::Client((time as i64 + 100 * HOUR_US + skew(*call)) as u64);
            let (now, _) = state.time(reading, Some(Duration::from_secs(remaining.as_secs())));
            let Some(ttl) = state.take(&request(*call, 5), now).unwrap().1 else { return false };
            state.ttl = ttl;
            stored = serde_json::to_string(&state).unwrap();
            written_at = time;
            true
        };
        (0..10_000).filter(admits).count()
    }

    #[test]
    fn wrong_clocks_neither_close_nor_open_a_limiter() {
        for error in [HOUR_US, 4_000_000, 2_900_000, 1_000_000] {
            let after_fast_client = |call| if call == 0 { error } else { 0 };
            let slow_client = |call| if call % 2 == 0 { -error } else { 0 };
            let both = |call| if call == 0 { 2 * HOUR_US } else { slow_client(call) };
            for (name, count, least) in [
                ("after a fast client", admitted(after_fast_client), 475),
                ("beside a slow client", admitted(slow_client), 475),
                ("both", admitted(both), 200),
            ] {
                // A clock that is ahead of the last admission returns the permits early, once.
                assert!((least..=515).contains(&count), "{name}, {error} µs: {count}");
            }
        }
    }

    #[test]
    fn state_is_bounded_and_recognises_recent_requests() {
        let request = |id| request(id, 1_000_000);
        let mut state = State::new(&request(0));
        for id in 0..5000 {
            assert!(state.take(&request(id), id * 777).unwrap().1.is_some());
            assert!(state.log.len() <= 101, "{}", state.log.len());
        }
        let (retry, ttl) = state.take(&request(4984), 0).unwrap();
        assert!(retry.allowed && ttl.is_none(), "the 16th latest request is not counted again");
        assert!(state.take(&request(4983), 0).unwrap().1.is_some(), "the 17th is forgotten");
    }
}
