//! Commands on strings.
//!
//! SET has several special cases. Some options are mutually exclusive. An expiry of zero or less is
//! an error and does not delete the key. With GET, a failed NX still returns the old value.

use crate::sim::redis::engine::{Command, Engine, int, syntax_error};
use crate::sim::redis::{Reply, Value};

pub(super) static COMMANDS: &[Command] = &[
    Command { name: "get", arity: 2, handler: get },
    Command { name: "set", arity: -3, handler: set },
    Command { name: "setnx", arity: 3, handler: setnx },
    Command { name: "psetex", arity: 4, handler: psetex },
    Command { name: "setex", arity: 4, handler: setex },
    Command { name: "mget", arity: -2, handler: mget },
    Command { name: "mset", arity: -3, handler: mset },
    Command { name: "msetnx", arity: -3, handler: msetnx },
    Command { name: "incr", arity: 2, handler: incr },
    Command { name: "incrby", arity: 3, handler: incrby },
    Command { name: "strlen", arity: 2, handler: strlen },
];

fn get(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    Ok(engine.db.string(&args[1], now)?.map_or(Reply::Null, |text| Reply::Bulk(text.clone())))
}

#[derive(Default)]
struct SetOptions {
    nx: bool,
    xx: bool,
    get: bool,
    keep_ttl: bool,
    /// Milliseconds per unit, whether the time is relative to now, and the number of units.
    expiry: Option<(i64, bool, i64)>,
}

fn parse_set_options(args: &[Vec<u8>]) -> Result<SetOptions, Reply> {
    let mut options = SetOptions::default();
    let mut rest = args.iter();
    let mut expiry: Option<(i64, bool, &Vec<u8>)> = None;
    while let Some(arg) = rest.next() {
        match arg.to_ascii_uppercase().as_slice() {
            b"NX" if !options.xx => options.nx = true,
            b"XX" if !options.nx => options.xx = true,
            b"GET" => options.get = true,
            b"KEEPTTL" if expiry.is_none() => options.keep_ttl = true,
            unit @ (b"EX" | b"PX" | b"EXAT" | b"PXAT") if expiry.is_none() && !options.keep_ttl => {
                let factor = if unit.starts_with(b"E") { 1000 } else { 1 };
                let number = rest.next().ok_or_else(syntax_error)?;
                expiry = Some((factor, !unit.ends_with(b"AT"), number));
            }
            _ => return Err(syntax_error()),
        }
    }
    if let Some((factor, relative, number)) = expiry {
        options.expiry = Some((factor, relative, int(number)?));
    }
    Ok(options)
}

fn expiry_time(engine: &Engine, expiry: (i64, bool, i64), command: &str) -> Result<i64, Reply> {
    let (factor, relative, number) = expiry;
    let invalid = || Reply::error(format!("ERR invalid expire time in '{command}' command"));
    if number <= 0 {
        return Err(invalid());
    }
    let ms = number.checked_mul(factor).ok_or_else(invalid)?;
    if relative { ms.checked_add(engine.now_ms()).ok_or_else(invalid) } else { Ok(ms) }
}

fn set(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let options = parse_set_options(&args[3..])?;
    let (key, now) = (&args[1], engine.now_ms());
    let expires_ms = options.expiry.map(|expiry| expiry_time(engine, expiry, "set")).transpose()?;
    let old = if options.get { Some(engine.db.string(key, now)?.cloned()) } else { None };
    let old = old.map(|old| old.map_or(Reply::Null, Reply::Bulk));
    let existing = engine.db.get(key, now).map(|entry| entry.expires_ms);
    if (options.nx && existing.is_some()) || (options.xx && existing.is_none()) {
        return Ok(old.unwrap_or(Reply::Null));
    }
    let expires_ms = if options.keep_ttl { existing.flatten() } else { expires_ms };
    engine.db.put(key, Value::String(args[2].clone()), expires_ms);
    Ok(old.unwrap_or_else(Reply::ok))
}

fn setnx(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    if engine.db.get(&args[1], now).is_some() {
        return Ok(Reply::Int(0));
    }
    engine.db.put(&args[1], Value::String(args[2].clone()), None);
    Ok(Reply::Int(1))
}

fn psetex(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    set_with_ttl(engine, args, 1, "psetex")
}

fn setex(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    set_with_ttl(engine, args, 1000, "setex")
}

fn set_with_ttl(
    engine: &mut Engine,
    args: &[Vec<u8>],
    unit: i64,
    name: &str,
) -> Result<Reply, Reply> {
    let expires_ms = expiry_time(engine, (unit, true, int(&args[2])?), name)?;
    engine.db.put(&args[1], Value::String(args[3].clone()), Some(expires_ms));
    Ok(Reply::ok())
}

fn mget(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let get_or_null = |key: &Vec<u8>| match engine.db.string(key, now) {
        Ok(Some(text)) => Reply::Bulk(text.clone()),
        _ => Reply::Null,
    };
    Ok(Reply::Array(args[1..].iter().map(get_or_null).collect()))
}

fn mset(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    if args.len().is_multiple_of(2) {
        return Err(Reply::error("ERR wrong number of arguments for MSET"));
    }
    for pair in args[1..].chunks(2) {
        engine.db.put(&pair[0], Value::String(pair[1].clone()), None);
    }
    Ok(Reply::ok())
}

/// Sets all the keys, or none if any of them exists.
fn msetnx(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    if args[1..].iter().step_by(2).any(|key| engine.db.get(key, now).is_some()) {
        return Ok(Reply::Int(0));
    }
    mset(engine, args).map(|_| Reply::Int(1))
}

fn incr(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    add(engine, &args[1], 1)
}

fn incrby(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    add(engine, &args[1], int(&args[2])?)
}

fn add(engine: &mut Engine, key: &[u8], increment: i64) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let old = engine.db.string(key, now)?.map_or(Ok(0), |text| int(text))?;
    let sum = old
        .checked_add(increment)
        .ok_or_else(|| Reply::error("ERR increment or decrement would overflow"))?;
    *engine.db.string_mut(key, now)? = sum.to_string().into_bytes();
    Ok(Reply::Int(sum))
}

fn strlen(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    Ok(super::super::engine::count(engine.db.string(&args[1], now)?.map_or(0, |text| text.len())))
}
