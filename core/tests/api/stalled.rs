//! A store that doesn't answer: the test has the file's turn in its hands, as a process stopped in
//! the middle of a step would.
#![allow(clippy::disallowed_methods, reason = "real time and a real file")]

use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::task::Poll;
use std::time::{Duration, Instant};

use crate::common::{await_view, eventually, is_free, millis, seconds};
use leasehold::store::queue::QueueBackend;
use leasehold::store::sqlite::SqliteStore;
use leasehold::store::{AcquireRequest, BatchMode, LockMode};
use leasehold::{Client, ErrorKind, Lease, LostReason, block_on};
use leasehold_testkit::{ManualPoller, WriterLockGuard, tempdir};
use tempfile::TempDir;

/// What a busy machine may add to any of the times below.
const SLACK: Duration = seconds(3);

struct File {
    client: Client,
    other: Client,
    folder: TempDir,
}

/// What is still given back in the background would make the folder anew.
impl Drop for File {
    fn drop(&mut self) {
        for client in [&self.client, &self.other] {
            block_on(client.close(seconds(10)));
        }
    }
}

impl File {
    fn new() -> Self {
        Self::at(|folder| [folder.join("locks.db"), folder.join("locks.db")])
    }

    /// The two clients come by the paths that `paths` makes within a folder.
    fn at(paths: impl FnOnce(&Path) -> [PathBuf; 2]) -> Self {
        let folder = tempdir("stalled").expect("a folder");
        let [client, other] = paths(folder.path()).map(|path| connect(&path));
        let file = Self { client, other, folder };
        block_on(file.client.ping()).expect("the store answers");
        block_on(file.other.ping()).expect("the store answers");
        file
    }

    fn turn(&self) -> WriterLockGuard {
        WriterLockGuard::acquire(&self.folder.path().join("locks.db"))
    }
}

fn connect(path: &Path) -> Client {
    Client::connect(&format!("sqlite://{}", path.display())).expect("a client")
}

type Waiting = ManualPoller<'static, leasehold::Result<Lease>>;

/// An acquire by `client` that stands in the queue, behind those that are there.
fn in_line(client: &Client, name: &str) -> Waiting {
    let before = block_on(client.inspect(name)).expect("a view").waiter_count;
    let mut waiting = ManualPoller::new(client.lock(name).acquire());
    loop {
        assert!(waiting.poll().is_pending(), "it should have to wait");
        if block_on(client.inspect(name)).expect("a view").waiter_count > before {
            return waiting;
        }
        assert!(waiting.wait_for_wake(seconds(30)), "nothing woke the acquire");
    }
}

/// Releases `lease`, which the first of `queue` must be granted then, and gives that back.
fn hand_over(lease: Lease, queue: &mut [Waiting; 2]) {
    block_on(lease.release());
    let first = loop {
        if let Poll::Ready(first) = queue[0].poll() {
            break first.expect("handed over");
        }
        assert!(queue[1].poll().is_pending(), "the first was passed over");
        assert!(queue[0].wait_for_wake(seconds(30)), "never granted");
    };
    assert!(queue[1].poll().is_pending(), "two holders");
    block_on(first.release());
}

/// Hazard 52: a wait is not over-run, whatever it waits for.
#[test]
fn a_wait_ends_in_time_though_the_store_is_silent() {
    let file = File::new();
    let turn = file.turn();
    // After 50 ms, a slow response is not yet an outage.
    for (wait, expected) in
        [(millis(50), ErrorKind::Timeout), (millis(700), ErrorKind::StoreUnavailable)]
    {
        let start = Instant::now();
        let error = file.client.lock("wait").wait(wait).acquire_blocking().expect_err("silent");
        let took = start.elapsed();
        let overslept = expected == ErrorKind::Timeout && took >= millis(500);
        assert!(error.kind() == expected || overslept, "{error:?}");
        assert!(error.message().contains("\"wait\""), "{error} should name the lock");
        assert!(took >= wait && took <= wait + SLACK, "{took:?}, not {wait:?}");
    }
    drop(turn);
    await_view(&file.other, "wait", "free", is_free);
}

/// Hazard 4: the answer took longer than the lease it grants.
#[test]
fn an_answer_that_comes_after_its_lease_yields_none() {
    let file = File::new();
    let turn = file.turn();
    let mut late = ManualPoller::new(file.client.lock("late").ttl(millis(100)).try_acquire());
    assert!(late.poll().is_pending(), "the file is another's");
    // The deadline counts from when the request was sent: let it pass.
    std::thread::sleep(millis(200));
    drop(turn);
    let answer = loop {
        match late.poll() {
            std::task::Poll::Ready(answer) => break answer,
            std::task::Poll::Pending => assert!(late.wait_for_wake(seconds(30)), "never answered"),
        }
    };
    let error = answer.expect_err("its lease was over before it was known");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    await_view(&file.other, "late", "given back", is_free);
}

/// Its request waited for the file when it was given up, and so did the one that was to take it back.
#[test]
fn an_acquire_that_was_given_up_does_not_take_place_late() {
    let file = File::new();
    let turn = file.turn();
    // The store is used directly, because a client would also send a release.
    let sys = leasehold::runtime::default_env().expect("a runtime");
    let store = SqliteStore::open(&file.folder.path().join("locks.db"), &sys).expect("a store");
    let request = [AcquireRequest {
        name: "given-up".parse().expect("a name"),
        mode: LockMode::Exclusive,
        attempt_id: sys.attempt_id(),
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
    drop(turn);
    // Requests that had to wait are executed in order, so the abandoned one comes before the ping.
    block_on(ping).expect("it answers");
    let lease = block_on(file.other.lock("given-up").try_acquire()).expect("it answers");
    assert!(lease.is_some(), "it was taken for nobody");
}

/// As a cleaner of old files would. Else some would queue at the deleted one, others at a new one.
#[test]
fn a_deleted_side_file_is_made_anew() {
    let file = File::new();
    std::fs::remove_file(file.folder.path().join("locks.db-flock")).expect("it was there");
    let clients = [&file.client, &file.other];
    for client in clients {
        block_on(client.ping()).expect("it answers");
    }
    let turn = file.turn();
    let mut pings = clients.map(|client| ManualPoller::new(client.ping()));
    assert!(pings.iter_mut().all(|ping| ping.poll().is_pending()), "the file is another's");
    drop(turn);
}

/// SQLite follows a link to the file. What we have beside it must be found by either path.
#[test]
fn who_comes_by_a_link_stands_in_the_same_queue() {
    let file = File::at(|folder| {
        let (path, links) = (folder.join("locks.db"), folder.join("links"));
        std::fs::create_dir(&links).expect("a folder");
        std::os::unix::fs::symlink(&path, links.join("link.db")).expect("a link");
        [path, links.join("link.db")]
    });
    let lease = file.client.lock("linked").acquire_blocking().expect("free");
    let mut queue = [&file.other, &file.client].map(|client| in_line(client, "linked"));
    let links = std::fs::read_dir(file.folder.path().join("links")).expect("it is there");
    assert_eq!(links.count(), 1, "nothing lies beside the link");
    hand_over(lease, &mut queue);
}

/// Deeper than the address of a socket can be long.
#[cfg(target_os = "linux")]
fn deep(folder: &Path) -> PathBuf {
    folder.join("x".repeat(100)).join("locks.db")
}

#[test]
#[cfg(target_os = "linux")]
fn a_dead_clients_socket_is_removed_also_where_its_path_is_long() {
    use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
    let file = File::at(|folder| [deep(folder), deep(folder)]);
    let sockets = deep(file.folder.path()).with_file_name("locks.db-wake");
    let (bound, dead) = (file.folder.path().join("dead"), sockets.join("dead"));
    drop(UnixDatagram::bind(&bound).expect("a socket"));
    std::fs::create_dir(&sockets).expect("a folder");
    std::fs::rename(bound, &dead).expect("moved");
    let long_ago = Timespec { tv_sec: 0, tv_nsec: 0 };
    let times = Timestamps { last_access: long_ago, last_modification: long_ago };
    utimensat(CWD, &dead, &times, AtFlags::SYMLINK_NOFOLLOW).expect("older now");
    let lease = file.other.lock("deep").acquire_blocking().expect("free");
    let waiting = in_line(&file.client, "deep");
    assert!(!dead.exists(), "left behind");
    drop((waiting, lease));
}

/// Who has told somebody before must find the new folder, to tell and to be told.
#[test]
#[cfg(target_os = "linux")]
fn sockets_that_were_deleted_are_made_anew_also_where_their_path_is_long() {
    let file = File::at(|folder| [deep(folder), deep(folder)]);
    let path = deep(file.folder.path());
    let sockets = path.with_file_name("locks.db-wake");
    // Has no socket before it waits.
    let holder = connect(&path);
    let hold = || block_on(holder.lock("deep").try_acquire()).expect("it answers").expect("free");
    let lease = hold();
    hand_over(lease, &mut [&file.client, &file.other].map(|client| in_line(client, "deep")));
    await_view(&file.other, "deep", "free", is_free);
    std::fs::remove_dir_all(&sockets).expect("it was there");
    let lease = hold();
    let mut queue = [&file.client, &holder].map(|client| in_line(client, "deep"));
    eventually("the heartbeats have made them anew", || {
        std::fs::read_dir(&sockets).map_or(0, Iterator::count) == 2
    });
    hand_over(lease, &mut queue);
}

#[test]
fn a_waiter_whose_answer_came_too_late_tries_again() {
    let file = File::new();
    let turn = file.turn();
    let mut late = ManualPoller::new(file.client.lock("again").ttl(seconds(1)).acquire());
    assert!(late.poll().is_pending(), "the file is another's");
    std::thread::sleep(millis(1100));
    drop(turn);
    let lease = loop {
        match late.poll() {
            std::task::Poll::Ready(lease) => break lease.expect("granted in the end"),
            std::task::Poll::Pending => assert!(late.wait_for_wake(seconds(30)), "never granted"),
        }
    };
    assert!(lease.is_held() && lease.remaining() > Duration::ZERO);
}

/// Hazard 2: a holder whose store fell silent is told by its own clock.
#[test]
fn a_holder_is_told_in_time_though_the_store_is_silent() {
    let file = File::new();
    let ttl = millis(1500);
    let lease = file.client.lock("silent").ttl(ttl).acquire_blocking().expect("free");
    let (tell, told) = mpsc::channel();
    let turn = file.turn();
    let start = Instant::now();
    lease.on_lost(move |reason| {
        let _ = tell.send(reason);
    });
    let reason = told.recv_timeout(ttl + SLACK).expect("told of the loss");
    println!("told {:?} after the store fell silent, ttl {ttl:?}", start.elapsed());
    assert_eq!(reason, LostReason::StoreUnreachable);
    assert!(!lease.is_held());
    drop(turn);
    let next = file.other.lock("silent").acquire_blocking().expect("after the expiry");
    assert!(next.fencing_token() > lease.fencing_token());
}

/// A store silent for less than a lease costs nobody anything (hazard 17).
#[test]
fn a_holder_outlives_a_short_silence() {
    let file = File::new();
    let ttl = seconds(6);
    let lease = file.client.lock("short").ttl(ttl).acquire_blocking().expect("free");
    for _ in 0..3 {
        let turn = file.turn();
        std::thread::sleep(millis(2500));
        drop(turn);
        // More than the silence can have left of it; the next silence starts from here.
        eventually("it is renewed after the silence", || lease.remaining() > ttl * 3 / 4);
    }
    assert!(lease.is_held());
}

/// Without the locks of its connections another process would remove the log that they still write.
#[test]
#[cfg(target_os = "linux")]
fn who_opens_the_database_again_takes_no_locks_from_those_who_have_it_open() {
    use std::os::unix::fs::MetadataExt;
    let folder = tempdir("opened").expect("a folder");
    let path = folder.path().join("locks.db");
    let open = || {
        let client = Client::connect(&format!("sqlite://{}", path.display())).expect("a client");
        block_on(client.ping()).expect("the store answers");
        client
    };
    let locks = || {
        let inode = format!(":{}", std::fs::metadata(&path).expect("it is there").ino());
        let process = std::process::id().to_string();
        let all = std::fs::read_to_string("/proc/locks").expect("a list");
        let ours = all.lines().filter(|line| {
            let mut words = line.split_whitespace();
            words.any(|word| word == process) && words.any(|word| word.ends_with(&inode))
        });
        ours.count()
    };
    let first = open();
    let held = locks();
    assert!(held > 0, "SQLite holds one while a log is open");
    let second = open();
    assert_eq!(locks(), held);
    drop((first, second));
}

/// A client whose socket was deleted is taken for dead, until it has another.
#[test]
fn a_waiter_whose_socket_was_deleted_is_heard_again() {
    let file = File::new();
    let lease = file.other.lock("deaf").acquire_blocking().expect("free");
    let mut queue = [&file.client, &file.other].map(|client| {
        let mut waiting = ManualPoller::new(client.lock("deaf").acquire());
        let before = block_on(file.other.inspect("deaf")).expect("a view").waiter_count;
        while waiting.poll().is_pending() {
            if block_on(file.other.inspect("deaf")).expect("a view").waiter_count > before {
                break;
            }
            assert!(waiting.wait_for_wake(seconds(30)), "nothing woke the acquire");
        }
        waiting
    });
    let sockets = file.folder.path().join("locks.db-wake");
    std::fs::remove_dir_all(&sockets).expect("it was there");
    eventually("their heartbeats have made them anew", || {
        std::fs::read_dir(&sockets).map_or(0, Iterator::count) == 2
    });
    block_on(lease.release());
    assert!(queue[0].wait_for_wake(seconds(30)), "it was passed over");
    let std::task::Poll::Ready(first) = queue[0].poll() else { panic!("woken for nothing") };
    let first = first.expect("handed over");
    assert!(queue[1].poll().is_pending(), "two holders");
    block_on(first.release());
}

/// Hazard 47: whoever can write to the socket can wake a waiter, but not make it a holder.
#[test]
fn strange_datagrams_make_nobody_a_holder() {
    let file = File::new();
    let lease = file.other.lock("stray").acquire_blocking().expect("free");
    let mut waiting = ManualPoller::new(file.client.lock("stray").acquire());
    while waiting.poll().is_pending() {
        if block_on(file.other.inspect("stray")).expect("a view").waiter_count == 1 {
            break;
        }
        assert!(waiting.wait_for_wake(seconds(30)), "nothing woke the acquire");
    }
    let sender = UnixDatagram::unbound().expect("a socket");
    let sockets = file.folder.path().join("locks.db-wake");
    let mut sent = 0;
    for socket in std::fs::read_dir(&sockets).expect("the clients' sockets") {
        let path = socket.expect("an entry").path();
        for message in [&[][..], &[0], &[1], &[1; 33], &[2; 33], &[255; 34], &[1; 4096]] {
            if sender.send_to(message, &path).is_ok() {
                sent += 1;
            }
        }
    }
    assert!(sent > 0, "no socket took a message");
    assert!(!waiting.wait_for_wake(millis(500)) || waiting.poll().is_pending(), "two holders");
    assert!(lease.is_held());
    block_on(lease.release());
    let next = loop {
        match waiting.poll() {
            std::task::Poll::Ready(next) => break next.expect("handed over"),
            std::task::Poll::Pending => {
                assert!(waiting.wait_for_wake(seconds(30)), "never granted")
            }
        }
    };
    assert!(next.fencing_token() > lease.fencing_token());
}
