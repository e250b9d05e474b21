//! The optional operation with which a store decides a rate limiter's request by itself.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::name::quote_truncated;
use crate::sys::BoxFuture;
use crate::{Error, Name, Result};

/// How a [`RateLimiter`](crate::recipes::RateLimiter) counts permits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum RateAlgorithm {
    /// Admits at most `limit` permits in any period of the length of the window.
    #[default]
    SlidingWindow,
    /// Admits `burst` permits at once, and refills continuously at `limit` permits per window.
    TokenBucket,
}

impl RateAlgorithm {
    /// Returns the algorithm's name, which is the same in every language.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::SlidingWindow => "sliding_window",
            Self::TokenBucket => "token_bucket",
        }
    }
}

impl fmt::Display for RateAlgorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}

impl FromStr for RateAlgorithm {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let all = [Self::SlidingWindow, Self::TokenBucket];
        all.into_iter().find(|it| it.code() == text).ok_or_else(|| {
            Error::invalid_input(format!(
                "algorithm is {}: expected \"sliding_window\" or \"token_bucket\"",
                quote_truncated(text)
            ))
        })
    }
}

/// A rate limiter's response to a request for permits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
#[must_use = "the permits may have been denied: check `allowed`"]
pub struct RateDecision {
    /// Whether the permits were available. A denied request takes none.
    pub allowed: bool,
    /// How many permits are available after this request.
    pub remaining: u64,
    /// How long until the same request is allowed, unless others take permits first. Zero if it was
    /// allowed.
    pub retry_after: Duration,
}

/// What a [`RateRequest`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RateOperation {
    /// Takes the permits if they are available.
    Take,
    /// Decides like `Take`, but changes nothing.
    Peek,
    /// Frees all permits, whatever the stored algorithm and window are.
    Reset,
}

impl RateOperation {
    /// Returns the operation's name in lower case.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::Take => "take",
            Self::Peek => "peek",
            Self::Reset => "reset",
        }
    }
}

/// A request for permits. Times are whole microseconds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RateRequest {
    /// The limiter's name.
    pub name: Name,
    /// What to do.
    pub operation: RateOperation,
    /// How permits are counted.
    pub algorithm: RateAlgorithm,
    /// The length of the window.
    pub window_us: u64,
    /// The permits per window.
    pub limit: u64,
    /// The most permits that can be in use: the limit, or a token bucket's burst.
    pub capacity: u64,
    /// The permits to take, from 1 to the capacity.
    pub weight: u64,
    /// A random text of [`ID_LEN`](Self::ID_LEN) characters, which a retry repeats. It ends with a
    /// character that occurs nowhere else in an id, so ids can be concatenated and searched.
    pub id: String,
}

impl RateRequest {
    /// The length of an id.
    pub const ID_LEN: usize = 17;
    /// A limiter remembers the ids of this many admissions, so that a retry is not counted again.
    pub const REMEMBERED_IDS: usize = 16;
    /// A sliding window merges the admissions of each of this many slots, which bounds its state.
    pub const SLOTS: u64 = 100;
    /// How long the state outlives its last permit. This is longer than a request is retried.
    pub const RETENTION: Duration = Duration::from_secs(60);

    /// Returns the error for a limiter that exists with another algorithm or window.
    #[must_use]
    pub fn conflict(&self, algorithm: &str, window_us: u64) -> Error {
        let [stored, requested] = [window_us, self.window_us].map(Duration::from_micros);
        Error::invalid_input(format!(
            "rate limiter {} is in use as {algorithm} with a window of {stored:?}, but was \
             requested as {} with a window of {requested:?}; use another name, or reset it",
            self.name, self.algorithm
        ))
    }
}

/// Decides requests in one round trip. Without it, a limiter runs on the key-value API.
pub trait RateLimitStore: Send + Sync {
    /// Atomically performs the request's operation, by the store's clock.
    fn decide<'a>(&'a self, request: &'a RateRequest) -> BoxFuture<'a, Result<RateDecision>>;
}
