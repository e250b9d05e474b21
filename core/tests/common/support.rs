//! Helpers for tests on real stores.
#![allow(clippy::disallowed_methods, reason = "real stores in real time")]

use std::process::Command;
use std::time::{Duration, Instant};

use leasehold::{Client, Error, Lease, block_on};
use leasehold_testkit::{Process, binary};

/// The ttl of a lease that a test lets expire.
pub const SHORT_TTL: Duration = Duration::from_secs(2);
/// The ttl of a lease that must survive a loaded machine.
pub const TTL: Duration = Duration::from_secs(10);
/// A test that waits longer for one event is considered hung.
pub const TIMEOUT: Duration = Duration::from_secs(60);

pub fn connect(url: &str) -> Client {
    leasehold::connect(url).expect("a client")
}

#[track_caller]
pub fn acquire(client: &Client, name: &str, ttl: Duration) -> Lease {
    client.lock(name).ttl(ttl).wait(TIMEOUT).acquire_blocking().expect("granted")
}

#[track_caller]
pub fn is_busy(client: &Client, name: &str) -> bool {
    block_on(client.lock(name).ttl(TTL).try_acquire()).expect("a response").is_err()
}

/// Starts a process that acquires `name`, and returns it with its fencing token.
pub fn start_holder(url: &str, name: &str) -> (Process, u64) {
    let mut command = Command::new(binary("leasehold-testkit", "holder"));
    command.args([url, name, &SHORT_TTL.as_millis().to_string()]);
    let holder = Process::start(&mut command);
    let granted = holder.wait_for("granted");
    let token = granted.split(' ').next().and_then(|token| token.parse().ok());
    (holder, token.expect("a fencing token"))
}

/// Polls for a condition that has no event.
#[track_caller]
pub fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the error of an acquire from a misconfigured URL, whose passwords are all `canary`.
/// Checks that it contains `expected` but no password.
#[track_caller]
pub fn acquire_error(url: &str, expected: &str) -> Error {
    let lock = connect(url).lock("misconfigured").ttl(TTL).wait(Duration::from_secs(8));
    let error = lock.acquire_blocking().expect_err("an error");
    let text = format!("{error:?}");
    assert!(text.contains(expected) && !text.contains("canary"), "{text}");
    error
}

#[track_caller]
pub fn await_waiters(client: &Client, name: &str, count: u64) {
    let waiters = || block_on(client.inspect(name)).map(|lock| lock.waiter_count);
    eventually(&format!("{name} has {count} waiters"), || waiters().ok() == Some(count));
}
