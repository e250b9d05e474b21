//! Clients contend for a few locks under random network and server faults. Their history is written
//! to `target/histories`, where `testkit/porcupine` checks it for linearizability.
//!
//! The seed is printed, and `LEASEHOLD_SEED` sets it. It reproduces the random choices, but not the
//! timing of the real network.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use leasehold::{Client, ErrorKind, ReleaseStatus, block_on};
use leasehold_testkit::SeededRandom;
use leasehold_testkit::history::History;
use leasehold_testkit::proxy::{Action, Direction, Fault, Selector};

use super::fixture::{Fixture, Test, now, report, test};

pub(super) const TESTS: &[Test] = &[test("record_under_random_faults", record_under_random_faults)];

const CLIENTS: usize = 8;
const LOCKS: u64 = 3;
const MIN_DURATION: Duration = Duration::from_secs(10);
/// The number of releases that makes a history meaningful. A loaded machine may need more than
/// `MIN_DURATION` to reach it.
const MIN_RELEASES: usize = 30;
const MAX_DURATION: Duration = Duration::from_secs(60);

fn record_under_random_faults(fixture: &Fixture<'_>) {
    let seed = leasehold_testkit::seed();
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().expect("a target directory");
    let file = format!("histories/{}.jsonl", fixture.server.kind().name());
    let history = History::create(&target.join(file)).expect("create the history file");
    let clients: Vec<Client> = (0..CLIENTS).map(|_| fixture.new_client()).collect();
    let (stop, counters) = (AtomicBool::new(false), Counters::default());
    std::thread::scope(|scope| {
        for (number, client) in clients.iter().enumerate() {
            let random = SeededRandom::new(seed ^ ((number as u64 + 1) << 32));
            let (history, stop, counters) = (&history, &stop, &counters);
            scope.spawn(move || run_client(client, number, &random, history, stop, counters));
        }
        let random = SeededRandom::new(seed);
        let (min_end, max_end) = (now() + MIN_DURATION, now() + MAX_DURATION);
        let mut faults = 0;
        let too_few = || counters.released.load(Ordering::Relaxed) < MIN_RELEASES;
        while now() < min_end || (too_few() && now() < max_end) {
            inject_fault(fixture, &random);
            fixture.proxy.heal();
            fixture.server.resume();
            faults += 1;
            // Run without faults for a while, so that clients can acquire locks.
            sleep_between(&random, 100, 500);
        }
        stop.store(true, Ordering::Relaxed);
        report(&format!("{faults} faults; {counters:?}"));
    });
    history.finish().expect("write the history");
    assert!(
        counters.released.into_inner() >= MIN_RELEASES,
        "too few releases for a meaningful history"
    );
}

#[derive(Debug, Default)]
struct Counters {
    released: AtomicUsize,
    pending: AtomicUsize,
    lost: AtomicUsize,
    busy: AtomicUsize,
    failed: AtomicUsize,
}

fn increment(counter: &AtomicUsize) {
    counter.fetch_add(1, Ordering::Relaxed);
}

fn sleep_between(random: &SeededRandom, min_ms: u64, max_ms: u64) {
    std::thread::sleep(Duration::from_millis(min_ms + random.below(max_ms - min_ms)));
}

fn run_client(
    client: &Client,
    number: usize,
    random: &SeededRandom,
    history: &History,
    stop: &AtomicBool,
    counters: &Counters,
) {
    while !stop.load(Ordering::Relaxed) {
        let name = format!("lock{}", random.below(LOCKS));
        let ttl = Duration::from_millis([200, 400, 1000, 5000][random.below(4) as usize]);
        let wait = Duration::from_millis(random.below(3) * 700);
        let lock = client.lock(&name).ttl(ttl).wait(wait);
        let acquire = || match block_on(lock.acquire()) {
            Ok(lease) => Ok(Some(lease)),
            // After a timed-out wait, the outcome of the last request is unknown. Only an acquire
            // that does not wait proves that the lock was busy.
            Err(error) if error.kind() == ErrorKind::Timeout && wait.is_zero() => Ok(None),
            Err(error) => Err(error),
        };
        match history.acquire(number, &name, acquire, |lease| lease.fencing_token().unwrap()) {
            Ok(Some((lease, mut recorder))) => {
                // Some leases are held for longer than a fault lasts.
                let max_checks = if random.below(4) == 0 { 150 } else { 25 };
                for _ in 0..random.below(max_checks) {
                    if !recorder.check_held(|| lease.is_held()) {
                        break;
                    }
                    sleep_between(random, 1, 20);
                }
                match recorder.release(|| block_on(lease.release())) {
                    ReleaseStatus::Released => increment(&counters.released),
                    ReleaseStatus::Lost(_) => increment(&counters.lost),
                    _ => increment(&counters.pending),
                }
            }
            Ok(None) => increment(&counters.busy),
            Err(_) => increment(&counters.failed),
        }
        sleep_between(random, 1, 30);
    }
}

/// Injects one random fault and sleeps while it is active.
fn inject_fault(fixture: &Fixture<'_>, random: &SeededRandom) {
    let proxy = &fixture.proxy;
    let direction = Direction::BOTH[random.below(2) as usize];
    let subset = Selector::FirstBytes({
        let parity = random.below(2);
        std::sync::Arc::new(move |head: &[u8]| {
            head.iter().map(|byte| u64::from(*byte)).sum::<u64>() % 2 == parity
        })
    });
    let selector = if random.below(2) == 0 { Selector::All } else { subset };
    match random.below(9) {
        0 => proxy.set(selector, direction, Fault::BlackHole),
        1 => proxy.set(selector, direction, Fault::Hold),
        2 => proxy.set(selector, direction, Fault::CutAfter(random.below(2000))),
        3 => proxy.set(selector, direction, Fault::Delay(Duration::from_millis(random.below(300)))),
        4 => proxy.reset(selector),
        5 => proxy.half_open(selector),
        6 => {
            proxy.refuse_connections();
            proxy.reset(selector);
        }
        7 => {
            let _ = proxy.add_trigger(Direction::ToServer, "EVALSHA", Action::DropReply, 20);
            let _ = proxy.add_trigger(Direction::ToClient, "$7\r\nmessage\r\n", Action::Cut, 5);
        }
        _ => fixture.server.pause(),
    }
    sleep_between(random, 20, 700);
}
