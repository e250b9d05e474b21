//! Commands on hashes.

use crate::sim::redis::Reply;
use crate::sim::redis::engine::{Command, Engine, arity_error, count, int};

pub(super) static COMMANDS: &[Command] = &[
    Command { name: "hget", arity: 3, handler: hget },
    Command { name: "hmget", arity: -3, handler: hmget },
    Command { name: "hset", arity: -4, handler: hset },
    Command { name: "hsetnx", arity: 4, handler: hsetnx },
    Command { name: "hdel", arity: -3, handler: hdel },
    Command { name: "hlen", arity: 2, handler: hlen },
    Command { name: "hexists", arity: 3, handler: hexists },
    Command { name: "hgetall", arity: 2, handler: hgetall },
    Command { name: "hkeys", arity: 2, handler: hkeys },
    Command { name: "hvals", arity: 2, handler: hvals },
    Command { name: "hincrby", arity: 4, handler: hincrby },
];

fn field(engine: &mut Engine, key: &[u8], field: &[u8]) -> Result<Option<Vec<u8>>, Reply> {
    let now = engine.now_ms();
    Ok(engine.db.hash(key, now)?.and_then(|hash| hash.get(field).cloned()))
}

fn hget(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(field(engine, &args[1], &args[2])?.map_or(Reply::Null, Reply::Bulk))
}

fn hmget(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let mut values = Vec::with_capacity(args.len() - 2);
    for name in &args[2..] {
        values.push(field(engine, &args[1], name)?.map_or(Reply::Null, Reply::Bulk));
    }
    Ok(Reply::Array(values))
}

fn hset(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    if !args.len().is_multiple_of(2) {
        return Err(arity_error("hset"));
    }
    let now = engine.now_ms();
    let hash = engine.db.hash_mut(&args[1], now)?;
    let new = args[2..].chunks(2).filter(|pair| hash.set(&pair[0], &pair[1])).count();
    Ok(count(new))
}

fn hsetnx(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let hash = engine.db.hash_mut(&args[1], now)?;
    if hash.get(&args[2]).is_some() {
        return Ok(Reply::Int(0));
    }
    hash.set(&args[2], &args[3]);
    Ok(Reply::Int(1))
}

fn hdel(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let Some(hash) = engine.db.hash(&args[1], now)? else { return Ok(Reply::Int(0)) };
    let removed = args[2..].iter().filter(|name| hash.remove(name)).count();
    engine.db.remove_if_empty(&args[1]);
    Ok(count(removed))
}

fn hlen(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    Ok(count(engine.db.hash(&args[1], now)?.map_or(0, |hash| hash.0.len())))
}

fn hexists(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(Reply::Int(field(engine, &args[1], &args[2])?.is_some().into()))
}

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

fn pairs(engine: &mut Engine, key: &[u8]) -> Result<Pairs, Reply> {
    let now = engine.now_ms();
    Ok(engine.db.hash(key, now)?.map(|hash| hash.0.clone()).unwrap_or_default())
}

fn hgetall(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let pairs = pairs(engine, &args[1])?;
    Ok(Reply::Map(
        pairs.into_iter().map(|(name, value)| (Reply::Bulk(name), Reply::Bulk(value))).collect(),
    ))
}

fn hkeys(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(Reply::Array(pairs(engine, &args[1])?.into_iter().map(|pair| Reply::Bulk(pair.0)).collect()))
}

fn hvals(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    Ok(Reply::Array(pairs(engine, &args[1])?.into_iter().map(|pair| Reply::Bulk(pair.1)).collect()))
}

fn hincrby(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let increment = int(&args[3])?;
    let now = engine.now_ms();
    let hash = engine.db.hash_mut(&args[1], now)?;
    let old = hash.get(&args[2]).map_or(Some(0), |text| crate::sim::redis::number::int(text));
    let sum = old.ok_or_else(|| Reply::error("ERR hash value is not an integer")).and_then(|old| {
        old.checked_add(increment)
            .ok_or_else(|| Reply::error("ERR increment or decrement would overflow"))
    });
    if let Ok(sum) = &sum {
        hash.set(&args[2], sum.to_string().as_bytes());
    }
    sum.map(Reply::Int)
}
