//! Finds out whether one script may use the keys of several locks.
//!
//! A sharding proxy runs a script on the shard of its first key. A merged call would write the other locks
//! to the wrong shard, where they exclude no other client. Most proxies lack RESP3, but nothing in a
//! handshake proves that there is none. The probe therefore tests the property itself: it writes one key,
//! and reads it from scripts whose first keys are spread over the shards. A proxy that routes by
//! prefix would pass that, but cannot route a script without keys, so the probe has one of those too.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::sys::lock;
use redis::aio::MultiplexedConnection;
use redis::{Pipeline, Value};

use super::codec::text;
use super::endpoint::Endpoint;
use super::error::Failure;
use super::keys::INTERNAL;

/// Two equal shards pass the probe with a probability of one in 2^ROUTES.
const ROUTES: usize = 32;
const READ_SECOND_KEY: &str = "return redis.call('GET', KEYS[2])";
const READ_WITHOUT_KEY: &str = "return 'probe'";
const VALUE: &str = "probe";
/// The key outlives the probe only if the connection fails.
const KEY_TTL_MS: u64 = 1000;
/// How long a probe's result counts. A proxy can get a second shard while the connection stays open.
const VALIDITY: Duration = Duration::from_secs(10);

/// What one connection knows about its server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Knowledge {
    Unknown,
    Probing,
    /// The server could not run the probe, and is spared the next one for a while.
    Postponed {
        until: BootTime,
    },
    /// A script reaches all keys.
    OneShard {
        until: BootTime,
    },
    /// The server is sharded, or does not permit the probe.
    Unproven,
}

/// The probe of one connection. It runs only once the client has calls to merge.
pub(super) struct ShardingProbe {
    /// A key that only this client uses.
    key: String,
    knowledge: Mutex<Knowledge>,
}

impl ShardingProbe {
    /// Creates the probe of the client that is notified on `channel`.
    pub(super) fn new(channel: &str) -> Self {
        Self { key: format!("{channel}:probe"), knowledge: Mutex::new(Knowledge::Unknown) }
    }

    pub(super) fn allows_merging(&self, now: BootTime) -> bool {
        let mut knowledge = lock(&self.knowledge);
        if matches!(*knowledge, Knowledge::OneShard { until } | Knowledge::Postponed { until } if until <= now)
        {
            *knowledge = Knowledge::Unknown;
        }
        matches!(*knowledge, Knowledge::OneShard { .. })
    }

    /// Ends merging if the server has rejected a merged call because of its keys. Each of its calls had to
    /// be repeated, behind later ones.
    pub(super) fn on_merged_reply(&self, endpoint: &Endpoint, reply: &Value) {
        if matches!(Failure::of(reply), Some(Failure::Cluster | Failure::Permission))
            && std::mem::replace(&mut *lock(&self.knowledge), Knowledge::Unproven)
                != Knowledge::Unproven
        {
            log_rejection(endpoint);
        }
    }

    /// Sends the probe, unless it is in flight or has a result.
    pub(super) async fn run(&self, endpoint: &Endpoint, mut redis: MultiplexedConnection) {
        match &mut *lock(&self.knowledge) {
            knowledge @ Knowledge::Unknown => *knowledge = Knowledge::Probing,
            _ => return,
        }
        let pipeline = self.commands(&endpoint.config.prefix);
        let Ok(replies) = redis.send_packed_commands(&pipeline, 0, pipeline.len()).await else {
            return;
        };
        *lock(&self.knowledge) = conclude(endpoint, &replies);
    }

    fn commands(&self, prefix: &str) -> Pipeline {
        let mut pipeline = Pipeline::new();
        pipeline.cmd("SET").arg((&self.key, VALUE, "PX", KEY_TTL_MS));
        for route in 0..ROUTES {
            let first_key = format!("{prefix}{INTERNAL}{route}}}:probe");
            pipeline.cmd("EVAL").arg((READ_SECOND_KEY, 2, first_key, &self.key));
        }
        pipeline.cmd("EVAL").arg((READ_WITHOUT_KEY, 0));
        pipeline.cmd("DEL").arg(&self.key);
        pipeline
    }
}

fn conclude(endpoint: &Endpoint, replies: &[Value]) -> Knowledge {
    let found = replies.iter().filter(|reply| text(reply) == Some(VALUE)).count();
    let until = endpoint.env.now() + VALIDITY;
    if found == ROUTES + 1 {
        return Knowledge::OneShard { until };
    }
    // The key was deleted as planned, so it has not expired during a pause of the server.
    let has_lasted = replies.last() == Some(&Value::Int(1));
    let url = endpoint.config.redacted_url.clone();
    match replies.iter().find_map(Failure::of) {
        Some(Failure::ReadOnly | Failure::Busy | Failure::OutOfMemory | Failure::CannotPersist) => {
            return Knowledge::Postponed { until };
        }
        None if !has_lasted => return Knowledge::Unknown,
        None => endpoint.env.log(move || {
            tracing::warn!(%url, "the server is a sharding proxy, behind which multi-locks are unsafe: add protocol=2 to the URL");
        }),
        Some(_) => log_rejection(endpoint),
    }
    Knowledge::Unproven
}

fn log_rejection(endpoint: &Endpoint) {
    let url = endpoint.config.redacted_url.clone();
    endpoint.env.log(move || {
        tracing::info!(%url, "the server rejects scripts with the keys of several locks; calls are not merged");
    });
}
