//! SQLite under adverse conditions: a stalled database, and deleted or misused side files.
//!
//! A test stalls the database by holding the writer lock, like a process that is stopped in the
//! middle of a transaction.
#![allow(clippy::disallowed_methods, reason = "real time and a real file")]

use std::collections::BTreeSet;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::task::Poll;
use std::time::{Duration, Instant};

use crate::common::{eventually, is_free, millis, seconds, wait_for_state};
use leasehold::internal::SqliteStore;
use leasehold::raw::limits::REQUEST_TIMEOUT;
use leasehold::raw::queue::QueueBackend;
use leasehold::raw::{AcquireRequest, BatchMode};
use leasehold::{Client, ErrorKind, Lease, LockMode, LostReason, block_on};
use leasehold_testkit::{ManualPoller, WriterLockGuard, tempdir};
use tempfile::TempDir;

/// The extra delay that is tolerated on a busy machine.
const SLACK: Duration = seconds(3);

struct SqliteFixture {
    client: Client,
    other: Client,
    dir: TempDir,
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
        Self::with_paths(|dir| [dir.join("locks.db"), dir.join("locks.db")])
    }

    /// Opens the two clients with the paths that `paths` returns for a temporary directory.
    fn with_paths(paths: impl FnOnce(&Path) -> [PathBuf; 2]) -> Self {
        let dir = tempdir("stalled").expect("temp dir is created");
        let [client, other] = paths(dir.path()).map(|path| connect(&path));
        let fixture = Self { client, other, dir };
        block_on(fixture.client.ping()).expect("store responds");
        block_on(fixture.other.ping()).expect("store responds");
        fixture
    }

    fn block_writers(&self) -> WriterLockGuard {
        WriterLockGuard::acquire(&self.dir.path().join("locks.db"))
    }
}

fn connect(path: &Path) -> Client {
    leasehold::connect(&format!("sqlite://{}", path.display())).expect("client is created")
}

type Waiter = ManualPoller<'static, leasehold::Result<Lease>>;

/// Starts an acquire and polls it until it is in the queue.
fn enqueue(client: &Client, name: &str) -> Waiter {
    let before = block_on(client.inspect(name)).expect("inspect succeeds").waiter_count;
    let mut waiter = ManualPoller::new(client.lock(name).acquire());
    loop {
        assert!(waiter.poll().is_pending(), "the acquire should wait");
        if block_on(client.inspect(name)).expect("inspect succeeds").waiter_count > before {
            // It has its response now, and starts its heartbeats.
            assert!(waiter.poll().is_pending(), "the acquire should wait");
            return waiter;
        }
        assert!(waiter.wait_for_wake(seconds(30)), "nothing woke the acquire");
    }
}

/// Releases `lease`, asserts that only the first waiter is granted, and releases that lease too.
fn assert_hand_off(lease: Lease, queue: &mut [Waiter; 2]) {
    block_on(lease.release());
    let first = loop {
        if let Poll::Ready(first) = queue[0].poll() {
            break first.expect("handed off");
        }
        assert!(queue[1].poll().is_pending(), "the first waiter was skipped");
        assert!(queue[0].wait_for_wake(seconds(30)), "never granted");
    };
    assert!(queue[1].poll().is_pending(), "two holders");
    block_on(first.release());
}

/// Deletes a directory, even if a heartbeat creates a socket in it at the same time.
fn delete_atomically(dir: &Path) {
    let moved = dir.with_extension("deleted");
    std::fs::rename(dir, &moved).expect("directory exists");
    std::fs::remove_dir_all(moved).expect("directory is deleted");
}

#[test]
fn wait_times_out_while_store_is_stalled() {
    let fixture = SqliteFixture::new();
    let writer_lock = fixture.block_writers();
    // The first request may outlast the wait. The second call knows of the outage.
    for (wait, limit) in [(millis(50), REQUEST_TIMEOUT), (millis(700), millis(700))] {
        let start = Instant::now();
        let error = fixture
            .client
            .lock("wait")
            .wait(wait)
            .acquire_blocking()
            .expect_err("store is unresponsive");
        let elapsed = start.elapsed();
        assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
        assert!(error.message().contains("\"wait\""), "{error} should name the lock");
        assert!(elapsed >= limit && elapsed <= limit + SLACK, "{elapsed:?}, not {limit:?}");
    }
    drop(writer_lock);
    wait_for_state(&fixture.other, "wait", "free", is_free);
}

#[test]
fn grant_that_arrives_after_deadline_is_renewed_first() {
    let fixture = SqliteFixture::new();
    let writer_lock = fixture.block_writers();
    let mut acquire = ManualPoller::new(fixture.client.lock("late").ttl(seconds(2)).try_acquire());
    assert!(acquire.poll().is_pending(), "the database is locked");
    // Wait past the deadline, which counts from the time the request was sent.
    std::thread::sleep(millis(2100));
    drop(writer_lock);
    let result = loop {
        match acquire.poll() {
            std::task::Poll::Ready(result) => break result,
            std::task::Poll::Pending => assert!(acquire.wait_for_wake(seconds(30)), "no response"),
        }
    };
    assert!(result.expect("a response").expect("the lock is free").is_held());
    wait_for_state(&fixture.other, "late", "released", is_free);
}

/// The request is dropped while it is waiting for the writer lock.
#[test]
fn abandoned_acquire_is_not_executed_later() {
    let fixture = SqliteFixture::new();
    let writer_lock = fixture.block_writers();
    // The store is used directly, because a client would also send a release.
    let env = leasehold::raw::default_env().expect("runtime is created");
    let store = SqliteStore::open(&fixture.dir.path().join("locks.db"), &env).expect("store opens");
    let request = [AcquireRequest {
        name: "abandoned".parse().expect("valid name"),
        mode: LockMode::Exclusive,
        attempt_id: env.attempt_id(),
        ttl: seconds(60),
        lock_delay: Duration::ZERO,
        auto_renew: true,
        wait: None,
        owner: None,
        client_info: std::sync::Arc::default(),
    }];
    assert!(ManualPoller::new(store.acquire(&request, BatchMode::Independent)).poll().is_pending());
    let mut ping = store.ping();
    assert!(ManualPoller::new(&mut ping).poll().is_pending());
    drop(writer_lock);
    // Requests that had to wait are executed in order, so the abandoned one comes before the ping.
    block_on(ping).expect("store responds");
    let lease = block_on(fixture.other.lock("abandoned").try_acquire()).expect("store responds");
    assert!(lease.is_ok(), "the abandoned request was granted");
}

/// A temp file cleaner can delete it. Clients must not end up locking different files.
#[test]
fn deleted_flock_file_is_recreated() {
    let fixture = SqliteFixture::new();
    std::fs::remove_file(fixture.dir.path().join("locks.db-flock")).expect("file exists");
    let clients = [&fixture.client, &fixture.other];
    for client in clients {
        block_on(client.ping()).expect("store responds");
    }
    let writer_lock = fixture.block_writers();
    let mut pings = clients.map(|client| ManualPoller::new(client.ping()));
    assert!(pings.iter_mut().all(|ping| ping.poll().is_pending()), "the database is locked");
    drop(writer_lock);
}

/// SQLite follows symlinks, so leasehold must find the same side files through either path.
#[test]
fn client_using_symlink_shares_queue() {
    let fixture = SqliteFixture::with_paths(|dir| {
        let (path, links) = (dir.join("locks.db"), dir.join("links"));
        std::fs::create_dir(&links).expect("temp dir is created");
        std::os::unix::fs::symlink(&path, links.join("link.db")).expect("symlink is created");
        [path, links.join("link.db")]
    });
    let lease = fixture.client.lock("linked").acquire_blocking().expect("lock is free");
    let mut queue = [&fixture.other, &fixture.client].map(|client| enqueue(client, "linked"));
    let links = std::fs::read_dir(fixture.dir.path().join("links")).expect("path exists");
    assert_eq!(links.count(), 1, "no side file is created next to the symlink");
    assert_hand_off(lease, &mut queue);
}

/// Returns a path that is too long for a Unix socket address.
#[cfg(target_os = "linux")]
fn long_path(dir: &Path) -> PathBuf {
    dir.join("x".repeat(100)).join("locks.db")
}

#[test]
#[cfg(target_os = "linux")]
fn stale_socket_with_long_path_is_removed() {
    use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
    let fixture = SqliteFixture::with_paths(|dir| [long_path(dir), long_path(dir)]);
    let sockets = long_path(fixture.dir.path()).with_file_name("locks.db-wake");
    let bound = fixture.dir.path().join("dead");
    let dead = sockets.join("000000000000dead");
    drop(UnixDatagram::bind(&bound).expect("socket is created"));
    std::fs::create_dir(&sockets).expect("temp dir is created");
    std::fs::rename(bound, &dead).expect("moved");
    let long_ago = Timespec { tv_sec: 0, tv_nsec: 0 };
    let times = Timestamps { last_access: long_ago, last_modification: long_ago };
    utimensat(CWD, &dead, &times, AtFlags::SYMLINK_NOFOLLOW).expect("timestamps are set");
    let lease = fixture.other.lock("deep").acquire_blocking().expect("lock is free");
    let waiter = enqueue(&fixture.client, "deep");
    assert!(!dead.exists(), "the stale socket was not removed");
    drop((waiter, lease));
}

/// A client that has already sent notifications must use the new directory to send and to receive.
#[test]
#[cfg(target_os = "linux")]
fn deleted_sockets_with_long_path_are_recreated() {
    let fixture = SqliteFixture::with_paths(|dir| [long_path(dir), long_path(dir)]);
    let path = long_path(fixture.dir.path());
    let sockets = path.with_file_name("locks.db-wake");
    // This client has no socket until it waits for a lock.
    let holder = connect(&path);
    let hold = || {
        block_on(holder.lock("deep").try_acquire()).expect("store responds").expect("lock is free")
    };
    let lease = hold();
    assert_hand_off(
        lease,
        &mut [&fixture.client, &fixture.other].map(|client| enqueue(client, "deep")),
    );
    wait_for_state(&fixture.other, "deep", "free", is_free);
    delete_atomically(&sockets);
    let lease = hold();
    let mut queue = [&fixture.client, &holder].map(|client| enqueue(client, "deep"));
    eventually("heartbeats recreate the sockets", || {
        std::fs::read_dir(&sockets).map_or(0, Iterator::count) == 2
    });
    assert_hand_off(lease, &mut queue);
}

#[test]
fn waiter_retries_after_expired_grant() {
    let fixture = SqliteFixture::new();
    let writer_lock = fixture.block_writers();
    let mut acquire = ManualPoller::new(fixture.client.lock("again").ttl(seconds(1)).acquire());
    assert!(acquire.poll().is_pending(), "the database is locked");
    std::thread::sleep(millis(1100));
    drop(writer_lock);
    let lease = loop {
        match acquire.poll() {
            std::task::Poll::Ready(lease) => break lease.expect("granted on retry"),
            std::task::Poll::Pending => {
                assert!(acquire.wait_for_wake(seconds(30)), "never granted")
            }
        }
    };
    assert!(lease.is_held() && lease.remaining() > Duration::ZERO);
}

/// The holder detects the loss with its own clock.
#[test]
fn loss_is_reported_on_time_while_store_is_stalled() {
    let fixture = SqliteFixture::new();
    let ttl = millis(1500);
    let lease = fixture.client.lock("stalled").ttl(ttl).acquire_blocking().expect("lock is free");
    let (sender, losses) = mpsc::channel();
    let writer_lock = fixture.block_writers();
    let start = Instant::now();
    lease.on_lost(move |reason| {
        let _ = sender.send(reason);
    });
    let reason = losses.recv_timeout(ttl + SLACK).expect("loss is reported");
    println!("loss reported {:?} after the stall began, ttl {ttl:?}", start.elapsed());
    assert_eq!(reason, LostReason::StoreUnreachable);
    assert!(!lease.is_held());
    drop(writer_lock);
    let next = fixture.other.lock("stalled").acquire_blocking().expect("granted after the expiry");
    assert!(next.fencing_token().unwrap() > lease.fencing_token().unwrap());
}

#[test]
fn lease_survives_stall_shorter_than_ttl() {
    let fixture = SqliteFixture::new();
    let ttl = seconds(6);
    let lease = fixture.client.lock("short").ttl(ttl).acquire_blocking().expect("lock is free");
    for _ in 0..3 {
        let writer_lock = fixture.block_writers();
        std::thread::sleep(millis(2500));
        drop(writer_lock);
        // This much time remains only after a renewal. The next stall starts from there.
        eventually("the lease is renewed after the stall", || lease.remaining() > ttl * 3 / 4);
    }
    assert!(lease.is_held());
}

/// Without these file locks, another process would remove the WAL while it is still in use.
#[test]
#[cfg(target_os = "linux")]
fn second_client_keeps_posix_locks_of_first() {
    use std::os::unix::fs::MetadataExt;
    let dir = tempdir("opened").expect("temp dir is created");
    let path = dir.path().join("locks.db");
    let open = || {
        let client =
            leasehold::connect(&format!("sqlite://{}", path.display())).expect("client is created");
        block_on(client.ping()).expect("store responds");
        client
    };
    let locks = || {
        let inode = format!(":{}", std::fs::metadata(&path).expect("path exists").ino());
        let process = std::process::id().to_string();
        let all = std::fs::read_to_string("/proc/locks").expect("/proc/locks is readable");
        let own_locks = all.lines().filter(|line| {
            let mut fields = line.split_whitespace();
            fields.any(|field| field == process) && fields.any(|field| field.ends_with(&inode))
        });
        own_locks.count()
    };
    let first = open();
    let held = locks();
    assert!(held > 0, "SQLite holds a file lock while the WAL is open");
    let second = open();
    assert_eq!(locks(), held);
    drop((first, second));
}

/// A client without a socket is considered dead until its heartbeat recreates the socket.
#[test]
fn waiter_is_notified_after_its_socket_is_deleted() {
    let fixture = SqliteFixture::new();
    let lease = fixture.other.lock("no-socket").acquire_blocking().expect("lock is free");
    let mut queue = [&fixture.client, &fixture.other].map(|client| enqueue(client, "no-socket"));
    let sockets = fixture.dir.path().join("locks.db-wake");
    let names = || -> BTreeSet<_> {
        let entries = std::fs::read_dir(&sockets).into_iter().flatten();
        entries.map(|entry| entry.expect("entry is readable").file_name()).collect()
    };
    let before = names();
    delete_atomically(&sockets);
    eventually("heartbeats recreate the sockets", || names().len() == 2);
    assert_eq!(names(), before, "the queue still refers to the old names");
    assert_hand_off(lease, &mut queue);
}

/// Any process that can write to the socket can wake a waiter, but cannot make it a holder.
#[test]
fn forged_datagrams_do_not_grant_lock() {
    let fixture = SqliteFixture::new();
    let lease = fixture.other.lock("forged").acquire_blocking().expect("lock is free");
    let mut waiter = ManualPoller::new(fixture.client.lock("forged").acquire());
    while waiter.poll().is_pending() {
        if block_on(fixture.other.inspect("forged")).expect("inspect succeeds").waiter_count == 1 {
            break;
        }
        assert!(waiter.wait_for_wake(seconds(30)), "nothing woke the acquire");
    }
    let sender = UnixDatagram::unbound().expect("socket is created");
    let sockets = fixture.dir.path().join("locks.db-wake");
    let mut sent = 0;
    for socket in std::fs::read_dir(&sockets).expect("socket directory exists") {
        let path = socket.expect("entry is readable").path();
        for message in [&[][..], &[0], &[1], &[1; 33], &[2; 33], &[255; 34], &[1; 4096]] {
            if sender.send_to(message, &path).is_ok() {
                sent += 1;
            }
        }
    }
    assert!(sent > 0, "no datagram was delivered");
    assert!(!waiter.wait_for_wake(millis(500)) || waiter.poll().is_pending(), "two holders");
    assert!(lease.is_held());
    block_on(lease.release());
    let next = loop {
        match waiter.poll() {
            std::task::Poll::Ready(next) => break next.expect("handed off"),
            std::task::Poll::Pending => {
                assert!(waiter.wait_for_wake(seconds(30)), "never granted")
            }
        }
    };
    assert!(next.fencing_token().unwrap() > lease.fencing_token().unwrap());
}
