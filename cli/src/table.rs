//! Text output for `ls` and `show`: padded columns without colours.

use std::fmt::Write;
use std::time::{Duration, SystemTime};

use leasehold::{ClientInfo, LockInfo};

use crate::columns::{self, Column};
use crate::duration::format_duration;
use crate::output::quote;

/// Formats a table with one row per lock.
pub(crate) fn format_list(infos: &[LockInfo], now: SystemTime, max_width: Option<usize>) -> String {
    let columns = [
        Column::text("NAME"),
        Column::text("HOLDER"),
        Column::fixed("TOKEN").optional(),
        Column::fixed("HELD FOR"),
        Column::fixed("TTL"),
        Column::fixed("WAITERS"),
        Column::text("NOTE").optional(),
    ];
    columns::format(columns, infos.iter().map(|info| row(info, now)), max_width)
}

fn row(info: &LockInfo, now: SystemTime) -> [String; 7] {
    let dash = || "-".to_owned();
    let waiter_count = info.waiter_count.to_string();
    let Some(holder) = &info.holder else {
        return [quote(info.name.as_str()), dash(), dash(), dash(), dash(), waiter_count, dash()];
    };
    let client = &holder.client_info;
    [
        quote(info.name.as_str()),
        match info.holder_count {
            0 | 1 => client_name(client),
            count => format!("{} and {} more", client_name(client), count - 1),
        },
        format_token(holder.fencing_token),
        if has_details(client) { format_duration(age(client, now)) } else { dash() },
        format_duration(holder.remaining_ttl),
        waiter_count,
        if client.note.is_empty() { dash() } else { quote(&client.note) },
    ]
}

/// Formats the details of one lock. The output includes `store`, because a lock may appear free
/// only because the user selected the wrong store.
pub(crate) fn format_details(info: &LockInfo, store: &str, now: SystemTime) -> String {
    let mut out = String::new();
    let mut add_line = |label: &str, value: &str| {
        // Writing to a `String` cannot fail.
        let _ = writeln!(out, "{label:<9}{value}");
    };
    add_line("lock", &quote(info.name.as_str()));
    add_line("store", store);
    match &info.holder {
        None => add_line("held", "no"),
        Some(holder) => {
            let client = &holder.client_info;
            add_line("held by", &client_name(client));
            if let Some(since) = client.since {
                let age = format_duration(age(client, now));
                add_line("since", &format!("{} ({age} ago)", format_timestamp(since)));
            }
            add_line("token", &format_token(holder.fencing_token));
            let state = if holder.provisional { " (provisional)" } else { "" };
            let remaining = format_duration(holder.remaining_ttl);
            let store_ttl = format_duration(holder.store_ttl);
            add_line(
                "lease",
                &format!("{remaining} remaining, expires in the store in {store_ttl}{state}"),
            );
            if !client.note.is_empty() {
                add_line("note", &quote(&client.note));
            }
        }
    }
    for other in &info.others {
        let client = &other.client_info;
        let age = format_duration(age(client, now));
        add_line(
            "and by",
            &format!(
                "{}, for {age}, token {}",
                client_name(client),
                format_token(other.fencing_token)
            ),
        );
    }
    let omitted = info.holder_count.saturating_sub(info.others.len() as u64 + 1);
    if omitted > 0 {
        add_line("", &format!("and {omitted} more"));
    }
    add_line("waiters", &info.waiter_count.to_string());
    for (index, waiter) in info.waiters.iter().enumerate() {
        let client = &waiter.client_info;
        let note = if client.note.is_empty() {
            String::new()
        } else {
            format!(", {}", quote(&client.note))
        };
        let age = format_duration(age(client, now));
        add_line("", &format!("{}. {}, for {age}{note}", index + 1, client_name(client)));
    }
    let omitted = info.waiter_count.saturating_sub(info.waiters.len() as u64);
    if omitted > 0 {
        add_line("", &format!("and {omitted} more"));
    }
    out
}

/// Returns whether the store recorded the client's details. Other libraries' locks have none.
pub(crate) fn has_details(client: &ClientInfo) -> bool {
    client.since.is_some()
}

/// Returns `language@host:pid`, or "unknown" for the holder of another library's lock.
pub(crate) fn client_name(client: &ClientInfo) -> String {
    if !has_details(client) {
        return "unknown".to_owned();
    }
    format!("{}@{}:{}", quote(&client.language), quote(&client.host), client.pid)
}

fn age(client: &ClientInfo, now: SystemTime) -> Duration {
    client.since.and_then(|since| now.duration_since(since).ok()).unwrap_or_default()
}

/// Formats `time` as a distance from `now`, such as `5m 2s ago` or `in 3h 0m`.
pub(crate) fn format_relative(time: SystemTime, now: SystemTime) -> String {
    match now.duration_since(time) {
        Ok(elapsed) => format!("{} ago", format_duration(elapsed)),
        Err(future) => format!("in {}", format_duration(future.duration())),
    }
}

/// Returns `cell`, or a dash if there is no value.
pub(crate) fn or_dash(cell: Option<String>) -> String {
    cell.unwrap_or_else(|| "-".to_owned())
}

pub(crate) fn format_token(fencing_token: Option<u64>) -> String {
    fencing_token.map_or_else(|| "none".to_owned(), |token| token.to_string())
}

/// Formats a time as RFC 3339, in UTC. The library clamps other clients' times to the valid range.
pub(crate) fn format_timestamp(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

#[cfg(test)]
mod tests {
    use leasehold::raw::sys::wall_time::from_micros;
    use leasehold::{HolderInfo, Name};

    use super::*;

    #[test]
    fn foreign_holder_is_shown_as_unknown() {
        let mut client = ClientInfo::default();
        client.note = "held by another library".to_owned();
        let mut holder = HolderInfo::default();
        holder.remaining_ttl = Duration::MAX;
        holder.store_ttl = Duration::MAX;
        holder.client_info = client.into();
        let mut info = LockInfo::free(&Name::new("x").unwrap());
        info.holder = Some(holder);
        info.holder_count = 1;
        let now = from_micros(1_800_000_000_000_000);
        let row = "x     unknown  none   -         forever  0        \"held by another library\"\n";
        let list = format_list(std::slice::from_ref(&info), now, None);
        assert!(list.ends_with(row), "{list}");
        let details = format_details(&info, "redis://host", now);
        assert!(details.contains("held by  unknown\ntoken    none\n"), "{details}");
    }

    #[test]
    fn out_of_range_timestamp_is_clamped() {
        assert_eq!(format_timestamp(from_micros(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(format_timestamp(from_micros(u64::MAX)), "9999-12-31T23:59:59.999Z");
    }
}
