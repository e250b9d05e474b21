//! Commands on keys of any type, expiry commands and server commands.
//!
//! Setting an expiry time in the past deletes the key and reports success.

use crate::sim::redis::engine::{Command, Engine, count, int, syntax_error};
use crate::sim::redis::{Reply, Value};

pub(super) static COMMANDS: &[Command] = &[
    Command { name: "del", arity: -2, handler: del },
    Command { name: "unlink", arity: -2, handler: del },
    Command { name: "exists", arity: -2, handler: exists },
    Command { name: "type", arity: 2, handler: type_of },
    Command { name: "pttl", arity: 2, handler: pttl },
    Command { name: "ttl", arity: 2, handler: ttl },
    Command { name: "pexpiretime", arity: 2, handler: pexpiretime },
    Command { name: "pexpire", arity: -3, handler: pexpire },
    Command { name: "expire", arity: -3, handler: expire },
    Command { name: "pexpireat", arity: -3, handler: pexpireat },
    Command { name: "persist", arity: 2, handler: persist },
    Command { name: "dbsize", arity: 1, handler: dbsize },
    Command { name: "keys", arity: 2, handler: keys },
    Command { name: "scan", arity: -2, handler: scan },
    Command { name: "time", arity: 1, handler: time },
    Command { name: "publish", arity: 3, handler: publish },
    Command { name: "pubsub", arity: 3, handler: count_subscribers },
    Command { name: "ping", arity: -1, handler: ping },
    Command { name: "echo", arity: 2, handler: echo },
    Command { name: "flushall", arity: -1, handler: flush },
    Command { name: "flushdb", arity: -1, handler: flush },
];

fn del(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    Ok(count(args[1..].iter().filter(|key| engine.db.remove(key, now)).count()))
}

fn exists(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    Ok(count(args[1..].iter().filter(|key| engine.db.get(key, now).is_some()).count()))
}

fn type_of(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let name = engine.db.get(&args[1], now).map_or("none", |entry| entry.value.type_name());
    Ok(Reply::Status(name.into()))
}

/// Returns -2 if the key is missing, -1 if it never expires, and otherwise `convert(expires_ms,
/// now_ms)`.
fn expiry(engine: &mut Engine, key: &[u8], convert: impl Fn(i64, i64) -> i64) -> Reply {
    let now = engine.now_ms();
    Reply::Int(match engine.db.get(key, now) {
        None => -2,
        Some(entry) => entry.expires_ms.map_or(-1, |at| convert(at, now)),
    })
}

fn pttl(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(expiry(engine, &args[1], |at, now| (at - now).max(0)))
}

fn ttl(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(expiry(engine, &args[1], |at, now| ((at - now).max(0) + 500) / 1000))
}

fn pexpiretime(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(expiry(engine, &args[1], |at, _| at))
}

fn pexpire(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let base = engine.now_ms();
    expire_at(engine, args, 1, base, "pexpire")
}

fn expire(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let base = engine.now_ms();
    expire_at(engine, args, 1000, base, "expire")
}

fn pexpireat(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    expire_at(engine, args, 1, 0, "pexpireat")
}

fn expire_at(
    engine: &mut Engine,
    args: &[Vec<u8>],
    unit: i64,
    base: i64,
    name: &str,
) -> Result<Reply, Reply> {
    let (mut nx, mut xx, mut gt, mut lt) = (false, false, false, false);
    for arg in &args[3..] {
        match arg.to_ascii_uppercase().as_slice() {
            b"NX" => nx = true,
            b"XX" => xx = true,
            b"GT" => gt = true,
            b"LT" => lt = true,
            _ => {
                let arg = String::from_utf8_lossy(arg).into_owned();
                return Err(Reply::error(format!("ERR Unsupported option {arg}")));
            }
        }
    }
    if nx && (xx || gt || lt) {
        return Err(Reply::error(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    if gt && lt {
        return Err(Reply::error("ERR GT and LT options at the same time are not compatible"));
    }
    let at = int(&args[2])?
        .checked_mul(unit)
        .and_then(|ms| ms.checked_add(base))
        .ok_or_else(|| Reply::error(format!("ERR invalid expire time in '{name}' command")))?;
    let now = engine.now_ms();
    let Some(entry) = engine.db.get(&args[1], now) else { return Ok(Reply::Int(0)) };
    let skip = match entry.expires_ms {
        None => xx || gt,
        Some(old) => nx || (gt && at <= old) || (lt && at >= old),
    };
    if skip {
        return Ok(Reply::Int(0));
    }
    if at <= now {
        engine.db.remove(&args[1], now);
    } else {
        entry.expires_ms = Some(at);
    }
    Ok(Reply::Int(1))
}

fn persist(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let old = engine.db.get(&args[1], now).and_then(|entry| entry.expires_ms.take());
    Ok(Reply::Int(old.is_some().into()))
}

fn dbsize(engine: &mut Engine, _: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(count(engine.db.live(engine.now_ms()).count()))
}

fn keys(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let matching = engine.db.live(engine.now_ms()).filter(|(key, _)| glob(&args[1], key));
    Ok(Reply::Array(matching.map(|(key, _)| Reply::Bulk(key.clone())).collect()))
}

/// Returns all matching keys in one page, which SCAN allows regardless of COUNT.
fn scan(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let cursor = std::str::from_utf8(&args[1]).ok().and_then(|text| text.parse::<u64>().ok());
    cursor.ok_or_else(|| Reply::error("ERR invalid cursor"))?;
    let (mut pattern, mut kind) = (None, None);
    for pair in args[2..].chunks(2) {
        let [arg, value] = pair else { return Err(syntax_error()) };
        match arg.to_ascii_uppercase().as_slice() {
            b"MATCH" => pattern = Some(value),
            b"COUNT" if int(value)? < 1 => return Err(syntax_error()),
            b"COUNT" => {}
            b"TYPE" => kind = Some(value.to_ascii_lowercase()),
            _ => return Err(syntax_error()),
        }
    }
    let is_match = |key: &[u8], value: &Value| {
        pattern.is_none_or(|pattern| glob(pattern, key))
            && kind.as_ref().is_none_or(|kind| value.type_name().as_bytes() == kind.as_slice())
    };
    let matching =
        engine.db.live(engine.now_ms()).filter(|(key, entry)| is_match(key, &entry.value));
    let page = matching.map(|(key, _)| Reply::Bulk(key.clone())).collect();
    Ok(Reply::Array(vec![Reply::bulk("0"), Reply::Array(page)]))
}

/// Matches `text` against a glob pattern with `*`, `?`, `[…]` and backslash escapes.
fn glob(pattern: &[u8], text: &[u8]) -> bool {
    match pattern {
        [] => text.is_empty(),
        [b'*', rest @ ..] => (0..=text.len()).any(|at| glob(rest, &text[at..])),
        [b'?', rest @ ..] => !text.is_empty() && glob(rest, &text[1..]),
        [b'[', rest @ ..] => {
            let Some((first, tail)) = text.split_first() else { return false };
            let (rest, negated) =
                rest.strip_prefix(b"^").map_or((rest, false), |rest| (rest, true));
            let end = rest.iter().position(|byte| *byte == b']').unwrap_or(rest.len());
            let mut class = &rest[..end];
            let mut found = false;
            while let Some(low) = class.first() {
                if class.len() >= 3 && class[1] == b'-' {
                    found |= (*low.min(&class[2])..=*low.max(&class[2])).contains(first);
                    class = &class[3..];
                } else {
                    found |= low == first;
                    class = &class[1..];
                }
            }
            found != negated && glob(rest.get(end + 1..).unwrap_or_default(), tail)
        }
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => {
            text.first() == Some(literal) && glob(rest, &text[1..])
        }
    }
}

fn time(engine: &mut Engine, _: &[Vec<u8>]) -> Result<Reply, Reply> {
    let (seconds, micros) =
        (engine.now_us.div_euclid(1_000_000), engine.now_us.rem_euclid(1_000_000));
    Ok(Reply::Array(vec![Reply::bulk(seconds.to_string()), Reply::bulk(micros.to_string())]))
}

fn publish(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(Reply::Int(engine.publish(&args[1], &args[2])))
}

/// `PUBSUB NUMSUB` with one channel.
fn count_subscribers(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let subscribers = engine.channels.get(&args[2]).map_or(0, |ids| ids.len());
    Ok(Reply::Array(vec![Reply::Bulk(args[2].clone()), count(subscribers)]))
}

fn ping(_: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    match args {
        [_] => Ok(Reply::Status(b"PONG".to_vec())),
        [_, text] => Ok(Reply::Bulk(text.clone())),
        _ => Err(super::super::engine::arity_error("ping")),
    }
}

fn echo(_: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(Reply::Bulk(args[1].clone()))
}

fn flush(engine: &mut Engine, _: &[Vec<u8>]) -> Result<Reply, Reply> {
    engine.db.clear();
    Ok(Reply::ok())
}
