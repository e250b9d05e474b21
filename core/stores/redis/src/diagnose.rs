//! Checks one Redis server's configuration, and the user's permissions. No check writes a key.

use std::collections::HashMap;

use leasehold_engine::raw::{Env, parse_version};
use leasehold_engine::{Finding, Name, Result, Severity};
use redis::{Cmd, Value, cmd};

use super::codec::{decode, list, text};
use super::error::{Failure, check};
use super::transport::query;
use super::{ConnectionRole, Transport};

const MIN_VERSION: [u32; 3] = [6, 2, 0];
pub(super) const SKIPPED_FIX: &str =
    "look it up in the service's settings, or repeat the checks as a user that may run the command";

/// The commands that the scripts call, with arguments for which they have no effect on a missing
/// key. `HSET` and `HINCRBY` always write, so their arguments are invalid, which the server notices
/// only after it has checked the ACL.
const SCRIPT_COMMANDS: [(&str, &[&str]); 20] = [
    ("GET", &[]),
    ("MGET", &[]),
    ("SET", &["x", "XX"]),
    ("DEL", &[]),
    ("PTTL", &[]),
    ("PEXPIRE", &["1"]),
    ("EXISTS", &[]),
    ("HGET", &["x"]),
    ("HMGET", &["x"]),
    ("HSET", &["x", "x", "x"]),
    ("HDEL", &["x"]),
    ("HINCRBY", &["x", "x"]),
    ("ZADD", &["XX", "0", "x"]),
    ("ZREM", &["x"]),
    ("ZCARD", &[]),
    ("ZRANGE", &["0", "0"]),
    ("ZRANGEBYSCORE", &["0", "0"]),
    ("ZCOUNT", &["0", "0"]),
    ("ZSCORE", &["x"]),
    ("ZREMRANGEBYSCORE", &["0", "0"]),
];

/// Those of them that Redlock's scripts call.
#[cfg(feature = "native")]
const REDLOCK_COMMANDS: &str = "MGET SET DEL PTTL PEXPIRE";

/// Checks the version, eviction policy, persistence, replication and clock of the server behind
/// `transport`. It fails only if the server cannot be reached.
pub(crate) async fn check_server(
    transport: &dyn Transport,
    env: &Env,
    findings: &mut Vec<Finding>,
) -> Result<()> {
    transport.send(ConnectionRole::Requests, vec![cmd("PING")]).await?;
    // Each is sent alone, because a proxy may close the connection on a command that it lacks.
    match read_info(transport, None).await {
        Ok(info) => {
            findings.extend(
                [version(&info), eviction(&info), replication(&info)].into_iter().flatten(),
            );
            findings.extend(persistence(transport, &info).await);
        }
        Err(error) => {
            let subject = "the version, eviction policy, persistence and replication with INFO";
            findings.push(Finding::skipped(subject, error, SKIPPED_FIX));
        }
    }
    let sent = env.timestamp().wall_us;
    findings.extend(match read_clock(transport).await {
        Ok(server_us) => Finding::clock_skew(server_us, sent..=env.timestamp().wall_us),
        Err(error) => Some(Finding::skipped("the clock with TIME", error, SKIPPED_FIX)),
    });
    Ok(())
}

type Info = HashMap<String, String>;

/// Reads one section of `INFO`, or the default ones.
pub(crate) async fn read_info(transport: &dyn Transport, section: Option<&str>) -> Result<Info> {
    decode("INFO", query(transport, cmd("INFO").arg(section).take()).await?, |reply| match reply {
        Value::VerbatimString { text, .. } => Some(parse_info(text)),
        reply => text(reply).map(parse_info),
    })
}

fn parse_info(text: &str) -> Info {
    let fields = text.lines().filter_map(|line| line.split_once(':'));
    fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

async fn read_clock(transport: &dyn Transport) -> Result<u64> {
    decode("TIME", query(transport, cmd("TIME")).await?, |reply| {
        let number = |index: usize| text(list(reply)?.get(index)?)?.parse::<u64>().ok();
        number(0)?.checked_mul(1_000_000)?.checked_add(number(1)?)
    })
}

pub(super) async fn read_setting(transport: &dyn Transport, name: &str) -> Result<String> {
    let mut get = cmd("CONFIG");
    get.arg(("GET", name));
    decode("CONFIG GET", query(transport, get).await?, |reply| {
        text(reply.as_map_iter()?.next()?.1).map(str::to_owned)
    })
}

/// Managed services omit some fields, which must not pass for a safe value.
fn missing_field(subject: &str, field: &str) -> Option<Finding> {
    let fix = "look it up in the service's settings";
    Some(Finding::skipped(subject, format!("INFO has no {field}"), fix))
}

fn version(info: &Info) -> Option<Finding> {
    let Some(version) = info.get("redis_version") else {
        return missing_field("the version", "redis_version");
    };
    (parse_version(version)? < MIN_VERSION).then(|| {
        let message = format!("Redis {version} is not supported");
        Finding::new(Severity::Error, "SERVER_VERSION", message, "upgrade to Redis 6.2 or later")
    })
}

fn eviction(info: &Info) -> Option<Finding> {
    let Some(policy) = info.get("maxmemory_policy") else {
        return missing_field("the eviction policy", "maxmemory_policy");
    };
    let (severity, condition) = match info.get("maxmemory").map(String::as_str) {
        _ if policy == "noeviction" => return None,
        Some("0") => (Severity::Warning, "if maxmemory is ever set"),
        _ => (Severity::Error, "when its memory is full"),
    };
    let message =
        format!("maxmemory-policy is {policy}, so the server can evict a held lock {condition}");
    let fix = "set maxmemory-policy to noeviction, or keep locks on a server that is not a cache";
    Some(Finding::new(severity, "EVICTION_POLICY", message, fix))
}

fn replication(info: &Info) -> Option<Finding> {
    let Some(count) = info.get("connected_slaves") else {
        return missing_field("replication", "connected_slaves");
    };
    (count != "0").then(|| {
        let message = format!(
            "the server has asynchronous replicas ({count}), so a failover can lose a held lock"
        );
        let fix =
            "check fencing tokens at the resource, or use a store with consensus, such as etcd";
        Finding::new(Severity::Warning, "ASYNC_REPLICATION", message, fix)
    })
}

async fn persistence(transport: &dyn Transport, info: &Info) -> Option<Finding> {
    let message = match info.get("aof_enabled").map(String::as_str) {
        None => return missing_field("persistence", "aof_enabled"),
        Some("0") => "appendonly is no, so a restart can lose a held lock".to_owned(),
        Some(_) => match read_setting(transport, "appendfsync").await {
            Ok(policy) if policy == "always" => return None,
            Ok(policy) => format!("appendfsync is {policy}, so a crash can lose a held lock"),
            Err(error) => {
                return Some(Finding::skipped("appendfsync with CONFIG GET", error, SKIPPED_FIX));
            }
        },
    };
    let fix =
        "set appendonly to yes and appendfsync to always, or check fencing tokens at the resource";
    Some(Finding::new(Severity::Warning, "NOT_DURABLE", message, fix))
}

/// Returns the name of a lock that does not exist.
pub(crate) fn unused_name(env: &Env) -> Result<Name> {
    Name::new(format!("doctor-{}", env.attempt_id().to_hex()))
}

/// A store's scripts.
#[derive(Clone, Copy)]
pub(crate) enum ScriptSet<'a> {
    /// With the notification channel, which is empty if there is none.
    Queue(&'a str),
    #[cfg(feature = "native")]
    Redlock,
}

impl ScriptSet<'_> {
    #[cfg_attr(not(feature = "native"), allow(unused_variables))]
    fn calls(self, command: &str) -> bool {
        match self {
            Self::Queue(_) => true,
            #[cfg(feature = "native")]
            Self::Redlock => REDLOCK_COMMANDS.split(' ').any(|name| name == command),
        }
    }
}

/// Checks that the user may run the `scripts` and all their commands, on the `keys` of an unused lock.
pub(crate) async fn check_scripts(
    transport: &dyn Transport,
    keys: &[String],
    scripts: ScriptSet<'_>,
    findings: &mut Vec<Finding>,
) -> Result<()> {
    let call = |name: &'static str, args: &[&str]| {
        let mut eval = cmd("EVAL");
        eval.arg(("return redis.pcall(unpack(ARGV))", keys.len())).arg(keys).arg(name).arg(args);
        (name, eval)
    };
    // If EVAL or the keys are forbidden, every other command would seem to be.
    let mut eval = cmd("EVAL");
    let mut evalsha = cmd("EVALSHA");
    eval.arg(("return 0", keys.len())).arg(keys);
    evalsha.arg(("0".repeat(40), keys.len())).arg(keys);
    if !check_commands(transport, vec![("EVAL on a lock's keys", eval)], findings).await? {
        return Ok(());
    }
    let mut commands = vec![("EVALSHA", evalsha), call("TIME", &[]), call("PING", &[])];
    commands.push(call("SCAN", &["0", "COUNT", "1"]));
    commands.extend(match scripts {
        ScriptSet::Queue("") => Vec::new(),
        ScriptSet::Queue(channel) => {
            let (_, count) = call("PUBSUB", &["NUMSUB", channel]);
            vec![call("PUBLISH", &[channel, ""]), ("PUBSUB|NUMSUB", count)]
        }
        #[cfg(feature = "native")]
        ScriptSet::Redlock => {
            vec![call("INFO", &["server"]), call("GETRANGE", &[&keys[0], "0", "0"])]
        }
    });
    let on_keys = SCRIPT_COMMANDS.into_iter().filter(|(name, _)| scripts.calls(name));
    commands.extend(on_keys.map(|(name, args)| call(name, &[&[&*keys[0]], args].concat())));
    check_commands(transport, commands, findings).await.map(drop)
}

/// Sends named commands that have no effect, and returns whether the user may run them all. It fails
/// if the server rejects one for another reason, such as full memory.
pub(super) async fn check_commands(
    transport: &dyn Transport,
    commands: Vec<(&str, Cmd)>,
    findings: &mut Vec<Finding>,
) -> Result<bool> {
    let (names, commands): (Vec<_>, Vec<_>) = commands.into_iter().unzip();
    let replies = transport.send(ConnectionRole::Requests, commands).await?;
    let mut denied = Vec::new();
    for (name, reply) in names.into_iter().zip(replies) {
        match (name, Failure::of(&reply)) {
            (_, Some(Failure::Permission | Failure::ScriptsForbidden)) => denied.push(name),
            ("EVALSHA", Some(Failure::NoScript)) | ("HSET" | "HINCRBY", Some(Failure::Other)) => {}
            _ => drop(check(reply)?),
        }
    }
    if !denied.is_empty() {
        let message = format!("the user may not run {}", denied.join(", "));
        let fix = "give the user the ACL in docs/stores/redis.md or docs/stores/redlock.md, for all keys with the \
                   URL's prefix, and do not disable these commands with rename-command";
        findings.push(Finding::new(Severity::Error, "MISSING_PERMISSION", message, fix));
    }
    Ok(denied.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_before_6_2_are_reported() {
        let code =
            |text| version(&parse_info(&format!("redis_version:{text}\r\n"))).map(|it| it.code);
        assert_eq!(["6.0.20", "6.2.0", "10.0.1"].map(code), [Some("SERVER_VERSION"), None, None]);
    }

    #[test]
    fn omitted_fields_are_not_taken_for_safe_values() {
        let codes = [version, eviction, replication].map(|check| check(&Info::new()).unwrap().code);
        assert_eq!(codes, ["CHECK_SKIPPED"; 3]);
    }
}
