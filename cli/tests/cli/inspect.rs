//! The text and JSON output of `ls` and `show`.

use std::collections::BTreeSet;
use std::process::Stdio;

use serde_json::Value;

use crate::support::Fixture;

fn keys(value: &Value) -> BTreeSet<&str> {
    value.as_object().unwrap().keys().map(String::as_str).collect()
}

#[test]
fn unused_lock_is_shown_as_free() {
    let fixture = Fixture::new();
    let info = fixture.show("x");
    assert_eq!(
        keys(&info),
        ["name", "held", "holder_count", "holders", "waiter_count", "waiters"].into()
    );
    assert_eq!((&info["held"], &info["holders"]), (&false.into(), &Value::Array(Vec::new())));
    let text = fixture.run(["show", "x"]);
    let store = fixture.url();
    assert_eq!(
        text.stdout_text(),
        format!("lock     x\nstore    {store}\nheld     no\nwaiters  0")
    );
    let empty_list = fixture.run(["ls"]);
    assert_eq!((empty_list.code(), empty_list.stdout_text()), (Some(0), ""));
    assert!(empty_list.stderr.contains("no lock"));
    assert_eq!(fixture.run(["ls", "--json"]).stdout_text(), r#"{"locks":[]}"#);
}

#[test]
fn the_holder_and_the_queue_are_shown() {
    let fixture = Fixture::new();
    let mut holder =
        fixture.start_locked("job 1", &["--ttl", "1m", "--note", "by hand"], "echo held; read x");
    assert_eq!(holder.read_line(), "held");
    let first = fixture.start_locked("job 1", &["--note", "next"], "true");
    fixture.wait_for_waiters("job 1", 1);
    let second = fixture.start_locked("job 1", &[], "true");
    fixture.wait_for_waiters("job 1", 2);

    let info = fixture.show("job 1");
    let lease = &info["holders"][0];
    let client = &lease["client"];
    assert_eq!(keys(client), ["host", "pid", "language", "since", "note"].into());
    assert_eq!(
        keys(lease),
        ["fencing_token", "client", "provisional", "remaining_ttl_ms", "store_ttl_ms"].into()
    );
    assert_eq!(client["pid"], holder.pid().as_raw_pid());
    assert_eq!((&client["language"], &client["note"]), (&"cli".into(), &"by hand".into()));
    assert_eq!(lease["provisional"], false);
    let (remaining_ttl, store_ttl) = (&lease["remaining_ttl_ms"], &lease["store_ttl_ms"]);
    assert!(
        remaining_ttl.as_u64().unwrap() <= 60_000 && store_ttl.as_u64() > remaining_ttl.as_u64(),
        "{info}"
    );
    assert!(client["since"].as_str().unwrap().ends_with('Z'));
    assert_eq!(info["waiter_count"], 2);
    let queue = info["waiters"].as_array().unwrap();
    assert_eq!(keys(&queue[0]), ["client", "waiter_ttl_ms"].into());
    let pids: Vec<&Value> = queue.iter().map(|waiter| &waiter["client"]["pid"]).collect();
    assert_eq!(pids, [first.pid().as_raw_pid(), second.pid().as_raw_pid()]);

    let text = fixture.run(["show", "job 1"]);
    let host = client["host"].as_str().unwrap();
    let lines: Vec<&str> = text.stdout_text().lines().collect();
    assert_eq!(lines[0], "lock     \"job 1\"");
    assert_eq!(lines[2], format!("held by  cli@{host}:{}", holder.pid().as_raw_pid()));
    assert_eq!(lines[4], format!("token    {}", lease["fencing_token"]));
    assert_eq!(lines[6..8], ["note     \"by hand\"", "waiters  2"]);
    assert!(lines[8].contains(&format!("1. cli@{host}:{}", first.pid().as_raw_pid())), "{lines:?}");
    assert!(lines[8].ends_with(", next"), "{lines:?}");

    let table = fixture.run(["ls"]);
    let rows: Vec<&str> = table.stdout_text().lines().collect();
    assert_eq!(rows.len(), 2, "{rows:?}");
    assert!(rows[0].starts_with("NAME") && rows[1].starts_with("\"job 1\""), "{rows:?}");
    let row: Vec<&str> = rows[1].split_whitespace().collect();
    assert_eq!(row[3], lease["fencing_token"].to_string());
    assert!(rows[1].ends_with("2        \"by hand\""), "{rows:?}");

    holder.write_line("");
    for run in [holder, first, second] {
        assert_eq!(run.finish().code(), Some(0));
    }
}

#[test]
fn all_holders_are_shown() {
    let fixture = Fixture::new();
    let options = ["--permits", "1/3"];
    let mut runs: Vec<_> =
        (0..3).map(|_| fixture.start_locked("x", &options, "echo held; read x")).collect();
    runs.iter_mut().for_each(|run| assert_eq!(run.read_line(), "held"));
    let info = fixture.show("x");
    let holders = info["holders"].as_array().unwrap();
    assert_eq!((&info["holder_count"], holders.len()), (&3.into(), 3), "{info}");
    let mut pids: Vec<_> = holders.iter().map(|holder| &holder["client"]["pid"]).collect();
    pids.sort_by_key(|pid| pid.as_i64());
    let mut expected_pids: Vec<_> = runs.iter().map(|run| run.pid().as_raw_pid()).collect();
    expected_pids.sort_unstable();
    assert_eq!(pids, expected_pids);
    let text = fixture.run(["show", "x"]);
    assert_eq!(
        text.stdout_text().lines().filter(|line| line.starts_with("and by")).count(),
        2,
        "{text:?}"
    );
    assert!(fixture.run(["ls"]).stdout_text().contains(" and 2 more "));
    for run in runs {
        run.finish();
    }
}

#[test]
fn special_names_are_escaped_in_text_and_preserved_in_json() {
    let fixture = Fixture::new();
    let names =
        ["a\nb", "a\\nb", "\u{1b}[2J\u{7}", "\u{9b}31m", "a\u{202e}b", "a  b", "größe", "-"];
    let holders: Vec<_> = names
        .iter()
        .map(|name| {
            let mut holder = fixture.start_locked(name, &["--note", name], "echo held; read x");
            assert_eq!(holder.read_line(), "held");
            holder
        })
        .collect();
    let is_control_char = |c: char| c.is_control() && c != '\n' || c == '\u{202e}';

    let table = fixture.run(["ls"]);
    let rows: Vec<&str> = table.stdout_text().lines().skip(1).collect();
    assert_eq!(rows.len(), names.len(), "{rows:?}");
    assert!(!table.stdout_text().contains(is_control_char), "{rows:?}");
    let shown: BTreeSet<&str> = rows.iter().map(|row| row.split("  ").next().unwrap()).collect();
    assert_eq!(shown.len(), names.len(), "every name should be displayed differently: {rows:?}");

    let json = fixture.run(["ls", "--json"]);
    assert!(
        !json.stdout_text().contains(is_control_char) && json.stdout_text().lines().count() == 1
    );
    let document: Value = serde_json::from_slice(&json.stdout).unwrap();
    let locks = document["locks"].as_array().unwrap();
    let listed: Vec<&str> = locks.iter().map(|lock| lock["name"].as_str().unwrap()).collect();
    let mut sorted = names;
    sorted.sort_unstable();
    assert_eq!(listed, sorted);

    for name in names {
        let text = fixture.run(["show", "--", name]);
        assert!(!text.stdout_text().contains(is_control_char), "{text:?}");
        let busy = fixture.run(["run", "--wait", "0", name, "--", "true"]);
        assert_eq!(busy.code(), Some(75));
        assert!(!busy.stderr.contains(is_control_char), "{busy:?}");
    }
    for holder in holders {
        assert_eq!(holder.finish().code(), Some(1), "`read` should fail at EOF");
    }
}

#[test]
fn ls_filters_by_prefix_and_reads_all_pages() {
    let fixture = Fixture::new();
    let client = fixture.client();
    let name = |number: u32| format!("page:{number:04}");
    let leases: Vec<_> = (0..1001)
        .map(|number| client.lock(name(number)).acquire_blocking().unwrap())
        .chain([client.lock("other").acquire_blocking().unwrap()])
        .collect();
    let json = fixture.run(["ls", "page:", "--json"]);
    let document: Value = serde_json::from_slice(&json.stdout).unwrap();
    let locks = document["locks"].as_array().unwrap();
    let listed: Vec<&str> = locks.iter().map(|lock| lock["name"].as_str().unwrap()).collect();
    assert_eq!(listed, (0..1001).map(name).collect::<Vec<_>>());
    assert_eq!(fixture.run(["ls", "oth"]).stdout_text().lines().count(), 2);
    assert_eq!(fixture.run(["ls"]).stdout_text().lines().count(), 1003);
    drop(leases);
    assert!(leasehold::block_on(client.close(std::time::Duration::from_secs(60))));
    assert_eq!(fixture.run(["ls", "--json"]).stdout_text(), r#"{"locks":[]}"#);
}

#[test]
fn closed_stdout_is_not_an_error() {
    let fixture = Fixture::new();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut child =
        fixture.command(["show", "x"]).stdout(writer).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdin.take());
    let output = child.wait_with_output().unwrap();
    assert_eq!((output.status.code(), output.stderr.as_slice()), (Some(0), &b""[..]));
}
