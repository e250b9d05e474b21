//! Executes the commands that need no connection state, which are those that a script can call.
//!
//! A command must have the same effect, or return the same error, as on a real server. A command
//! that is not implemented returns "unknown command" and is never silently ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Db, Reply, commands};

/// The keyspace, clock, subscriptions and script cache of a server.
#[derive(Clone, Debug, Default)]
pub struct Engine {
    /// The keyspace.
    pub db: Db,
    /// The wall clock in Unix microseconds. It does not advance during a command or script.
    pub now_us: i64,
    /// The ids of the subscribed connections, by channel.
    pub channels: BTreeMap<Vec<u8>, BTreeSet<u64>>,
    /// Messages published by the current command, as (connection id, channel, payload).
    pub outbox: Vec<(u64, Vec<u8>, Vec<u8>)>,
    /// The script cache, keyed by hex-encoded SHA-1.
    pub scripts: BTreeMap<Vec<u8>, Arc<[u8]>>,
    /// If set, the server rejects writes for this reason.
    pub write_rejection: Option<WriteRejection>,
    /// Whether the current command or script has executed a write.
    pub(super) has_written: bool,
}

/// The reason why a server rejects writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteRejection {
    /// The server is a replica. It rejects every write, even in a script that has already written.
    ReadOnly,
    /// The server has reached `maxmemory`. It rejects writes that allocate, except in a script that
    /// has already written.
    OutOfMemory,
}

/// Write commands that can allocate memory. PUBLISH is not a write and is never rejected.
const ALLOCATING_WRITES: &[&str] = &[
    "set", "setnx", "psetex", "setex", "mset", "msetnx", "incr", "incrby", "hset", "hsetnx",
    "hincrby", "zadd", "zincrby", "lpush", "rpush", "sadd",
];
/// Write commands that are allowed when the server is out of memory.
const NON_ALLOCATING_WRITES: &[&str] = &[
    "del",
    "unlink",
    "pexpire",
    "expire",
    "pexpireat",
    "persist",
    "flushall",
    "flushdb",
    "hdel",
    "zrem",
    "zpopmin",
    "zremrangebyscore",
    "zremrangebyrank",
    "lpop",
    "srem",
];

/// The implementation of a command. The first argument is the command name.
pub type Handler = fn(&mut Engine, &[Vec<u8>]) -> Result<Reply, Reply>;

/// An entry in the command table.
pub struct Command {
    /// The name, in lower case.
    pub name: &'static str,
    /// The number of arguments, including the name. `-n` means at least `n`.
    pub arity: i32,
    /// The implementation.
    pub handler: Handler,
}

impl Engine {
    /// Returns the wall clock in Unix milliseconds, the unit of expiry times.
    #[must_use]
    pub fn now_ms(&self) -> i64 {
        self.now_us.div_euclid(1000)
    }

    /// Executes a command that a client sent.
    pub fn call(&mut self, args: &[Vec<u8>]) -> Reply {
        let Some(command) = args.first().and_then(|name| find(name)) else {
            return unknown_command(args);
        };
        if let Err(error) = check_arity(command, args.len()) {
            return error;
        }
        self.has_written = false;
        self.run(command, args)
    }

    /// Executes a command from a client or a script, unless it is a write that must be rejected.
    pub(super) fn run(&mut self, command: &Command, args: &[Vec<u8>]) -> Reply {
        let allocates = ALLOCATING_WRITES.contains(&command.name);
        if allocates || NON_ALLOCATING_WRITES.contains(&command.name) {
            match self.write_rejection {
                Some(WriteRejection::ReadOnly) => {
                    return Reply::error("READONLY You can't write against a read only replica.");
                }
                Some(WriteRejection::OutOfMemory) if allocates && !self.has_written => {
                    return Reply::error("OOM command not allowed when used memory > 'maxmemory'.");
                }
                _ => self.has_written = true,
            }
        }
        (command.handler)(self, args).unwrap_or_else(|error| error)
    }

    /// Sends `payload` to the subscribers of `channel` and returns their number.
    pub fn publish(&mut self, channel: &[u8], payload: &[u8]) -> i64 {
        let Some(subscribers) = self.channels.get(channel) else { return 0 };
        let message = |to: &u64| (*to, channel.to_vec(), payload.to_vec());
        self.outbox.extend(subscribers.iter().map(message));
        i64::try_from(subscribers.len()).unwrap_or(i64::MAX)
    }
}

/// Finds a command by name, ignoring case.
#[must_use]
pub(super) fn find(name: &[u8]) -> Option<&'static Command> {
    commands::GROUPS
        .iter()
        .flat_map(|group| group.iter())
        .find(|command| command.name.as_bytes().eq_ignore_ascii_case(name))
}

/// Checks that `command` accepts `count` arguments.
pub(super) fn check_arity(command: &Command, count: usize) -> Result<(), Reply> {
    let count = i32::try_from(count).unwrap_or(i32::MAX);
    let valid = if command.arity < 0 { count >= -command.arity } else { count == command.arity };
    if valid { Ok(()) } else { Err(arity_error(command.name)) }
}

/// The error for a call of the command `name` with the wrong number of arguments.
#[must_use]
pub(super) fn arity_error(name: &str) -> Reply {
    Reply::error(format!("ERR wrong number of arguments for '{name}' command"))
}

fn unknown_command(args: &[Vec<u8>]) -> Reply {
    let text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
    let name = args.first().map(text).unwrap_or_default();
    let rest: String = args.iter().skip(1).map(|arg| format!("'{}' ", text(arg))).collect();
    Reply::error(format!("ERR unknown command '{name}', with args beginning with: {rest}"))
}

/// The error for an invalid option.
#[must_use]
pub(super) fn syntax_error() -> Reply {
    Reply::error("ERR syntax error")
}

/// Parses an integer argument, failing with Redis's error message.
pub(super) fn int(text: &[u8]) -> Result<i64, Reply> {
    super::number::int(text)
        .ok_or_else(|| Reply::error("ERR value is not an integer or out of range"))
}

/// Parses a floating-point argument, failing with Redis's error message.
pub(super) fn double(text: &[u8]) -> Result<f64, Reply> {
    super::number::double(text).ok_or_else(|| Reply::error("ERR value is not a valid float"))
}

/// Converts a count to an integer reply.
#[must_use]
pub(super) fn count(number: usize) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}
