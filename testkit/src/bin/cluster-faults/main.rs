//! `cluster-faults [STORE...]` applies random faults to real clusters while three clients use them, and
//! checks what the clients saw. It needs root, iproute2, nftables and the built wheel.
//!
//! The stores are `no-lock`, `etcd`, `zookeeper`, `sentinel`, `cluster`, `redlock`, `postgres`, `mysql`
//! and `kubernetes`. `no-lock` is the control, which passes only if the checks fail.
//!
//! * `LEASEHOLD_MINUTES` is how long each store is tested, by default 10.
//! * `LEASEHOLD_SEED` repeats the faults of an earlier run, though not their exact timing.
//! * `LEASEHOLD_FAULTS=Split,Kill` selects faults.
//!
//! Client `c0` is the victim of client faults, and joins the minority of a partition. The others
//! always reach the majority, so they are *healthy*: at the default ttl they must keep their leases,
//! their waits must not fail, and their job and rate limiter must go on after each fault.

#![allow(clippy::disallowed_methods, reason = "drives real processes in real time")]

mod clients;
mod deployment;
mod fault;
mod history;
mod kubernetes;
mod maintenance;
mod nemesis;
mod network;
mod probe;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use deployment::Kind;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let parse = |name: &String| Kind::ALL.into_iter().find(|kind| kind.name() == name);
    let Some(mut kinds) = arguments.iter().map(parse).collect::<Option<Vec<_>>>() else {
        eprintln!("usage: cluster-faults [{}]...", Kind::ALL.map(Kind::name).join("|"));
        return ExitCode::FAILURE;
    };
    if kinds.is_empty() {
        kinds = Kind::ALL.to_vec();
    }
    network::enter();
    let minutes = std::env::var("LEASEHOLD_MINUTES").map_or(Ok(10), |text| text.parse());
    let duration = Duration::from_mins(minutes.expect("LEASEHOLD_MINUTES is a whole number"));
    let seed = leasehold_testkit::seed();
    let mut exit_code = ExitCode::SUCCESS;
    for kind in kinds {
        println!("{}", kind.name());
        if !nemesis::run(kind, duration, seed) {
            exit_code = ExitCode::FAILURE;
        }
    }
    exit_code
}

/// Polls until `condition` holds. Returns false after `limit`.
fn holds_within(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    while !condition() {
        if Instant::now() > deadline {
            return false;
        }
        std::thread::sleep(Duration::from_millis(250));
    }
    true
}

/// Polls until a step of the set-up has succeeded.
#[track_caller]
fn wait_for(step: &str, condition: impl FnMut() -> bool) {
    assert!(holds_within(Duration::from_secs(120), condition), "timed out waiting for {step}");
}
