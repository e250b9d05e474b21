//! Runs jobs in a process of another language.
//!
//! A worker prints `ready`. It then reads lines of `IMPLEMENTATION URL TASKS MILLISECONDS`, and
//! replies to each with the cycles per second.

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
    pub(crate) fn python(style: &str) -> Result<Runner> {
        Self::start(
            Command::new(root().join(".venv/bin/python")).args(["bench/workers/worker.py", style]),
        )
    }

    pub(crate) fn node() -> Result<Runner> {
        Self::start(Command::new("node").arg("bench/workers/worker.mjs"))
    }

    pub(crate) fn wasm() -> Result<Runner> {
        let runner = Language::Wasm.runner()?;
        Self::start(runner.command("bench/workers/worker.mjs").arg("--wasm"))
    }

    pub(crate) fn swift() -> Result<Runner> {
        Self::start(&mut Command::new(swift_program("bench-worker")))
    }

    pub(crate) fn go() -> Result<Runner> {
        Self::start(Command::new("go").args(["run", "-C", "bench/workers/go", "."]))
    }

    pub(crate) fn jvm() -> Result<Runner> {
        let libraries = std::fs::read_to_string(root().join("bindings/kotlin/target/classpath"))?;
        let classpath =
            format!("bindings/kotlin/target/classes:{}:.cache/peers/jvm/lib/*", libraries.trim());
        Self::start(Command::new("java").args(["-cp", &classpath, "bench/workers/Worker.java"]))
    }

    fn start(command: &mut Command) -> Result<Runner> {
        command.current_dir(root()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn()?;
        let output = BufReader::new(process.stdout.take().ok_or("no output pipe")?).lines();
        let mut worker = Self { process, output };
        worker.read_line()?;
        Ok(Box::new(move |job| worker.run(job)))
    }

    fn run(&mut self, job: &Job<'_>) -> Result<f64> {
        let Job { implementation, url, tasks, duration } = job;
        let input = self.process.stdin.as_mut().ok_or("no input pipe")?;
        writeln!(input, "{implementation} {url} {tasks} {}", duration.as_millis())?;
        Ok(self.read_line()?.parse()?)
    }

    fn read_line(&mut self) -> Result<String> {
        Ok(self.output.next().ok_or("the worker has exited")??)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
