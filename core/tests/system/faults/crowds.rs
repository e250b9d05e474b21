//! A thousand wait for one lock: each is granted once and in turn, and what a hand-off costs the
//! server does not grow with those who wait.

use std::collections::{BTreeSet, VecDeque};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use leasehold::store::queue::{AcquireResponse, QueueBackend};
use leasehold::store::{
    AcquireRequest, BatchMode, LeaseRef, LockMode, QueueOptions, ReleaseResponse,
};
use leasehold::sys::{AttemptId, BootTime, Env};
use leasehold::{Lease, Name, ReleaseStatus, Result, block_on};
use leasehold_testkit::backend::redis_at;
use leasehold_testkit::{Process, binary};

use super::scene::{LONG, Scene, Test, eventually, now, report, test};

pub(super) const TESTS: &[Test] = &[
    test("of_one_process", one_process),
    test("of_four_processes", four_processes),
    test("cost_a_script_no_more_than_a_few_do", script_time),
    test("of_concurrent_requests_fail_independently", fail_apart),
    test("of_concurrent_requests_wait_independently", wait_apart),
    test("of_locks_taken_at_once", a_thousand_locks),
    test("of_pairs_cost_two_scripts_each", pairs),
    test("of_leases_are_renewed_together", renewed),
];

const WAITERS: usize = 1000;
const PROCESSES: usize = 4;
const NAME: &str = "crowded";

fn begin(scene: &Scene<'_>) -> BootTime {
    scene.server.reset_stats();
    now()
}

/// What the hand-offs to all waiters since `began` cost, with the heartbeats of that time.
fn cost(scene: &Scene<'_>, began: BootTime) {
    let took = now().since(began);
    let mut stats = scene.server.commandstats();
    stats.retain(|name, _| !["info", "config|resetstat"].contains(&&**name));
    let each = |calls: u64| calls as f64 / WAITERS as f64;
    let (scripts, usec) = stats["evalsha"];
    let all: u64 = stats.values().map(|stat| stat.0).sum();
    report(&format!(
        "{WAITERS} hand-offs in {took:.1?}: for each {:.2} script calls of {:.0} µs, with {:.1} \
         commands in them",
        each(scripts),
        usec as f64 / scripts as f64,
        each(all - scripts)
    ));
    // Each waiter also sends one heartbeat per second, which is a script call of its own.
    assert!(each(scripts) <= 3.0 + took.as_secs_f64(), "{stats:?}");
}

fn one_process(scene: &Scene<'_>) {
    scene.warm();
    // Where the machine stands still for longer than a waiter may be silent, some are taken for dead
    // and come to wait anew: not each time.
    let in_order = (0..3).any(|_| {
        let fences = pass_on(scene);
        assert_eq!(fences.iter().collect::<BTreeSet<_>>().len(), WAITERS + 1);
        fences.is_sorted()
    });
    assert!(in_order, "not in the order of arrival");
    scene.await_free(NAME);
}

/// A thousand locks, all or none: in how many requests.
fn a_thousand_locks(scene: &Scene<'_>) {
    scene.warm();
    let names: Vec<_> = (0..WAITERS).map(|number| format!("many{number}")).collect();
    let all =
        || scene.client.multi_lock(names.iter().map(|name| scene.client.lock(name).ttl(LONG)));
    scene.server.reset_stats();
    let began = now();
    let leases = block_on(all().acquire()).expect("nobody else wants them");
    let taken = now().since(began);
    assert!(leases.is_held() && leases.len() == WAITERS);
    assert_eq!(scene.server.commandstats()["evalsha"].0, 1, "one request");
    assert!(block_on(leases.release()).iter().all(|found| *found == ReleaseStatus::Released));
    let (calls, usec) = scene.server.commandstats()["evalsha"];
    report(&format!(
        "{WAITERS} locks taken in {taken:.1?} and given back, with {calls} script calls of {usec:.0} µs"
    ));
    let one = block_on(scene.client.lock("many700").acquire()).expect("free");
    assert!(block_on(all().try_acquire()).expect("an answer").is_none());
    assert!(block_on(scene.client.lock("many0").try_acquire()).expect("an answer").is_some());
    block_on(one.release());
}

/// Nobody else wants the lock: one request each way, and nothing beside it.
fn pairs(scene: &Scene<'_>) {
    const PAIRS: u64 = 100;
    scene.warm();
    scene.server.reset_stats();
    for _ in 0..PAIRS {
        let lease = scene.client.lock("alone").ttl(LONG).acquire_blocking().expect("free");
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    }
    assert_eq!(scene.server.commandstats()["evalsha"].0, 2 * PAIRS);
}

/// A thousand leases with jitter of their own, for the length of one.
fn renewed(scene: &Scene<'_>) {
    const TTL: Duration = Duration::from_secs(6);
    let lock = |number| scene.client.lock(format!("kept{number}")).ttl(TTL);
    let leases: Vec<Lease> =
        (0..WAITERS).map(|number| lock(number).acquire_blocking().expect("free")).collect();
    let reads = || {
        let stats = scene.server.admin(&["INFO", "stats"]).text();
        let count = stats.lines().find_map(|line| line.strip_prefix("total_reads_processed:"));
        count.expect("a count").trim().parse::<usize>().expect("a number")
    };
    let began = begin(scene);
    eventually("all were renewed", || now().since(began) > TTL);
    assert!(leases.iter().all(Lease::is_held));
    // Each lease was renewed at least twice, in pipelines that the server reads in a few calls.
    let reads = reads();
    report(&format!("{WAITERS} leases for {TTL:?}: the server read from a socket {reads} times"));
    assert!(reads * 5 < 2 * WAITERS, "{reads} reads");
}

/// Takes that many locks at once and gives back those that it got.
fn at_once(scene: &Scene<'_>, names: &[String]) -> Vec<Result<u64>> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(async {
        let take = |name: &String| {
            let lock = scene.client.lock(name).ttl(LONG);
            tokio::spawn(async move {
                let lease = lock.await?;
                assert!(lease.is_held());
                assert_eq!(lease.release().await, ReleaseStatus::Released);
                Ok(lease.fencing_token())
            })
        };
        let tasks: Vec<_> = names.iter().map(take).collect();
        let mut fences = Vec::new();
        for task in tasks {
            fences.push(task.await.expect("it did not panic"));
        }
        fences
    })
}

fn fail_apart(scene: &Scene<'_>) {
    scene.warm();
    let names: Vec<_> = (0..100).map(|number| format!("own{number}")).collect();
    let odd = "own50";
    let lease = scene.other.lock(odd).acquire_blocking().expect("free");
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    let state = scene.keys(odd).state;
    // The largest fence there is was given out.
    scene.server.admin(&["HSET", &state, "last_token", "9007199254740991"]);
    for (name, fence) in names.iter().zip(at_once(scene, &names)) {
        if name == odd {
            let error = fence.expect_err("no fence is left");
            assert!(error.message().contains("2^53"), "{error}");
        } else {
            fence.expect("another lock's error");
        }
    }
}

/// Some of the locks are another's, and then wanted by another: who travels with them is not held up.
fn wait_apart(scene: &Scene<'_>) {
    scene.warm();
    let names: Vec<_> = (0..100).map(|number| format!("own{number}")).collect();
    let of_others = || names.iter().step_by(7);
    for _ in 0..3 {
        let lock = |name| scene.other.lock(name).ttl(LONG);
        let taken: Vec<Lease> =
            of_others().map(|name| lock(name).acquire_blocking().expect("free")).collect();
        std::thread::scope(|scope| {
            let asked = scope.spawn(|| at_once(scene, &names));
            of_others().for_each(|name| scene.await_waiting(name, 1));
            let next = of_others().map(|name| scope.spawn(move || lock(name).acquire_blocking()));
            let next: Vec<_> = next.collect();
            of_others().for_each(|name| scene.await_waiting(name, 2));
            for lease in &taken {
                assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
            }
            let fences = asked.join().expect("no panic").into_iter().map(|it| it.expect("granted"));
            let fences: Vec<u64> = fences.collect();
            for ((before, own), next) in taken.iter().zip(fences.iter().step_by(7)).zip(next) {
                let next = next.join().expect("no panic").expect("granted in its turn");
                assert!(before.fencing_token() < *own && *own < next.fencing_token());
                assert_eq!(block_on(next.release()), ReleaseStatus::Released);
            }
        });
    }
}

/// Each of the waiters gets the lock; the fences in the order in which they came to wait.
fn pass_on(scene: &Scene<'_>) -> Vec<u64> {
    let holder = scene.other.lock(NAME).ttl(LONG).acquire_blocking().expect("free");
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(async {
        let wait = |_| {
            let lock = scene.client.lock(NAME).ttl(LONG);
            tokio::spawn(async move {
                let lease = lock.await.expect("granted in the end");
                assert!(lease.is_held());
                lease.release().await;
                lease.fencing_token()
            })
        };
        let mut tasks = Vec::new();
        for number in 1..=WAITERS {
            tasks.push(wait(number));
            // Of those who come within a millisecond, any may be the first.
            while scene.other.inspect(NAME).await.expect("a view").waiter_count < number as u64 {
                tokio::task::yield_now().await;
            }
        }
        let began = begin(scene);
        holder.release().await;
        let mut fences = vec![holder.fencing_token()];
        for task in tasks {
            fences.push(task.await.expect("no panic"));
        }
        cost(scene, began);
        fences
    })
}

fn four_processes(scene: &Scene<'_>) {
    scene.warm();
    let holder = scene.other.lock(NAME).ttl(LONG).acquire_blocking().expect("free");
    let crowd = binary("leasehold-testkit", "many-waiters");
    let each = (WAITERS / PROCESSES).to_string();
    let mut crowds: Vec<Process> = (0..PROCESSES)
        .map(|_| Process::start(Command::new(&crowd).args([&scene.server.url(), NAME, &each])))
        .collect();
    scene.await_waiting(NAME, WAITERS as u64);
    let began = begin(scene);
    block_on(holder.release());
    let mut all = vec![holder.fencing_token()];
    for crowd in &mut crowds {
        crowd.wait_for("done");
        let grants: Vec<u64> = crowd
            .lines()
            .iter()
            .filter_map(|line| line.strip_prefix("granted ")?.parse().ok())
            .collect();
        assert_eq!(grants.len(), WAITERS / PROCESSES);
        all.extend(grants);
    }
    cost(scene, began);
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), WAITERS + 1, "one fence, one tenure");
    scene.await_free(NAME);
}

/// One lock and those who wait for it, without clients that would send heartbeats.
struct Queue {
    name: Name,
    tokens: VecDeque<AttemptId>,
}

impl Queue {
    fn ask(&self, token: AttemptId) -> AcquireRequest {
        let hours = Duration::from_secs(10 * 3600);
        let wait = QueueOptions {
            waiter_ttl: hours,
            handoff_ttl: hours,
            heartbeat_interval: hours,
            max_queue: 100_000,
            priority: 0,
            token_count: 1,
        };
        AcquireRequest {
            name: self.name.clone(),
            mode: LockMode::Exclusive,
            attempt_id: token,
            ttl: hours,
            lock_delay: LONG,
            auto_renew: true,
            wait: Some(wait),
            owner: None,
            client_info: Arc::default(),
        }
    }

    /// The first of `count + 1` holds it, the others wait.
    async fn new(store: &dyn QueueBackend, sys: &Env, name: &str, count: usize) -> Result<Self> {
        let mut queue = Self { name: Name::new(name)?, tokens: VecDeque::new() };
        let asks: Vec<AcquireRequest> = (0..=count).map(|_| queue.ask(sys.attempt_id())).collect();
        queue.tokens = asks.iter().map(|ask| ask.attempt_id).collect();
        let (holder, waiters) = asks.split_at(1);
        let answers = store.acquire(holder, BatchMode::Independent).await?;
        assert!(matches!(answers[0], AcquireResponse::Granted { .. }));
        let answers = store.acquire(waiters, BatchMode::Independent).await?;
        assert!(answers.iter().all(|answer| matches!(answer, AcquireResponse::Queued { .. })));
        Ok(queue)
    }

    /// The holder releases, and another comes to wait; so many times.
    async fn pass(&mut self, store: &dyn QueueBackend, sys: &Env, times: usize) -> Result<()> {
        for _ in 0..times {
            let old = self.tokens.pop_front().expect("a holder");
            let released = store.release(&[LeaseRef::of(&self.ask(old))], None).await?;
            assert_eq!(released, [ReleaseResponse::Released], "the first in line has it");
            self.tokens.push_back(sys.attempt_id());
            let last = self.ask(self.tokens[self.tokens.len() - 1]);
            let answers = store.acquire(&[last], BatchMode::Independent).await?;
            assert!(matches!(answers[0], AcquireResponse::Queued { .. }), "{answers:?}");
        }
        Ok(())
    }
}

/// 10,000 waiters against 10, in turns on one server, so that both have the same luck.
fn script_time(scene: &Scene<'_>) {
    let sys = leasehold::runtime::default_env().expect("threads");
    let store = redis_at(&scene.server.url(), |_| {});
    let queue = |count: usize| {
        block_on(Queue::new(&*store, &sys, &format!("queue-{count}"), count)).expect("a queue")
    };
    let mut queues = [(10, queue(10)), (10_000, queue(10_000))];
    let mut best = [[f64::MAX; 2]; 2];
    let far = |best: &[[f64; 2]; 2]| best[1][1] > best[0][1] * 2.0;
    // On a busy machine one request in a hundred is held up by others, in most rounds.
    for round in 0..50 {
        if round >= 5 && !far(&best) {
            break;
        }
        for (index, (_, queue)) in queues.iter_mut().enumerate() {
            scene.server.reset_stats();
            block_on(queue.pass(&*store, &sys, 200)).expect("answers");
            let info = scene.server.admin(&["INFO", "latencystats"]).text();
            let line = info.lines().find(|line| line.contains("usec_evalsha:")).expect("a line");
            for (at, name) in ["p50=", "p99="].into_iter().enumerate() {
                let figure = line.split([':', ',']).find_map(|part| part.strip_prefix(name));
                let figure: f64 = figure.expect("a figure").parse().expect("a number");
                best[index][at] = best[index][at].min(figure);
            }
        }
    }
    for ((count, _), [p50, p99]) in queues.iter().zip(best) {
        report(&format!("{count} waiters: release and ask take p50 {p50:.0} µs, p99 {p99:.0} µs"));
    }
    let [[_, few], [_, many]] = best;
    assert!(!far(&best), "p99 is {many} µs with 10,000 waiters and {few} µs with 10");
}
