//! Many waiters, locks and leases. Each waiter is granted once and in order, and the server's cost
//! per hand-off does not grow with the queue.

use std::collections::{BTreeSet, VecDeque};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use leasehold::raw::queue::{AcquireResponse, QueueBackend};
use leasehold::raw::{
    AcquireRequest, AttemptId, BatchMode, BootTime, Env, LeaseRef, QueueOptions, ReleaseResponse,
};
use leasehold::{Lease, LockMode, Name, ReleaseStatus, Result, block_on};
use leasehold_testkit::backend::{queued_together, redis_at};
use leasehold_testkit::{Process, binary};

use super::fixture::{Fixture, LONG_TTL, Test, eventually, now, report, test};

pub(super) const TESTS: &[Test] = &[
    test("one_process_is_served_in_order", one_process_is_served_in_order),
    test("four_processes_get_unique_tokens", four_processes_get_unique_tokens),
    test("script_work_is_independent_of_queue_length", script_work_is_independent_of_queue_length),
    test("join_and_hand_off_are_31_commands", join_and_hand_off_are_31_commands),
    test("concurrent_acquires_fail_independently", concurrent_acquires_fail_independently),
    test("concurrent_acquires_wait_independently", concurrent_acquires_wait_independently),
    test("large_multi_lock_is_one_request", large_multi_lock_is_one_request),
    test("uncontended_cycle_is_two_requests", uncontended_cycle_is_two_requests),
    test("first_release_precedes_next_acquire", first_release_precedes_next_acquire),
    test("renewals_are_pipelined", renewals_are_pipelined),
];

const WAITERS: usize = 1000;
const PROCESSES: usize = 4;
const NAME: &str = "contended";

fn start_measuring(fixture: &Fixture<'_>) -> BootTime {
    fixture.server.reset_stats();
    now()
}

/// Reports and limits the script calls per hand-off since `start`, including heartbeats.
fn check_handoff_cost(fixture: &Fixture<'_>, start: BootTime) {
    let elapsed = now().since(start);
    let mut stats = fixture.server.commandstats();
    stats.retain(|name, _| !["info", "config|resetstat"].contains(&&**name));
    let per_waiter = |calls: u64| calls as f64 / WAITERS as f64;
    let (scripts, usec) = stats["evalsha"];
    let total: u64 = stats.values().map(|stat| stat.0).sum();
    report(&format!(
        "{WAITERS} hand-offs in {elapsed:.1?}: {:.2} script calls of {:.0} µs and {:.1} \
         commands per hand-off",
        per_waiter(scripts),
        usec as f64 / scripts as f64,
        per_waiter(total - scripts)
    ));
    // Each waiter joins the queue and releases. A hand-off that is noticed late is also confirmed.
    assert!(per_waiter(scripts) <= 3.1, "{stats:?}");
}

fn one_process_is_served_in_order(fixture: &Fixture<'_>) {
    fixture.warm_up();
    // If the machine stalls for longer than the waiter ttl, some waiters expire and queue again out
    // of order. So the test allows three tries.
    let in_order = (0..3).any(|_| {
        let tokens = hand_off_to_all(fixture);
        assert_eq!(tokens.iter().collect::<BTreeSet<_>>().len(), WAITERS + 1);
        tokens.is_sorted()
    });
    assert!(in_order, "waiters were not served in order of arrival");
    fixture.wait_until_free(NAME);
}

fn large_multi_lock_is_one_request(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let names: Vec<_> = (0..WAITERS).map(|number| format!("many{number}")).collect();
    let multi_lock = || {
        fixture.client.multi_lock(names.iter().map(|name| fixture.client.lock(name).ttl(LONG_TTL)))
    };
    fixture.server.reset_stats();
    let start = now();
    let leases = block_on(multi_lock().acquire()).expect("acquire");
    let elapsed = now().since(start);
    assert!(leases.is_held() && leases.len() == WAITERS);
    assert_eq!(fixture.server.commandstats()["evalsha"].0, 1, "one request");
    // A release that takes over a second continues in the background.
    let is_lost = |status: &ReleaseStatus| matches!(status, ReleaseStatus::Lost(_));
    assert!(!block_on(leases.release()).iter().any(is_lost));
    fixture.wait_until_free(&names[WAITERS - 1]);
    let (calls, usec) = fixture.server.commandstats()["evalsha"];
    report(&format!(
        "{WAITERS} locks acquired in {elapsed:.1?}; {calls} script calls, {usec:.0} µs with the release"
    ));
    let blocker = block_on(fixture.client.lock("many700").acquire()).expect("acquire");
    assert!(block_on(multi_lock().try_acquire()).expect("request succeeds").is_err());
    assert!(
        block_on(fixture.client.lock("many0").try_acquire()).expect("request succeeds").is_ok()
    );
    block_on(blocker.release());
}

fn uncontended_cycle_is_two_requests(fixture: &Fixture<'_>) {
    const CYCLES: u64 = 100;
    fixture.warm_up();
    fixture.server.reset_stats();
    for _ in 0..CYCLES {
        let lease =
            fixture.client.lock("uncontended").ttl(LONG_TTL).acquire_blocking().expect("acquire");
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    }
    assert_eq!(fixture.server.commandstats()["evalsha"].0, 2 * CYCLES);
}

/// The server has never run a release.
fn first_release_precedes_next_acquire(fixture: &Fixture<'_>) {
    fixture.server.admin(&["SCRIPT", "FLUSH"]);
    let lock = || fixture.client.lock("again").ttl(LONG_TTL);
    let lease = lock().acquire_blocking().expect("acquire");
    let (_, next) = queued_together([join(lease.release(), lock().try_acquire())]).remove(0);
    assert!(next.expect("a response").is_ok());
}

/// Holds 1,000 leases, each with its own renewal jitter, for one ttl.
fn renewals_are_pipelined(fixture: &Fixture<'_>) {
    const TTL: Duration = Duration::from_secs(6);
    let lock = |number| fixture.client.lock(format!("kept{number}")).ttl(TTL);
    let leases: Vec<Lease> =
        (0..WAITERS).map(|number| lock(number).acquire_blocking().expect("acquire")).collect();
    let reads = || {
        let stats = fixture.server.admin(&["INFO", "stats"]).text();
        let count = stats.lines().find_map(|line| line.strip_prefix("total_reads_processed:"));
        count.expect("a count").trim().parse::<usize>().expect("a number")
    };
    let start = start_measuring(fixture);
    eventually("one ttl has passed", || now().since(start) > TTL);
    assert!(leases.iter().all(Lease::is_held));
    // Each lease was renewed at least twice, in pipelines that the server reads in a few calls.
    let reads = reads();
    report(&format!("{WAITERS} leases for {TTL:?}: the server read from a socket {reads} times"));
    assert!(reads * 5 < 2 * WAITERS, "{reads} reads");
}

/// Acquires and releases the locks concurrently. Returns each lock's fencing token or error.
fn acquire_concurrently(fixture: &Fixture<'_>, names: &[String]) -> Vec<Result<u64>> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("create a runtime");
    runtime.block_on(async {
        let spawn_acquire = |name: &String| {
            let lock = fixture.client.lock(name).ttl(LONG_TTL);
            tokio::spawn(async move {
                let lease = lock.await?;
                assert!(lease.is_held());
                assert_eq!(lease.release().await, ReleaseStatus::Released);
                Ok(lease.fencing_token().unwrap())
            })
        };
        let tasks: Vec<_> = names.iter().map(spawn_acquire).collect();
        let mut tokens = Vec::new();
        for task in tasks {
            tokens.push(task.await.expect("join"));
        }
        tokens
    })
}

fn concurrent_acquires_fail_independently(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let names: Vec<_> = (0..100).map(|number| format!("own{number}")).collect();
    let exhausted = "own50";
    let lease = fixture.other.lock(exhausted).acquire_blocking().expect("acquire");
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    // Pretend that the largest possible fencing token has been issued.
    fixture.server.admin(&["SET", &fixture.keys(exhausted).last_token, "9007199254740991"]);
    for (name, result) in names.iter().zip(acquire_concurrently(fixture, &names)) {
        if name == exhausted {
            let error = result.expect_err("fencing tokens are exhausted");
            assert!(error.message().contains("2^53"), "{error}");
        } else {
            result.expect("other locks are unaffected");
        }
    }
}

/// Some of the locks are held by another client, which also queues behind this one. Waiting for
/// those locks must not delay the other concurrent acquires.
fn concurrent_acquires_wait_independently(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let names: Vec<_> = (0..100).map(|number| format!("own{number}")).collect();
    let contended = || names.iter().step_by(7);
    for _ in 0..3 {
        let lock = |name| fixture.other.lock(name).ttl(LONG_TTL);
        let held: Vec<Lease> =
            contended().map(|name| lock(name).acquire_blocking().expect("acquire")).collect();
        std::thread::scope(|scope| {
            let acquires = scope.spawn(|| acquire_concurrently(fixture, &names));
            contended().for_each(|name| fixture.wait_for_waiters(name, 1));
            let next = contended().map(|name| scope.spawn(move || lock(name).acquire_blocking()));
            let next: Vec<_> = next.collect();
            contended().for_each(|name| fixture.wait_for_waiters(name, 2));
            for lease in &held {
                assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
            }
            let tokens = acquires.join().expect("join").into_iter().map(|it| it.expect("acquire"));
            let tokens: Vec<u64> = tokens.collect();
            for ((previous, token), next) in held.iter().zip(tokens.iter().step_by(7)).zip(next) {
                let next = next.join().expect("join").expect("acquire");
                assert!(
                    previous.fencing_token().unwrap() < *token
                        && *token < next.fencing_token().unwrap()
                );
                assert_eq!(block_on(next.release()), ReleaseStatus::Released);
            }
        });
    }
}

/// Hands the lock through all waiters. Returns the fencing tokens in order of arrival.
fn hand_off_to_all(fixture: &Fixture<'_>) -> Vec<u64> {
    let holder = fixture.other.lock(NAME).ttl(LONG_TTL).acquire_blocking().expect("acquire");
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("create a runtime");
    runtime.block_on(async {
        let spawn_waiter = |_| {
            let lock = fixture.client.lock(NAME).ttl(LONG_TTL);
            tokio::spawn(async move {
                let lease = lock.await.expect("acquire");
                assert!(lease.is_held());
                lease.release().await;
                lease.fencing_token().unwrap()
            })
        };
        let tasks: Vec<_> = (0..WAITERS).map(spawn_waiter).collect();
        while fixture.other.inspect(NAME).await.expect("inspect").waiter_count < WAITERS as u64 {
            tokio::task::yield_now().await;
        }
        let start = start_measuring(fixture);
        holder.release().await;
        let mut tokens = vec![holder.fencing_token().unwrap()];
        for task in tasks {
            tokens.push(task.await.expect("join"));
        }
        check_handoff_cost(fixture, start);
        tokens
    })
}

fn four_processes_get_unique_tokens(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let holder = fixture.other.lock(NAME).ttl(LONG_TTL).acquire_blocking().expect("acquire");
    let program = binary("leasehold-testkit", "many-waiters");
    let per_process = (WAITERS / PROCESSES).to_string();
    let mut processes: Vec<Process> = (0..PROCESSES)
        .map(|_| {
            Process::start(Command::new(&program).args([&fixture.server.url(), NAME, &per_process]))
        })
        .collect();
    fixture.wait_for_waiters(NAME, WAITERS as u64);
    let start = start_measuring(fixture);
    block_on(holder.release());
    let mut tokens = vec![holder.fencing_token().unwrap()];
    for process in &mut processes {
        process.wait_for("done");
        let grants: Vec<u64> = process
            .lines()
            .iter()
            .filter_map(|line| line.strip_prefix("granted ")?.parse().ok())
            .collect();
        assert_eq!(grants.len(), WAITERS / PROCESSES);
        tokens.extend(grants);
    }
    check_handoff_cost(fixture, start);
    tokens.sort_unstable();
    tokens.dedup();
    assert_eq!(tokens.len(), WAITERS + 1, "a fencing token was issued twice");
    fixture.wait_until_free(NAME);
}

/// A lock's holder and waiters, driven through the backend so that no heartbeats are sent.
struct Queue {
    name: Name,
    attempts: VecDeque<AttemptId>,
    direct_handoff: bool,
}

impl Queue {
    fn request(&self, attempt_id: AttemptId) -> AcquireRequest {
        let hours = Duration::from_secs(10 * 3600);
        let wait = QueueOptions {
            waiter_ttl: hours,
            handoff_ttl: hours,
            direct_handoff: self.direct_handoff,
            heartbeat_interval: hours,
            max_queue: 100_000,
            priority: 0,
            token_count: 1,
            backlog: 0,
        };
        AcquireRequest {
            name: self.name.clone(),
            mode: LockMode::Exclusive,
            attempt_id,
            ttl: hours,
            lock_delay: LONG_TTL,
            auto_renew: true,
            wait: Some(wait),
            owner: None,
            client_info: Arc::default(),
        }
    }

    /// Creates a lock with one holder and `count` waiters.
    async fn new(
        store: &dyn QueueBackend,
        env: &Env,
        count: usize,
        direct_handoff: bool,
    ) -> Result<Self> {
        let name = Name::new(format!("queue-{count}"))?;
        let mut queue = Self { name, attempts: VecDeque::new(), direct_handoff };
        let requests: Vec<AcquireRequest> =
            (0..=count).map(|_| queue.request(env.attempt_id())).collect();
        queue.attempts = requests.iter().map(|request| request.attempt_id).collect();
        let (holder, waiters) = requests.split_at(1);
        let responses = store.acquire(holder, BatchMode::Independent).await?;
        assert!(matches!(responses[0], AcquireResponse::Granted { .. }));
        let responses = store.acquire(waiters, BatchMode::Independent).await?;
        assert!(
            responses.iter().all(|response| matches!(response, AcquireResponse::Queued { .. }))
        );
        Ok(queue)
    }

    /// Releases the lock and queues a new waiter, `times` times.
    async fn hand_off(&mut self, store: &dyn QueueBackend, env: &Env, times: usize) -> Result<()> {
        for _ in 0..times {
            let old = self.attempts.pop_front().expect("a holder");
            let released = store.release(&[LeaseRef::of(&self.request(old))], None).await?;
            assert_eq!(
                released,
                [ReleaseResponse::Released],
                "the head of the queue held the lock"
            );
            self.attempts.push_back(env.attempt_id());
            let last = self.request(self.attempts[self.attempts.len() - 1]);
            let responses = store.acquire(&[last], BatchMode::Independent).await?;
            assert!(matches!(responses[0], AcquireResponse::Queued { .. }), "{responses:?}");
        }
        Ok(())
    }
}

/// Counts the commands of 20 joins and hand-offs, including the script calls.
fn count_commands(fixture: &Fixture<'_>, waiters: usize, direct_handoff: bool) -> u64 {
    let env = leasehold::raw::default_env().expect("create the default environment");
    let store = redis_at(&fixture.server.url(), |_| {});
    let mut queue =
        block_on(Queue::new(&*store, &env, waiters, direct_handoff)).expect("fill the queue");
    fixture.server.reset_stats();
    block_on(queue.hand_off(&*store, &env, 20)).expect("hand off");
    let mut stats = fixture.server.commandstats();
    stats.retain(|command, _| !command.starts_with("config"));
    stats.values().map(|(calls, _)| calls).sum()
}

fn script_work_is_independent_of_queue_length(fixture: &Fixture<'_>) {
    let [few, many] = [10, 2_000].map(|waiters| count_commands(fixture, waiters, false));
    assert!(many <= few + few / 10, "{many} commands with 2,000 waiters and {few} with 10");
}

fn join_and_hand_off_are_31_commands(fixture: &Fixture<'_>) {
    assert_eq!(count_commands(fixture, 10, true), 20 * 31);
}
