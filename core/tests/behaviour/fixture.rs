//! The fixture and helpers for the recipe tests.

use std::future::poll_fn;
use std::process::Command;
use std::task::Poll;
use std::time::{Duration, Instant};

use leasehold::Client;
use leasehold_testkit::{Process, binary};

pub(crate) const SHORT_TTL: Duration = Duration::from_secs(1);
/// When a `SHORT_TTL` lease must have expired: the ttl, the lock-delay, and a margin for load.
pub(crate) const EXPIRY_TIMEOUT: Duration = Duration::from_millis(1000 + 500 + 3000);
/// A duration much longer than any test.
pub(crate) const LONG: Duration = Duration::from_secs(300);

pub(crate) struct Fixture {
    pub(crate) clients: [Client; 3],
    pub(crate) url: String,
}

impl Fixture {
    pub(crate) fn new(url: &str) -> Self {
        let clients = [(); 3].map(|()| Client::connect(url).expect("create a client"));
        Self { clients, url: url.to_owned() }
    }

    /// Starts testkit's `participant` process.
    pub(crate) fn spawn_participant(&self, arguments: &[&str]) -> Process {
        let mut command = Command::new(binary("leasehold-testkit", "participant"));
        Process::start(command.arg(&self.url).args(arguments))
    }

    /// Pauses a process. On SQLite, one that is paused in a transaction would block all clients.
    pub(crate) fn pause(&self, process: &Process) {
        match self.url.strip_prefix("sqlite://") {
            Some(path) => leasehold_testkit::pause_between_transactions(process, path.as_ref()),
            None => process.pause(),
        }
    }

    /// Waits until the lock has no holders.
    pub(crate) async fn await_free(&self, name: &str) {
        self.await_counts(name, 0, 0).await;
    }

    /// Waits until the lock has exactly `holders` holders and at least `min_waiters` waiters. It
    /// polls, because arrivals and background releases send no notification.
    pub(crate) async fn await_counts(&self, name: &str, holders: u64, min_waiters: u64) {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            let info = self.clients[0].inspect(name).await.expect("inspect");
            if info.holder_count == holders && info.waiter_count >= min_waiters {
                return;
            }
            assert!(
                Instant::now() < deadline,
                "timed out waiting for {holders} holders of {name}: {info:?}"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Polls `future` at most `polls` times. Returns its output, or drops it and returns `None`.
pub(crate) async fn poll_at_most<T>(future: impl Future<Output = T>, polls: u32) -> Option<T> {
    let (mut future, mut remaining) = (Box::pin(future), polls);
    poll_fn(move |context| {
        remaining -= 1;
        match future.as_mut().poll(context) {
            Poll::Ready(value) => Poll::Ready(Some(value)),
            Poll::Pending if remaining == 0 => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}

/// Waits on a blocking thread for an output line that starts with `prefix`. Returns the process and
/// the rest of the line.
pub(crate) async fn wait_for_line(process: Process, prefix: &'static str) -> (Process, String) {
    tokio::task::spawn_blocking(move || {
        let rest = process.wait_for(prefix);
        (process, rest)
    })
    .await
    .expect("wait for the output line")
}
