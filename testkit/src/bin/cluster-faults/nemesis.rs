//! Applies one fault after another, and judges what the healthy clients saw during each.

use std::thread::sleep;
use std::time::Duration;

use leasehold_testkit::Process;
use leasehold_testkit::oracle::boot_nanos;
use rustix::process::Signal;

use crate::deployment::{Deployment, Kind};
use crate::history::{History, Tenure};
use crate::network::{self, CLIENTS, Host};
use crate::worker::{MUTEX, STEADY, TTLS};
use crate::{holds_within, wait_for};

const VICTIM: Host = CLIENTS[0];
/// Longer than the default ttl, so that a lease which is not renewed during a fault is lost.
const FAULT_DURATION: Duration = Duration::from_secs(35);
/// That of the default ttl, with its jitter.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(12);
const CLIENT_FAULT_DURATION: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    /// The leader and the victim are cut off from all others.
    Split,
    /// The leader is cut off from the other servers, but every client still reaches it.
    Isolate,
    Pause,
    Kill,
    /// The victim is paused for most of a ttl, resumes, and is then cut off with a follower.
    PauseThenSplit,
    RollingRestart,
    PauseClient,
    KillClient,
}

impl Fault {
    fn all_for(kind: Kind) -> Vec<Self> {
        use Fault::*;
        let mut faults = match kind {
            Kind::NoLock => return vec![PauseClient],
            // It has no leader to isolate.
            Kind::Redlock => vec![Split, Pause, Kill, PauseThenSplit],
            // Without its only synchronous standby, the primary rightly stops.
            Kind::Postgres => vec![Split, Isolate, Pause, Kill],
            _ => vec![Split, Isolate, Pause, Kill, PauseThenSplit],
        };
        faults.extend([RollingRestart, PauseClient, KillClient]);
        if let Ok(selected) = std::env::var("LEASEHOLD_FAULTS") {
            faults.retain(|fault| selected.split(',').any(|name| name == format!("{fault:?}")));
        }
        faults
    }
}

struct Run {
    deployment: Deployment,
    /// Includes those that were killed, for their output.
    workers: Vec<(Host, Process)>,
}

/// Tests one kind of store, and returns the failures.
pub(crate) fn run(kind: Kind) -> Vec<String> {
    let mut run = Run { deployment: Deployment::new(kind), workers: Vec::new() };
    CLIENTS.into_iter().for_each(|client| run.start_worker(client));
    let mut failures = Vec::new();
    for fault in Fault::all_for(kind) {
        wait_for("the clients", || run.all_hold_their_leases());
        failures.extend(run.test(fault).into_iter().map(|text| format!("{fault:?}: {text}")));
    }
    let history = run.history();
    let found = history.violations();
    println!("  {} grants; {found:?}", history.tenures.len());
    let healthy_errors = history.errors.iter().filter(|(client, _)| *client != VICTIM);
    failures.extend(healthy_errors.map(|(client, error)| format!("{client}: {error}")));
    let is_as_expected = match kind {
        Kind::NoLock => found.overlaps > 0 && found.token_regressions > 0,
        _ if kind.is_lossy() => found.overlaps_beyond_ttl == 0,
        _ => found.overlaps == 0 && found.token_regressions == 0,
    };
    failures.extend((!is_as_expected).then(|| format!("unexpected: {found:?}")));
    failures
}

impl Run {
    fn start_worker(&mut self, client: Host) {
        let mut command = client.command(std::env::current_exe().expect("the program has a path"));
        command.args(["--worker", &client.to_string(), &self.deployment.url()]);
        self.workers.push((client, Process::start(&mut command)));
    }

    fn history(&self) -> History {
        let mut history = History::default();
        self.workers.iter().for_each(|(client, worker)| history.add(*client, &worker.lines()));
        history
    }

    fn all_hold_their_leases(&self) -> bool {
        let recently = now() - Duration::from_secs(2);
        let is_current = |tenure: &&Tenure| !tenure.has_ended && tenure.last > recently;
        let history = self.history();
        let steady = history.tenures.iter().filter(|tenure| is_steady(tenure)).filter(is_current);
        steady.count() == CLIENTS.len() * TTLS.len() * 3
    }

    /// Applies `fault`, repairs it, and returns the failures.
    fn test(&mut self, fault: Fault) -> Vec<String> {
        let start = now();
        let duration = self.apply(fault);
        sleep((start + duration).saturating_sub(now()));
        let was_served = fault == Fault::RollingRestart || self.serves_after(start + duration / 2);
        self.repair(fault);
        let repaired = now();
        let is_served = holds_within(FAULT_DURATION, || self.serves_after(repaired));
        // A lease that the repair has ended is found at its next renewal.
        sleep((repaired + RENEWAL_INTERVAL).saturating_sub(now()));

        let history = self.history();
        let healthy = || history.tenures.iter().filter(|tenure| tenure.client != VICTIM);
        let was_lost = |tenure: &&Tenure| tenure.lost_reason.is_some() && tenure.last >= start;
        let lost: Vec<_> = healthy().filter(|tenure| is_steady(tenure)).filter(was_lost).collect();
        let losses = TTLS.map(|ttl| lost.iter().filter(|tenure| tenure.ttl == ttl).count());
        let grants = healthy().filter(|tenure| tenure.lock == MUTEX && tenure.first > start);
        let times: Vec<_> = [start].into_iter().chain(grants.map(|tenure| tenure.first)).collect();
        let gap = times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
        println!("  {fault:?}: no grant for {gap:.1?}; lost at ttls {TTLS:?}: {losses:?} of 6");

        let at_default_ttl = lost.iter().filter(|tenure| Some(&tenure.ttl) == TTLS.last());
        let mut failures: Vec<_> = at_default_ttl
            .map(|tenure| format!("lost {}: {:?}", tenure.lock, tenure.lost_reason))
            .collect();
        failures.extend((!was_served).then(|| "no grants during the fault".to_owned()));
        failures.extend((!is_served).then(|| "no grants after the fault".to_owned()));
        failures
    }

    /// Returns whether each healthy client was granted the contended lock after `time`.
    fn serves_after(&self, time: Duration) -> bool {
        let mut grants = self.history().tenures;
        grants.retain(|tenure| tenure.lock == MUTEX && tenure.first > time);
        CLIENTS[1..].iter().all(|client| grants.iter().any(|tenure| tenure.client == *client))
    }

    /// Begins `fault`, and returns how long it should last.
    fn apply(&mut self, fault: Fault) -> Duration {
        let deployment = &mut self.deployment;
        let leader = deployment.leader();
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
                return Duration::from_secs(18) + FAULT_DURATION;
            }
            Fault::RollingRestart => {
                for host in deployment.servers.clone() {
                    deployment.stop(host);
                    deployment.start(host);
                    deployment.wait_until_healthy();
                    sleep(Duration::from_secs(2));
                }
                return Duration::ZERO;
            }
            Fault::PauseClient | Fault::KillClient => {
                VICTIM.signal(if fault == Fault::KillClient { Signal::KILL } else { Signal::STOP });
                return CLIENT_FAULT_DURATION;
            }
        }
        if deployment.kind == Kind::Postgres {
            deployment.promote_standby();
        }
        FAULT_DURATION
    }

    fn repair(&mut self, fault: Fault) {
        let deployment = &mut self.deployment;
        if deployment.kind == Kind::Postgres
            && matches!(fault, Fault::Split | Fault::Isolate | Fault::Pause)
        {
            // The former primary is rebuilt as a standby.
            deployment.kill(Host(1 - deployment.leader().0));
        }
        network::heal();
        Host::all().into_iter().for_each(|host| host.signal(Signal::CONT));
        deployment.servers.clone().into_iter().for_each(|host| deployment.start(host));
        deployment.wait_until_healthy();
        if fault == Fault::KillClient {
            self.start_worker(VICTIM);
        }
    }
}

/// Returns whether its client means to hold this lease forever.
fn is_steady(tenure: &Tenure) -> bool {
    tenure.lock.starts_with(&format!("{STEADY}-{}", tenure.client))
}

fn now() -> Duration {
    Duration::from_nanos(boot_nanos())
}
