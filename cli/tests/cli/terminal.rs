//! Job control, tested with a shell whose controlling terminal is a pseudo-terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Child, Command};
use std::sync::mpsc::Sender;

use rustix::process::{Pid, Signal, getsid, kill_process};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

use crate::support::{AWAIT_TRAP, Fixture, pid_of, start_timeout};

/// A shell script running on a pseudo-terminal.
struct PtySession {
    master: File,
    buffer: String,
    shell: Child,
    _timeout: Sender<()>,
}

impl PtySession {
    fn start(fixture: &Fixture, script: &str) -> Self {
        let master = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&master).unwrap();
        unlockpt(&master).unwrap();
        let name = ptsname(&master, Vec::new()).unwrap().into_string().unwrap();
        let open =
            || File::options().read(true).write(true).custom_flags(noctty()).open(&name).unwrap();
        let mut command = Command::new("setsid");
        command.args(["--ctty", "sh", "-c", script]);
        fixture.configure(&mut command);
        command.stdin(open()).stdout(open()).stderr(open());
        let shell = command.spawn().unwrap();
        // Close this process's copies of the slave end, so that reads end when the shell exits.
        drop(command);
        let pid = pid_of(&shell);
        let timeout = start_timeout(move || kill_session(pid));
        Self { master: File::from(master), buffer: String::new(), shell, _timeout: timeout }
    }

    /// Reads until `text` appears, and discards the output up to and including it.
    fn expect(&mut self, text: &str) {
        loop {
            if let Some(index) = self.buffer.find(text) {
                self.buffer.drain(..index + text.len());
                return;
            }
            assert!(self.read(), "the terminal closed before {text:?}: {:?}", self.buffer);
        }
    }

    fn send_keys(&mut self, keys: &[u8]) {
        self.master.write_all(keys).unwrap();
    }

    /// Reads until every process has closed the terminal. Returns the remaining output and the
    /// shell's exit status.
    fn finish(mut self) -> (String, std::process::ExitStatus) {
        while self.read() {}
        (std::mem::take(&mut self.buffer), self.shell.wait().unwrap())
    }

    fn read(&mut self) -> bool {
        let mut bytes = [0; 4096];
        // EIO means that no process has the slave end open.
        let count = self.master.read(&mut bytes).unwrap_or(0);
        self.buffer.push_str(&String::from_utf8_lossy(&bytes[..count]));
        count > 0
    }
}

impl Drop for PtySession {
    fn drop(&mut self) {
        if std::thread::panicking() {
            kill_session(pid_of(&self.shell));
            let _ = self.shell.wait();
        }
    }
}

/// Kills every process in a session, including stopped ones. Killing the shell is not enough.
fn kill_session(leader: Pid) {
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let Ok(raw_pid) = entry.file_name().to_string_lossy().parse() else { continue };
        let Some(pid) = Pid::from_raw(raw_pid) else { continue };
        if getsid(Some(pid)) == Ok(leader) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

fn noctty() -> i32 {
    i32::try_from(rustix::fs::OFlags::NOCTTY.bits()).unwrap()
}

/// Compares fields 5 and 8 of /proc/PID/stat: the process group and the terminal's foreground
/// group.
const PRINT_FOREGROUND_STATE: &str =
    r#"set -- $(cat /proc/$$/stat); test $5 = $8 && echo foreground || echo background"#;

#[test]
fn terminal_is_delegated_to_program_and_returned_to_shell() {
    let fixture = Fixture::new();
    let script = format!(
        r#""$LEASEHOLD" run x -- sh -c '{PRINT_FOREGROUND_STATE}; read line; echo "got:$line"'; {PRINT_FOREGROUND_STATE}; read line; echo "shell:$line""#
    );
    let mut tty = PtySession::start(&fixture, &script);
    tty.expect("foreground");
    tty.send_keys(b"hello\n");
    tty.expect("got:hello");
    tty.expect("foreground");
    tty.send_keys(b"there\n");
    tty.expect("shell:there");
    assert_eq!(tty.finish().1.code(), Some(0));
}

#[test]
fn spawn_failure_returns_terminal_to_shell() {
    let fixture = Fixture::new();
    let script = format!(
        r#""$LEASEHOLD" run x -- /no/such/program; echo "code:$?"; {PRINT_FOREGROUND_STATE}"#
    );
    let mut tty = PtySession::start(&fixture, &script);
    tty.expect("code:127");
    tty.expect("foreground");
}

#[test]
fn ctrl_c_terminates_program_and_calling_script() {
    let fixture = Fixture::new();
    let script = r#""$LEASEHOLD" run x -- sh -c 'echo ready; read line'; echo "continued:$?""#;
    let mut tty = PtySession::start(&fixture, script);
    tty.expect("ready");
    tty.send_keys(b"\x03");
    let (rest, status) = tty.finish();
    assert!(!rest.contains("continued"), "{rest:?}");
    assert!(!status.success());
    assert!(fixture.is_free("x"));
}

#[test]
fn ctrl_c_during_wait_terminates_calling_script() {
    let fixture = Fixture::new();
    let mut holder = fixture.start_locked("x", &[], "echo held; read x");
    assert_eq!(holder.read_line(), "held");
    let script = r#""$LEASEHOLD" run x -- true; echo "continued:$?""#;
    let mut tty = PtySession::start(&fixture, script);
    fixture.wait_for_waiters("x", 1);
    tty.send_keys(b"\x03");
    let (rest, status) = tty.finish();
    assert!(!rest.contains("continued") && !status.success(), "{rest:?}");
    assert_eq!(fixture.show("x")["waiter_count"], 0);
    holder.write_line("");
    holder.finish();
}

#[test]
fn script_continues_if_program_handles_ctrl_c() {
    let fixture = Fixture::new();
    let script = format!(
        r#""$LEASEHOLD" run x -- sh -c 'trap "exit 3" INT; echo ready; {AWAIT_TRAP}'; echo "continued:$?""#
    );
    let mut tty = PtySession::start(&fixture, &script);
    tty.expect("ready");
    tty.send_keys(b"\x03");
    tty.expect("continued:3");
}

/// A JVM handles Ctrl-C by exiting with 130.
#[test]
fn exit_code_130_terminates_calling_script() {
    let fixture = Fixture::new();
    let script = format!(
        r#""$LEASEHOLD" run x -- sh -c 'trap "exit 130" INT; echo ready; {AWAIT_TRAP}'; echo "continued""#
    );
    let mut tty = PtySession::start(&fixture, &script);
    tty.expect("ready");
    tty.send_keys(b"\x03");
    let (rest, _) = tty.finish();
    assert!(!rest.contains("continued"), "{rest}");
}

#[test]
fn ctrl_z_stops_job_and_fg_resumes_with_same_lease() {
    let fixture = Fixture::new();
    let script = r#"
        set -m
        "$LEASEHOLD" run x --ttl 1h -- sh -c 'echo "token:$LEASEHOLD_FENCING_TOKEN:"; read line; echo "got:$line"'
        echo "stopped:$?"
        read line
        fg >/dev/null
        echo "ended:$?""#;
    let mut tty = PtySession::start(&fixture, script);
    tty.expect("token:");
    tty.send_keys(b"\x1a");
    tty.expect("stopped:1");
    assert!(!fixture.is_free("x"));
    tty.send_keys(b"\n");
    // The terminal buffers this input until the program resumes.
    tty.send_keys(b"again\n");
    tty.expect("got:again");
    tty.expect("ended:0");
    drop(tty);
    assert!(fixture.is_free("x"));
}

#[test]
fn ctrl_z_stops_nested_runs() {
    let fixture = Fixture::new();
    let script = r#"
        set -m
        "$LEASEHOLD" run x --ttl 1h -- "$LEASEHOLD" run y --ttl 1h -- \
            sh -c 'echo "token:$LEASEHOLD_FENCING_TOKEN:"; read line; echo "got:$line"'
        echo "stopped:$?"
        read line
        fg >/dev/null
        echo "ended:$?""#;
    let mut tty = PtySession::start(&fixture, script);
    tty.expect("token:");
    tty.send_keys(b"\x1a");
    tty.expect("stopped:1");
    tty.send_keys(b"\n");
    tty.send_keys(b"again\n");
    tty.expect("got:again");
    tty.expect("ended:0");
}

/// nano and shells suspend themselves this way.
#[test]
fn self_suspending_program_returns_terminal_to_shell() {
    let fixture = Fixture::new();
    let script = r#"
        set -m
        "$LEASEHOLD" run x --ttl 1h -- sh -c 'kill -STOP 0; read line; echo "got:$line"'
        echo "stopped:$?"
        read line
        fg >/dev/null
        echo "ended:$?""#;
    let mut tty = PtySession::start(&fixture, script);
    tty.expect("stopped:1");
    tty.send_keys(b"\n");
    tty.send_keys(b"again\n");
    tty.expect("got:again");
    tty.expect("ended:0");
}

#[test]
fn ctrl_z_has_no_effect_without_job_control() {
    let fixture = Fixture::new();
    // The session leader has no job control and no parent shell.
    let script =
        r#""$LEASEHOLD" run x -- sh -c 'echo ready; read line; echo "got:$line"'; echo "ended:$?""#;
    let mut tty = PtySession::start(&fixture, script);
    tty.expect("ready");
    tty.send_keys(b"\x1a");
    tty.send_keys(b"on\n");
    tty.expect("got:on");
    tty.expect("ended:0");
}

/// bash resumes a job with multiple processes only if all of them are stopped.
#[test]
fn background_job_stops_on_terminal_read_and_resumes_with_fg() {
    let fixture = Fixture::new();
    let script = r#"exec bash -c '
        set -m
        ("$LEASEHOLD" run x --ttl 1h -- sh -c "read line; echo got:\$line"; echo "subshell done") &
        until jobs -s | grep -q .; do sleep 0.05; done
        echo stopped
        fg >/dev/null
        echo "ended:$?"'"#;
    let mut tty = PtySession::start(&fixture, script);
    tty.expect("stopped");
    tty.send_keys(b"again\n");
    tty.expect("got:again");
    tty.expect("subshell done");
    tty.expect("ended:0");
}

#[test]
fn program_is_killed_if_lease_expires_while_stopped() {
    let fixture = Fixture::new();
    let script = r#"
        set -m
        "$LEASEHOLD" run x --ttl 1s -- sh -c 'echo ready; read line; echo "continued"'
        echo "stopped:$?"
        read line
        fg >/dev/null
        echo "ended:$?""#;
    let mut tty = PtySession::start(&fixture, script);
    tty.expect("ready");
    tty.send_keys(b"\x1a");
    tty.expect("stopped:1");
    // This acquire succeeds only after the lease has expired in the store.
    assert_eq!(fixture.start_locked("x", &["--wait", "1m"], "exit 0").finish().code(), Some(0));
    tty.send_keys(b"\n");
    tty.expect("ended:70");
    let (rest, _) = tty.finish();
    assert!(!rest.contains("continued"), "{rest:?}");
}

#[test]
fn program_in_pipeline_gets_terminal_on_first_read() {
    let fixture = Fixture::new();
    let script = r#""$LEASEHOLD" run x -- sh -c 'read line </dev/tty; echo "got:$line"' | cat; echo "after:$?""#;
    let mut tty = PtySession::start(&fixture, script);
    tty.send_keys(b"hello\n");
    tty.expect("got:hello");
    tty.expect("after:0");
}

#[cfg(feature = "top")]
#[test]
fn top_shows_new_locks_and_restores_the_terminal() {
    let fixture = Fixture::new();
    assert_eq!(fixture.run(["top"]).code(), Some(64), "stdout is not a terminal");
    let script = r#"stty rows 24 cols 80; before=$(stty -g); "$LEASEHOLD" top --interval 100ms &&
        test "$(stty -g)" = "$before" && echo restored"#;
    let mut tty = PtySession::start(&fixture, script);
    tty.expect("WAITERS");
    let _lease = fixture.client().lock("nightly").acquire_blocking().unwrap();
    tty.expect("nightly");
    tty.send_keys(b"q");
    tty.expect("restored");
    assert!(tty.finish().1.success());
}

#[test]
fn tables_fit_the_terminal() {
    let fixture = Fixture::new();
    let name = format!("start{}end", "-".repeat(200));
    let _running = crate::recipes::start_run(&fixture, &name);
    let saga = fixture.client().saga(&name, [leasehold::recipes::SagaStep::new("step")]);
    let _run = leasehold::block_on(saga.start("1", None)).unwrap();
    for command in ["ls", "jobs", "sagas"] {
        let script = format!("stty rows 24 cols 90; \"$LEASEHOLD\" {command} start");
        let (output, _) = PtySession::start(&fixture, &script).finish();
        assert!(output.contains("start-") && output.contains("-end "), "{output}");
        assert!(output.lines().all(|line| line.chars().count() <= 90), "{output}");
        assert!(fixture.run([command]).stdout_text().contains(&name), "a pipe gets the whole name");
    }
}
