//! Classifies the server's error replies. No other module looks at their text.

use redis::{ServerError, Value};

use crate::{Error, ErrorKind, Name, Result};

const MAX_QUOTED_CHARS: usize = 300;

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
    #[error(": check the user and password in the URL")]
    Authentication,
    #[error(": docs/redis.md lists the rights that the user needs")]
    Permission,
    #[error(": this version has no Redis Cluster")]
    Cluster,
    #[error(
        ": Redis 6.2 or newer is needed, on Redis Cloud and Enterprise 7.2 or newer with RESP3 enabled"
    )]
    NoResp3,
    #[error("")]
    NoScript,
    #[error("")]
    UnknownCommand,
    #[error("")]
    WrongType,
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

    fn classify(error: &ServerError) -> Self {
        let details = error.details().unwrap_or_default();
        // Redis 6.2 wraps the error of a script's command in one of its own.
        let wrapped = details.split_once(": -").and_then(|(_, inner)| inner.split(' ').next());
        let says = |text| details.contains(text);
        match wrapped.unwrap_or(error.code()) {
            "READONLY" | "MASTERDOWN" | "LOADING" | "NOREPLICAS" => Self::ReadOnly,
            "BUSY" | "CLUSTERDOWN" | "TRYAGAIN" | "UNKILLABLE" => Self::Busy,
            "OOM" => Self::OutOfMemory,
            "MISCONF" => Self::CannotPersist,
            "NOAUTH" | "WRONGPASS" => Self::Authentication,
            "NOPERM" => Self::Permission,
            "MOVED" | "ASK" | "CROSSSLOT" => Self::Cluster,
            "NOPROTO" => Self::NoResp3,
            "NOSCRIPT" => Self::NoScript,
            "WRONGTYPE" => Self::WrongType,
            _ if says("LEASEHOLD_TOKEN_OVERFLOW") => Self::TokenOverflow,
            _ if says("max number of clients") => Self::Busy,
            _ if says("user executing the script can't") || says("ACL failure") => Self::Permission,
            _ if says("unknown command") && says("HELLO") => Self::NoResp3,
            _ if says("unknown command") || says("syntax error") => Self::UnknownCommand,
            _ if says("Key should be of string type") => Self::WrongType,
            _ => Self::Other,
        }
    }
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

/// Returns the error for a force release of a key that is not known to be a lock.
pub(crate) fn foreign_key(name: &Name, problem: &str) -> Error {
    Error::invalid_input(format!(
        "cannot force-release lock {name}: its key {problem} and may hold application data; if it is \
         a lock, repeat the call with the `foreign` option"
    ))
}
