//! Invalid input produces a documented exit code, and an error that identifies the input without
//! revealing passwords.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;

use crate::support::{Fixture, ProcessOutput};

const PASSWORD: &str = "hunter2canary";

fn assert_rejected(output: &ProcessOutput, code: i32, expected: &str) {
    assert_eq!(output.code(), Some(code), "{output:?}");
    assert!(output.stderr.contains(expected), "{expected:?} is not in {output:?}");
    assert_eq!(output.stdout_text(), "", "{output:?}");
    assert!(!output.stderr.contains(PASSWORD), "{output:?}");
    assert!(!output.stderr.contains(|c: char| c.is_control() && c != '\n'), "{output:?}");
}

#[test]
fn invalid_store_urls_are_rejected() {
    let fixture = Fixture::new();
    for (url, expected) in [
        ("nonsense", "nonsense"),
        ("", "URL"),
        ("redsi://host", "redsi"),
        ("redis:///0", "no host"),
        ("redis://:hunter2canary@/0", "redis://***"),
        ("redis://:hunter2canary@host/x", "database"),
        ("foo://user:hunter2canary@host/x?password=hunter2canary", "foo"),
        ("sqlite://host/path", "host"),
        ("sqlite://", "missing"),
        ("sqlite://user:hunter2canary@host/path", "host"),
        ("memory://user:hunter2canary@host", "memory"),
        ("sqlite:///a%00b", "NUL"),
        ("sqlite:///a?mode=hunter2canary", "parameters"),
        ("memory://", "memory://"),
        ("memory://shared", "memory://shared"),
        ("\u{1b}[2J://x", "is not a store URL"),
    ] {
        for command in [&["ls"][..], &["show", "x"], &["run", "x", "--", "echo", "ran"]] {
            let (name, rest) = command.split_first().unwrap();
            let output = fixture.run([&[*name, "--store", url], rest].concat());
            assert_rejected(&output, 64, expected);
        }
        let mut command = fixture.command(["ls"]);
        command.env("LEASEHOLD_URL", url);
        assert_rejected(&crate::support::TestProcess::start(command).finish(), 64, expected);
    }
    let url = OsStr::from_bytes(b"redis://:hunter2canary\xff@host");
    assert_rejected(&fixture.run([OsStr::new("ls"), OsStr::new("--store"), url]), 64, "--store");
}

#[test]
fn misplaced_url_is_rejected_without_its_password() {
    let fixture = Fixture::new();
    let long = format!("postgres://app:{PASSWORD}{}@host/db", "x".repeat(80));
    let in_query = format!("mysql://host/db?user=app&password={PASSWORD}");
    for url in [&format!("redis://:{PASSWORD}@host"), &long, &in_query] {
        for line in [
            "URL",
            "URL ls",
            "ls URL",
            "ls a URL",
            "ls --stor=URL",
            "ls --json=URL",
            "show URL",
            "run URL -- true",
            "run x URL",
            "run x -- URL",
            "run x --ttl URL -- true",
            "elect URL -- true",
            "force-release URL --reason test",
            "force-release x --reason test --audit URL",
            "man URL",
        ] {
            let output = fixture.run(line.split(' ').map(|word| word.replace("URL", url)));
            assert_ne!(output.code(), Some(0), "{line}: {output:?}");
            let text = output.stdout_text().to_owned() + &output.stderr;
            assert!(!text.contains(PASSWORD), "{line}: {text}");
        }
    }
}

#[test]
fn invalid_durations_are_rejected() {
    let fixture = Fixture::new();
    for (option, value) in [
        ("--ttl", "0"),
        ("--ttl", "-5"),
        ("--ttl", "-5s"),
        ("--ttl", "NaN"),
        ("--ttl", "inf"),
        ("--ttl", "9223372036854775808"),
        ("--ttl", "1e30"),
        ("--ttl", "ten"),
        ("--ttl", "5 parsecs"),
        ("--ttl", ""),
        ("--ttl", "1\u{1b}[2J"),
        ("--ttl", "9ms"),
        ("--ttl", "366d"),
        ("--wait", "-1"),
        ("--wait", "NaN"),
        ("--wait", "400days"),
        ("--wait", "never"),
        ("--kill-after", "16s"),
        ("--kill-after", "-1"),
        ("--min-hold", "-1"),
        ("--min-hold", "366d"),
        ("--on-unavailable", "local"),
        ("--max-hold", "0"),
        ("--max-hold", "1ms"),
        ("--max-hold", "9223372036854775808"),
    ] {
        let output = fixture.run(["run", "x", option, value, "--", "echo", "ran"]);
        // Library errors use `max_hold`, and command-line errors use `--max-hold`.
        let expected = option.trim_start_matches('-').replace('-', "_");
        let text = output.stderr.replace('-', "_");
        assert!(text.contains(&expected), "{option} {value}: {output:?}");
        assert_rejected(&output, 64, "");
    }
    let conflicting =
        fixture.run(["run", "x", "--max-hold", "1s", "--kill-after", "600ms", "--", "echo", "ran"]);
    assert_rejected(&conflicting, 64, "600ms");
    let conflicting =
        fixture.run(["run", "x", "--ttl", "1s", "--min-hold", "2s", "--", "echo", "ran"]);
    assert_rejected(&conflicting, 64, "min_hold");
}

#[test]
fn invalid_names_and_notes_are_rejected() {
    let fixture = Fixture::new();
    let long = "n".repeat(65_536);
    for (name, expected) in [("", "empty"), (long.as_str(), "65536 bytes"), (&long[..1025], "1025")]
    {
        assert_rejected(&fixture.run(["run", name, "--", "echo", "ran"]), 64, expected);
        assert_rejected(&fixture.run(["show", name]), 64, expected);
    }
    assert_eq!(fixture.run(["show", &long[..1024]]).code(), Some(0));
    let note = "n".repeat(257);
    assert_rejected(&fixture.run(["run", "x", "--note", &note, "--", "echo", "ran"]), 64, "note");

    let non_utf8 = OsStr::from_bytes(b"a\xffb");
    for args in [&["show"][..], &["ls"], &["run"], &["run", "x", "--note"], &["run", "x", "--ttl"]]
    {
        let mut args: Vec<OsString> = args.iter().map(OsString::from).collect();
        args.push(non_utf8.to_owned());
        args.extend(
            ["--", "echo", "ran"].map(OsString::from).into_iter().take(if args[0] == "run" {
                3
            } else {
                0
            }),
        );
        assert_rejected(&fixture.run(args), 64, "a\\xFFb");
    }
}

#[test]
fn invalid_usage_is_rejected() {
    let fixture = Fixture::new();
    for (args, expected) in [
        (&["run"][..], "NAME"),
        (&["run", "x"], "CMD"),
        (&["run", "x", "--"], "CMD"),
        (&["run", "x", "true"], "true"),
        (&["run", "x", "--tll", "5s", "--", "true"], "--tll"),
        (&["run", "--\u{9b}2J", "x", "--", "true"], "--\\u{9b}2J"),
        (&["nonsense"], "nonsense"),
        (&["show"], "NAME"),
        (&["completions", "cmd.exe"], "cmd.exe"),
        (&["man", "nonsense"], "nonsense"),
    ] {
        assert_rejected(&fixture.run(args), 64, expected);
    }
    assert_eq!(fixture.run([] as [&str; 0]).code(), Some(64));
    for flag in ["--help", "--version"] {
        let output = fixture.run([flag]);
        assert_eq!(output.code(), Some(0));
        assert!(output.stdout_text().contains("leasehold"));
    }
}

#[test]
fn non_database_paths_are_rejected() {
    let fixture = Fixture::new();
    fs::create_dir(fixture.path("directory")).unwrap();
    fs::write(fixture.path("text"), "This is a text file. ".repeat(1000)).unwrap();
    fs::write(fixture.path("file"), "").unwrap();
    for (path, expected) in [
        ("directory", "directory"),
        ("text", "text"),
        ("file/below.db", "below.db"),
        ("/dev/null", "null"),
    ] {
        let url = format!("sqlite://{}", fixture.path(path).display());
        for command in [&["ls"][..], &["show", "x"], &["run", "x", "--", "echo", "ran"]] {
            let (name, rest) = command.split_first().unwrap();
            let output = fixture.run([&[*name, "--store", &url], rest].concat());
            assert_rejected(&output, 74, expected);
        }
    }
    assert_eq!(
        fs::read(fixture.path("text")).unwrap().len(),
        21_000,
        "the file should not be modified"
    );
}

/// Root bypasses file permissions, so as root the test uses a read-only file in /proc.
#[test]
fn read_only_database_is_rejected() {
    let fixture = Fixture::new();
    assert!(fixture.is_free("x"));
    let url = if rustix::process::geteuid().is_root() {
        "sqlite:///proc/version".to_owned()
    } else {
        let mut permissions = fs::metadata(fixture.path("locks.db")).unwrap().permissions();
        permissions.set_readonly(true);
        fs::set_permissions(fixture.path("locks.db"), permissions).unwrap();
        fixture.url()
    };
    let output = fixture.run(["run", "x", "--store", &url, "--", "echo", "ran"]);
    assert_rejected(&output, 74, url.trim_start_matches("sqlite://"));
}
