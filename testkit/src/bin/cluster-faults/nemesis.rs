//! Applies one random fault after another, and judges what the healthy clients saw during each.

use std::thread::sleep;
use std::time::{Duration, UNIX_EPOCH};

use leasehold_testkit::SeededRandom;
use leasehold_testkit::oracle::boot_nanos;
use rustix::process::Signal;

use crate::clients::{Clients, VICTIM};
use crate::deployment::{Deployment, Kind};
use crate::fault::Fault;
use crate::history::{MUTEX, RATE_LIMIT, TTLS, Tenure};
use crate::holds_within;
use crate::network::{self, CLIENTS, Host};

/// Longer than the default ttl, so that a lease which is not renewed during a fault is lost.
const FAULT_DURATION: Duration = Duration::from_secs(35);
/// That of the default ttl, with its jitter.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(12);
/// For the faults that need no failover. A ZooKeeper session of the shortest ttl ends within it.
const SHORT_FAULT_DURATION: Duration = Duration::from_secs(20);
/// Redlock grants the thousands of leases one at a time.
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// The errors of a clock, in seconds.
const CLOCK_ERRORS: [i64; 4] = [-3600, 20, 3600, 365 * 24 * 3600];

struct Run<'a> {
    deployment: Deployment,
    clients: Clients,
    random: &'a SeededRandom,
}

/// Tests one kind of store for at least `duration`, and returns whether it passed.
pub(crate) fn run(kind: Kind, duration: Duration, seed: u64) -> bool {
    let deployment = Deployment::new(kind);
    let clients = Clients::start(deployment.url());
    let order = SeededRandom::new(seed);
    let random = &SeededRandom::new(order.next());
    let mut run = Run { deployment, clients, random };
    let has_started = holds_within(START_TIMEOUT, || run.all_hold_their_leases());
    let start = now();
    let failures = if has_started {
        run.test_until(start + duration, Fault::sequence(kind, &order))
    } else {
        vec!["the clients did not get their leases".to_owned()]
    };
    if !failures.is_empty() {
        let timeline = &mut run.clients.history().timeline;
        timeline.sort();
        for (at, text) in timeline {
            println!("  {:7.1} s  {text}", at.saturating_sub(start).as_secs_f64());
        }
        failures.iter().for_each(|failure| println!("  FAILED: {failure}"));
        println!("  to apply the same faults again: LEASEHOLD_SEED={seed}");
    }
    failures.is_empty()
}

impl Run<'_> {
    /// Applies `faults` until `end`, and returns the failures.
    fn test_until(&mut self, end: Duration, faults: impl Iterator<Item = Fault>) -> Vec<String> {
        let start = now();
        let mut failures = Vec::new();
        let mut fault_count = 0;
        for fault in faults {
            failures.extend(self.test(fault).into_iter().map(|text| format!("{fault:?}: {text}")));
            fault_count += 1;
            if !holds_within(3 * FAULT_DURATION, || self.all_hold_their_leases()) {
                failures.push(format!("{fault:?}: the clients did not get their leases back"));
                break;
            }
            if now() >= end || self.deployment.kind == Kind::NoLock {
                break;
            }
        }
        failures.extend(self.judge_history(start, fault_count));
        failures
    }

    fn note(&mut self, text: String) {
        self.clients.history().timeline.push((now(), text));
    }

    fn all_hold_their_leases(&mut self) -> bool {
        let recently = now() - Duration::from_secs(2);
        let is_current = |it: &&Tenure| it.is_steady() && !it.has_ended && it.last > recently;
        let mut tenures = self.clients.history().tenures();
        tenures.clone().filter(is_current).count() == CLIENTS.len() * TTLS.len() * 3
            && tenures.any(|tenure| tenure.lock == "many")
    }

    /// Returns the failures that only the whole history shows.
    fn judge_history(&mut self, start: Duration, fault_count: u64) -> Vec<String> {
        let kind = self.deployment.kind;
        let history = self.clients.history();
        let found = history.violations();
        println!("  {fault_count} faults, {} grants; {found:?}", history.tenures().count());
        let is_as_expected = match kind {
            Kind::NoLock => found.overlaps > 0 && found.token_regressions > 0,
            _ if kind.is_lossy() => found.overlaps_beyond_ttl == 0,
            _ => found.overlaps + found.token_regressions + found.repeated_ticks == 0,
        };
        let mut failures = Vec::from_iter((!is_as_expected).then(|| format!("{found:?}")));
        // A new client does not wait for a store of which no server responds.
        let is_excused = |message: &str| kind == Kind::Mysql && message.starts_with("a new client");
        let errors =
            history.errors.iter().filter(|it| it.client != VICTIM && !is_excused(&it.value));
        failures.extend(errors.map(|error| format!("{}: {}", error.client, error.value)));

        // A failover or a step of a clock can return the permits of a window early.
        let admitted = history.admissions.iter().filter(|it| it.at > start).count() as u64;
        let limit = RATE_LIMIT * ((now() - start).as_secs() + 2 + 2 * fault_count);
        if admitted > limit && kind != Kind::NoLock {
            failures
                .push(format!("the rate limiter admitted {admitted} calls, of at most {limit}"));
        }
        // Such a token would be followed by a lower one once all nodes have restarted.
        let latest = UNIX_EPOCH.elapsed().expect("a time") + Duration::from_secs(10);
        if kind == Kind::Redlock
            && history.tenures().any(|it| u128::from(it.token) > latest.as_micros())
        {
            failures.push("a fencing token is ahead of the clocks of the majority".to_owned());
        }
        failures
    }

    /// Applies `fault`, repairs it, and returns the failures.
    fn test(&mut self, fault: Fault) -> Vec<String> {
        // A fault's effect depends on where it falls between two renewals.
        sleep(Duration::from_millis(self.random.below(3000)));
        let start = now();
        let leader = self.deployment.leader();
        self.note(format!("{fault:?} begins; the leader is {leader}"));
        let duration = self.apply(fault, leader);
        let applied = now();
        sleep(duration);
        let was_served = duration.is_zero() || self.grants_after(applied + duration / 2);
        self.note(format!("{fault:?} ends"));
        self.repair(fault);
        let repaired = now();
        let is_served = holds_within(FAULT_DURATION, || self.grants_after(repaired));
        // A lease that the repair has ended is found at its next renewal.
        sleep((repaired + RENEWAL_INTERVAL).saturating_sub(now()));

        let mut failures = self.judge_leases(fault, start);
        failures.extend((!was_served).then(|| "no grants during the fault".to_owned()));
        failures.extend((!is_served).then(|| "no grants after the fault".to_owned()));
        if self.deployment.kind != Kind::Redlock {
            failures.extend(self.judge_recipes(fault));
        }
        failures
    }

    /// Reports what the healthy clients have seen since `start`, and returns the losses that must not be.
    fn judge_leases(&mut self, fault: Fault, start: Duration) -> Vec<String> {
        let healthy = self.clients.history().tenures().filter(|tenure| tenure.client != VICTIM);
        let was_lost =
            |it: &&Tenure| it.is_steady() && it.lost_reason.is_some() && it.last >= start;
        let lost: Vec<_> = healthy.clone().filter(was_lost).collect();
        let losses = TTLS.map(|ttl| lost.iter().filter(|tenure| tenure.ttl == ttl).count());
        let grants = healthy.filter(|tenure| tenure.lock == MUTEX && tenure.first > start);
        let mut times: Vec<_> = grants.map(|tenure| tenure.first).chain([start]).collect();
        times.sort();
        let gap = times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
        println!("  {fault:?}: no grant for {gap:.1?}; lost at ttls {TTLS:?}: {losses:?} of 6");
        let at_default_ttl = lost.iter().filter(|tenure| Some(&tenure.ttl) == TTLS.last());
        at_default_ttl
            .map(|tenure| format!("lost {}: {:?}", tenure.lock, tenure.lost_reason))
            .collect()
    }

    /// Checks that the job runs, and that the rate limiter admits calls.
    fn judge_recipes(&mut self, fault: Fault) -> Vec<String> {
        let wall_time = UNIX_EPOCH.elapsed().expect("a time").as_secs();
        if fault == Fault::ClientClock && self.clients.reset_job_if_ahead() {
            // The reset lets the ticks that ran early run again.
            self.clients.history().ticks.retain(|tick| tick.value <= wall_time);
            self.note("the job was overdue, and is reset".to_owned());
        }
        let since = now();
        let clients = &mut self.clients;
        let ticks =
            holds_within(FAULT_DURATION, || clients.history().ticks.iter().any(|it| it.at > since));
        let admits = holds_within(SHORT_FAULT_DURATION, || {
            clients.history().admissions.iter().any(|it| it.at > since && it.client != VICTIM)
        });
        let checks = [(ticks, "the job has stopped"), (admits, "the rate limiter is closed")];
        checks.into_iter().filter(|(holds, _)| !holds).map(|(_, text)| text.to_owned()).collect()
    }

    /// Returns whether each healthy client was granted the contended lock after `time`.
    fn grants_after(&mut self, time: Duration) -> bool {
        let grants =
            self.clients.history().tenures().filter(|it| it.lock == MUTEX && it.first > time);
        let was_granted = |client: &Host| grants.clone().any(|tenure| tenure.client == *client);
        // These have no queue, so a waiter can starve.
        match self.deployment.kind {
            Kind::Redlock | Kind::Kubernetes => CLIENTS[1..].iter().any(was_granted),
            _ => CLIENTS[1..].iter().all(was_granted),
        }
    }

    /// Begins `fault`, and returns how long it should last.
    fn apply(&mut self, fault: Fault, leader: Host) -> Duration {
        let Self { deployment, clients, random } = self;
        match fault {
            Fault::Split => network::partition(&[leader, VICTIM], &Host::all()),
            Fault::Isolate => network::partition(&[leader], &deployment.servers),
            Fault::Pause => leader.signal(Signal::STOP),
            Fault::Kill => deployment.kill(leader),
            Fault::PauseThenSplit => {
                VICTIM.signal(Signal::STOP);
                sleep(Duration::from_secs(18));
                VICTIM.signal(Signal::CONT);
                sleep(Duration::from_millis(100));
                let follower = deployment.servers.iter().find(|host| **host != leader);
                network::partition(&[*follower.expect("it is a cluster"), VICTIM], &Host::all());
            }
            Fault::NewReplica => {
                network::block_port(VICTIM, 26379);
                deployment.add_preferred_replica(leader);
                network::partition(&[leader], &deployment.servers);
            }
            Fault::Delay => {
                stutter(&deployment.servers);
                return Duration::ZERO;
            }
            Fault::RollingRestart => {
                deployment.restart_in_turn(random);
                return Duration::ZERO;
            }
            Fault::Switchover => {
                deployment.switch_over();
                // A new process finds the new primary, whatever the others do.
                VICTIM.signal(Signal::KILL);
                clients.start_worker(VICTIM);
            }
            Fault::Reshard => {
                deployment.reshard(MUTEX, random);
                return Duration::ZERO;
            }
            Fault::StuckSlot | Fault::BlockedRow => {
                deployment.block("stuck");
                return FAULT_DURATION;
            }
            Fault::ServerClock | Fault::ClientClock => {
                let server = random.choose(&deployment.servers);
                let (host, clock) = match fault {
                    Fault::ServerClock => (server, deployment.clock(server)),
                    _ => (VICTIM, &clients.victim_clock),
                };
                let error = random.choose(&CLOCK_ERRORS);
                clock.set(error);
                self.note(format!("the clock of {host} is off by {error} s"));
                return SHORT_FAULT_DURATION;
            }
            Fault::PauseClient | Fault::KillClient => {
                VICTIM.signal(if fault == Fault::KillClient { Signal::KILL } else { Signal::STOP });
                return SHORT_FAULT_DURATION;
            }
        }
        if deployment.kind == Kind::Postgres {
            deployment.promote_standby();
        }
        FAULT_DURATION
    }

    fn repair(&mut self, fault: Fault) {
        let Self { deployment, clients, .. } = self;
        match fault {
            // The former primary is rebuilt as a standby.
            Fault::Split | Fault::Isolate | Fault::Pause if deployment.kind == Kind::Postgres => {
                deployment.kill(Host(1 - deployment.leader().0));
            }
            Fault::StuckSlot | Fault::BlockedRow => deployment.unblock("stuck"),
            Fault::ServerClock => {
                deployment.servers.iter().for_each(|it| deployment.clock(*it).set(0))
            }
            Fault::ClientClock => clients.victim_clock.set(0),
            Fault::KillClient => clients.start_worker(VICTIM),
            _ => {}
        }
        network::heal();
        Host::all().into_iter().for_each(|host| host.signal(Signal::CONT));
        deployment.servers.clone().into_iter().for_each(|host| deployment.start(host));
        deployment.wait_until_healthy();
    }
}

/// Delays responses without `netem`, which not every kernel has. No stall is long enough for an election.
fn stutter(servers: &[Host]) {
    const STALL: Duration = Duration::from_millis(600);
    let end = now() + FAULT_DURATION;
    while now() < end {
        servers.iter().for_each(|server| server.signal(Signal::STOP));
        sleep(STALL);
        servers.iter().for_each(|server| server.signal(Signal::CONT));
        sleep(STALL / 2);
    }
}

fn now() -> Duration {
    Duration::from_nanos(boot_nanos())
}
