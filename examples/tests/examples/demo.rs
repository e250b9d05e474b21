//! Checks that an interrupted demo leaves nothing behind. `make test` runs the full demo separately.

#![cfg(target_os = "linux")]

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

/// A running demo with a marker in its environment, which all of its descendants inherit.
struct MarkedDemo {
    marker: String,
    demo: Child,
    temporary: tempfile::TempDir,
}

impl MarkedDemo {
    /// Starts the demo and waits until a contender holds the lock.
    fn start(marker: &str) -> Self {
        let marker = format!("LEASEHOLD_DEMO_TEST={marker}-{}", std::process::id());
        let (name, value) = marker.split_once('=').expect("a name and a value");
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let mut demo = Command::new(env!("CARGO_BIN_EXE_demo"))
            .env(name, value)
            .env("TMPDIR", temporary.path())
            .env("LEASEHOLD_PYTHON", crate::common::python())
            .env("LEASEHOLD_CLI", crate::common::leasehold())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("the demo");
        let mut lines = BufReader::new(demo.stdout.take().expect("a pipe")).lines();
        let holds = lines.any(|line| line.is_ok_and(|line| line.contains(" holds ")));
        let marked = Self { marker, demo, temporary };
        assert!(holds, "no contender acquired the lock");
        assert!(marked.processes().len() > 3, "too few processes: {:?}", marked.processes());
        // Keep draining stdout, so that the demo does not fail on a closed pipe.
        leasehold::raw::sys::thread("demo-output", move || lines.for_each(drop)).expect("a thread");
        marked
    }

    fn signal(&self, signal: Signal) {
        let demo = Pid::from_raw(self.demo.id().cast_signed()).expect("a process");
        kill_process(demo, signal).expect("the demo is running");
    }

    /// Returns the command lines of the live processes that have the marker.
    fn processes(&self) -> Vec<String> {
        let processes = fs::read_dir("/proc").expect("/proc");
        let marked = processes.flatten().filter_map(|process| {
            let environment = fs::read(process.path().join("environ")).ok()?;
            let mut variables = environment.split(|byte| *byte == 0);
            variables.any(|variable| variable == self.marker.as_bytes()).then(|| {
                let command = fs::read(process.path().join("cmdline")).unwrap_or_default();
                String::from_utf8_lossy(&command).replace('\0', " ")
            })
        });
        marked.collect()
    }

    /// Waits until all marked processes have exited. It polls because they are not children of the
    /// test, so it cannot wait on them.
    fn wait_for_all_to_exit(&self) {
        let sys = leasehold::raw::default_env().expect("threads");
        let deadline = sys.now() + Duration::from_secs(90);
        while !self.processes().is_empty() {
            assert!(sys.now() < deadline, "processes still running: {:?}", self.processes());
            leasehold::block_on(sys.sleep_until(sys.now() + Duration::from_millis(20)));
        }
    }
}

impl Drop for MarkedDemo {
    fn drop(&mut self) {
        let _ = self.demo.kill();
        let _ = self.demo.wait();
    }
}

#[test]
fn ctrl_c_leaves_no_process_and_no_file() {
    let mut marked = MarkedDemo::start("interrupt");
    marked.signal(Signal::INT);
    let status = marked.demo.wait().expect("the demo ends");
    assert_eq!(status.code(), Some(130));
    marked.wait_for_all_to_exit();
    let remaining: Vec<_> = fs::read_dir(marked.temporary.path()).expect("a directory").collect();
    assert!(remaining.is_empty(), "{remaining:?}");
}

#[test]
fn sigkill_leaves_no_process() {
    let mut marked = MarkedDemo::start("kill");
    marked.signal(Signal::KILL);
    marked.demo.wait().expect("the demo ends");
    marked.wait_for_all_to_exit();
}
