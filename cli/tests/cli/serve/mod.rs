//! `leasehold serve`, through HTTP. `cli/tests/dashboard` tests the web page in a browser.

mod api;
mod incidents;
mod policies;
mod security;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Fixture, ProcessOutput, TestProcess, pause};

const READ_TOKEN: &str = "token-for-reading";
const WRITE_TOKEN: &str = "token-for-writing";
const AS_READER: &str = "Authorization: Bearer token-for-reading";
const AS_WRITER: &str = "Authorization: Bearer token-for-writing";

/// Builds a command that serves on a free port and scans frequently.
fn serve(fixture: &Fixture, arguments: &[&str]) -> Command {
    let mut command = fixture.command(["serve", "--interval", "100ms"].iter().chain(arguments));
    if !arguments.contains(&"--listen") {
        command.args(["--listen", "127.0.0.1:0"]);
    }
    command.env("LEASEHOLD_AUDIT", fixture.path("audit.jsonl")).env("NO_PROXY", "127.0.0.1");
    command
}

/// Writes a configuration with the fixture's store, and returns its path.
fn config(fixture: &Fixture, rest: &str) -> String {
    let path = fixture.path("locks.toml");
    std::fs::write(&path, format!("stores.main.url = {:?}\n{rest}", fixture.url())).unwrap();
    path.display().to_string()
}

/// Calls `check` until it returns a value. The server sends no notifications.
#[track_caller]
fn eventually<T>(mut check: impl FnMut() -> Option<T>) -> T {
    for _ in 0..3000 {
        match check() {
            Some(value) => return value,
            None => pause(Duration::from_millis(25)),
        }
    }
    panic!("the condition was never met");
}

/// A running server, which is stopped on drop.
struct Server {
    process: Option<TestProcess>,
    port: u16,
}

#[derive(Debug)]
struct Response {
    status: u16,
    head: String,
    body: String,
}

impl Server {
    fn start(command: Command) -> Self {
        let mut process = TestProcess::start(command);
        match process.read_line().rsplit(':').next().and_then(|port| port.parse().ok()) {
            Some(port) => Self { process: Some(process), port },
            None => panic!("the server did not start: {:?}", process.finish()),
        }
    }

    fn writable(fixture: &Fixture, arguments: &[&str]) -> Self {
        let mut command = serve(fixture, arguments);
        command.env("LEASEHOLD_WRITE_TOKEN", WRITE_TOKEN);
        Self::start(command)
    }

    /// Sends a request by hand, so that a test can forge any header.
    fn send(&self, request: &str, headers: &[&str], body: &str) -> TcpStream {
        let mut lines =
            vec![format!("{request} HTTP/1.0"), format!("Content-Length: {}", body.len())];
        lines.extend(headers.iter().map(|&header| header.to_owned()));
        for (name, value) in [("Host", "localhost"), ("Content-Type", "application/json")] {
            if !headers.iter().any(|header| header.starts_with(name)) {
                lines.push(format!("{name}: {value}"));
            }
        }
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.write_all(format!("{}\r\n\r\n{body}", lines.join("\r\n")).as_bytes()).unwrap();
        stream
    }

    fn get(&self, path: &str, headers: &[&str]) -> Response {
        Response::read(self.send(&format!("GET {path}"), headers, ""))
    }

    fn post(&self, path: &str, headers: &[&str], body: &Value) -> Response {
        Response::read(self.send(&format!("POST {path}"), headers, &body.to_string()))
    }

    /// Polls `path` until its JSON satisfies `condition`.
    #[track_caller]
    fn wait_for(&self, path: &str, condition: impl Fn(&Value) -> bool) -> Value {
        eventually(|| Some(self.get(path, &[]).json()).filter(&condition))
    }

    /// Returns the lines of `/metrics` that have a value, without their common prefix.
    fn series(&self) -> Vec<String> {
        let body = self.get("/metrics", &[]).body;
        body.lines()
            .filter_map(|line| line.strip_prefix("leasehold_store_"))
            .map(From::from)
            .collect()
    }

    /// Polls until the audit log has `count` events, and returns `LOCK ACTION OUTCOME` of each.
    #[track_caller]
    fn wait_for_audit(&self, count: usize) -> Vec<String> {
        let log = self.wait_for("/api/audit", |log| log["events"].get(count - 1).is_some());
        let describe = |event: &Value| {
            ["lock", "action", "outcome"].map(|key| event[key].as_str().unwrap()).join(" ")
        };
        log["events"].as_array().unwrap().iter().rev().map(describe).collect()
    }

    fn stop(&mut self) -> Option<ProcessOutput> {
        let process = self.process.take()?;
        process.send(Signal::TERM);
        Some(process.finish())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Response {
    fn read(mut stream: TcpStream) -> Self {
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Self { status: head[9..12].parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("{self:?}"))
    }
}
