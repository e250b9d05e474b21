//! Runs jobs in a process of another language.
//!
//! A worker prints `ready`. It then reads lines of `IMPLEMENTATION URL TASKS MILLISECONDS`, and
//! replies to each with the cycles per second.
//!
//! If `TASKS` is `contend`, it instead takes the lock `hot` in a loop, holds it for 2 ms each time, and replies
//! with the seconds of each wait. An implementation that ends in `+1ms` retries after that time.

use std::io::{BufRead, BufReader, Lines, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use leasehold_testkit::{Language, swift_program};

use crate::{Job, Result, Runner};

pub(crate) struct Worker {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

impl Worker {
    pub(crate) fn rust() -> Result<Self> {
        Self::start(Command::new(std::env::current_exe()?).arg("--contender"))
    }

    pub(crate) fn python(style: &str) -> Result<Self> {
        Self::start(
            Command::new(root().join(".venv/bin/python")).args(["bench/workers/worker.py", style]),
        )
    }

    pub(crate) fn node() -> Result<Self> {
        Self::start(Command::new("node").arg("bench/workers/worker.mjs"))
    }

    pub(crate) fn wasm() -> Result<Self> {
        let runner = Language::Wasm.runner()?;
        Self::start(runner.command("bench/workers/worker.mjs").arg("--wasm"))
    }

    pub(crate) fn swift() -> Result<Self> {
        Self::start(&mut Command::new(swift_program("bench-worker")))
    }

    pub(crate) fn go() -> Result<Self> {
        Self::start(Command::new("go").args(["run", "-C", "bench/workers/go", "."]))
    }

    pub(crate) fn jvm() -> Result<Self> {
        let libraries = std::fs::read_to_string(root().join("bindings/kotlin/target/classpath"))?;
        let classpath =
            format!("bindings/kotlin/target/classes:{}:.cache/peers/jvm/lib/*", libraries.trim());
        Self::start(Command::new("java").args(["-cp", &classpath, "bench/workers/Worker.java"]))
    }

    fn start(command: &mut Command) -> Result<Self> {
        command.current_dir(root()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn()?;
        let output = BufReader::new(process.stdout.take().ok_or("no output pipe")?).lines();
        let mut worker = Self { process, output };
        worker.read_line()?;
        Ok(worker)
    }

    pub(crate) fn into_runner(mut self) -> Runner {
        Box::new(move |job| {
            let Job { implementation, url, tasks, duration } = job;
            self.write_line(&format!("{implementation} {url} {tasks} {}", duration.as_millis()))?;
            Ok(self.read_line()?.parse()?)
        })
    }

    pub(crate) fn write_line(&mut self, line: &str) -> Result<()> {
        Ok(writeln!(self.process.stdin.as_mut().ok_or("no input pipe")?, "{line}")?)
    }

    pub(crate) fn read_line(&mut self) -> Result<String> {
        Ok(self.output.next().ok_or("the worker has exited")??)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
