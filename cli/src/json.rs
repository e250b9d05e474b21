//! JSON output. The keys are a stable interface.
//!
//! All terminal control characters are escaped. JSON requires escaping only below U+0020, but
//! U+009B also starts an escape sequence.

use std::io::{self, Write};

use leasehold::recipes::{JobInfo, JobRun, SagaInfo};
use leasehold::{ClientInfo, Finding, HolderInfo, LockInfo, WaiterInfo};
use serde::Serialize;
use serde_json::ser::{CompactFormatter, Formatter, Serializer};
use serde_json::{Value, json};

use crate::exit::{Failure, code};
use crate::output;
use crate::table::format_timestamp;

/// The output of `ls --json`.
#[derive(Serialize)]
pub(crate) struct Locks<'a> {
    locks: Vec<Lock<'a>>,
}

/// The output of `show --json`.
#[derive(Serialize)]
pub(crate) struct Lock<'a> {
    name: &'a str,
    held: bool,
    holder_count: u64,
    holders: Vec<Holder<'a>>,
    waiter_count: u64,
    waiters: Vec<Waiter<'a>>,
}

/// The output of `doctor --json`.
#[derive(Serialize)]
pub(crate) struct Diagnosis<'a> {
    store: &'a str,
    ok: bool,
    findings: Vec<FindingJson<'a>>,
}

#[derive(Serialize)]
struct FindingJson<'a> {
    severity: &'a str,
    code: &'a str,
    message: &'a str,
    fix: &'a str,
}

/// One line of output from `elect --observe`.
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
    fencing_token: Option<u64>,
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
pub(crate) struct ClientJson<'a> {
    host: &'a str,
    pid: u32,
    language: &'a str,
    /// `None` for another library's lock, which does not record a start time.
    since: Option<String>,
    note: &'a str,
}

impl<'a> Diagnosis<'a> {
    pub(crate) fn new(store: &'a str, ok: bool, findings: &'a [Finding]) -> Self {
        let findings = findings.iter().map(|Finding { severity, code, message, fix, .. }| {
            FindingJson { severity: severity.name(), code, message, fix }
        });
        Self { store, ok, findings: findings.collect() }
    }
}

impl<'a> Locks<'a> {
    pub(crate) fn new(infos: &'a [LockInfo]) -> Self {
        Self { locks: infos.iter().map(Lock::new).collect() }
    }
}

impl<'a> Lock<'a> {
    pub(crate) fn new(info: &'a LockInfo) -> Self {
        Self {
            name: info.name.as_str(),
            held: info.holder.is_some(),
            holder_count: info.holder_count,
            holders: info.holder.iter().chain(&info.others).map(Holder::new).collect(),
            waiter_count: info.waiter_count,
            waiters: info.waiters.iter().map(Waiter::new).collect(),
        }
    }
}

impl<'a> LeaderJson<'a> {
    pub(crate) fn new(name: &'a str, leader: Option<&'a leasehold::recipes::Leader>) -> Self {
        let leader = leader.map(|leader| {
            let value = std::str::from_utf8(&leader.value).ok();
            let hex = || leader.value.iter().map(|byte| format!("{byte:02x}")).collect();
            Leader {
                fencing_token: leader.fencing_token,
                client: ClientJson::new(&leader.client_info),
                value,
                value_hex: if value.is_none() { Some(hex()) } else { None },
            }
        });
        Self { name, leader }
    }
}

impl<'a> Holder<'a> {
    fn new(info: &'a HolderInfo) -> Self {
        Self {
            fencing_token: info.fencing_token,
            client: ClientJson::new(&info.client_info),
            provisional: info.provisional,
            remaining_ttl_ms: millis(info.remaining_ttl),
            store_ttl_ms: millis(info.store_ttl),
        }
    }
}

impl<'a> Waiter<'a> {
    fn new(info: &'a WaiterInfo) -> Self {
        Self { client: ClientJson::new(&info.client_info), waiter_ttl_ms: millis(info.waiter_ttl) }
    }
}

impl<'a> ClientJson<'a> {
    pub(crate) fn new(client: &'a ClientInfo) -> Self {
        let ClientInfo { host, pid, language, note, .. } = client;
        let since = client.since.map(format_timestamp);
        Self { host, pid: *pid, language, since, note }
    }
}

/// Describes a job for `jobs --json`, `cron --status` and the API.
pub(crate) fn job(job: &JobInfo) -> Value {
    json!({
        "name": job.name.as_str(),
        "schedule": job.schedule,
        "next_tick": job.next_tick.map(format_timestamp),
        "overdue_since": job.overdue_since.map(format_timestamp),
        "missed_ticks": job.missed_ticks,
        "needs_attention": job.needs_attention(),
        "last_run": job.last_run.as_ref().map(job_run),
        "last_finished_run": job.last_finished_run.as_ref().map(job_run),
    })
}

fn job_run(run: &JobRun) -> Value {
    json!({
        "status": run.status,
        "error": run.error,
        "scheduled_at": format_timestamp(run.scheduled_at),
        "started_at": format_timestamp(run.started_at),
        "finished_at": run.finished_at.map(format_timestamp),
        "fencing_token": run.fencing_token,
        "host": run.client_info.host,
        "pid": run.client_info.pid,
    })
}

/// Describes a saga for `sagas --json` and the API. It omits the input and the results, which are the
/// application's data.
pub(crate) fn saga(saga: &SagaInfo) -> Value {
    let status = &saga.status;
    json!({
        "name": saga.name,
        "id": status.id,
        "state": status.state,
        "abandoned": saga.is_abandoned,
        "needs_attention": saga.needs_attention(),
        "started_at": format_timestamp(saga.started_at),
        "step": status.step,
        "attempts": status.attempts,
        "last_error": status.last_error,
        "failed_step": status.failed_step,
        "cause": status.cause,
    })
}

pub(crate) fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Writes `document` to stdout as one line. Returns `false` if the reader has closed the pipe.
pub(crate) fn print(document: &impl Serialize) -> Result<bool, Failure> {
    let mut bytes = Vec::new();
    document.serialize(&mut Serializer::with_formatter(&mut bytes, EscapingFormatter)).map_err(
        |cause| Failure::new(code::OS_ERROR, format!("failed to serialize JSON: {cause}")),
    )?;
    bytes.push(b'\n');
    output::write_stdout(&bytes)
}

/// A compact formatter that writes control and invisible characters as `\uXXXX`.
struct EscapingFormatter;

impl Formatter for EscapingFormatter {
    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        writer: &mut W,
        fragment: &str,
    ) -> io::Result<()> {
        let mut rest = fragment;
        while let Some((index, c)) = rest.char_indices().find(|(_, c)| output::needs_escaping(*c)) {
            CompactFormatter.write_string_fragment(writer, &rest[..index])?;
            for unit in c.encode_utf16(&mut [0; 2]) {
                write!(writer, "\\u{unit:04x}")?;
            }
            rest = &rest[index + c.len_utf8()..];
        }
        CompactFormatter.write_string_fragment(writer, rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_round_trip() {
        let text = "a\u{1b}[2J\u{9b}2J\u{202e}\u{e0041}\u{7f}\"\\\n\u{0}größe 🔒";
        let mut bytes = Vec::new();
        text.serialize(&mut Serializer::with_formatter(&mut bytes, EscapingFormatter)).unwrap();
        let written = String::from_utf8(bytes).unwrap();
        assert!(!written.chars().any(output::needs_escaping), "{written}");
        assert_eq!(serde_json::from_str::<String>(&written).unwrap(), text);
    }
}
