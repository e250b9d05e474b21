//! A lease can be dropped in any context. It is released without panicking or blocking.
#![allow(clippy::disallowed_methods, reason = "application threads and runtimes")]

use std::process::Command;
use std::sync::Barrier;
use std::time::{Duration, Instant};

use crate::common::{is_free, wait_for_state};
use leasehold::{Client, Lease, block_on};
use leasehold_testkit::{Process, binary, tempdir};
use tempfile::TempDir;

/// Much longer than a drop takes, and much shorter than a ttl.
const TIMEOUT: Duration = Duration::from_secs(5);

fn each_store(test: impl Fn(&Client)) {
    test(&leasehold::connect("memory://").expect("client is created"));
    let (_dir, url) = temp_database();
    test(&leasehold::connect(&url).expect("client is created"));
}

fn temp_database() -> (TempDir, String) {
    let dir = tempdir("drops").expect("temp dir is created");
    let url = format!("sqlite://{}", dir.path().join("locks.db").display());
    (dir, url)
}

fn acquire(client: &Client) -> Lease {
    client.lock("dropped").acquire_blocking().expect("lock is free")
}

fn assert_released(client: &Client) {
    wait_for_state(client, "dropped", "released", is_free);
}

#[test]
fn in_thread_without_runtime() {
    each_store(|client| {
        let lease = acquire(client);
        let start = Instant::now();
        std::thread::spawn(move || drop(lease)).join().expect("no panic");
        assert!(start.elapsed() < TIMEOUT);
        assert_released(client);
    });
}

#[test]
fn in_task_of_application_runtime() {
    each_store(|client| {
        for threads in [1, 2] {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(threads)
                .enable_all()
                .build()
                .expect("runtime is created");
            let cloned = client.clone();
            let task = runtime.spawn(async move {
                let lease = cloned.lock("dropped").acquire().await.expect("lock is free");
                assert!(lease.is_held());
            });
            runtime.block_on(task).expect("no panic");
            assert_released(client);
        }
    });
}

#[test]
fn in_second_runtime_after_first_has_shut_down() {
    each_store(|client| {
        let first =
            tokio::runtime::Builder::new_current_thread().build().expect("runtime is created");
        let lease = first.block_on(client.lock("dropped").acquire()).expect("lock is free");
        drop(first);
        assert!(lease.is_held());
        let second =
            tokio::runtime::Builder::new_current_thread().build().expect("runtime is created");
        second.block_on(async move { drop(lease) });
        assert_released(client);
    });
}

#[test]
fn during_runtime_shutdown() {
    each_store(|client| {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("runtime is created");
        let (cloned, (sender, receiver)) = (client.clone(), std::sync::mpsc::channel());
        runtime.spawn(async move {
            let lease = cloned.lock("dropped").acquire().await.expect("lock is free");
            sender.send(()).expect("receiver exists");
            std::future::pending::<()>().await;
            drop(lease);
        });
        receiver.recv_timeout(TIMEOUT).expect("task acquires the lock");
        runtime.shutdown_timeout(TIMEOUT);
        assert_released(client);
    });
}

#[test]
fn during_panic_unwinding() {
    each_store(|client| {
        let cloned = client.clone();
        let panicked = std::thread::Builder::new()
            .name("panics on purpose".to_owned())
            .spawn(move || {
                let _lease = acquire(&cloned);
                panic!("application panic");
            })
            .expect("thread starts")
            .join();
        let payload = panicked.expect_err("thread panics");
        assert_eq!(payload.downcast_ref(), Some(&"application panic"), "the drop must not panic");
        assert_released(client);
    });
}

#[test]
fn after_client_is_dropped() {
    let (_dir, url) = temp_database();
    let lease = acquire(&leasehold::connect(&url).expect("client is created"));
    assert!(lease.is_held(), "a lease outlives its client");
    drop(lease);
    assert_released(&leasehold::connect(&url).expect("client is created"));
}

#[test]
fn in_own_loss_listener() {
    each_store(|client| {
        let lock = client.lock("dropped").ttl(Duration::from_millis(100)).renew(false);
        let lease = lock.acquire_blocking().expect("lock is free");
        let (sender, receiver) = std::sync::mpsc::channel();
        let slot = std::sync::Arc::new(std::sync::Mutex::new(None::<Lease>));
        let cloned = std::sync::Arc::clone(&slot);
        lease.on_lost(move |reason| {
            drop(cloned.lock().expect("not poisoned").take());
            let _ = sender.send(reason);
        });
        *slot.lock().expect("not poisoned") = Some(lease);
        receiver.recv_timeout(Duration::from_secs(60)).expect("loss is reported");
        assert_released(client);
    });
}

fn holder(url: &str) -> Process {
    let mut command = Command::new(binary("leasehold-testkit", "holder"));
    let holder = Process::start(command.args([url, "dropped", "30000"]));
    holder.wait_for("granted");
    holder
}

#[test]
fn at_process_exit() {
    let (_dir, url) = temp_database();
    let client = leasehold::connect(&url).expect("client is created");
    // Without the exit hook, the release wins the race in most rounds.
    for round in 0..20 {
        let mut child = holder(&url);
        assert!(child.finish().success(), "{:?}", child.lines());
        let info = block_on(client.inspect("dropped")).expect("inspect succeeds");
        assert_eq!(info.holder, None, "round {round}");
    }
}

#[test]
fn by_exit_hook() {
    let (_dir, url) = temp_database();
    let client = leasehold::connect(&url).expect("client is created");
    let mut child = holder(&url);
    child.send_line("exit");
    assert_eq!(
        child.wait_for("released"),
        "true Some(Shutdown)",
        "the loss is reported and the lock released"
    );
    // The hook waits for the release, so there is no need to poll.
    let info = block_on(client.inspect("dropped")).expect("inspect succeeds");
    assert_eq!(info.holder, None);
    assert!(child.finish().success());
}

/// Releases and renewals do not recreate a deleted database, and a renewal reports the loss.
#[test]
fn after_database_is_deleted() {
    let (dir, url) = temp_database();
    let client = leasehold::connect(&url).expect("client is created");
    let (released, dropped, renewed) = (acquire(&client), client.lock("b"), client.lock("c"));
    let dropped = dropped.acquire_blocking().expect("lock is free");
    let renewed = renewed.acquire_blocking().expect("lock is free");
    std::fs::remove_dir_all(dir.path()).expect("deleted");
    block_on(released.release());
    drop(dropped);
    let error = block_on(renewed.extend(Duration::from_secs(60))).expect_err("lease is lost");
    assert_eq!(error.kind(), leasehold::ErrorKind::Lost, "{error:?}");
    assert!(!renewed.is_held());
    assert!(block_on(client.close(TIMEOUT)), "no release is pending");
    assert!(!dir.path().exists(), "the directory was recreated");
}

#[test]
fn concurrently_after_database_is_deleted() {
    for _ in 0..20 {
        let (dir, url) = temp_database();
        let client = leasehold::connect(&url).expect("client is created");
        let acquire = |index: usize| {
            client.lock(format!("{index}")).acquire_blocking().expect("lock is free")
        };
        let leases: Vec<Lease> = (0..8).map(acquire).collect();
        std::fs::remove_dir_all(dir.path()).expect("deleted");
        let start = Barrier::new(leases.len());
        std::thread::scope(|scope| {
            for lease in &leases {
                scope.spawn(|| {
                    start.wait();
                    block_on(lease.release());
                });
            }
        });
        assert!(!dir.path().exists(), "the directory was recreated");
    }
}
