//! What a program does where leasehold calls it, and where it calls leasehold at its end: none of that costs a lease, or
//! hangs. In real time, with threads that really block.
#![allow(clippy::disallowed_methods, reason = "real threads, and their ends")]

use std::cell::RefCell;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use leasehold::release_all;
use leasehold::{Client, Lease, block_on};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

const PATIENCE: Duration = Duration::from_secs(60);

/// `release_all` is of the whole process.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn client() -> Client {
    Client::connect("memory://hooks").expect("a client")
}

/// A lease that is lost in a moment.
fn short(client: &Client, millis: u64) -> Lease {
    let lock = client.lock(format!("short-{millis}")).ttl(Duration::from_millis(millis));
    lock.auto_renew(false).acquire_blocking().expect("free")
}

/// As one that writes to a full disk, and says so to a stream that nobody reads any more.
struct Broken;

impl Subscriber for Broken {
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
fn a_log_that_panics_ends_no_renewal() {
    let _alone = alone();
    tracing::subscriber::set_global_default(Broken).expect("the first");
    let client = client();
    block_on(short(&client, 50).lost());
    let kept = client.lock("kept").ttl(Duration::from_secs(1)).acquire_blocking().expect("free");
    block_on(short(&client, 3000).lost());
    assert!(kept.is_held(), "{:?}", kept.lost_reason());
}

/// As of a program's own executor, which has ended.
#[test]
fn a_waker_that_panics_ends_no_renewal() {
    struct Gone;
    impl Wake for Gone {
        fn wake(self: Arc<Self>) {
            panic!("the executor has ended");
        }
    }
    let (_alone, client) = (alone(), client());
    let lease = short(&client, 100);
    let mut lost = Box::pin(lease.lost());
    let waker = Waker::from(Arc::new(Gone));
    assert!(lost.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    let kept = client.lock("woken").ttl(Duration::from_secs(1)).acquire_blocking().expect("free");
    block_on(short(&client, 3000).lost());
    assert!(kept.is_held(), "{:?}", kept.lost_reason());
}

#[test]
fn a_listener_may_give_all_back_and_end_the_process() {
    let _alone = alone();
    let (client, (told, hears)) = (client(), channel());
    let lease = short(&client, 100);
    lease.on_lost(move |_| {
        release_all(Duration::from_millis(100));
        told.send(()).expect("it is waited for");
    });
    hears.recv_timeout(PATIENCE).expect("it hangs");
}

/// What belongs to a thread goes in the order in which it was first used, the last one first: this one after all that
/// leasehold keeps there. So it is for what the system calls at the end of a process.
#[test]
fn a_thread_may_give_back_with_its_last_breath() {
    struct Kept(RefCell<Option<Lease>>);
    impl Drop for Kept {
        fn drop(&mut self) {
            if let Some(lease) = self.0.take() {
                block_on(lease.release());
            }
        }
    }
    thread_local!(static KEPT: Kept = const { Kept(RefCell::new(None)) });
    let _alone = alone();
    let client = client();
    let other = client.clone();
    let thread = std::thread::spawn(move || {
        KEPT.with(|kept| {
            assert!(kept.0.borrow().is_none());
            let lock = other.lock("breath").ttl(Duration::from_secs(3600));
            *kept.0.borrow_mut() = Some(lock.acquire_blocking().expect("free"));
        });
    });
    thread.join().expect("no panic");
    let next = client.lock("breath").wait(PATIENCE).acquire_blocking();
    assert!(next.expect("given back").is_held());
}

/// As in a handler of a web server, which may go from thread to thread.
#[test]
fn what_runs_under_a_lock_may_borrow_and_be_sent() {
    fn sent<T: Send>(future: T) -> T {
        future
    }
    let _alone = alone();
    let (client, texts) = (client(), vec!["a".to_owned()]);
    let lock = client.lock("sent");
    let run = sent(lock.with_lock(async |lease| {
        std::future::ready(()).await;
        (lease.is_held(), texts.len())
    }));
    assert_eq!(block_on(run).expect("free"), (true, 1));
}
