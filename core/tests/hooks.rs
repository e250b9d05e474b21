//! User code that leasehold calls (loggers, wakers, listeners) or that runs at thread exit must not
//! cause a lost lease or a hang. These tests use real time and real threads.
#![allow(clippy::disallowed_methods, reason = "tests real threads and thread exit")]

use std::cell::RefCell;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use leasehold::release_all;
use leasehold::{Client, Lease, block_on};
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
