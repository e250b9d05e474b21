//! A teller submits transfers to one worker process, and retries each until it is recorded.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Pid;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout};
use tokio::time::timeout;

use super::Bank;
use crate::Result;
use crate::protocol::{Request, Response, Transfer};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);
const MAX_ATTEMPTS: u32 = 10;

#[derive(Clone, Copy, Debug)]
pub(super) enum Language {
    Rust,
    Python,
}

pub(super) struct Teller<'a> {
    pub(super) language: Language,
    bank: &'a Bank<'a>,
    worker: Child,
    responses: Lines<BufReader<ChildStdout>>,
    /// The transfer that was submitted and is not yet known to be recorded.
    pending: Option<Transfer>,
}

impl<'a> Teller<'a> {
    /// Starts a worker, and waits until it is ready.
    pub(super) async fn start(bank: &'a Bank<'a>, language: Language) -> Result<Self> {
        let mut command = worker_command(language)?;
        command.arg(bank.url).arg(bank.ledger).stdin(Stdio::piped()).stdout(Stdio::piped());
        leasehold_process::bind_to_parent(&mut command);
        let worker = tokio::process::Command::from(command).kill_on_drop(true).spawn();
        let mut worker =
            worker.map_err(|cause| format!("cannot start a {language:?} worker: {cause}"))?;
        let responses = BufReader::new(worker.stdout.take().ok_or("no stdout")?).lines();
        let mut teller = Self { language, bank, worker, responses, pending: None };
        teller.receive().await?;
        Ok(teller)
    }

    /// Gets one transfer recorded, and returns the seconds spent to acquire and to release.
    pub(super) async fn transfer(&mut self) -> Result<[f64; 2]> {
        let mut attempts = 1;
        loop {
            match self.submit(false).await? {
                Response::Recorded { acquire_seconds, release_seconds } => {
                    return Ok([acquire_seconds, release_seconds]);
                }
                _ if attempts < MAX_ATTEMPTS => attempts += 1,
                last => return Err(format!("a transfer failed {attempts} times: {last:?}").into()),
            }
        }
    }

    /// Submits the pending transfer, or else a new one, and returns the first response.
    pub(super) async fn submit(&mut self, breakpoint: bool) -> Result<Response> {
        let transfer = *self.pending.get_or_insert_with(|| {
            self.bank.submitted.update(|count| count + 1);
            super::transfer(self.bank.submitted.get())
        });
        self.send(&serde_json::to_string(&Request { transfer, breakpoint })?).await
    }

    /// Lets the worker continue from its breakpoint.
    pub(super) async fn proceed(&mut self) -> Result<Response> {
        self.send("").await
    }

    /// Kills the worker with SIGKILL, and starts another, which will get the pending transfer.
    pub(super) async fn kill_and_restart(&mut self) -> Result<()> {
        self.worker.kill().await?;
        *self = Self { pending: self.pending, ..Self::start(self.bank, self.language).await? };
        Ok(())
    }

    /// Completes the pending transfer, and waits for the worker to exit.
    pub(super) async fn finish(mut self) -> Result<()> {
        if self.pending.is_some() {
            self.transfer().await?;
        }
        // Waiting closes the worker's stdin.
        timeout(RESPONSE_TIMEOUT, self.worker.wait()).await??;
        Ok(())
    }

    pub(super) fn pid(&self) -> Result<Pid> {
        let pid = self.worker.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Ok(pid.ok_or("the worker has exited")?)
    }

    async fn send(&mut self, line: &str) -> Result<Response> {
        let requests = self.worker.stdin.as_mut().ok_or("no stdin")?;
        requests.write_all(format!("{line}\n").as_bytes()).await?;
        self.receive().await
    }

    async fn receive(&mut self) -> Result<Response> {
        let Ok(Ok(Some(line))) = timeout(RESPONSE_TIMEOUT, self.responses.next_line()).await else {
            return Err(format!("a {:?} worker exited or did not respond", self.language).into());
        };
        let response = serde_json::from_str(&line)?;
        if let Response::Recorded { .. } = response {
            self.pending = None;
        }
        Ok(response)
    }
}

fn worker_command(language: Language) -> Result<Command> {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (program, argument) = match language {
        Language::Rust => (std::env::current_exe()?, "worker".into()),
        Language::Python => {
            let python = std::env::var_os("LEASEHOLD_PYTHON");
            let python = python.map_or_else(|| examples.join("../.venv/bin/python"), Into::into);
            (python, examples.join("bank/worker.py"))
        }
    };
    let mut command = Command::new(program);
    command.arg(argument);
    Ok(command)
}
