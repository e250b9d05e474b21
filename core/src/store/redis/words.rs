//! What the scripts are told and what they answer, in the words of the store's contract.

use std::sync::Arc;
use std::time::Duration;

use super::digits::Digits;
use super::resp::Value;
use super::script::Call;
use super::session::refused;
use crate::store::{
    AcquireRequest, AcquireResponse, Company, CurrentHolder, HolderInfo, LeaseRef, LockInfo,
    LockMode, QueueOptions, ReleaseResponse, RenewResponse, ResizeResponse, WaitEdge, WaiterInfo,
};
use crate::sys::{AttemptId, Env};
use crate::{ClientInfo, Error, ErrorKind, LostReason, Name, Owner, Result};

/// `glance` says when to look again at the lock of another library.
pub(super) fn answer(
    ask: &AcquireRequest,
    value: &Value,
    glance: impl Fn() -> Duration,
) -> Option<AcquireResponse> {
    let granted_ttl = ask.ttl + ask.lock_delay;
    let behind = || {
        Some(AcquireResponse::Queued { is_head: false, retry_after: ask.wait?.heartbeat_interval })
    };
    if value.text() == Some(b"queued") {
        return behind();
    }
    if let Some(fencing_token) = value.text() {
        // Never a number, which is what another script answers: a grant must not be a reply gone
        // astray.
        let fencing_token = std::str::from_utf8(fencing_token).ok()?.parse().ok()?;
        return Some(AcquireResponse::Granted { fencing_token, granted_ttl });
    }
    let (code, rest) = value.list()?.split_first()?;
    Some(match (code.int()?, rest) {
        (1, [fencing_token]) => AcquireResponse::Granted {
            fencing_token: u64::try_from(fencing_token.int()?).ok()?,
            granted_ttl,
        },
        (2, []) => behind()?,
        (2, [Value::Int(0), left]) => {
            let retry_after =
                crate::store::queue::rules::next_look(false, span(left.int()?), &ask.wait?);
            AcquireResponse::Queued { is_head: false, retry_after }
        }
        (2, [code, left]) => {
            let heartbeat = ask.wait.as_ref()?.heartbeat_interval;
            let look = if code.int()? == 2 { glance().min(heartbeat) } else { heartbeat };
            let retry_after = span(left.int()?).map_or(look, |left| look.min(left));
            AcquireResponse::Queued { is_head: true, retry_after }
        }
        // -2: not taken, but left alone with the others of its call.
        (3, [Value::Int(-2), _]) => AcquireResponse::Busy { holder: None },
        (3, [left, client_info]) => AcquireResponse::Busy {
            holder: Some(CurrentHolder {
                expires_in: span(left.int()?),
                client_info: known(client_info),
            }),
        },
        (4, [limit]) => AcquireResponse::QueueFull { limit: u32::try_from(limit.int()?).ok()? },
        (5, []) => AcquireResponse::Cancelled,
        (6, [tag]) => AcquireResponse::ModeConflict { current: kind_of(tag.text()?)? },
        (7, [others]) => {
            let others = u64::try_from(others.int()?).ok()?;
            AcquireResponse::Deadlock {
                cycle: crate::store::queue::rules::reader_among(&ask.name, others),
            }
        }
        _ => return None,
    })
}

/// What a renewal comes to that the server refused.
pub(super) fn not_renewed(env: &Env, hold: &LeaseRef, error: Error) -> RenewResponse {
    let name = hold.name.clone();
    env.log(move || tracing::warn!(%name, %error, "not renewed; trying again"));
    RenewResponse::Failed
}

pub(super) fn renewal(env: &Env, hold: &LeaseRef, value: &Value) -> Option<RenewResponse> {
    if let Value::Error(text) = value {
        return Some(not_renewed(env, hold, broken(text)));
    }
    Some(match value.int()? {
        1 => RenewResponse::Renewed { granted_ttl: hold.ttl + hold.lock_delay },
        2 => RenewResponse::Lost(LostReason::Revoked),
        3 => RenewResponse::Lost(LostReason::Superseded),
        4 => RenewResponse::Lost(LostReason::Expired),
        _ => return None,
    })
}

pub(super) fn released(value: &Value) -> Option<ReleaseResponse> {
    Some(match value.int()? {
        1 => ReleaseResponse::Released,
        2 => ReleaseResponse::Dequeued,
        3 => ReleaseResponse::NotHeld,
        _ => return None,
    })
}

pub(super) fn view(name: &Name, value: &Value) -> Option<LockInfo> {
    let [kind, first, second, lock_delay, provisional, client_info, waiting, queue @ ..] =
        value.list()?
    else {
        return None;
    };
    let (holding, mut holders) = match kind.int()? {
        0 => (0, Vec::new()),
        1 => (1, vec![holder([first, second, lock_delay, provisional, client_info])?]),
        2 => {
            let (kind, fencing_token, client_info) = (LockMode::Exclusive, 0, foreigner());
            let stored = span(second.int()?).unwrap_or(Duration::MAX);
            let (told, provisional, owner) = (stored, false, None);
            (
                1,
                vec![HolderInfo {
                    mode: kind,
                    fencing_token,
                    remaining_ttl: told,
                    store_ttl: stored,
                    provisional,
                    owner,
                    client_info,
                }],
            )
        }
        3 => {
            let several = second.list()?.iter().map(|one| {
                let [fencing_token, left, lock_delay, provisional, client_info] = one.list()?
                else {
                    return None;
                };
                holder([fencing_token, left, lock_delay, provisional, client_info])
            });
            (u64::try_from(first.int()?).ok()?, several.collect::<Option<_>>()?)
        }
        _ => return None,
    };
    let queue = queue.chunks_exact(2).map(|pair| {
        let waiter_ttl = Duration::from_millis(u64::try_from(pair[0].int()?).ok()?);
        let (kind, client_info) = tagged(&pair[1]);
        Some(WaiterInfo { mode: kind, waiter_ttl, client_info })
    });
    Some(LockInfo {
        name: name.clone(),
        others: holders.split_off(holders.len().min(1)),
        holder: holders.pop(),
        holder_count: holding,
        waiters: queue.collect::<Option<_>>()?,
        waiter_count: u64::try_from(waiting.int()?).ok()?,
    })
}

/// The answer to a change of a semaphore's permits.
pub(super) fn resized(value: &Value) -> Option<ResizeResponse> {
    match value.list()? {
        [Value::Int(1), version] => {
            Some(ResizeResponse::Changed { version: u64::try_from(version.int()?).ok()? })
        }
        [Value::Int(0), used, version] => {
            let used = match used.text()? {
                b"" => None,
                tag => Some(kind_of(tag)?),
            };
            Some(ResizeResponse::Unchanged {
                current: used,
                version: u64::try_from(version.int()?).ok()?,
            })
        }
        _ => None,
    }
}

/// The attempt and the lock that a note of lua/wants.lua names.
pub(super) fn noted(value: &Value) -> Option<(AttemptId, Name)> {
    let (attempt_id, name) = value.text()?.split_at_checked(32)?;
    let attempt_id = u128::from_str_radix(std::str::from_utf8(attempt_id).ok()?, 16).ok()?;
    let name = std::str::from_utf8(name.strip_prefix(b" ")?).ok()?;
    Some((AttemptId::from_bytes(attempt_id.to_be_bytes()), Name::new(name).ok()?))
}

/// A lock as `view`, and what is known of the waiter that was looked for: none where it waits no more.
pub(super) fn wanting(attempt: AttemptId, name: &Name, value: &Value) -> Option<Option<WaitEdge>> {
    let (seen, rank, client_info) = match value.list()? {
        [seen, rank, client_info] => (seen, rank.text()?, client_info),
        [] => return Some(None),
        _ => return None,
    };
    let view = view(name, seen)?;
    let (kind, client_info) = tagged(client_info);
    let (name, priority) = (view.name, priority_of(rank)?);
    let holders = view.holder.into_iter().chain(view.others).collect();
    Some(Some(WaitEdge { name, attempt, mode: kind, priority, client_info, holders }))
}

/// "fence, left, grace, claimed, profile".
fn holder(
    [fencing_token, left, lock_delay, provisional, client_info]: [&Value; 5],
) -> Option<HolderInfo> {
    let stored = span(left.int()?).unwrap_or(Duration::MAX);
    let lock_delay = Duration::from_millis(u64::try_from(lock_delay.int()?).ok()?);
    let (fencing_token, provisional) =
        (u64::try_from(fencing_token.int()?).ok()?, provisional.int()? == 1);
    let (told, owner) = (stored.saturating_sub(lock_delay), owner_of(client_info));
    let (kind, client_info) = tagged(client_info);
    Some(HolderInfo {
        mode: kind,
        fencing_token,
        remaining_ttl: told,
        store_ttl: stored,
        provisional,
        owner,
        client_info,
    })
}

/// One answer for each question, or one for all, alone or in a list. An error is that of all.
pub(super) fn each<Q, T>(
    value: &Value,
    questions: &[Q],
    read: impl Fn(&Q, &Value) -> Option<T>,
) -> Result<Vec<T>> {
    let answers = value.list().unwrap_or_default();
    match answers.iter().find(|it| matches!(it, Value::Error(_))) {
        Some(Value::Error(text)) => Err(broken(text)),
        _ => each_apart(value, questions, read),
    }
}

/// The same where `read` knows what an error says of its question.
pub(super) fn each_apart<Q, T>(
    value: &Value,
    questions: &[Q],
    read: impl Fn(&Q, &Value) -> Option<T>,
) -> Result<Vec<T>> {
    let answers = value.list().unwrap_or(std::slice::from_ref(value));
    let read = |(question, value)| read(question, value);
    let answers = match answers {
        [all] => questions.iter().map(|question| (question, all)).map(read).collect(),
        each if each.len() == questions.len() => questions.iter().zip(each).map(read).collect(),
        _ => None,
    };
    answers.ok_or_else(|| odd("the script", value))
}

/// How long the state outlives its tenure: `KEEP` in lua/lock.lua.
pub(super) const KEEP: u64 = 3_600_000;

/// For how many milliseconds a tenure is kept.
pub(super) fn kept_ms(ttl: Duration, lock_delay: Duration) -> u64 {
    millis(ttl + lock_delay).max(2)
}

/// The profile of an ask, and its owner.
pub(super) fn profile_text(ask: &AcquireRequest) -> String {
    // A profile is strings and numbers: it can't fail to be JSON.
    let mut client_info = serde_json::to_string(&*ask.client_info).unwrap_or_default();
    if let Some(owner) = ask.owner
        && client_info.pop().is_some()
    {
        // One member more: who reads only the profile passes it over.
        client_info.push_str(&format!(",\"owner\":\"{:032x}\"}}", owner.number()));
    }
    client_info
}

/// Whether two asks have the same terms, as [`write_terms`] writes them.
pub(super) fn same_terms(one: &AcquireRequest, other: &AcquireRequest) -> bool {
    // The company is not written.
    let written = |wait| QueueOptions { company: Company::None, ..wait };
    let terms = |ask: &AcquireRequest| (ask.ttl, ask.lock_delay, ask.wait.map(written));
    terms(one) == terms(other)
}

/// What asks for exclusive locks may have in common, as lua/acquire.lua lists it.
pub(super) fn write_terms(call: &mut Call, ask: &AcquireRequest, channel: &str) {
    let span = kept_ms(ask.ttl, ask.lock_delay);
    let mut digits = Digits::default();
    call.term(digits.of(span - 1)).term(digits.of(span.saturating_add(KEEP)));
    call.term(&wait_text(ask, channel));
}

/// What an ask says besides its terms.
pub(super) fn write_own(call: &mut Call, ask: &AcquireRequest) {
    let (span, lock_delay) = (kept_ms(ask.ttl, ask.lock_delay), millis(ask.lock_delay));
    let (mut lasts, mut told) = (Digits::default(), Digits::default());
    let (attempt_id, client_info) = (hex_bytes(&ask.attempt_id), profile_text(ask));
    let tag = match ask.mode {
        LockMode::Exclusive => String::new(),
        LockMode::Shared => "s ".to_owned(),
        LockMode::Permits { count, capacity } => format!("{count}/{capacity} "),
    };
    call.joined(&[
        lasts.padded(span - 1, 13),
        &attempt_id,
        b" ",
        told.of(lock_delay),
        b" 0 ",
        tag.as_bytes(),
        client_info.as_bytes(),
    ]);
}

/// An ask's arguments where each says all of it: terms and its own.
pub(super) fn write_ask(call: &mut Call, ask: &AcquireRequest, channel: &str) {
    let span = kept_ms(ask.ttl, ask.lock_delay);
    call.text(&hex_bytes(&ask.attempt_id)).number(span - 1).number(span.saturating_add(KEEP));
    write_own(call, ask);
    call.text(&wait_text(ask, channel));
}

fn wait_text(ask: &AcquireRequest, channel: &str) -> Vec<u8> {
    let mut out = Vec::new();
    let Some(wait) = &ask.wait else { return out };
    let mut digits = Digits::default();
    out.reserve(96);
    out.extend_from_slice(digits.of(millis(wait.waiter_ttl)));
    out.push(b' ');
    out.extend_from_slice(digits.of(millis(wait.handoff_ttl)));
    if ask.token_count() > 1 {
        out.push(b'/');
        out.extend_from_slice(digits.of(ask.token_count().into()));
    }
    out.push(b' ');
    out.extend_from_slice(digits.of(wait.max_queue.into()));
    out.push(b' ');
    out.extend_from_slice(&rank_of(ask.mode, wait.priority));
    out.push(b' ');
    out.extend_from_slice(channel.as_bytes());
    out
}

/// How the place in the queue begins: sorts by who goes first.
fn rank_of(kind: LockMode, priority: i32) -> [u8; 10] {
    let rank = i64::from(i32::MAX) - i64::from(priority);
    let mut digits = [0; 10];
    digits.copy_from_slice(Digits::default().padded(rank.unsigned_abs(), 10));
    if kind == LockMode::Shared {
        // Readers stand behind all others.
        digits[0] += READERS;
    }
    digits
}

fn priority_of(rank: &[u8]) -> Option<i32> {
    let mut rank = rank.to_vec();
    if rank.first()? >= &b'A' {
        rank[0] -= READERS;
    }
    let rank: i64 = std::str::from_utf8(&rank).ok()?.parse().ok()?;
    i32::try_from(i64::from(i32::MAX) - rank).ok()
}

const READERS: u8 = b'A' - b'0';

/// An answer that no script of ours gives.
pub(super) fn odd(what: &str, value: &Value) -> Error {
    let shown: String = format!("{value:?}").chars().take(200).collect();
    Error::new(ErrorKind::StoreFailed, format!("the answer to {what} is not understood: {shown}"))
}

/// The error for a force release of a key that is not known to be a lock.
pub(super) fn foreign_key(name: &Name, problem: &str) -> Error {
    Error::invalid_input(format!(
        "cannot force-release lock {name}: its key {problem} and may hold application data; if it is \
         a lock, repeat the call with the `foreign` option"
    ))
}

/// What a script failed with.
pub(super) fn broken(text: &str) -> Error {
    if text.contains("LEASEHOLD_FENCE") {
        return Error::new(
            ErrorKind::StoreFailed,
            "the next fence would be above 2^53-1: check the server's clock",
        );
    }
    refused(text)
}

/// Whether it says that the user may not touch a key, or that the keys are of several shards, which an endpoint that hides
/// them says of each call for several locks. No script has run, and each lock is to be asked for by itself.
pub(super) fn forbids_a_key(error: &Error) -> bool {
    let text = error.message();
    text.contains("NOPERM") && text.contains("key") || text.contains("CROSSSLOT")
}

/// Why a connection is given up to a server that [`is_demoted`].
pub(super) const DEMOTED: &str = "the server takes no writes any more";

/// Whether the server takes no writes any more, because it follows another, also while it gets the data, or because
/// none follows it: another may have been made the primary meanwhile. (One that loads its own data has no connection
/// that was there before.)
pub(super) fn is_demoted(reply: &Value) -> bool {
    match reply {
        Value::Error(text) => {
            matches!(code(text), "READONLY" | "MASTERDOWN" | "LOADING" | "NOREPLICAS")
        }
        Value::List(each) => each.iter().any(|it| matches!(it, Value::Error(_)) && is_demoted(it)),
        _ => false,
    }
}

/// The error's code; of what a script met its own, which Redis 6.2 has within its text.
pub(super) fn code(text: &str) -> &str {
    let own = text.split_once(": -").map_or(text, |(_, own)| own);
    own.split(' ').next().unwrap_or_default()
}

pub(super) fn read(value: &Value) -> Arc<ClientInfo> {
    tagged(value).1
}

/// A profile, and the kind that its tag names: none is an exclusive lock.
fn tagged(value: &Value) -> (LockMode, Arc<ClientInfo>) {
    let text = value.text().unwrap_or_default();
    let end = text.iter().position(|byte| *byte == b' ').unwrap_or_default();
    // The profile itself begins with a brace.
    let (kind, client_info) = match kind_of(&text[..end]) {
        Some(kind) => (kind, &text[end + 1..]),
        None => (LockMode::Exclusive, text),
    };
    (kind, Arc::new(serde_json::from_slice(client_info).unwrap_or_default()))
}

/// The owner beside a profile.
fn owner_of(value: &Value) -> Option<Owner> {
    #[derive(serde::Deserialize)]
    struct Owned {
        owner: String,
    }
    let text = value.text()?;
    let begin = text.iter().position(|byte| *byte == b'{')?;
    let Owned { owner } = serde_json::from_slice(&text[begin..]).ok()?;
    u128::from_str_radix(&owner, 16).ok().map(Owner::from_number)
}

fn kind_of(tag: &[u8]) -> Option<LockMode> {
    match tag {
        b"x" => Some(LockMode::Exclusive),
        b"s" => Some(LockMode::Shared),
        _ => {
            let (count, capacity) = std::str::from_utf8(tag).ok()?.split_once('/')?;
            Some(LockMode::Permits { count: count.parse().ok()?, capacity: capacity.parse().ok()? })
        }
    }
}

fn known(value: &Value) -> Option<Arc<ClientInfo>> {
    value.text().is_some_and(|text| !text.is_empty()).then(|| read(value))
}

pub(super) fn foreigner() -> Arc<ClientInfo> {
    Arc::new(ClientInfo { note: "held by another library".to_owned(), ..ClientInfo::default() })
}

/// Whole milliseconds, rounded up: a lease is never shorter than it was asked for.
pub(super) fn millis(span: Duration) -> u64 {
    let rest = span.subsec_nanos().div_ceil(1_000_000);
    span.as_secs().saturating_mul(1000).saturating_add(rest.into())
}

/// Negative: without an end.
pub(super) fn span(left: i64) -> Option<Duration> {
    u64::try_from(left).ok().map(Duration::from_millis)
}

pub(super) fn hex_bytes(attempt_id: &AttemptId) -> [u8; 32] {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut out = [0; 32];
    for (pair, byte) in out.chunks_exact_mut(2).zip(attempt_id.as_bytes()) {
        pair[0] = DIGITS[usize::from(byte >> 4)];
        pair[1] = DIGITS[usize::from(byte & 15)];
    }
    out
}

pub(super) fn hex(attempt_id: &AttemptId) -> String {
    String::from_utf8_lossy(&hex_bytes(attempt_id)).into_owned()
}
