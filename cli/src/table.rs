//! The text view of locks, for people: padded columns, no colours.

use std::fmt::Write;
use std::time::{Duration, UNIX_EPOCH};

use leasehold::ClientInfo;
use leasehold::store::LockInfo;
use unicode_width::UnicodeWidthStr;

use crate::duration::short;
use crate::output::word;

/// One row per lock. `now_us` is the wall-clock time in microseconds since 1970.
pub(crate) fn locks(views: &[LockInfo], now_us: u64) -> String {
    let head = ["NAME", "HOLDER", "TOKEN", "HELD FOR", "TTL", "WAITERS", "NOTE"];
    let mut rows = vec![head.map(str::to_owned)];
    rows.extend(views.iter().map(|view| row(view, now_us)));
    let width = |column: usize| rows.iter().map(|row| row[column].width()).max().unwrap_or(0);
    let widths: [usize; 7] = std::array::from_fn(width);
    let mut out = String::new();
    for row in &rows {
        let mut line = String::new();
        for (cell, width) in row.iter().zip(widths) {
            line.push_str(cell);
            line.push_str(&" ".repeat(width - cell.width() + 2));
        }
        out.push_str(line.trim_end());
        out.push('\n');
    }
    out
}

fn row(view: &LockInfo, now_us: u64) -> [String; 7] {
    let none = || "-".to_owned();
    let waiting = view.waiter_count.to_string();
    let Some(holder) = &view.holder else {
        return [word(view.name.as_str()), none(), none(), none(), none(), waiting, none()];
    };
    let client = &holder.client_info;
    [
        word(view.name.as_str()),
        match view.holder_count {
            0 | 1 => client_name(client),
            many => format!("{} and {} more", client_name(client), many - 1),
        },
        holder.fencing_token.to_string(),
        if is_known(client) { short(age(client, now_us)) } else { none() },
        short(holder.remaining_ttl),
        waiting,
        if client.note.is_empty() { none() } else { word(&client.note) },
    ]
}

/// One lock of `store`, in full: that it is free may be because that is the wrong one.
pub(crate) fn lock(view: &LockInfo, store: &str, now_us: u64) -> String {
    let mut out = String::new();
    let mut say = |label: &str, value: &str| {
        // Writing to a string can't fail.
        let _ = writeln!(out, "{label:<9}{value}");
    };
    say("lock", &word(view.name.as_str()));
    say("store", store);
    match &view.holder {
        None => say("held", "no"),
        Some(holder) => {
            let client = &holder.client_info;
            say("held by", &client_name(client));
            if is_known(client) {
                let age = short(age(client, now_us));
                say("since", &format!("{} ({age} ago)", wall(client.since_us)));
            }
            say("token", &holder.fencing_token.to_string());
            let state = if holder.provisional { " (provisional)" } else { "" };
            let (remaining, stored) = (short(holder.remaining_ttl), short(holder.store_ttl));
            say(
                "lease",
                &format!("{remaining} remaining, expires in the store in {stored}{state}"),
            );
            if !client.note.is_empty() {
                say("note", &word(&client.note));
            }
        }
    }
    for other in &view.others {
        let client = &other.client_info;
        let age = short(age(client, now_us));
        say(
            "and by",
            &format!("{}, for {age}, token {}", client_name(client), other.fencing_token),
        );
    }
    let hidden = view.holder_count.saturating_sub(view.others.len() as u64 + 1);
    if hidden > 0 {
        say("", &format!("and {hidden} more"));
    }
    say("waiters", &view.waiter_count.to_string());
    for (index, waiter) in view.waiters.iter().enumerate() {
        let client = &waiter.client_info;
        let note = if client.note.is_empty() {
            String::new()
        } else {
            format!(", {}", word(&client.note))
        };
        let age = short(age(client, now_us));
        say("", &format!("{}. {}, for {age}{note}", index + 1, client_name(client)));
    }
    let hidden = view.waiter_count.saturating_sub(view.waiters.len() as u64);
    if hidden > 0 {
        say("", &format!("and {hidden} more"));
    }
    out
}

/// Of another library's holder nothing is written down.
pub(crate) fn is_known(client: &ClientInfo) -> bool {
    client.since_us > 0
}

/// Whose it is: "unknown" where another library's.
pub(crate) fn client_name(client: &ClientInfo) -> String {
    if !is_known(client) {
        return "unknown".to_owned();
    }
    format!("{}@{}:{}", word(&client.language), word(&client.host), client.pid)
}

fn age(client: &ClientInfo, now_us: u64) -> Duration {
    Duration::from_micros(now_us.saturating_sub(client.since_us))
}

/// A wall-clock time in RFC 3339, UTC. A holder's own text: it may be beyond any calendar.
pub(crate) fn wall(since_us: u64) -> String {
    /// The last second that RFC 3339 can write: the end of the year 9999.
    const LAST: u64 = 253_402_300_799;
    let span = Duration::from_micros(since_us).min(Duration::from_secs(LAST));
    humantime::format_rfc3339_millis(UNIX_EPOCH + span).to_string()
}

#[cfg(test)]
mod tests {
    use leasehold::Name;
    use leasehold::store::{HolderInfo, LockMode};

    use super::*;

    #[test]
    fn of_a_holder_that_nothing_is_known_of_nothing_is_made_up() {
        let client =
            ClientInfo { note: "held by another library".to_owned(), ..ClientInfo::default() };
        let holder = HolderInfo {
            mode: LockMode::Exclusive,
            fencing_token: 0,
            remaining_ttl: Duration::MAX,
            store_ttl: Duration::MAX,
            provisional: false,
            owner: None,
            client_info: client.into(),
        };
        let view = LockInfo {
            name: Name::new("x").unwrap(),
            holder: Some(holder),
            others: Vec::new(),
            holder_count: 1,
            waiters: Vec::new(),
            waiter_count: 0,
        };
        let row = "x     unknown  0      -         forever  0        \"held by another library\"\n";
        let all = locks(std::slice::from_ref(&view), 1_800_000_000_000_000);
        assert!(all.ends_with(row), "{all}");
        let one = lock(&view, "redis://host", 1_800_000_000_000_000);
        assert!(one.contains("held by  unknown\ntoken    0\n"), "{one}");
    }

    #[test]
    fn a_time_beyond_the_calendar_is_cut_not_a_panic() {
        assert_eq!(wall(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(wall(u64::MAX), "9999-12-31T23:59:59.000Z");
    }
}
