//! The JSON view of locks: one document, keys that stay.
//!
//! Written with every character escaped that a terminal could obey; JSON itself asks for that only
//! below U+0020, and U+009B starts an escape sequence too.

use std::io::{self, Write};

use leasehold::ClientInfo;
use leasehold::store::{HolderInfo, LockInfo, WaiterInfo};
use serde::Serialize;
use serde_json::ser::{CompactFormatter, Formatter, Serializer};

use crate::exit::{Failure, code};
use crate::output;

/// What `ls` shows.
#[derive(Serialize)]
pub(crate) struct Locks<'a> {
    locks: Vec<Lock<'a>>,
}

/// What `show` shows.
#[derive(Serialize)]
pub(crate) struct Lock<'a> {
    name: &'a str,
    held: bool,
    holder_count: u64,
    holders: Vec<Holder<'a>>,
    waiter_count: u64,
    waiters: Vec<Waiter<'a>>,
}

/// What `elect --observe` shows.
#[derive(Serialize)]
pub(crate) struct LeaderJson<'a> {
    name: &'a str,
    leader: Option<Leader<'a>>,
}

#[derive(Serialize)]
struct Leader<'a> {
    fencing_token: u64,
    client: ClientJson<'a>,
    value: Option<&'a str>,
    value_hex: Option<String>,
}

#[derive(Serialize)]
struct Holder<'a> {
    fencing_token: u64,
    client: ClientJson<'a>,
    provisional: bool,
    remaining_ttl_ms: u64,
    store_ttl_ms: u64,
}

#[derive(Serialize)]
struct Waiter<'a> {
    client: ClientJson<'a>,
    waiter_ttl_ms: u64,
}

#[derive(Serialize)]
struct ClientJson<'a> {
    host: &'a str,
    pid: u32,
    language: &'a str,
    /// None of a holder that another library's lock names no more of.
    since: Option<String>,
    note: &'a str,
}

impl<'a> Locks<'a> {
    pub(crate) fn of(views: &'a [LockInfo]) -> Self {
        Self { locks: views.iter().map(Lock::of).collect() }
    }
}

impl<'a> Lock<'a> {
    pub(crate) fn of(view: &'a LockInfo) -> Self {
        Self {
            name: view.name.as_str(),
            held: view.holder.is_some(),
            holder_count: view.holder_count,
            holders: view.holder.iter().chain(&view.others).map(Holder::of).collect(),
            waiter_count: view.waiter_count,
            waiters: view.waiters.iter().map(Waiter::of).collect(),
        }
    }
}

impl<'a> LeaderJson<'a> {
    pub(crate) fn of(name: &'a str, leader: Option<&'a leasehold::Leader>) -> Self {
        let leader = leader.map(|leader| {
            let value = std::str::from_utf8(&leader.value).ok();
            let hex = || leader.value.iter().map(|byte| format!("{byte:02x}")).collect();
            Leader {
                fencing_token: leader.fencing_token,
                client: ClientJson::of(&leader.client_info),
                value,
                value_hex: if value.is_none() { Some(hex()) } else { None },
            }
        });
        Self { name, leader }
    }
}

impl<'a> Holder<'a> {
    fn of(view: &'a HolderInfo) -> Self {
        Self {
            fencing_token: view.fencing_token,
            client: ClientJson::of(&view.client_info),
            provisional: view.provisional,
            remaining_ttl_ms: millis(view.remaining_ttl),
            store_ttl_ms: millis(view.store_ttl),
        }
    }
}

impl<'a> Waiter<'a> {
    fn of(view: &'a WaiterInfo) -> Self {
        Self { client: ClientJson::of(&view.client_info), waiter_ttl_ms: millis(view.waiter_ttl) }
    }
}

impl<'a> ClientJson<'a> {
    fn of(client: &'a ClientInfo) -> Self {
        let ClientInfo { host, pid, language, note, .. } = client;
        let since = crate::table::is_known(client).then(|| crate::table::wall(client.since_us));
        Self { host, pid: *pid, language, since, note }
    }
}

fn millis(span: std::time::Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Writes `document` to stdout, on one line; whether anyone reads on.
pub(crate) fn out(document: &impl Serialize) -> Result<bool, Failure> {
    let mut bytes = Vec::new();
    document.serialize(&mut Serializer::with_formatter(&mut bytes, EscapingFormatter)).map_err(
        |cause| Failure::new(code::SYSTEM, format!("failed to serialize JSON: {cause}")),
    )?;
    bytes.push(b'\n');
    output::out(&bytes)
}

/// Compact, with what a terminal could obey as `\uXXXX`.
struct EscapingFormatter;

impl Formatter for EscapingFormatter {
    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        writer: &mut W,
        fragment: &str,
    ) -> io::Result<()> {
        let mut rest = fragment;
        while let Some((at, c)) = rest.char_indices().find(|(_, c)| output::unfit(*c)) {
            CompactFormatter.write_string_fragment(writer, &rest[..at])?;
            for unit in c.encode_utf16(&mut [0; 2]) {
                write!(writer, "\\u{unit:04x}")?;
            }
            rest = &rest[at + c.len_utf8()..];
        }
        CompactFormatter.write_string_fragment(writer, rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_in_it_moves_a_cursor_and_all_of_it_comes_back() {
        let text = "a\u{1b}[2J\u{9b}2J\u{202e}\u{e0041}\u{7f}\"\\\n\u{0}größe 🔒";
        let mut bytes = Vec::new();
        text.serialize(&mut Serializer::with_formatter(&mut bytes, EscapingFormatter)).unwrap();
        let written = String::from_utf8(bytes).unwrap();
        assert!(!written.chars().any(output::unfit), "{written}");
        assert_eq!(serde_json::from_str::<String>(&written).unwrap(), text);
    }
}
