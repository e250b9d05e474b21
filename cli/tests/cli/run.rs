//! The behaviour of `run` while the lease stays valid.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;

use crate::support::{Fifo, Fixture};

#[test]
fn returns_program_exit_code() {
    let fixture = Fixture::new();
    for code in [0, 1, 2, 64, 70, 75, 127, 128, 255] {
        let output = fixture.start_locked("x", &[], &format!("exit {code}")).finish();
        assert_eq!(output.code(), Some(code), "{output:?}");
        assert_eq!(output.stderr, "");
    }
}

#[test]
fn returns_128_plus_signal_number() {
    let fixture = Fixture::new();
    for (signal, code) in [("TERM", 143), ("KILL", 137), ("INT", 130), ("USR1", 138)] {
        let output = fixture.start_locked("x", &[], &format!("kill -{signal} $$")).finish();
        assert_eq!((output.code(), output.signal()), (Some(code), None), "{output:?}");
    }
}

#[test]
fn program_receives_lock_name_and_fencing_token() {
    let fixture = Fixture::new();
    let name = "a\nb \u{1b}[2J \u{202e}ü";
    let script = r#"printf '%s\n%s\n' "$LEASEHOLD_FENCING_TOKEN" "$LEASEHOLD_NAME"; read x"#;
    let mut holder = fixture.start_locked(name, &["--note", "n"], script);
    let token: u64 = holder.read_line().parse().unwrap();
    let info = fixture.show(name);
    assert_eq!(info["holders"][0]["fencing_token"], token);
    assert_eq!(info["name"], name);
    holder.write_line("");
    let output = holder.finish();
    assert_eq!((output.code(), output.stdout_text()), (Some(0), name));

    let again = fixture.start_locked(name, &[], "echo $LEASEHOLD_FENCING_TOKEN").finish();
    assert!(again.stdout_text().parse::<u64>().unwrap() > token);
}

#[test]
fn arguments_and_streams_are_passed_unchanged() {
    let fixture = Fixture::new();
    let non_utf8 = OsStr::from_bytes(b"\xff\xfe -- --ttl \n\x1b");
    let mut process = fixture.start([
        OsStr::new("run"),
        OsStr::new("x"),
        OsStr::new("--"),
        OsStr::new("sh"),
        OsStr::new("-c"),
        OsStr::new(r#"printf %s "$1"; printf err >&2; cat"#),
        OsStr::new("sh"),
        non_utf8,
    ]);
    process.write_line("from stdin");
    let output = process.finish();
    assert_eq!(output.stdout, [non_utf8.as_bytes(), b"from stdin\n"].concat());
    assert_eq!(output.stderr, "err");
}

#[test]
fn spawn_failure_releases_lock_immediately() {
    let fixture = Fixture::new();
    fs::write(fixture.path("data"), "not a program").unwrap();
    let not_executable = fixture.path("data").display().to_string();
    for (program, code) in [("/no/such/program", 127), (not_executable.as_str(), 126), ("/", 126)] {
        let output = fixture.run(["run", "x", "--ttl", "1h", "--", program]);
        assert_eq!(output.code(), Some(code), "{output:?}");
        assert!(output.stderr.contains(program), "{output:?}");
        assert!(fixture.is_free("x"));
    }
}

#[test]
fn two_runs_exclude_each_other() {
    let fixture = Fixture::new();
    let mut holder = fixture.start_locked("x", &[], "echo held; read x");
    assert_eq!(holder.read_line(), "held");
    for wait in ["0", "0s", "150ms"] {
        let output = fixture.start_locked("x", &["--wait", wait], "echo ran").finish();
        assert_eq!((output.code(), output.stdout_text()), (Some(75), ""), "{output:?}");
        assert!(output.stderr.contains("\"x\""), "{output:?}");
    }
    assert_eq!(fixture.start_locked("y", &["--wait", "0"], "exit 0").finish().code(), Some(0));

    let mut waiter = fixture.start_locked("x", &["--wait", "1h"], "echo acquired");
    fixture.wait_for_waiters("x", 1);
    holder.write_line("");
    assert_eq!(holder.finish().code(), Some(0));
    assert_eq!(waiter.read_line(), "acquired");
    assert_eq!(waiter.finish().code(), Some(0));
    assert!(fixture.is_free("x"));
}

/// Checks mutual exclusion independently of the library, with an unsynchronized read-modify-write
/// on a file. Also checks that the holders' fencing tokens increase.
#[test]
fn many_runs_have_one_holder_at_a_time() {
    let fixture = Fixture::new();
    fs::write(fixture.path("count"), "0").unwrap();
    let script = r#"
        for i in 1 2 3 4; do
            "$LEASEHOLD" run x --ttl 30s -- sh -c '
                n=$(cat "$HERE/count")
                echo "$LEASEHOLD_FENCING_TOKEN" >>"$HERE/tokens"
                echo $((n + 1)) >"$HERE/count"' || exit 1
        done"#;
    let workers: Vec<_> = (0..6)
        .map(|worker| fixture.start_locked(&format!("worker {worker}"), &[], script))
        .collect();
    for worker in workers {
        let output = worker.finish();
        assert_eq!(output.code(), Some(0), "{output:?}");
    }
    assert_eq!(fs::read_to_string(fixture.path("count")).unwrap().trim(), "24");
    let tokens = fs::read_to_string(fixture.path("tokens")).unwrap();
    let tokens: Vec<u64> = tokens.lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(tokens.len(), 24);
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[test]
fn a_lease_is_renewed_for_as_long_as_the_program_runs() {
    let fixture = Fixture::new();
    let mut holder = fixture.start_locked("x", &["--ttl", "4s"], "echo held; read x");
    assert_eq!(holder.read_line(), "held");
    // The wait lasts twice as long as the store would keep the lease without renewal.
    let output = fixture.start_locked("x", &["--wait", "9s"], "echo ran").finish();
    assert_eq!((output.code(), output.stdout_text()), (Some(75), ""));
    holder.write_line("");
    assert_eq!(holder.finish().code(), Some(0));
}

#[test]
fn background_process_does_not_keep_the_lock() {
    let fixture = Fixture::new();
    let fifo = Fifo::new(fixture.path("fifo"));
    // The background process must not inherit the test's pipes, or `finish` would wait for it.
    let script = r#"(echo started; read x; echo "$x") <"$HERE/in" >"$HERE/fifo" 2>&1 & exit 4"#;
    Fifo::new(fixture.path("in"));
    let process = fixture.start_locked("x", &[], script);
    let mut writer = fs::File::options().write(true).open(fixture.path("in")).unwrap();
    let mut background_output = fifo.reader();
    assert_eq!(process.finish().code(), Some(4));
    assert!(fixture.is_free("x"));
    std::io::Write::write_all(&mut writer, b"alive\n").unwrap();
    let mut text = String::new();
    std::io::Read::read_to_string(&mut background_output, &mut text).unwrap();
    assert_eq!(text, "started\nalive\n");
}

#[test]
fn verbose_logs_escaped_events() {
    let fixture = Fixture::new();
    let output = fixture.run(["run", "-v", "a\u{1b}b", "--", "echo", "ran"]);
    assert_eq!((output.code(), output.stdout_text()), (Some(0), "ran"));
    assert!(
        output.stderr.contains("running") && output.stderr.contains("fencing_token="),
        "{output:?}"
    );
    assert!(!output.stderr.contains('\u{1b}'), "{output:?}");
}
