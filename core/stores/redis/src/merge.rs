//! Joins calls of `batch.lua` for different locks into one, and splits its reply again.
//!
//! The merged call has the keys of all calls, and then their arguments.

use redis::{Arg, Cmd, Pipeline, RedisWrite, Value};
use smallvec::SmallVec;

use super::error::{Failure, no_script_reply, unavailable_reply, unexpected_reply};

/// Bounds the time for which one script occupies the server.
pub(super) const MAX_CALLS: usize = 64;
/// The operations of `batch.lua`.
const OPERATIONS: [&[u8]; 3] = [b"acquire", b"convert", b"release"];
/// `EVALSHA`, the script's hash, and the number of keys.
const HEADER_LEN: usize = 3;

/// The number of calls in each command of a pipeline.
pub(super) type CallCounts = SmallVec<[usize; 4]>;

/// Returns whether `command` calls `batch.lua` by its hash.
pub(super) fn is_mergeable(command: &Cmd) -> bool {
    arguments(command).next() == Some(b"EVALSHA")
        && operation(command).is_some_and(|operation| OPERATIONS.contains(&operation))
}

/// Returns the name that a script call has after its keys.
pub(super) fn operation(command: &Cmd) -> Option<&[u8]> {
    arguments(command).next().filter(|name| name.starts_with(b"EVAL"))?;
    arguments(command).nth(HEADER_LEN + key_count(command))
}

/// Merges consecutive `calls`. A lock is in each command at most once, because the script reorders them.
pub(super) fn merge(calls: Vec<Cmd>) -> (Pipeline, CallCounts) {
    let mut counts = CallCounts::new();
    let mut locks = SmallVec::<[_; MAX_CALLS]>::new();
    for call in &calls {
        let lock = arguments(call).nth(HEADER_LEN);
        if locks.len() == MAX_CALLS || locks.contains(&lock) {
            counts.push(locks.len());
            locks.clear();
        }
        locks.push(lock);
    }
    counts.push(locks.len());
    drop(locks);

    let mut pipeline = Pipeline::with_capacity(counts.len());
    let mut calls = calls.into_iter();
    for &count in &counts {
        let merged = (count > 1).then(|| concatenate(&calls.as_slice()[..count]));
        if let Some(command) = merged.or(calls.nth(count - 1)) {
            pipeline.add_command(command);
        }
    }
    (pipeline, counts)
}

fn concatenate(calls: &[Cmd]) -> Cmd {
    let keys_per_call = key_count(&calls[0]);
    let count = calls.iter().map(|call| call.args_iter().len()).sum();
    let size = calls.iter().flat_map(arguments).map(<[u8]>::len).sum();
    let mut command = Cmd::with_capacity(count, size);
    arguments(&calls[0]).take(HEADER_LEN - 1).for_each(|word| command.write_arg(word));
    command.arg(keys_per_call * calls.len());
    let keys = calls.iter().flat_map(|call| arguments(call).skip(HEADER_LEN).take(keys_per_call));
    let rest = calls.iter().flat_map(|call| arguments(call).skip(HEADER_LEN + keys_per_call));
    keys.chain(rest).for_each(|argument| command.write_arg(argument));
    command
}

/// Returns the reply of each call, given the `replies` to a pipeline from [`merge`].
pub(super) fn split(replies: Vec<Value>, counts: &[usize]) -> Vec<Value> {
    if counts.iter().all(|count| *count == 1) {
        return replies;
    }
    let mut each = Vec::with_capacity(counts.iter().sum());
    for (reply, &count) in replies.into_iter().zip(counts) {
        match reply {
            reply if count == 1 => each.push(reply),
            Value::Array(replies) if replies.len() == count => each.extend(replies),
            reply => each.extend(std::iter::repeat_n(shared_failure(reply), count)),
        }
    }
    each
}

/// Returns what each caller gets if a merged call has failed as a whole.
fn shared_failure(reply: Value) -> Value {
    match Failure::of(&reply) {
        Some(Failure::ReadOnly | Failure::Busy) => reply,
        // The cause may be one lock's key. A call with the script's source is never merged.
        Some(_) => no_script_reply(),
        None => unavailable_reply(&unexpected_reply("a merged call", &reply)),
    }
}

fn key_count(command: &Cmd) -> usize {
    let count = arguments(command).nth(HEADER_LEN - 1);
    count.and_then(|text| std::str::from_utf8(text).ok()?.parse().ok()).unwrap_or(0)
}

fn arguments(command: &Cmd) -> impl Iterator<Item = &[u8]> {
    command.args_iter().map(|argument| match argument {
        Arg::Simple(bytes) => bytes,
        _ => &[],
    })
}
