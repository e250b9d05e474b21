//! Classifies the server's error replies. No other module looks at their text.

use leasehold_engine::{Error, ErrorKind, Name, Result};
use redis::{ServerError, Value};

const MAX_QUOTED_CHARS: usize = 300;
/// The code of a reply that the client substitutes for a missing one.
const UNAVAILABLE: &str = "LEASEHOLD_UNAVAILABLE";
/// The code of a script's reply that names a key with application data.
const DATA_KEY: &str = "LEASEHOLD_DATA_KEY";
/// The note of a holder that is not a leasehold client.
pub(crate) const FOREIGN_NOTE: &str = "another library (if the key is application data, add the same ?prefix= to the URL of all clients)";

/// The kinds of error reply that the store distinguishes. Each displays as advice for the user.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Failure {
    /// The server accepts no writes. Another one may have become the primary.
    #[error("")]
    ReadOnly,
    #[error("")]
    Busy,
    #[error(": the server's memory is full")]
    OutOfMemory,
    #[error("")]
    CannotPersist,
    #[error(": check the user and password (without a user, write redis://:password@host)")]
    Authentication,
    #[error(": docs/stores/redis.md lists the rights that the user needs")]
    Permission,
    #[error(
        ": leasehold's locks are Lua scripts, so the server must allow EVAL and EVALSHA (see docs/stores/redis.md)"
    )]
    ScriptsForbidden,
    #[error(": the server is sharded; for Redis Cluster, use redis+cluster://")]
    Cluster,
    #[error(
        ": Redis 6.2 or newer is needed, on Redis Cloud and Enterprise 7.2 or newer with RESP3 enabled"
    )]
    NoResp3,
    #[error("")]
    NoScript,
    #[error("")]
    UnknownCommand,
    #[error(": the next fencing token would exceed 2^53-1, so check the server's clock")]
    TokenOverflow,
    #[error("")]
    Other,
}

impl Failure {
    /// Classifies `reply`, if it is an error.
    pub(super) fn of(reply: &Value) -> Option<Self> {
        match reply {
            Value::ServerError(error) => Some(Self::classify(error)),
            _ => None,
        }
    }

    pub(super) fn classify(error: &ServerError) -> Self {
        let details = error.details().unwrap_or_default();
        // Redis 6.2 wraps the error of a script's command in one of its own.
        let wrapped = details.split_once(": -").and_then(|(_, inner)| inner.split(' ').next());
        let says = |text| details.contains(text);
        match wrapped.unwrap_or(error.code()) {
            "READONLY" | "MASTERDOWN" | "LOADING" | "NOREPLICAS" => Self::ReadOnly,
            "BUSY" | "CLUSTERDOWN" | "TRYAGAIN" | "UNKILLABLE" | "UNBLOCKED" => Self::Busy,
            "OOM" => Self::OutOfMemory,
            "MISCONF" => Self::CannotPersist,
            "NOAUTH" | "WRONGPASS" => Self::Authentication,
            "NOPERM" | "ERR" if rejects_scripts(details) => Self::ScriptsForbidden,
            "NOPERM" => Self::Permission,
            "MOVED" | "ASK" | "CROSSSLOT" => Self::Cluster,
            "NOPROTO" => Self::NoResp3,
            "NOSCRIPT" => Self::NoScript,
            _ if says("LEASEHOLD_TOKEN_OVERFLOW") => Self::TokenOverflow,
            _ if says("max number of clients") => Self::Busy,
            // A script touched a key of a migrating slot.
            _ if says("non local key") => Self::Busy,
            // With `cluster-allow-reads-when-down`, a script fails only at its first write.
            _ if says("while the cluster is down") => Self::Busy,
            // twemproxy's replies for a server that it cannot reach.
            _ if says("Connection refused") || says("Connection timed out") => Self::Busy,
            _ if says("Connection reset") || says("Broken pipe") => Self::Busy,
            _ if says("invalid password") => Self::Authentication,
            _ if says("user executing the script can't") || says("ACL failure") => Self::Permission,
            _ if says("unknown command") && says("HELLO") => Self::NoResp3,
            _ if says("unknown command") || says("unsupported command") => Self::UnknownCommand,
            _ if says("syntax error") => Self::UnknownCommand,
            _ => Self::Other,
        }
    }
}

/// Recognizes an ACL that denies `EVAL` or `EVALSHA`, and a server on which they were removed.
fn rejects_scripts(details: &str) -> bool {
    let details = details.split(", with args").next().unwrap_or_default().to_ascii_lowercase();
    let is_refusal = details.contains("unknown command") || details.contains("permissions to run");
    is_refusal && details.split(['\'', '`']).any(|word| word == "eval" || word == "evalsha")
}

/// A cluster node's reason for not executing a command.
#[cfg(feature = "native")]
pub(super) enum Redirect {
    /// The slot belongs to this node. An empty host is that of the node that replied.
    Moved(usize, super::Address),
    /// The slot is migrating to this node.
    Ask(super::Address),
    /// The slot is migrating, and neither node has all of the command's keys.
    TryAgain,
    /// Some slots have no primary.
    Down,
}

#[cfg(feature = "native")]
impl Redirect {
    pub(super) fn of(reply: &Value) -> Option<Self> {
        let Value::ServerError(error) = reply else { return None };
        let target = || {
            let (slot, address) = error.details()?.split_once(' ')?;
            slot.parse().ok().zip(super::url::parse_address(address))
        };
        match error.code() {
            "MOVED" => target().map(|(slot, address)| Self::Moved(slot, address)),
            "ASK" => target().map(|(_, address)| Self::Ask(address)),
            "TRYAGAIN" => Some(Self::TryAgain),
            "CLUSTERDOWN" => Some(Self::Down),
            _ => None,
        }
    }
}

/// Returns the reply for a command that failed with `error`, and may have been executed.
#[cfg(feature = "native")]
pub(super) fn unavailable_reply(error: &Error) -> Value {
    let reply = format!("-{UNAVAILABLE} {}\r\n", error.message().replace(['\r', '\n'], " "));
    redis::parse_redis_value(reply.as_bytes()).unwrap_or_default()
}

/// Turns an error reply into an error.
pub(super) fn check(reply: Value) -> Result<Value> {
    match reply {
        Value::ServerError(error) => Err(server_error(&error, None)),
        value => Ok(value),
    }
}

/// Converts an error reply, hiding `secret`.
pub(super) fn server_error(error: &ServerError, secret: Option<&str>) -> Error {
    if error.code() == UNAVAILABLE {
        return Error::new(ErrorKind::StoreUnavailable, error.details().unwrap_or_default());
    }
    if error.code() == DATA_KEY {
        return data_key(error.details().unwrap_or_default());
    }
    let failure = Failure::classify(error);
    let kind = match failure {
        Failure::ReadOnly | Failure::Busy => ErrorKind::StoreUnavailable,
        Failure::Cluster | Failure::NoResp3 => ErrorKind::Unsupported,
        _ => ErrorKind::StoreFailed,
    };
    // Some servers repeat the arguments, which may include the password or an attempt id.
    let details =
        error.details().unwrap_or_default().split(", with args").next().unwrap_or_default();
    let mut text = format!("{} {details}", error.code());
    if let Some(secret) = secret.filter(|secret| !secret.is_empty()) {
        text = text.replace(secret, "***");
    }
    let text: String = text.chars().filter(|c| !c.is_control()).take(MAX_QUOTED_CHARS).collect();
    let error = Error::new(kind, format!("Redis replied {text:?}{failure}"));
    match failure {
        Failure::OutOfMemory | Failure::CannotPersist => error.transient(),
        _ => error,
    }
}

pub(super) fn unexpected_reply(operation: &str, reply: &Value) -> Error {
    let reply: String = format!("{reply:?}").chars().take(MAX_QUOTED_CHARS).collect();
    Error::new(
        ErrorKind::StoreFailed,
        format!("unexpected reply from Redis to {operation}: {reply}"),
    )
}

/// Returns the error for a lock whose `key` no lock library can have written.
pub(crate) fn data_key(key: &str) -> Error {
    Error::invalid_input(format!(
        "cannot lock the Redis key {key:?}, which holds application data: keep the locks apart by \
         adding ?prefix=myapp:locks: to the URL. All clients must use the same prefix"
    ))
}

/// Returns the error for a force release of a key that is not known to be a lock.
pub(crate) fn foreign_key(name: &Name, problem: &str) -> Error {
    Error::invalid_input(format!(
        "cannot force-release lock {name}: its key {problem} and may hold application data; if it is \
         a lock, repeat the call with the `foreign` option"
    ))
}
