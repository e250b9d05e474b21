//! User code that leasehold calls (loggers, wakers, listeners) or that runs at thread exit must not
//! cause a lost lease or a hang. These tests use real time and real threads.
#![allow(clippy::disallowed_methods, reason = "tests real threads and thread exit")]

use std::cell::RefCell;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use leasehold::recipes::RequestReleaseOptions;
use leasehold::{
    BoxFuture, Client, ClientOptions, Credentials, CredentialsProvider, Lease, block_on,
    release_all,
};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Serializes the tests, because `release_all` affects the whole process.
fn serialize() -> MutexGuard<'static, ()> {
    static MUTEX: Mutex<()> = Mutex::new(());
    MUTEX.lock().unwrap_or_else(PoisonError::into_inner)
}

fn client() -> Client {
    leasehold::connect("memory://hooks").expect("client is created")
}

/// Acquires a lease that expires after `millis` milliseconds.
fn expiring_lease(client: &Client, millis: u64) -> Lease {
    let lock = client.lock(format!("short-{millis}")).ttl(Duration::from_millis(millis));
    lock.renew(false).acquire_blocking().expect("lock is free")
}

/// A logger that panics, for example because its disk is full and stderr is closed.
struct PanickingLogger;

impl Subscriber for PanickingLogger {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {
        panic!("the log can't be written");
    }
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[test]
fn panicking_logger_does_not_stop_renewal() {
    let _serial = serialize();
    tracing::subscriber::set_global_default(PanickingLogger).expect("no subscriber is set yet");
    let client = client();
    block_on(expiring_lease(&client, 50).lost());
    let renewed =
        client.lock("kept").ttl(Duration::from_secs(1)).acquire_blocking().expect("lock is free");
    block_on(expiring_lease(&client, 3000).lost());
    assert!(renewed.is_held(), "{:?}", renewed.lost_reason());
}

/// A waker can panic if the application's executor has shut down.
#[test]
fn panicking_waker_does_not_stop_renewal() {
    struct PanickingWaker;
    impl Wake for PanickingWaker {
        fn wake(self: Arc<Self>) {
            panic!("the executor has shut down");
        }
    }
    let (_serial, client) = (serialize(), client());
    let lease = expiring_lease(&client, 100);
    let mut lost = Box::pin(lease.lost());
    let waker = Waker::from(Arc::new(PanickingWaker));
    assert!(lost.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    let renewed =
        client.lock("woken").ttl(Duration::from_secs(1)).acquire_blocking().expect("lock is free");
    block_on(expiring_lease(&client, 3000).lost());
    assert!(renewed.is_held(), "{:?}", renewed.lost_reason());
}

#[test]
fn listener_can_call_release_all() {
    let _serial = serialize();
    let (client, (sender, receiver)) = (client(), channel());
    let lease = expiring_lease(&client, 100);
    lease.on_lost(move |_| {
        release_all(Duration::from_millis(100));
        sender.send(()).expect("receiver exists");
    });
    receiver.recv_timeout(TIMEOUT).expect("release_all returns");
}

/// Stands for user code that blocks, until the test ends.
#[derive(Debug)]
struct Blocker {
    entered: Sender<()>,
    unblocked: Mutex<Receiver<()>>,
}

impl Blocker {
    fn block(&self) {
        let _ = self.entered.send(());
        let _ = self.unblocked.lock().expect("not poisoned").recv();
    }
}

impl CredentialsProvider for Blocker {
    fn credentials(&self) -> BoxFuture<'_, leasehold::Result<Credentials>> {
        self.block();
        Box::pin(async { Ok(Credentials::new("password")) })
    }
}

/// Checks that timers, renewals and other listeners work while the user code of `start` blocks.
fn assert_blocking_delays_nothing(start: fn(Client, Blocker)) {
    let _serial = serialize();
    let client = leasehold::connect("memory://").expect("client is created");
    let (entered, has_entered) = channel();
    let (_unblock_on_drop, unblocked) = channel();
    let blocker = Blocker { entered, unblocked: Mutex::new(unblocked) };
    let blocked_client = client.clone();
    std::thread::spawn(move || start(blocked_client, blocker));
    has_entered.recv_timeout(TIMEOUT).expect("the user code runs");

    let (sender, was_renewed) = channel();
    std::thread::spawn(move || {
        let lock = client.lock("renewed").ttl(Duration::from_secs(2));
        let renewed = lock.clone().acquire_blocking().expect("lock is free");
        lock.wait(Duration::from_millis(10)).acquire_blocking().expect_err("the wait expires");
        let expiring = expiring_lease(&client, 2500);
        expiring.on_lost(move |_| _ = sender.send(renewed.is_held()));
        block_on(expiring.lost());
    });
    assert_eq!(was_renewed.recv_timeout(TIMEOUT / 3), Ok(true));
}

#[test]
fn blocking_loss_listener_delays_nothing() {
    assert_blocking_delays_nothing(|client, blocker| {
        let lease = expiring_lease(&client, 500);
        lease.on_lost(move |_| blocker.block());
        block_on(lease.lost());
    });
}

#[test]
fn blocking_release_request_listener_delays_nothing() {
    assert_blocking_delays_nothing(|client, blocker| {
        let lease = client.lock("asked").acquire_blocking().expect("lock is free");
        lease.on_release_requested(move |_| blocker.block());
        let request = RequestReleaseOptions::new("deploy", TIMEOUT);
        let _ = block_on(client.request_release("asked", &request));
    });
}

#[test]
fn blocking_credentials_provider_delays_nothing() {
    assert_blocking_delays_nothing(|_, blocker| {
        let options = ClientOptions::default().credentials(Arc::new(blocker));
        let client = leasehold::connect_with("redis://127.0.0.1:1", options);
        let _ = block_on(client.expect("client is created").ping());
    });
}

/// The listener stops the holder's work, so the next holder must not start before it.
#[test]
fn release_all_calls_the_listener_before_it_frees_the_lock() {
    let _serial = serialize();
    let client = client();
    let lease = client.lock("stopping").acquire_blocking().expect("lock is free");
    let (sender, was_busy) = channel();
    lease.on_lost(move |_| {
        let next = client.lock("stopping").wait(Duration::from_millis(200)).acquire_blocking();
        sender.send(next.is_err()).expect("receiver exists");
    });
    assert!(release_all(TIMEOUT));
    assert_eq!(was_busy.try_recv(), Ok(true));
}

/// Thread-locals are destroyed in reverse order of first use, so this destructor runs after
/// leasehold's own thread-locals are gone. Process exit hooks run in the same state.
#[test]
fn thread_local_destructor_can_release() {
    struct ReleaseOnDrop(RefCell<Option<Lease>>);
    impl Drop for ReleaseOnDrop {
        fn drop(&mut self) {
            if let Some(lease) = self.0.take() {
                block_on(lease.release());
            }
        }
    }
    thread_local!(static SLOT: ReleaseOnDrop = const { ReleaseOnDrop(RefCell::new(None)) });
    let _serial = serialize();
    let client = client();
    let other = client.clone();
    let thread = std::thread::spawn(move || {
        SLOT.with(|slot| {
            assert!(slot.0.borrow().is_none());
            let lock = other.lock("thread-exit").ttl(Duration::from_secs(3600));
            *slot.0.borrow_mut() = Some(lock.acquire_blocking().expect("lock is free"));
        });
    });
    thread.join().expect("no panic");
    let next = client.lock("thread-exit").wait(TIMEOUT).acquire_blocking();
    assert!(next.expect("lock was released").is_held());
}

/// Web server handlers need this, because they move between threads.
#[test]
fn with_lock_future_can_borrow_and_is_send() {
    fn assert_send<T: Send>(future: T) -> T {
        future
    }
    let _serial = serialize();
    let (client, texts) = (client(), vec!["a".to_owned()]);
    let lock = client.lock("sent");
    let run = assert_send(lock.with_lock(async |lease| {
        std::future::ready(()).await;
        (lease.is_held(), texts.len())
    }));
    assert_eq!(block_on(run).expect("lock is free"), (true, 1));
}
