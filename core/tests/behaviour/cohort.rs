//! Locks with `fair = false` on real stores, contended by threads and by processes. The checks are
//! independent of the library.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use crate::common::{is_free, wait_for_state};
use leasehold::{Client, Lock, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Target;
use leasehold_testkit::oracle::check_logs;
use leasehold_testkit::{Process, binary, scaled, tempdir};

use crate::Case;

pub(crate) const CASES: &[Case] = cases![
    [ClockTokens]:
        threads_of_two_clients_exclude_each_other,
        many_names_are_independent_locks;
    [ClockTokens, Queue]:
        cohort_does_not_starve_other_clients;
    [ClockTokens, Processes]:
        processes_exclude_each_other,
        killed_cohort_blocks_others_for_one_lease;
];

/// The maximum number of consecutive grants to one cohort.
const MAX_COHORT_GRANTS: u64 = 1024;

fn two_clients(url: &str) -> [Client; 2] {
    [0; 2].map(|_| leasehold::connect(url).expect("create a client"))
}

fn hot_lock(client: &Client) -> Lock {
    client.lock("hot").fair(false)
}

/// Checks mutual exclusion and increasing fencing tokens. It also checks that local hand-offs
/// occurred, because otherwise the cohort would be untested.
fn threads_of_two_clients_exclude_each_other(target: &Target<'_>) {
    const THREADS: usize = 8;
    const ITERATIONS: u64 = 150;
    let url = target.url();
    let clients = two_clients(url);
    let (inside, last) = (AtomicI64::new(0), AtomicU64::new(0));
    let (local_handoffs, grants) = (AtomicU64::new(0), AtomicU64::new(0));
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let client = &clients[thread % 2];
            let (inside, last, local_handoffs, grants) = (&inside, &last, &local_handoffs, &grants);
            scope.spawn(move || {
                for _ in 0..ITERATIONS {
                    let lease = hot_lock(client).acquire_blocking().expect("acquire");
                    assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two holders overlap");
                    let previous = last.swap(lease.fencing_token().unwrap(), Ordering::SeqCst);
                    assert!(
                        lease.fencing_token().unwrap() > previous,
                        "{} after {previous}",
                        lease.fencing_token().unwrap()
                    );
                    local_handoffs.fetch_add(
                        u64::from(lease.fencing_token().unwrap() == previous + 1),
                        Ordering::SeqCst,
                    );
                    grants.fetch_add(1, Ordering::SeqCst);
                    std::thread::yield_now();
                    inside.fetch_sub(1, Ordering::SeqCst);
                    block_on(lease.release());
                }
            });
        }
    });
    let (local_handoffs, grants) = (local_handoffs.into_inner(), grants.into_inner());
    println!("{local_handoffs} of {grants} grants were local hand-offs");
    assert_eq!(grants, THREADS as u64 * ITERATIONS);
    assert!(local_handoffs > grants / 4, "too few local hand-offs");
    wait_for_state(&clients[0], "hot", "free", is_free);
}

/// Counts the grants to one client's threads, which contend continuously, from when another
/// client's waiter appears in the queue until that waiter is granted the lock.
fn cohort_does_not_starve_other_clients(target: &Target<'_>) {
    const ROUNDS: usize = 20;
    const STARVATION_LIMIT: u64 = 20_000;
    let url = target.url();
    let [local, remote] = two_clients(url);
    let stop = AtomicBool::new(false);
    let grants = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..6 {
            let (local, stop, grants) = (&local, &stop, &grants);
            scope.spawn(move || {
                while !stop.load(Ordering::SeqCst) {
                    let lease = hot_lock(local).acquire_blocking().expect("acquire");
                    grants.fetch_add(1, Ordering::SeqCst);
                    std::thread::yield_now();
                    block_on(lease.release());
                }
            });
        }
        let mut max_overtaken = 0;
        for round in 0.. {
            // On a busy machine the contenders may start late.
            if round >= ROUNDS && grants.load(Ordering::SeqCst) > MAX_COHORT_GRANTS / 2 {
                break;
            }
            let wait = remote.lock("hot").note("remote").wait(Duration::from_secs(120));
            let waiter = scope.spawn(move || wait.acquire_blocking());
            let grants_when_queued = loop {
                let info = block_on(remote.inspect("hot")).expect("inspect");
                let previous = grants.load(Ordering::SeqCst);
                let holds = info.holder.is_some_and(|holder| holder.client_info.note == "remote");
                let waits = info.waiters.iter().any(|waiter| waiter.client_info.note == "remote");
                if waits || holds || waiter.is_finished() {
                    break previous;
                }
            };
            while !waiter.is_finished()
                && grants.load(Ordering::SeqCst) - grants_when_queued < STARVATION_LIMIT
            {
                std::thread::yield_now();
            }
            let overtaken = grants.load(Ordering::SeqCst) - grants_when_queued;
            if overtaken >= STARVATION_LIMIT {
                stop.store(true, Ordering::SeqCst);
            }
            let lease = waiter.join().expect("join").expect("acquire");
            assert!(overtaken <= MAX_COHORT_GRANTS, "the waiter was overtaken {overtaken} times");
            max_overtaken = max_overtaken.max(overtaken);
            block_on(lease.release());
        }
        stop.store(true, Ordering::SeqCst);
        println!(
            "overtaken at most {max_overtaken} times in {} grants",
            grants.load(Ordering::SeqCst)
        );
    });
    wait_for_state(&local, "hot", "free", is_free);
}

/// No two names share a lock, and no entry is evicted while its lock is held.
fn many_names_are_independent_locks(target: &Target<'_>) {
    let count = scaled(400, 10_000);
    let url = target.url();
    let [client, other] = two_clients(url);
    let lock = |client: &Client, name: usize| {
        client.lock(format!("name {name}")).fair(false).ttl(crate::fixture::LONG)
    };
    let mut held = Vec::with_capacity(count);
    block_on(async {
        for name in 0..count {
            let lock = lock(&client, name).wait(crate::fixture::EXPIRY_TIMEOUT);
            held.push(lock.acquire().await.expect("acquire an uncontended lock"));
        }
        assert!(held.iter().all(leasehold::Lease::is_held));
        for name in 0..count {
            let info = other.inspect(&format!("name {name}")).await.expect("inspect");
            assert_eq!(info.holder_count, 1, "name {name} has no lease of its own in the store");
        }
        // Release every second lock. Only those must become free.
        let mut index = 0;
        held.retain(|_| {
            index += 1;
            index % 2 == 0
        });
        for name in (0..count).step_by(count / 20 - 1) {
            if name % 2 == 0 {
                wait_for_state(&client, &format!("name {name}"), "free", is_free);
            }
            let lease = lock(&other, name).try_acquire().await.expect("try to acquire");
            assert_eq!(lease.is_ok(), name % 2 == 0, "name {name}");
            let again = lock(&client, name).try_acquire().await.expect("try to acquire");
            assert!(again.is_err(), "one of the clients must hold name {name}");
        }
        for lease in held {
            lease.release().await;
        }
    });
    wait_for_state(&client, &format!("name {}", count - 1), "free", is_free);
}

fn contender(url: &str, dir: &Path, label: &str, count: u64, tasks: u64) -> Process {
    let mut command = Command::new(binary("leasehold-testkit", "contender"));
    command.args([url, "hot", &count.to_string()]).arg(dir);
    command.args(["--who", label, "--tasks", &tasks.to_string(), "--ttl-ms", "2000"]);
    Process::start(&mut command)
}

/// Checks mutual exclusion and increasing fencing tokens, using log files and the kernel's clock.
fn processes_exclude_each_other(target: &Target<'_>) {
    let url = target.url();
    let dir = tempdir("cohort").expect("create a directory");
    let dir = dir.path();
    const TASKS: u64 = 5;
    const ITERATIONS: u64 = 60;
    let mut contenders: Vec<Process> = (0..3)
        .map(|index| contender(url, dir, &format!("contender-{index}"), ITERATIONS, TASKS))
        .collect();
    for contender in &mut contenders {
        contender.wait_for("ready");
        contender.send_line("go");
    }
    for mut contender in contenders {
        contender.wait_for("done");
        assert!(contender.finish().success());
    }
    let report = check_logs(dir).expect("read the oracle's logs");
    assert!(report.is_clean(), "{report}");
    assert_eq!(report.ended, 3 * TASKS * ITERATIONS, "{report}");
    let pairs = || report.sections.iter().zip(&report.sections[1..]);
    let process_changes = pairs().filter(|(one, next)| one.pid != next.pid).count();
    let local_handoffs = pairs().filter(|(one, next)| one.token + 1 == next.token).count();
    println!("{report}; {local_handoffs} local hand-offs, {process_changes} to another process");
    // Without a queue, one process can win every round until it has finished.
    let takes_turns =
        leasehold::connect(url).and_then(|it| it.capabilities()).expect("a store").queue;
    assert!(
        local_handoffs as u64 > report.ended / 4 && (process_changes > 2 || !takes_turns),
        "{local_handoffs} local hand-offs, {process_changes} to another process"
    );
}

/// The killed process has a holder, local waiters and a cohort leader.
fn killed_cohort_blocks_others_for_one_lease(target: &Target<'_>) {
    let url = target.url();
    let dir = tempdir("cohort").expect("create a directory");
    let dir = dir.path();
    let mut victim = contender(url, dir, "dead", 1_000_000, 4);
    victim.wait_for("ready");
    victim.send_line("go");
    for _ in 0..3 {
        victim.wait_for("granted");
    }
    let client = leasehold::connect(url).expect("create a client");
    victim.kill();
    let lock = client.lock("hot").fair(false).wait(Duration::from_secs(60));
    let lease = lock.acquire_blocking().expect("acquire after the lease expires");
    let report = check_logs(dir).expect("read the oracle's logs");
    assert!(report.overlaps.is_empty() && report.token_regressions.is_empty(), "{report}");
    let last = report.sections.iter().map(|section| section.token).max().unwrap_or_default();
    assert!(
        lease.fencing_token().unwrap() > last,
        "{} after {last}",
        lease.fencing_token().unwrap()
    );
}
