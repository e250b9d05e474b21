//! Runs the programs that supply credentials.

use std::io::{self, Read};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use leasehold_engine::raw::sys::thread;
use tokio::sync::oneshot;

/// How long to wait for the message of a program that has failed. Its children may keep the pipe open.
const MESSAGE_TIMEOUT: Duration = Duration::from_millis(500);
/// How often to check whether a program that has closed its output has ended. `wait` cannot be cancelled.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_OUTPUT_BYTES: usize = 1 << 20;

/// What a program has printed, and how it has ended.
pub struct CommandOutput {
    /// The exit code, or -1 if it has none.
    pub code: i32,
    /// Its standard output.
    pub stdout: Vec<u8>,
    /// Its standard error, if it has failed.
    pub stderr: Vec<u8>,
}

/// What ends the wait for a program.
enum Event {
    Printed(Vec<u8>),
    Cancelled,
}

struct CancelOnDrop(mpsc::Sender<Event>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        let _ = self.0.send(Event::Cancelled);
    }
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // If the application has reaped it, its id may belong to another process.
        if matches!(self.0.try_wait(), Ok(None)) && self.0.kill().is_ok() {
            let _ = self.0.wait();
        }
    }
}

/// Runs `command` without input. Dropping the future kills the program, but not its children, so that
/// the retries of one that hangs do not accumulate.
///
/// It waits on a thread of its own. Tokio's processes would install a handler for SIGCHLD in the
/// application.
///
/// # Errors
/// If the program or a thread cannot be started, or the program prints 1 MiB or more.
pub async fn run_command(command: Command) -> io::Result<CommandOutput> {
    let (sender, receiver) = oneshot::channel();
    let (notifier, events) = mpsc::channel();
    let _cancel = CancelOnDrop(notifier.clone());
    thread("leasehold-exec", move || drop(sender.send(run(command, notifier, &events))))?;
    receiver.await.map_err(io::Error::other)?
}

fn run(
    mut command: Command,
    notifier: mpsc::Sender<Event>,
    events: &mpsc::Receiver<Event>,
) -> io::Result<CommandOutput> {
    let child =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let KillOnDrop(child) = &mut KillOnDrop(child);
    let (sender, message) = mpsc::channel();
    let stderr = child.stderr.take();
    thread("leasehold-exec", move || drop(sender.send(read_all(stderr))))?;
    let stdout = child.stdout.take();
    thread("leasehold-exec", move || drop(notifier.send(Event::Printed(read_all(stdout)))))?;
    let Ok(Event::Printed(stdout)) = events.recv() else {
        return Err(io::ErrorKind::Interrupted.into());
    };
    if stdout.len() >= MAX_OUTPUT_BYTES {
        return Err(io::Error::other("the program has printed too much"));
    }
    let code = loop {
        match child.try_wait() {
            Ok(Some(status)) => break status.code().unwrap_or(-1),
            Ok(None) => {}
            // The application ignores SIGCHLD, or reaps all children, as a process 1 does.
            Err(_) if stdout.is_empty() => break -1,
            Err(_) => break 0,
        }
        if let Ok(Event::Cancelled) = events.recv_timeout(EXIT_POLL_INTERVAL) {
            return Err(io::ErrorKind::Interrupted.into());
        }
    };
    let stderr = if code == 0 { Ok(Vec::new()) } else { message.recv_timeout(MESSAGE_TIMEOUT) };
    Ok(CommandOutput { code, stdout, stderr: stderr.unwrap_or_default() })
}

fn read_all(pipe: Option<impl Read>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = pipe.map(|pipe| pipe.take(MAX_OUTPUT_BYTES as u64).read_to_end(&mut bytes));
    bytes
}

#[cfg(all(test, unix))]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_program_that_prints_too_much_fails() {
        let mut command = Command::new("head");
        command.args(["-c", "2000000", "/dev/zero"]);
        assert!(leasehold_engine::block_on(run_command(command)).is_err());
    }

    #[test]
    fn a_program_that_has_closed_its_output_is_killed() {
        let (notifier, events) = mpsc::channel();
        notifier.send(Event::Printed(Vec::new())).unwrap();
        notifier.send(Event::Cancelled).unwrap();
        let mut command = Command::new("sleep");
        command.arg("30");
        let error = run(command, notifier, &events).err().expect("it does not run to its end");
        assert_eq!(error.kind(), io::ErrorKind::Interrupted);
    }

    #[test]
    fn a_program_is_killed_when_its_caller_gives_up() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&path).status().expect("mkfifo starts").success());
        let mut command = Command::new("sh");
        command.args(["-c", r#"exec 3>"$0"; sleep 30 3>&-; echo survived >&3"#]).arg(&path);
        let mut running = Box::pin(run_command(command));
        assert!(running.as_mut().now_or_never().is_none());
        // It opens once the program has started, and ends with the program.
        let pipe = std::fs::File::open(&path).expect("the pipe opens");
        drop(running);
        assert_eq!(io::read_to_string(pipe).expect("text"), "");
    }
}
