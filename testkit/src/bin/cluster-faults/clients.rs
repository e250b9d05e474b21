//! The clients, which are processes of `worker.py` on the built Python package.

use std::path::PathBuf;
use std::process::Command;

use leasehold_testkit::Process;
use leasehold_testkit::server::ShiftedClock;

use crate::history::History;
use crate::network::{CLIENTS, Host};

/// The client that suffers the client faults, and joins the minority of a partition.
pub(crate) const VICTIM: Host = CLIENTS[0];

pub(crate) struct Clients {
    url: String,
    /// The `bin` directory of a virtual environment with the wheel.
    bin: PathBuf,
    /// Each with the number of its lines that were read. It includes those that were killed.
    workers: Vec<(Host, Process, usize)>,
    history: History,
    pub(crate) victim_clock: ShiftedClock,
}

impl Clients {
    pub(crate) fn start(url: String) -> Self {
        let venv = std::env::var_os("LEASEHOLD_WHEEL_VENV").expect("run `make soak-clusters`");
        let mut clients = Self {
            url,
            bin: PathBuf::from(venv).join("bin"),
            workers: Vec::new(),
            history: History::default(),
            victim_clock: ShiftedClock::new().expect("a clock"),
        };
        CLIENTS.into_iter().for_each(|client| clients.start_worker(client));
        clients
    }

    pub(crate) fn start_worker(&mut self, client: Host) {
        // In a file, so that a traceback shows its lines.
        let script = "/run/worker.py";
        std::fs::write(script, include_str!("worker.py")).expect("/run is writable");
        let mut command = client.command(self.bin.join("python"));
        command.args(["-I", script, &client.to_string(), &self.url]);
        if client == VICTIM {
            command.envs(self.victim_clock.env());
        }
        self.workers.push((client, Process::start(&mut command), 0));
    }

    /// Returns everything that the clients have reported so far.
    pub(crate) fn history(&mut self) -> &mut History {
        for (client, worker, read) in &mut self.workers {
            let lines = worker.lines();
            lines[*read..].iter().for_each(|line| self.history.add(*client, worker.id(), line));
            *read = lines.len();
        }
        &mut self.history
    }

    /// Resets the job as an operator would, if it is listed as overdue with its last run in the future.
    pub(crate) fn reset_job_if_ahead(&self) -> bool {
        let run = |arguments: &[&str]| {
            let mut command = Command::new(self.bin.join("leasehold"));
            let output = command.args(["--store", &self.url]).args(arguments).output();
            String::from_utf8_lossy(&output.expect("the command starts").stdout).into_owned()
        };
        let is_ahead = |line: &str| {
            let state = line.split_once("overdue").map(|(_, last_run)| last_run.trim_start());
            state.is_some_and(|last_run| last_run.starts_with("in "))
        };
        run(&["jobs"]).lines().any(is_ahead) && !run(&["cron", "job", "--retire"]).is_empty()
    }
}
