//! Read-write locks, semaphores and fairness in real time, with contending threads and killed
//! processes.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

use crate::common::{is_free, millis, wait_for_state};
use leasehold::{Client, Lease, Lock, LockInfo, LockMode, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Target;
use leasehold_testkit::permit_checker::{PermitUsage, permit_usage};
use leasehold_testkit::seed;
use leasehold_testkit::{Process, SeededRandom, binary, scaled, tempdir};

use crate::Case;

pub(crate) const CASES: &[Case] = cases![
    [Shared]:
        writer_excludes_readers_and_writers;
    [Permits]:
        permits_never_exceed_capacity;
    []:
        threads_of_one_owner_share_a_lease;
    [Shared, Queue]:
        readers_do_not_starve_a_writer;
    [PhaseFair]:
        writers_do_not_starve_a_reader;
    [OrderedRequests]:
        grants_are_fifo;
    [Queue]:
        grants_are_fifo_across_clients;
    [Shared, Processes]:
        killed_reader_expires_independently;
    [Permits, Processes]:
        permits_are_conserved_through_random_kills;
];

fn two_clients(url: &str) -> [Client; 2] {
    [0; 2].map(|_| leasehold::connect(url).expect("create a client"))
}

/// Checks mutual exclusion and increasing fencing tokens, independently of the library.
fn writer_excludes_readers_and_writers(target: &Target<'_>) {
    let url = target.url();
    let clients = two_clients(url);
    let rounds = scaled(30, 100) as u64;
    // Each reader adds 1 to `inside`, and a writer subtracts 1,000.
    let (inside, last) = (AtomicI64::new(0), AtomicU64::new(0));
    let (max_readers, reads, writes) = (AtomicI64::new(0), AtomicU64::new(0), AtomicU64::new(0));
    std::thread::scope(|scope| {
        for thread in 0..6 {
            let (client, writer) = (clients[thread % 2].clone(), thread < 2);
            let (inside, last, max_readers) = (&inside, &last, &max_readers);
            let (reads, writes) = (&reads, &writes);
            scope.spawn(move || {
                for _ in 0..rounds {
                    let lock = client.rwlock("threads");
                    if writer {
                        let lease = lock.write().acquire_blocking().expect("acquire");
                        assert_eq!(
                            inside.fetch_sub(1000, Ordering::SeqCst),
                            0,
                            "the writer overlaps with another holder"
                        );
                        let before = last.swap(lease.fencing_token().unwrap(), Ordering::SeqCst);
                        assert!(
                            lease.fencing_token().unwrap() > before,
                            "{} after {before}",
                            lease.fencing_token().unwrap()
                        );
                        std::thread::yield_now();
                        writes.fetch_add(1, Ordering::SeqCst);
                        inside.fetch_add(1000, Ordering::SeqCst);
                        block_on(lease.release());
                    } else {
                        let lease = lock.read().acquire_blocking().expect("acquire");
                        let other_readers = inside.fetch_add(1, Ordering::SeqCst);
                        assert!(other_readers >= 0, "the reader overlaps with a writer");
                        assert!(
                            lease.epoch() >= Some(last.load(Ordering::SeqCst)),
                            "the reader has a stale epoch"
                        );
                        max_readers.fetch_max(other_readers + 1, Ordering::SeqCst);
                        std::thread::sleep(millis(1));
                        reads.fetch_add(1, Ordering::SeqCst);
                        inside.fetch_sub(1, Ordering::SeqCst);
                        block_on(lease.release());
                    }
                }
            });
        }
    });
    let peak = max_readers.load(Ordering::SeqCst);
    println!(
        "{} reads, {} writes, at most {peak} concurrent readers",
        reads.load(Ordering::SeqCst),
        writes.load(Ordering::SeqCst),
    );
    assert_eq!(reads.load(Ordering::SeqCst) + writes.load(Ordering::SeqCst), 6 * rounds);
    assert!(peak > 1, "readers never overlapped");
    wait_for_state(&clients[0], "threads", "free", is_free);
}

fn permits_never_exceed_capacity(target: &Target<'_>) {
    let url = target.url();
    let clients = two_clients(url);
    let (used, peak) = (AtomicI64::new(0), AtomicI64::new(0));
    std::thread::scope(|scope| {
        for thread in 0..6_u32 {
            let client = clients[thread as usize % 2].clone();
            let (used, peak) = (&used, &peak);
            scope.spawn(move || {
                for round in 0..60 {
                    let count = [1, 2, 5][(thread + round) as usize % 3];
                    let permits = client.semaphore("threads", 5).permits(count);
                    let lease = permits.acquire_blocking().expect("acquire");
                    let sum = used.fetch_add(i64::from(count), Ordering::SeqCst);
                    let sum = sum + i64::from(count);
                    assert!(sum <= 5, "{sum} permits of 5");
                    peak.fetch_max(sum, Ordering::SeqCst);
                    std::thread::sleep(millis(1));
                    used.fetch_sub(i64::from(count), Ordering::SeqCst);
                    block_on(lease.release());
                }
            });
        }
    });
    assert_eq!(peak.load(Ordering::SeqCst), 5, "the capacity was never reached");
    wait_for_state(&clients[0], "threads", "free", is_free);
}

/// The lock becomes free only when the owner's last thread releases it.
fn threads_of_one_owner_share_a_lease(target: &Target<'_>) {
    let url = target.url();
    let clients = two_clients(url);
    let owner = clients[0].new_owner().expect("create an owner");
    let (other_holds, done) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        for _ in 0..4 {
            let (client, other_holds, done) = (clients[0].clone(), &other_holds, &done);
            scope.spawn(move || {
                for _ in 0..200 {
                    let lock = client.lock("threads").owner(owner);
                    let lease = lock.acquire_blocking().expect("acquire");
                    assert!(!other_holds.load(Ordering::SeqCst), "overlaps with another owner");
                    assert!(lease.is_held());
                    done.fetch_add(1, Ordering::SeqCst);
                    block_on(lease.release());
                }
            });
        }
        let (client, other_holds) = (clients[1].clone(), &other_holds);
        scope.spawn(move || {
            for _ in 0..50 {
                let lease = client.lock("threads").acquire_blocking().expect("acquire");
                other_holds.store(true, Ordering::SeqCst);
                std::thread::yield_now();
                other_holds.store(false, Ordering::SeqCst);
                block_on(lease.release());
            }
        });
    });
    assert_eq!(done.load(Ordering::SeqCst), 800);
    wait_for_state(&clients[0], "threads", "free", is_free);
}

/// New readers queue behind a waiting writer, so the writer waits only for the current readers.
fn readers_do_not_starve_a_writer(target: &Target<'_>) {
    const READERS: usize = 6;
    let url = target.url();
    let clients = two_clients(url);
    let rounds = scaled(20, 500);
    let (stop, reads) = (AtomicBool::new(false), [0; READERS].map(AtomicU64::new));
    std::thread::scope(|scope| {
        for (thread, reads) in reads.iter().enumerate() {
            let (client, stop) = (&clients[thread % 2], &stop);
            scope.spawn(move || {
                while !stop.load(Ordering::SeqCst) {
                    let lease = client.rwlock("stream").read().acquire_blocking().expect("acquire");
                    reads.fetch_add(1, Ordering::SeqCst);
                    std::thread::sleep(millis(3));
                    block_on(lease.release());
                }
            });
        }
        let lock = clients[0].rwlock("stream");
        let _stop_guard = StopOnDrop(&stop);
        for round in 0..rounds {
            // Readers do not block each other, so any waiter is the writer or is queued behind it.
            let is_queued = |info: &LockInfo| info.waiter_count > 0;
            let (lease, before) =
                acquire_after_queueing(&clients[0], lock.clone().write(), is_queued, &reads);
            for (before, now) in before.iter().zip(counts(&reads)) {
                // A reader that was granted before the writer queued may increment its counter
                // afterwards.
                assert!(now <= before + 1, "round {round}: a reader overtook the writer");
            }
            block_on(lease.release());
            while block_on(clients[1].inspect("stream")).expect("inspect").holder_count < 2 {
                std::thread::yield_now();
            }
        }
    });
    println!("{} reads, {rounds} writes", counts(&reads).iter().sum::<u64>());
    wait_for_state(&clients[0], "stream", "free", is_free);
}

/// A reader that arrives while writers are queued waits only for the current writer.
fn writers_do_not_starve_a_reader(target: &Target<'_>) {
    const WRITERS: usize = 4;
    let url = target.url();
    let clients = two_clients(url);
    let rounds = scaled(20, 500);
    let (stop, writes) = (AtomicBool::new(false), [0; WRITERS].map(AtomicU64::new));
    std::thread::scope(|scope| {
        for (thread, writes) in writes.iter().enumerate() {
            let (client, stop) = (&clients[thread % 2], &stop);
            scope.spawn(move || {
                while !stop.load(Ordering::SeqCst) {
                    let lease =
                        client.rwlock("stream").write().acquire_blocking().expect("acquire");
                    writes.fetch_add(1, Ordering::SeqCst);
                    std::thread::sleep(millis(3));
                    block_on(lease.release());
                }
            });
        }
        let lock = clients[0].rwlock("stream");
        let _stop_guard = StopOnDrop(&stop);
        for round in 0..rounds {
            let is_queued =
                |info: &LockInfo| info.waiters.iter().any(|item| item.mode == LockMode::Shared);
            let (lease, before) =
                acquire_after_queueing(&clients[0], lock.clone().read(), is_queued, &writes);
            let overtaken = counts(&writes).iter().sum::<u64>() - before.iter().sum::<u64>();
            assert!(overtaken <= 1, "round {round}: {overtaken} writers overtook the reader");
            block_on(lease.release());
            while block_on(clients[1].inspect("stream")).expect("inspect").waiter_count + 1
                < WRITERS as u64
            {
                std::thread::yield_now();
            }
        }
    });
    println!("{} writes, {rounds} reads", counts(&writes).iter().sum::<u64>());
    wait_for_state(&clients[0], "stream", "free", is_free);
}

/// Stops the worker threads even if the test panics, because the scope joins them.
struct StopOnDrop<'t>(&'t AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

fn counts(counts: &[AtomicU64]) -> Vec<u64> {
    counts.iter().map(|count| count.load(Ordering::SeqCst)).collect()
}

/// Acquires `lock`, and returns the values that `counters` had when the request was first seen in
/// the queue. Retries if the lock was granted before that.
fn acquire_after_queueing(
    client: &Client,
    lock: Lock,
    is_queued: impl Fn(&LockInfo) -> bool,
    counters: &[AtomicU64],
) -> (Lease, Vec<u64>) {
    loop {
        let mut acquire = Box::pin(lock.clone().acquire());
        let mut before = None;
        let lease = block_on(async {
            loop {
                if let Some(lease) = poll_once(&mut acquire).await {
                    return lease.expect("acquire");
                }
                if is_queued(&client.inspect("stream").await.expect("inspect")) {
                    before = Some(counts(counters));
                    return acquire.await.expect("acquire");
                }
            }
        });
        if let Some(before) = before {
            return (lease, before);
        }
        block_on(lease.release());
    }
}

/// Polls `future` once, and returns its output if it is ready.
async fn poll_once<T>(future: &mut (impl Future<Output = T> + Unpin)) -> Option<T> {
    std::future::poll_fn(|context| match std::pin::Pin::new(&mut *future).poll(context) {
        Poll::Ready(value) => Poll::Ready(Some(value)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}

/// Checks the order of many grants. One client's requests reach the store in the order in
/// which they were sent.
fn grants_are_fifo(target: &Target<'_>) {
    let waiters = scaled(100, 500);
    let url = target.url();
    let clients = two_clients(url);
    for _ in 0..scaled(2, 20) {
        // If the machine stalls for longer than the waiter ttl, waiters expire and queue again.
        // Allow three attempts for that reason.
        assert!(
            (0..3).any(|_| one_client_is_fifo(&clients, waiters)),
            "grants were not in arrival order"
        );
    }
    wait_for_state(&clients[0], "queue", "free", is_free);
}

/// Returns whether the waiters of one client are granted the lock in arrival order.
fn one_client_is_fifo([client, other]: &[Client; 2], waiters: usize) -> bool {
    let first = block_on(other.lock("queue").acquire()).expect("acquire a free lock");
    let mut waiting: Vec<_> = (0..waiters)
        .map(|_| {
            let lock = client.lock("queue").ttl(Duration::from_secs(60));
            Box::pin(async move {
                let lease = lock.acquire().await?;
                lease.release().await;
                leasehold::Result::<u64>::Ok(lease.fencing_token().unwrap())
            })
        })
        .collect();
    let mut tokens = vec![None; waiters];
    let mut released = false;
    block_on(async {
        let mut release = Box::pin(async {
            while other.inspect("queue").await.expect("inspect").waiter_count < waiters as u64 {}
            first.release().await
        });
        std::future::poll_fn(|context| {
            for (waiter, token) in waiting.iter_mut().zip(&mut tokens) {
                if token.is_none()
                    && let Poll::Ready(done) = waiter.as_mut().poll(context)
                {
                    *token = Some(done.expect("acquire"));
                }
            }
            released = released || release.as_mut().poll(context).is_ready();
            if tokens.iter().all(Option::is_some) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    });
    tokens.is_sorted()
}

/// Each waiter starts only after the previous one is queued in the store. Holders record the grant
/// order with a counter, independently of the library.
fn grants_are_fifo_across_clients(target: &Target<'_>) {
    const WAITERS: usize = 50;
    let url = target.url();
    let clients: Vec<Client> =
        (0..4).map(|_| leasehold::connect(url).expect("create a client")).collect();
    let rounds = scaled(100, 10_000) / WAITERS;
    for _ in 0..rounds {
        assert!(
            (0..3).any(|_| clients_are_fifo(&clients, WAITERS)),
            "grants were not in arrival order"
        );
    }
    println!("{} grants in arrival order", rounds * WAITERS);
    wait_for_state(&clients[0], "queue", "free", is_free);
}

/// Returns whether waiters spread across `clients` are granted the lock in arrival order.
fn clients_are_fifo(clients: &[Client], waiters: usize) -> bool {
    let next_position = AtomicU64::new(0);
    let acquire = |index: usize| {
        let lock = clients[index % clients.len()].lock("queue").ttl(Duration::from_secs(60));
        let next_position = &next_position;
        Box::pin(async move {
            let lease = lock.acquire().await.expect("acquire");
            let position = next_position.fetch_add(1, Ordering::SeqCst);
            lease.release().await;
            position
        })
    };
    block_on(async {
        let first = clients[0].lock("queue").acquire().await.expect("acquire a free lock");
        let mut waiting = Vec::new();
        for index in 0..waiters {
            let mut waiter = acquire(index);
            assert!(poll_once(&mut waiter).await.is_none(), "granted while the lock is held");
            waiting.push((waiter, None));
            while clients[0].inspect("queue").await.expect("inspect").waiter_count <= index as u64 {
                for (waiter, _) in &mut waiting {
                    assert!(poll_once(waiter).await.is_none(), "granted while the lock is held");
                }
            }
        }
        first.release().await;
        std::future::poll_fn(|context| {
            for (waiter, position) in &mut waiting {
                if position.is_none()
                    && let Poll::Ready(done) = waiter.as_mut().poll(context)
                {
                    *position = Some(done);
                }
            }
            let all = waiting.iter().all(|(_, position)| position.is_some());
            if all { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        waiting.is_sorted_by_key(|(_, position)| *position)
    })
}

fn spawn_holder(url: &str, ttl: &str, mode: &str) -> Process {
    let mut command = Command::new(binary("leasehold-testkit", "holder"));
    Process::start(command.args([url, "killed", ttl, mode]))
}

/// The killed reader's lease expires even though another reader keeps renewing its own.
fn killed_reader_expires_independently(target: &Target<'_>) {
    let url = target.url();
    let client = leasehold::connect(url).expect("create a client");
    let (mut victim, mut survivor) =
        (spawn_holder(url, "3000", "read"), spawn_holder(url, "60000", "read"));
    victim.wait_for("granted");
    survivor.wait_for("granted");
    assert_eq!(block_on(client.inspect("killed")).expect("inspect").holder_count, 2);
    victim.kill();
    wait_for_state(&client, "killed", "held by one reader", |info| info.holder_count == 1);
    survivor.send_line("held");
    assert_eq!(survivor.wait_for("held"), "true");
    let writer = client.rwlock("killed").write().wait(Duration::from_secs(60));
    survivor.send_line("release");
    survivor.wait_for("released");
    let lease = writer.acquire_blocking().expect("acquire after the last reader");
    assert!(lease.is_held());
}

/// Kills holders and waiters at random, and checks that no permit is lost or duplicated. The
/// processes log when they consider their leases valid, and the test checks those logs.
fn permits_are_conserved_through_random_kills(target: &Target<'_>) {
    const CAPACITY: u32 = 24;
    const PROCESS_COUNT: usize = 10;
    let url = target.url();
    let kills = scaled(30, 1_000);
    let (client, dir) = (leasehold::connect(url).expect("create a client"), tempdir("permits"));
    let dir = dir.expect("create a directory");
    let random = SeededRandom::new(seed());
    let start = || {
        let (capacity, seed) = (CAPACITY.to_string(), random.next().to_string());
        let mut command = Command::new(binary("leasehold-testkit", "permits"));
        command.args([url, "killed", &capacity]).arg(dir.path()).arg(seed);
        Process::start(&mut command)
    };
    let mut processes: Vec<Process> = (0..PROCESS_COUNT).map(|_| start()).collect();
    for process in &mut processes {
        process.wait_for("ready");
    }
    for kill in 0..kills {
        let victim = random.below(PROCESS_COUNT as u64) as usize;
        // Every second victim has been granted permits. The others are killed in any state.
        if kill % 2 == 0 {
            processes[victim].wait_for("granted");
        }
        processes[victim].kill();
        processes[victim] = start();
        let used = permits_in_use(&block_on(client.inspect("killed")).expect("inspect"));
        assert!(used <= CAPACITY, "{used} permits of {CAPACITY} in the store");
    }
    for process in &mut processes {
        assert!(process.finish().success(), "{:?}", process.lines());
    }
    let all = client.semaphore("killed", CAPACITY).permits(CAPACITY);
    let waiting_since = Instant::now();
    let lease = all.wait(Duration::from_secs(60)).acquire_blocking().expect("acquire all permits");
    let elapsed = waiting_since.elapsed();
    assert!(lease.is_held());
    block_on(lease.release());
    wait_for_state(&client, "killed", "free", is_free);
    let PermitUsage { leases, peak } = permit_usage(dir.path()).expect("read the processes' logs");
    println!(
        "{kills} kills, {leases} leases, at most {peak} permits of {CAPACITY} held; all \
         free {elapsed:.2?} after the last kill"
    );
    assert!(peak <= u64::from(CAPACITY), "{peak} permits of {CAPACITY} were held concurrently");
    assert!(peak > u64::from(CAPACITY) / 4, "holders never overlapped");
}

fn permits_in_use(info: &LockInfo) -> u32 {
    let all = info.holder.iter().chain(&info.others);
    all.map(|holder| match holder.mode {
        LockMode::Permits { count, .. } => count,
        other => panic!("expected permits, found {other:?}"),
    })
    .sum()
}
