//! The axum service, as a real process.
#![allow(clippy::disallowed_methods, reason = "bounded polling in real time")]

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use leasehold::block_on;
use leasehold_testkit::{Process, tempdir};
use rustix::process::Signal;

#[test]
fn a_waiting_request_finishes_after_sigterm_and_releases_its_lock() {
    let directory = tempdir("axum").unwrap();
    let url = format!("sqlite://{}/locks.db", directory.path().display());
    let client = leasehold::connect(&url).unwrap();
    let lease = client.lock("invoice:7").acquire_blocking().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_axum-service"));
    let mut service =
        Process::start(command.env("LEASEHOLD_URL", &url).env("ADDRESS", "127.0.0.1:0"));

    let mut connection = TcpStream::connect(service.wait_for("listening on")).unwrap();
    connection.write_all(b"POST /invoices/7/send HTTP/1.1\r\nHost: test\r\n\r\n").unwrap();
    let start = Instant::now();
    while block_on(client.inspect("invoice:7")).unwrap().waiter_count == 0 {
        assert!(start.elapsed() < Duration::from_secs(60), "the request does not wait");
        std::thread::sleep(Duration::from_millis(5));
    }
    service.signal(Signal::TERM);
    service.wait_for("shutting down");
    block_on(lease.release());

    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    assert!(response.contains("sent invoice 7 with fencing token"), "{response}");
    assert!(service.finish().success());
    assert_eq!(block_on(client.inspect("invoice:7")).unwrap().holder, None);
}
