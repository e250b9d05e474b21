//! Three clients of one store, for cases that are asynchronous functions.

use std::future::poll_fn;
use std::process::Command;
use std::task::Poll;
use std::time::{Duration, Instant};

use leasehold::{Client, ClientOptions};
use leasehold_testkit::deployments::Target;
use leasehold_testkit::{Process, binary};

use crate::common::eventually;

/// A case that runs for longer than this is considered hung.
const CASE_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) const SHORT_TTL: Duration = Duration::from_secs(1);
/// Long after a `SHORT_TTL` lease has expired, and long before a `LONG` one does.
pub(crate) const EXPIRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Lets a waiter start to watch, which has no event. If it takes longer, the case checks less.
pub(crate) const TIME_TO_WATCH: Duration = Duration::from_millis(100);
/// A duration much longer than any test.
pub(crate) const LONG: Duration = Duration::from_secs(300);

pub(crate) struct Fixture<'t> {
    pub(crate) clients: [Client; 3],
    pub(crate) target: &'t Target<'t>,
}

impl Fixture<'_> {
    pub(crate) fn run(target: &Target<'_>, case: impl AsyncFnOnce(&Fixture<'_>)) {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build().expect("create a runtime");
        let clients = [(); 3].map(|()| leasehold::connect(target.url()).expect("create a client"));
        clients.iter().for_each(await_connection);
        let fixture = Fixture { clients, target };
        let result =
            runtime.block_on(async { tokio::time::timeout(CASE_TIMEOUT, case(&fixture)).await });
        result.expect("the case ends in time");
    }

    /// Creates another client of the same store.
    pub(crate) fn client_with(&self, options: ClientOptions) -> Client {
        leasehold::connect_with(self.target.url(), options).expect("create a client")
    }

    /// Starts testkit's `participant` process.
    pub(crate) fn spawn_participant(&self, arguments: &[&str]) -> Process {
        let mut command = Command::new(binary("leasehold-testkit", "participant"));
        Process::start(command.arg(self.target.url()).args(arguments))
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

/// Connects in advance, because on a busy machine that can take longer than a case's short waits.
fn await_connection(client: &Client) {
    eventually("the store responds", || leasehold::block_on(client.ping()).is_ok());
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
