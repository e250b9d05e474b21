//! Commands on lists and sets, which the dialects of other lock libraries use.

use crate::sim::redis::Reply;
use crate::sim::redis::engine::{Command, Engine, count, int};

pub(super) static COMMANDS: &[Command] = &[
    Command { name: "lpush", arity: -3, handler: lpush },
    Command { name: "rpush", arity: -3, handler: rpush },
    Command { name: "lpop", arity: 2, handler: lpop },
    Command { name: "llen", arity: 2, handler: llen },
    Command { name: "lrange", arity: 4, handler: lrange },
    Command { name: "sadd", arity: -3, handler: sadd },
    Command { name: "srem", arity: -3, handler: srem },
    Command { name: "scard", arity: 2, handler: scard },
    Command { name: "sismember", arity: 3, handler: sismember },
];

fn lpush(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let list = engine.db.list_mut(&args[1], now)?;
    args[2..].iter().for_each(|item| list.push_front(item.clone()));
    Ok(count(list.len()))
}

fn rpush(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let list = engine.db.list_mut(&args[1], now)?;
    list.extend(args[2..].iter().cloned());
    Ok(count(list.len()))
}

fn lpop(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let item = engine.db.list(&args[1], now)?.and_then(std::collections::VecDeque::pop_front);
    engine.db.remove_if_empty(&args[1]);
    Ok(item.map_or(Reply::Null, Reply::Bulk))
}

fn llen(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    Ok(count(engine.db.list(&args[1], now)?.map_or(0, |list| list.len())))
}

fn lrange(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let (start, stop) = (int(&args[2])?, int(&args[3])?);
    let now = engine.now_ms();
    let Some(list) = engine.db.list(&args[1], now)? else { return Ok(Reply::Array(Vec::new())) };
    let length = i64::try_from(list.len()).unwrap_or(i64::MAX);
    let from = if start < 0 { (length + start).max(0) } else { start };
    let to = if stop < 0 { length + stop } else { stop };
    let in_range =
        |index: usize| i64::try_from(index).is_ok_and(|index| index >= from && index <= to);
    let items = list.iter().enumerate().filter(|(index, _)| in_range(*index));
    Ok(Reply::Array(items.map(|(_, item)| Reply::Bulk(item.clone())).collect()))
}

fn sadd(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let set = engine.db.set_mut(&args[1], now)?;
    Ok(count(args[2..].iter().filter(|item| set.insert((*item).clone())).count()))
}

fn srem(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let Some(set) = engine.db.set(&args[1], now)? else { return Ok(Reply::Int(0)) };
    let removed = args[2..].iter().filter(|item| set.remove(*item)).count();
    engine.db.remove_if_empty(&args[1]);
    Ok(count(removed))
}

fn scard(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    Ok(count(engine.db.set(&args[1], now)?.map_or(0, |set| set.len())))
}

fn sismember(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let is_member = engine.db.set(&args[1], now)?.is_some_and(|set| set.contains(&args[2]));
    Ok(Reply::Int(is_member.into()))
}
