//! Starts and controls a contender process, and parses the events that it reports.
//!
//! No process may outlive the demo, including the children of contenders. Each contender therefore
//! leads its own process group, which is killed as a whole. On Linux, a contender also dies with the
//! demo (PR_SET_PDEATHSIG). If the demo is killed with SIGKILL, any remaining process exits when its
//! stdin closes.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin};
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::JoinSet;

/// The command that starts one language's contender.
pub(crate) struct Program {
    pub(crate) language: &'static str,
    path: PathBuf,
    arguments: Vec<OsString>,
    search_path: Option<OsString>,
}

impl Program {
    pub(crate) fn new(language: &'static str, path: impl Into<PathBuf>) -> Self {
        Self { language, path: path.into(), arguments: Vec::new(), search_path: None }
    }

    pub(crate) fn argument(mut self, argument: impl Into<OsString>) -> Self {
        self.arguments.push(argument.into());
        self
    }

    /// Prepends the directories of `programs` to PATH.
    pub(crate) fn with_path_to(mut self, programs: &[&Path]) -> Self {
        let dirs = programs.iter().filter_map(|program| program.parent());
        let rest = std::env::var_os("PATH").unwrap_or_default();
        let all = dirs.map(Path::to_owned).chain(std::env::split_paths(&rest));
        self.search_path = std::env::join_paths(all).ok();
        self
    }
}

/// An event that a contender reports on stdout.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The contender requested the lock.
    Waiting,
    /// The contender acquired the lock, with this fencing token.
    Acquired(u64),
    /// The contender incremented the counter.
    Wrote(u64),
    /// The contender did not write because it lost its lease. Has the fencing token and the reason.
    LeaseLost(u64, String),
    /// A line that is not part of the protocol.
    Unknown(String),
    /// The contender's stdout closed.
    Exited,
}

impl Event {
    pub(crate) fn parse(line: &str) -> Self {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let token = fields.get(1).and_then(|field| field.parse().ok());
        match (fields.as_slice(), token) {
            (["waits"], _) => Self::Waiting,
            (["held", _], Some(token)) => Self::Acquired(token),
            (["wrote", _], Some(token)) => Self::Wrote(token),
            (["refused", _, reason], Some(token)) => Self::LeaseLost(token, (*reason).to_owned()),
            _ => Self::Unknown(line.to_owned()),
        }
    }
}

/// The last known state of a contender.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Starting,
    Waiting,
    Holding(u64),
    Paused(u64),
    Killed,
    Exited,
}

pub(crate) struct Contender {
    pub(crate) name: String,
    pub(crate) language: &'static str,
    pub(crate) state: State,
    pub(crate) held: u32,
    child: Child,
    group: Option<Pid>,
    reaped: bool,
    stdin: Option<ChildStdin>,
}

impl Contender {
    /// Starts a contender. A task in `readers` sends its events to `sender`, tagged with `index`.
    pub(crate) fn start(
        program: &Program,
        number: usize,
        arguments: &[OsString],
        index: usize,
        sender: UnboundedSender<(usize, Event)>,
        readers: &mut JoinSet<()>,
    ) -> io::Result<Self> {
        let name = format!("{}-{number}", program.language);
        let mut command = std::process::Command::new(&program.path);
        command.args(&program.arguments).args(arguments).arg(&name);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::inherit());
        if let Some(search_path) = &program.search_path {
            command.env("PATH", search_path);
        }
        leasehold_process::bind_to_parent(&mut command);
        let mut child = tokio::process::Command::from(command).spawn()?;
        let group = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let stdin = child.stdin.take();
        let stdout = child.stdout.take();
        readers.spawn(async move {
            if let Some(stdout) = stdout {
                let mut lines = BufReader::new(stdout).lines();
                while let Ok(Some(line)) = lines.next_line().await {
                    let _ = sender.send((index, Event::parse(&line)));
                }
            }
            let _ = sender.send((index, Event::Exited));
        });
        Ok(Self {
            name,
            language: program.language,
            state: State::Starting,
            held: 0,
            child,
            group,
            reaped: false,
            stdin,
        })
    }

    /// Sends a command. Write errors are ignored, because [`Event::Exited`] reports a dead process.
    pub(crate) async fn send(&mut self, command: &str) {
        if let Some(stdin) = &mut self.stdin {
            let _ = stdin.write_all(format!("{command}\n").as_bytes()).await;
        }
    }

    /// Closes stdin, which makes the contender exit.
    pub(crate) fn close_stdin(&mut self) {
        self.stdin = None;
    }

    /// Sends `signal` to the contender's process group.
    pub(crate) fn signal(&self, signal: Signal) -> io::Result<()> {
        match self.group {
            Some(group) => Ok(kill_process_group(group, signal)?),
            None => Err(io::Error::other(format!("{} has no process", self.name))),
        }
    }

    pub(crate) fn running(&self) -> bool {
        !matches!(self.state, State::Killed | State::Exited)
    }

    /// Waiting for the process to exit, and returns whether it succeeded.
    pub(crate) async fn wait_success(&mut self) -> bool {
        let status = self.child.wait().await;
        self.reaped = true;
        status.is_ok_and(|status| status.success())
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        // Once the process is reaped, its group id may be reused.
        if self.reaped {
            return;
        }
        // SIGKILL also terminates stopped processes.
        let _ = self.signal(Signal::KILL);
        while matches!(self.child.try_wait(), Ok(None)) {
            std::thread::yield_now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_events_and_preserves_unknown_lines() {
        assert_eq!(Event::parse("waits"), Event::Waiting);
        assert_eq!(Event::parse("held 7"), Event::Acquired(7));
        assert_eq!(Event::parse("refused 7 expired"), Event::LeaseLost(7, "expired".to_owned()));
        for line in ["", "held", "held x", "held 7 8", "Traceback (most recent call last):"] {
            assert_eq!(Event::parse(line), Event::Unknown(line.to_owned()));
        }
    }
}
