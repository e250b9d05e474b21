//! Checks whether one script may use the keys of several locks.
//!
//! A sharding proxy runs a script on the shard of its first key. An atomic multi-lock would write its other
//! locks to the wrong shard, where they exclude no other client. Most proxies lack RESP3, but nothing in a
//! handshake proves that there is none. The probe therefore tests the property itself: it writes one key,
//! and reads it from scripts whose first keys are spread over the shards. A proxy that routes by
//! prefix would pass that, but cannot route a script without keys, so the probe has one of those too.

use leasehold_engine::raw::Env;
use leasehold_engine::{Finding, Result, Severity};
use redis::{Cmd, Value, cmd};

use super::codec::text;
use super::error::Failure;
use super::keys::INTERNAL;
use super::transport::query;
use super::{ConnectionRole, Transport};

/// Two equal shards pass the probe with a probability of one in 2^ROUTES.
const ROUTES: usize = 32;
const READ_SECOND_KEY: &str = "return redis.call('GET', KEYS[2])";
const DO_NOTHING: &str = "return 0";
const VALUE: &str = "probe";
/// The key outlives the probe only if the connection fails.
const KEY_TTL_MS: u64 = 60_000;

/// Probes the server behind `transport`, as a user that may run the scripts on keys with `prefix`.
pub(super) async fn check_sharding(
    transport: &dyn Transport,
    env: &Env,
    prefix: &str,
) -> Result<Option<Finding>> {
    let replies = transport.send(ConnectionRole::Requests, commands(env, prefix)).await?;
    let found = replies.iter().filter(|reply| text(reply) == Some(VALUE)).count();
    // This is sent alone, because a proxy may close the connection.
    let without_key = cmd("EVAL").arg((DO_NOTHING, 0)).take();
    if found == ROUTES && query(transport, without_key).await.is_ok() {
        return Ok(None);
    }
    let fix = "behind a sharding proxy, add protocol=2 to the URL, so that a multi-lock takes one lock at a time";
    // The last command has deleted the key, unless it was not written or has expired.
    if replies.last() != Some(&Value::Int(1)) {
        return Ok(Some(Finding::skipped("sharding", "the probe's key was not stored", fix)));
    }
    let message = if replies.contains(&Value::Nil) {
        "the server is a sharding proxy, behind which two clients can hold a lock of a multi-lock"
    } else if replies.iter().any(|reply| Failure::of(reply) == Some(Failure::Cluster)) {
        "the server rejects scripts with keys of several slots, so multi-locks fail"
    } else {
        "the server cannot route some scripts, like a proxy that shards by prefix, behind which \
         two clients can hold a lock of a multi-lock"
    };
    Ok(Some(Finding::new(Severity::Error, "SHARDING_PROXY", message, fix)))
}

fn commands(env: &Env, prefix: &str) -> Vec<Cmd> {
    let key_with_tag = |tag: String| format!("{prefix}{INTERNAL}{tag}}}:probe");
    let key = key_with_tag(env.attempt_id().to_hex());
    let mut commands = vec![cmd("SET").arg((&key, VALUE, "PX", KEY_TTL_MS)).take()];
    for route in 0..ROUTES {
        let first_key = key_with_tag(route.to_string());
        commands.push(cmd("EVAL").arg((READ_SECOND_KEY, 2, first_key, &key)).take());
    }
    commands.push(cmd("DEL").arg(&key).take());
    commands
}
