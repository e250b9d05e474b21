//! Range commands on sorted sets: by rank, by score and in lexicographic order.

use crate::sim::redis::Reply;
use crate::sim::redis::engine::{Engine, count, int, syntax_error};
use crate::sim::redis::number;
use crate::sim::redis::value::Sorted;

type Filter = dyn Fn(&(f64, Vec<u8>)) -> bool;

fn sorted(engine: &mut Engine, key: &[u8]) -> Result<Sorted, Reply> {
    let now = engine.now_ms();
    Ok(engine.db.sorted(key, now)?.cloned().unwrap_or_default())
}

fn score_bound(text: &[u8]) -> Result<(f64, bool), Reply> {
    let (text, open) = text.strip_prefix(b"(").map_or((text, false), |rest| (rest, true));
    number::double(text)
        .map(|bound| (bound, open))
        .ok_or_else(|| Reply::error("ERR min or max is not a float"))
}

fn by_score(min: &[u8], max: &[u8]) -> Result<Box<Filter>, Reply> {
    let ((min, min_open), (max, max_open)) = (score_bound(min)?, score_bound(max)?);
    Ok(Box::new(move |(score, _)| {
        (if min_open { *score > min } else { *score >= min })
            && (if max_open { *score < max } else { *score <= max })
    }))
}

enum LexBound {
    Lowest,
    Highest,
    At(Vec<u8>, bool),
}

fn lex_bound(text: &[u8]) -> Result<LexBound, Reply> {
    match text {
        b"-" => Ok(LexBound::Lowest),
        b"+" => Ok(LexBound::Highest),
        [b'(', rest @ ..] => Ok(LexBound::At(rest.to_vec(), true)),
        [b'[', rest @ ..] => Ok(LexBound::At(rest.to_vec(), false)),
        _ => Err(Reply::error("ERR min or max not valid string range item")),
    }
}

fn by_lex(min: &[u8], max: &[u8]) -> Result<Box<Filter>, Reply> {
    let (min, max) = (lex_bound(min)?, lex_bound(max)?);
    Ok(Box::new(move |(_, name)| {
        (match &min {
            LexBound::Lowest => true,
            LexBound::Highest => false,
            LexBound::At(bound, true) => name > bound,
            LexBound::At(bound, false) => name >= bound,
        }) && (match &max {
            LexBound::Lowest => false,
            LexBound::Highest => true,
            LexBound::At(bound, true) => name < bound,
            LexBound::At(bound, false) => name <= bound,
        })
    }))
}

/// Converts inclusive `start` and `stop` ranks to an index range. Negative ranks count from the
/// end.
fn rank_range(length: usize, start: i64, stop: i64) -> std::ops::Range<usize> {
    let length = i64::try_from(length).unwrap_or(i64::MAX);
    let from = if start < 0 { (length + start).max(0) } else { start };
    let to = if stop < 0 { length + stop } else { stop.min(length - 1) };
    if from > to || from >= length {
        return 0..0;
    }
    usize::try_from(from).unwrap_or(0)..usize::try_from(to + 1).unwrap_or(0)
}

#[derive(Default)]
struct RangeOptions {
    by: Option<Vec<u8>>,
    reverse: bool,
    limit: Option<(i64, i64)>,
    with_scores: bool,
}

/// Parses range options. Only ZRANGE accepts REV, BYSCORE and BYLEX.
fn parse_options(args: &[Vec<u8>], is_zrange: bool) -> Result<RangeOptions, Reply> {
    let mut options = RangeOptions::default();
    let mut index = 0;
    while let Some(arg) = args.get(index) {
        match arg.to_ascii_uppercase().as_slice() {
            b"WITHSCORES" => options.with_scores = true,
            b"LIMIT" if args.len() > index + 2 => {
                options.limit = Some((int(&args[index + 1])?, int(&args[index + 2])?));
                index += 2;
            }
            b"REV" if is_zrange => options.reverse = true,
            by @ (b"BYSCORE" | b"BYLEX") if is_zrange => options.by = Some(by.to_vec()),
            _ => return Err(syntax_error()),
        }
        index += 1;
    }
    Ok(options)
}

fn to_reply(items: Vec<(f64, Vec<u8>)>, with_scores: bool) -> Reply {
    if with_scores {
        return Reply::Scored(items);
    }
    Reply::Array(items.into_iter().map(|(_, name)| Reply::Bulk(name)).collect())
}

fn apply_limit(
    items: impl Iterator<Item = (f64, Vec<u8>)>,
    limit: Option<(i64, i64)>,
) -> Vec<(f64, Vec<u8>)> {
    let Some((offset, max_count)) = limit else { return items.collect() };
    let Ok(offset) = usize::try_from(offset) else { return Vec::new() };
    let max_count = usize::try_from(max_count).unwrap_or(usize::MAX);
    items.skip(offset).take(max_count).collect()
}

pub(super) fn zrange(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let options = parse_options(&args[4..], true)?;
    let (first, second) = if options.reverse { (&args[3], &args[2]) } else { (&args[2], &args[3]) };
    let filter = match options.by.as_deref() {
        Some(b"BYSCORE") => by_score(first, second)?,
        Some(_) if options.with_scores => {
            return Err(Reply::error(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        Some(_) => by_lex(first, second)?,
        None => {
            if options.limit.is_some() {
                return Err(Reply::error(
                    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
                ));
            }
            return by_rank(engine, args, options.reverse, options.with_scores);
        }
    };
    let mut sorted = sorted(engine, &args[1])?;
    if options.reverse {
        sorted.0.reverse();
    }
    Ok(to_reply(
        apply_limit(sorted.0.into_iter().filter(|item| filter(item)), options.limit),
        options.with_scores,
    ))
}

fn by_rank(
    engine: &mut Engine,
    args: &[Vec<u8>],
    reverse: bool,
    with_scores: bool,
) -> Result<Reply, Reply> {
    let (start, stop) = (int(&args[2])?, int(&args[3])?);
    let now = engine.now_ms();
    let members = engine.db.sorted(&args[1], now)?.map_or(&[][..], |sorted| &sorted.0);
    let range = rank_range(members.len(), start, stop);
    let item = |rank: usize| members[if reverse { members.len() - 1 - rank } else { rank }].clone();
    Ok(to_reply(range.map(item).collect(), with_scores))
}

pub(super) fn zrevrange(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let with_scores = match args.get(4) {
        None => false,
        Some(arg) if arg.eq_ignore_ascii_case(b"WITHSCORES") && args.len() == 5 => true,
        Some(_) => return Err(syntax_error()),
    };
    by_rank(engine, args, true, with_scores)
}

pub(super) fn zrangebyscore(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let options = parse_options(&args[4..], false)?;
    let filter = by_score(&args[2], &args[3])?;
    let members = sorted(engine, &args[1])?.0.into_iter().filter(|item| filter(item));
    Ok(to_reply(apply_limit(members, options.limit), options.with_scores))
}

pub(super) fn zrangebylex(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let options = parse_options(&args[4..], false)?;
    if options.with_scores {
        return Err(Reply::error(
            "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
        ));
    }
    let filter = by_lex(&args[2], &args[3])?;
    let members = sorted(engine, &args[1])?.0.into_iter().filter(|item| filter(item));
    Ok(to_reply(apply_limit(members, options.limit), false))
}

pub(super) fn zcount(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let filter = by_score(&args[2], &args[3])?;
    Ok(count(sorted(engine, &args[1])?.0.iter().filter(|item| filter(item)).count()))
}

pub(super) fn zlexcount(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let filter = by_lex(&args[2], &args[3])?;
    Ok(count(sorted(engine, &args[1])?.0.iter().filter(|item| filter(item)).count()))
}

fn remove_where(
    engine: &mut Engine,
    key: &[u8],
    filter: impl Fn(usize, &(f64, Vec<u8>)) -> bool,
) -> Result<Reply, Reply> {
    let now = engine.now_ms();
    let Some(sorted) = engine.db.sorted(key, now)? else { return Ok(Reply::Int(0)) };
    let before = sorted.0.len();
    let mut rank = 0;
    sorted.0.retain(|item| {
        rank += 1;
        !filter(rank - 1, item)
    });
    let removed = before - sorted.0.len();
    engine.db.remove_if_empty(key);
    Ok(count(removed))
}

pub(super) fn zremrangebyscore(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let filter = by_score(&args[2], &args[3])?;
    remove_where(engine, &args[1], |_, item| filter(item))
}

pub(super) fn zremrangebyrank(engine: &mut Engine, args: &[Vec<u8>]) -> Result<Reply, Reply> {
    let (start, stop) = (int(&args[2])?, int(&args[3])?);
    let range = rank_range(sorted(engine, &args[1])?.0.len(), start, stop);
    remove_where(engine, &args[1], |rank, _| range.contains(&rank))
}
