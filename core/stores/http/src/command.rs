//! Runs the programs that supply credentials.

use std::io::{self, Read};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use leasehold_engine::raw::sys::thread;
use tokio::sync::oneshot;

/// How long to wait for the message of a program that has failed. Its children may keep the pipe open.
const MESSAGE_TIMEOUT: Duration = Duration::from_millis(500);

/// What a program has printed, and how it has ended.
pub struct CommandOutput {
    /// The exit code, or -1 if it has none.
    pub code: i32,
    /// Its standard output.
    pub stdout: Vec<u8>,
    /// Its standard error, if it has failed.
    pub stderr: Vec<u8>,
}

/// Runs `command` without input.
///
/// It waits on a thread of its own. Tokio's processes would install a handler for SIGCHLD in the
/// application.
///
/// # Errors
/// If the program or a thread cannot be started.
pub async fn run_command(command: Command) -> io::Result<CommandOutput> {
    let (sender, receiver) = oneshot::channel();
    thread("leasehold-exec", move || drop(sender.send(run(command))))?;
    receiver.await.map_err(io::Error::other)?
}

fn run(mut command: Command) -> io::Result<CommandOutput> {
    let mut child =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let (sender, message) = mpsc::channel();
    let stderr = child.stderr.take();
    thread("leasehold-exec", move || drop(sender.send(read_all(stderr))))?;
    let stdout = read_all(child.stdout.take());
    let code = match child.wait() {
        Ok(status) => status.code().unwrap_or(-1),
        // The application ignores SIGCHLD, or reaps all children, as a process 1 does.
        Err(_) if stdout.is_empty() => -1,
        Err(_) => 0,
    };
    let stderr = if code == 0 { Ok(Vec::new()) } else { message.recv_timeout(MESSAGE_TIMEOUT) };
    Ok(CommandOutput { code, stdout, stderr: stderr.unwrap_or_default() })
}

fn read_all(pipe: Option<impl Read>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = pipe.map(|mut pipe| pipe.read_to_end(&mut bytes));
    bytes
}
