//! Dropping a future at any await point leaves no lease and no waiter behind.
//!
//! The tests poll a future N times and drop it, for every N until it completes. Between polls there
//! can be heartbeats, a hand-off, an expiry or a stalled store.

use std::task::Poll;
use std::time::Duration;

use crate::common::{Fixture, is_free, seconds, wait_for_state};
use leasehold::{Client, Lease, Lock, Result, block_on};
use leasehold_testkit::{ManualPoller, WriterLockGuard, tempdir};

/// An event between two polls.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    /// One heartbeat interval passes.
    Heartbeat,
    /// The holder releases the lock.
    Release,
    /// The holder's lease expires.
    Expire,
    Nothing,
}

use Event::{Expire, Heartbeat, Nothing, Release};

/// The event sequences during which a waiter is dropped.
const HISTORIES: &[&[Event]] = &[
    &[],
    &[Nothing, Nothing],
    &[Release, Nothing],
    &[Heartbeat, Heartbeat, Heartbeat, Release, Nothing],
    &[Release, Heartbeat, Heartbeat],
    &[Expire, Nothing],
    &[Heartbeat, Expire, Nothing],
];

/// The type of lock that is requested.
#[derive(Clone, Copy, PartialEq, Debug)]
enum LockType {
    Lock,
    Read,
    Permits,
}

const LOCK_TYPES: [LockType; 3] = [LockType::Lock, LockType::Read, LockType::Permits];

impl LockType {
    fn lock(self, client: &Client) -> Lock {
        match self {
            Self::Lock => client.lock("job"),
            Self::Read => client.rwlock("job").read(),
            Self::Permits => client.semaphore("job", 3).permits(2),
        }
    }

    /// Returns a lock that conflicts with this one.
    fn conflicting(self, client: &Client) -> Lock {
        match self {
            Self::Read => client.rwlock("job").write(),
            _ => self.lock(client),
        }
    }
}

fn acquire(client: &Client) -> impl Future<Output = Result<Lease>> + use<> {
    client.lock("job").ttl(seconds(30)).acquire()
}

/// Drops an acquire after `polls` polls. If `after_event` is set, the next event happens before the
/// drop. Returns whether the acquire had completed.
fn drop_acquire_after(
    lock_type: LockType,
    history: &[Event],
    contended: bool,
    polls: usize,
    after_event: bool,
) -> bool {
    let fixture = Fixture::new();
    let mut holder = contended.then(|| {
        let lock = lock_type.conflicting(&fixture.other).ttl(seconds(60)).renew(false);
        fixture.runtime.run(lock.acquire()).expect("lock is free")
    });
    let mut future = Box::pin(lock_type.lock(&fixture.client).ttl(seconds(30)).acquire());
    let mut done = false;
    for poll in 0..polls {
        if let Poll::Ready(lease) = fixture.runtime.poll_once(future.as_mut()) {
            drop(lease.expect("granted"));
            done = true;
            break;
        }
        if poll + 1 == polls && !after_event {
            break;
        }
        match history.get(poll).copied().unwrap_or(Nothing) {
            Heartbeat => fixture.runtime.advance(seconds(1)),
            Release => drop(holder.take()),
            Expire => fixture.runtime.advance(seconds(70)),
            Nothing => {}
        }
        fixture.runtime.settle();
    }
    drop(future);
    let case = format!(
        "{lock_type:?}, {history:?}, contended {contended}, {polls} polls, after event {after_event}"
    );
    fixture.runtime.settle();
    let info = fixture.inspect("job");
    assert_eq!(info.waiter_count, 0, "{case}: orphaned waiter");
    match &holder {
        Some(lease) if lease.is_held() => {
            assert_eq!(
                info.holder.and_then(|held| held.fencing_token),
                Some(lease.fencing_token().unwrap()),
                "{case}"
            );
        }
        _ => assert_eq!(info.holder, None, "{case}: orphaned lease"),
    }
    drop(holder);
    fixture.runtime.settle();
    let next = fixture
        .runtime
        .run(lock_type.conflicting(&fixture.other).try_acquire())
        .expect("store responds");
    assert!(next.is_ok(), "{case}: the lock is not free");
    drop(next);
    // Requests that were in flight must not recreate any state.
    fixture.runtime.advance(seconds(120));
    let info = fixture.inspect("job");
    assert_eq!(
        (info.holder, info.waiter_count),
        (None, 0),
        "{case}: a delayed request took effect"
    );
    done
}

#[test]
fn dropped_acquire_leaves_nothing_on_memory() {
    let mut drops = 0;
    for lock_type in LOCK_TYPES {
        for contended in [false, true] {
            for history in HISTORIES {
                for after_event in [false, true] {
                    let mut polls = 0;
                    while !drop_acquire_after(lock_type, history, contended, polls, after_event)
                        && polls < history.len() + 3
                    {
                        polls += 1;
                    }
                    drops += polls + 1;
                }
            }
        }
    }
    println!("{drops} drops");
}

#[test]
fn dropped_with_lock_leaves_nothing() {
    for polls in 0..6 {
        let fixture = Fixture::new();
        let lock = fixture.client.lock("body").ttl(seconds(30));
        let mut future = Box::pin(lock.with_lock(async |_| {
            for _ in 0..3 {
                let mut ready = false;
                std::future::poll_fn(|context| {
                    context.waker().wake_by_ref();
                    if std::mem::replace(&mut ready, true) {
                        Poll::Ready(())
                    } else {
                        Poll::Pending
                    }
                })
                .await;
            }
        }));
        for _ in 0..polls {
            if fixture.runtime.poll_once(future.as_mut()).is_ready() {
                break;
            }
        }
        drop(future);
        let info = fixture.inspect("body");
        assert_eq!((info.holder, info.waiter_count), (None, 0), "dropped after {polls} polls");
    }
}

#[test]
fn dropped_release_still_frees_lock() {
    for polls in 0..4 {
        let fixture = Fixture::new();
        let lease = fixture.runtime.run(acquire(&fixture.client)).expect("lock is free");
        let mut future = Box::pin(lease.release());
        for _ in 0..polls {
            if fixture.runtime.poll_once(future.as_mut()).is_ready() {
                break;
            }
        }
        drop(future);
        drop(lease);
        assert_eq!(fixture.holder("job"), None, "dropped after {polls} polls");
    }
}

/// The remaining tests use real time. A future that is not woken within this time is stuck.
const WAKE_TIMEOUT: Duration = Duration::from_secs(30);

struct SqliteFixture {
    client: Client,
    other: Client,
    dir: tempfile::TempDir,
}

/// Closes the clients first, because a background release would recreate the directory.
impl Drop for SqliteFixture {
    fn drop(&mut self) {
        for client in [&self.client, &self.other] {
            block_on(client.close(seconds(10)));
        }
    }
}

impl SqliteFixture {
    fn new() -> Self {
        let dir = tempdir("cancel").expect("temp dir is created");
        let url = format!("sqlite://{}", dir.path().join("locks.db").display());
        let connect = || leasehold::connect(&url).expect("client is created");
        let fixture = Self { client: connect(), other: connect(), dir };
        block_on(fixture.other.ping()).expect("store responds");
        fixture
    }

    fn block_writers(&self) -> WriterLockGuard {
        WriterLockGuard::acquire(&self.dir.path().join("locks.db"))
    }

    /// Waits until the lock has no holder and no waiter, and asserts that it can be acquired.
    fn assert_free(&self, case: &str) {
        wait_for_state(&self.other, "job", &format!("free ({case})"), is_free);
        let next = block_on(self.other.lock("job").try_acquire()).expect("store responds");
        assert!(next.is_ok(), "{case}: the lock is not free");
    }
}

#[test]
fn dropped_acquire_leaves_nothing_on_sqlite() {
    for polls in 0..3 {
        let fixture = SqliteFixture::new();
        let mut poller = ManualPoller::new(acquire(&fixture.client));
        for _ in 0..polls {
            if poller.poll().is_ready() {
                break;
            }
            assert!(poller.wait_for_wake(WAKE_TIMEOUT), "nothing woke the acquire");
        }
        drop(poller);
        fixture.assert_free(&format!("free, {polls} polls"));
    }
}

/// The request is waiting for the writer lock when its future is dropped.
#[test]
fn acquire_dropped_while_database_is_busy_leaves_nothing() {
    for polls in 1..3 {
        let fixture = SqliteFixture::new();
        let writer_lock = fixture.block_writers();
        let mut poller = ManualPoller::new(acquire(&fixture.client));
        assert!(poller.poll().is_pending(), "the database is locked");
        let writer_lock = match polls {
            1 => Some(writer_lock),
            _ => {
                drop(writer_lock);
                assert!(poller.wait_for_wake(WAKE_TIMEOUT), "nothing woke the acquire");
                None
            }
        };
        drop(poller);
        drop(writer_lock);
        fixture.assert_free(&format!("busy, {polls} polls"));
    }
}

#[test]
fn dropped_waiter_leaves_nothing_on_sqlite() {
    for (lock_type, phase) in LOCK_TYPES
        .into_iter()
        .flat_map(|lock_type| ["queued", "handed off", "granted"].map(|it| (lock_type, it)))
    {
        let fixture = SqliteFixture::new();
        let lease =
            block_on(lock_type.conflicting(&fixture.other).acquire()).expect("lock is free");
        let mut poller = ManualPoller::new(lock_type.lock(&fixture.client).acquire());
        while poller.poll().is_pending() {
            let waiters =
                block_on(fixture.other.inspect("job")).expect("inspect succeeds").waiter_count;
            if waiters == 1 {
                break;
            }
            assert!(poller.wait_for_wake(WAKE_TIMEOUT), "nothing woke the acquire");
        }
        if phase != "queued" {
            block_on(lease.release());
            assert!(poller.wait_for_wake(WAKE_TIMEOUT), "the waiter was not notified");
        }
        if phase == "granted" {
            while poller.poll().is_pending() {
                assert!(poller.wait_for_wake(WAKE_TIMEOUT), "nothing woke the acquire");
            }
        }
        drop(poller);
        drop(lease);
        fixture.assert_free(&format!("{lock_type:?}, {phase}"));
    }
}

#[test]
fn dropped_client_leaves_no_socket() {
    let dir = tempdir("socket").expect("temp dir is created");
    let url = format!("sqlite://{}", dir.path().join("locks.db").display());
    let [client, other] = [0; 2].map(|_| leasehold::connect(&url).expect("client is created"));
    let lease = block_on(acquire(&other)).expect("lock is free");
    let mut waiter = ManualPoller::new(acquire(&client));
    while waiter.poll().is_pending() {
        if block_on(other.inspect("job")).expect("inspect succeeds").waiter_count == 1 {
            break;
        }
        assert!(waiter.wait_for_wake(WAKE_TIMEOUT), "nothing woke the acquire");
    }
    drop(waiter);
    drop(lease);
    drop((client, other));
    // Background tasks stop at their next wake-up, which cannot be awaited.
    let sockets = dir.path().join("locks.db-wake");
    let socket_count = || std::fs::read_dir(&sockets).map_or(0, Iterator::count);
    crate::common::eventually("the clients' sockets are gone", || socket_count() == 0);
}

/// The abandoned attempt is removed in the background, and a release can hand it the lock first.
#[test]
fn abandoned_attempt_does_not_block_next_call() {
    let client = leasehold::connect("memory://").expect("client is created");
    for round in 0..300 {
        let lock = client.lock(format!("job-{round}"));
        let holder = lock.clone().acquire_blocking().expect("lock is free");
        let mut waiter = leasehold_testkit::ManualPoller::new(lock.clone().acquire());
        assert!(waiter.poll().is_pending());
        drop(waiter);
        if round % 2 == 0 {
            lock.clone().wait(crate::common::millis(1)).acquire_blocking().expect_err("busy");
        }
        leasehold::block_on(async {
            holder.release().await;
            let free = match round % 3 {
                0 => lock.try_acquire().await.expect("store responds").is_ok(),
                1 => client.multi_lock([lock]).try_acquire().await.expect("store responds").is_ok(),
                _ => client
                    .inspect(&format!("job-{round}"))
                    .await
                    .expect("inspect succeeds")
                    .holder
                    .is_none(),
            };
            assert!(free, "round {round}");
        });
    }
}
