//! Signals are forwarded to a running program. Before the program starts, they cancel the wait.

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use crate::support::{AWAIT_TRAP, Fixture, TestProcess};

const FORWARDED: [(Signal, &str); 6] = [
    (Signal::TERM, "TERM"),
    (Signal::INT, "INT"),
    (Signal::HUP, "HUP"),
    (Signal::QUIT, "QUIT"),
    (Signal::USR1, "USR1"),
    (Signal::USR2, "USR2"),
];

#[test]
fn signals_are_forwarded_to_program() {
    let fixture = Fixture::new();
    for (signal, name) in FORWARDED {
        let script = format!("trap 'echo got; exit 7' {name}; echo ready; {AWAIT_TRAP}");
        let mut process = fixture.start_locked("x", &[], &script);
        assert_eq!(process.read_line(), "ready");
        process.send(signal);
        assert_eq!(process.read_line(), "got", "{name}");
        assert_eq!(process.finish().code(), Some(7), "{name}");
    }
}

#[test]
fn sigterm_reaches_program_children() {
    let fixture = Fixture::new();
    let script = format!(
        r#"
        trap : TERM
        sh -c 'trap "echo got; exit 0" TERM; echo ready; {AWAIT_TRAP}' &
        wait; wait; exit 9"#
    );
    let mut process = fixture.start_locked("x", &[], &script);
    assert_eq!(process.read_line(), "ready");
    process.send(Signal::TERM);
    assert_eq!(process.read_line(), "got");
    assert_eq!(process.finish().code(), Some(9));
}

/// The SIGHUP that makes a server reload its configuration would often kill its workers.
#[test]
fn sighup_does_not_reach_program_children() {
    let fixture = Fixture::new();
    let script = r#"
        exec 3<&0
        trap 'echo reloaded' HUP
        sh -c 'echo ready; read x <&3; echo "continued"' &
        wait; wait"#;
    let mut process = fixture.start_locked("x", &[], script);
    assert_eq!(process.read_line(), "ready");
    process.send(Signal::HUP);
    assert_eq!(process.read_line(), "reloaded");
    process.write_line("");
    assert_eq!(process.read_line(), "continued");
    process.finish();
}

/// A process started through `sudo` cannot be killed, so the lock must be held until it exits.
#[test]
#[cfg(target_os = "linux")]
fn lock_is_held_until_other_users_process_exits() {
    use std::os::unix::fs::{PermissionsExt, chown};
    if !rustix::process::geteuid().is_root() {
        println!("ignored: creating a setuid-root program requires root");
        return;
    }
    const UNPRIVILEGED_ID: u32 = 65_534;
    let fixture = Fixture::new();
    let (sudo, run) = (fixture.path("sudo"), fixture.path("leasehold"));
    let which = Command::new("sh").args(["-c", "command -v setpriv"]).output().unwrap();
    std::fs::copy(String::from_utf8(which.stdout).unwrap().trim(), &sudo).unwrap();
    std::fs::set_permissions(&sudo, std::fs::Permissions::from_mode(0o4755)).unwrap();
    std::fs::copy(env!("CARGO_BIN_EXE_leasehold"), &run).unwrap();
    let unprivileged_args = ["--reuid", "65534", "--regid", "65534", "--clear-groups"];
    let mut command = Command::new("setpriv");
    let uid_output = command
        .args(unprivileged_args)
        .arg(&sudo)
        .args(["--reuid", "0", "id", "-u"])
        .output()
        .unwrap();
    if uid_output.stdout != b"0\n" {
        println!("ignored: setuid programs are not supported in this environment");
        return;
    }
    chown(fixture.path(""), Some(UNPRIVILEGED_ID), Some(UNPRIVILEGED_ID)).unwrap();
    let script = r#"
        exec 3<&0
        (trap "" TERM; sleep 60) &
        "$HERE/sudo" --reuid 0 --clear-groups sh -c 'echo ready; read x <&3; echo done' &
        wait"#;
    let start_unprivileged = |options: &[&str], script: &str| {
        let mut command = Command::new("setpriv");
        command.args(unprivileged_args).arg(&run).args(["run", "x"]).args(options);
        command.args(["--", "sh", "-c", script]);
        fixture.configure(&mut command);
        TestProcess::start(command)
    };
    let mut process = start_unprivileged(&["--ttl", "3s", "--kill-after", "100ms"], script);
    assert_eq!(process.read_line(), "ready");
    process.send(Signal::TERM);
    // Wait much longer than `--kill-after`.
    let contender = start_unprivileged(&["--wait", "1s"], "true").finish();
    assert_eq!(contender.code(), Some(75), "the lock should be held while the root process runs");
    process.write_line("");
    assert_eq!(process.read_line(), "done");
    assert_eq!(process.finish().code(), Some(143));
    assert_eq!(start_unprivileged(&["--wait", "0"], "true").finish().code(), Some(0));
}

#[test]
fn orphans_are_reaped() {
    let fixture = Fixture::new();
    let mut process = fixture.start_locked("x", &[], "sh -c 'sh -c \"echo \\$\\$\" &'; read x");
    let orphan = process.read_line();
    while Path::new("/proc").join(&orphan).exists() {
        std::thread::yield_now();
    }
    process.write_line("");
    assert_eq!(process.finish().code(), Some(0));
}

#[test]
fn lock_is_held_after_sigterm_until_program_exits() {
    let fixture = Fixture::new();
    let script = format!("trap 'echo ending; read x; exit 5' TERM; echo ready; {AWAIT_TRAP}");
    let mut process = fixture.start_locked("x", &[], &script);
    assert_eq!(process.read_line(), "ready");
    process.send(Signal::TERM);
    assert_eq!(process.read_line(), "ending");
    assert!(!fixture.is_free("x"));
    process.write_line("");
    assert_eq!(process.finish().code(), Some(5));
    assert!(fixture.is_free("x"));
}

#[test]
fn lock_is_released_when_signal_terminates_program() {
    let fixture = Fixture::new();
    let mut process = fixture.start_locked("x", &["--ttl", "1h"], "echo ready; read x; read x");
    assert_eq!(process.read_line(), "ready");
    process.send(Signal::TERM);
    assert_eq!(
        process.read_line(),
        "",
        "the signal should terminate the program while its stdin is open"
    );
    let output = process.finish();
    assert_eq!((output.code(), output.signal()), (Some(143), None));
    assert!(fixture.is_free("x"));
}

/// SIGTERM terminates a shell immediately, but its children may need time to clean up.
#[test]
fn lock_is_held_after_sigterm_until_children_exit() {
    let fixture = Fixture::new();
    let script = format!(
        r#"
        exec 3<&0
        sh -c 'trap "echo ending; read x <&3; exit 0" TERM; echo ready; {AWAIT_TRAP}' &
        echo $$
        wait"#
    );
    let mut process = fixture.start_locked("x", &["--ttl", "1h", "--kill-after", "10m"], &script);
    let mut lines = [process.read_line(), process.read_line()];
    lines.sort();
    let [shell, ready] = lines;
    assert_eq!(ready, "ready");
    process.send(Signal::TERM);
    assert_eq!(process.read_line(), "ending");
    // Wait until the shell is reaped, which is when a premature release would happen.
    while Path::new("/proc").join(&shell).exists() {
        std::thread::yield_now();
    }
    assert!(!fixture.is_free("x"), "the lock should be held while a child runs");
    process.write_line("");
    assert_eq!(process.finish().code(), Some(143));
    assert!(fixture.is_free("x"));
}

#[test]
fn signal_during_wait_removes_waiter() {
    let fixture = Fixture::new();
    let mut holder = fixture.start_locked("x", &[], "echo held; read x");
    assert_eq!(holder.read_line(), "held");
    for (signal, name) in FORWARDED {
        let waiter = fixture.start_locked("x", &["--wait", "1h"], "echo ran");
        fixture.wait_for_waiters("x", 1);
        waiter.send(signal);
        let output = waiter.finish();
        assert_eq!(
            (output.code(), output.stdout_text()),
            (Some(128 + signal.as_raw()), ""),
            "{name}"
        );
        let info = fixture.show("x");
        assert_eq!((&info["waiter_count"], &info["held"]), (&0.into(), &true.into()), "{name}");
    }
    holder.write_line("");
    assert_eq!(holder.finish().code(), Some(0));
    assert!(fixture.is_free("x"));
}

#[test]
fn ignored_signals_stay_ignored() {
    let fixture = Fixture::new();
    let mut command = Command::new("sh");
    command.args([
        "-c",
        r#"trap '' HUP; exec "$LEASEHOLD" run x -- sh -c 'kill -HUP $$; echo ready; read x; exit 6'"#,
    ]);
    fixture.configure(&mut command);
    let mut process = TestProcess::start(command);
    assert_eq!(process.read_line(), "ready");
    process.send(Signal::HUP);
    process.write_line("");
    assert_eq!(process.finish().code(), Some(6));
}
