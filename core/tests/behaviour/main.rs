//! The shared suites: what every store must do, run on each deployment that has what a case needs.
//!
//! `leasehold_testkit::deployments` lists the deployments. With `LEASEHOLD_TEST_URL`, the only one
//! is the store at that URL.
#![allow(clippy::disallowed_methods, reason = "real threads and servers in real time")]

#[path = "../common/mod.rs"]
mod common;

mod cohort;
mod deadlock;
mod external;
mod faults;
mod fixture;
mod languages;
mod load;
mod lock_modes;
mod manager;
mod names;
mod recipes;
mod recovery;
mod scenarios;
mod slow;
mod tickets;
mod universal;
mod unsupported;

use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};

use leasehold_testkit::deployments::{MatrixCase, Scope, Target, external_url, matrix};
use leasehold_testkit::suite;
use leasehold_testkit::tier::Tier;

/// The cases mostly wait, so more of them run at once than there are cores.
const THREADS: usize = 8;
/// The user's store may limit the number of connections.
const EXTERNAL_THREADS: usize = 4;

type Case = suite::Case<fn(&Target<'_>)>;

fn main() -> ExitCode {
    let mut tests = match matrix(&cases()) {
        Ok(tests) => tests,
        Err(reason) => {
            eprintln!("{reason}");
            return ExitCode::FAILURE;
        }
    };
    tests.extend(languages::tests());
    if external_url().is_some() {
        return suite::run(EXTERNAL_THREADS, tests);
    }
    let others = [recipes::tests(), manager::tests(), scenarios::tests(), external::tests()];
    tests.extend(others.into_iter().flatten());
    suite::run(THREADS, tests)
}

/// The slowest suites come first, so that the threads finish together.
fn cases() -> Vec<(Scope, MatrixCase)> {
    let suites: [(Scope, &[&[Case]]); 7] = [
        (Scope::Fixed(Tier::Soak), &[recovery::CASES, slow::SOAK]),
        (Scope::Fixed(Tier::Rest), &[slow::SAMPLE, languages::ALL_LANGUAGES]),
        (Scope::Essential, &[faults::CASES, languages::FORK]),
        (Scope::Sampled, &[languages::BASIC_LANGUAGES]),
        (Scope::Sampled, recipes::CASES),
        (Scope::Sampled, manager::CASES),
        (Scope::Essential, &[universal::CASES, unsupported::CASES, tickets::CASES]),
    ];
    let mut cases = Vec::new();
    for (scope, lists) in suites {
        for Case { name, needs, run } in lists.iter().copied().flatten() {
            cases.push((scope, MatrixCase { name, needs, run }));
        }
    }
    cases.extend(scenarios::cases().into_iter().map(|case| (Scope::Sampled, case)));
    let busy =
        [lock_modes::CASES, cohort::CASES, load::CASES, deadlock::CASES, names::CASES].concat();
    let spacing = cases.len() / busy.len();
    for (index, case) in busy.into_iter().enumerate() {
        cases.insert(index * spacing, (Scope::Sampled, throttled(index, case)));
    }
    cases
}

/// Lets only two cases run at a time whose threads never rest. More would starve the other cases'
/// renewals, which share one watchdog thread.
fn throttled(index: usize, case: Case) -> MatrixCase {
    static SLOTS: [Mutex<()>; 2] = [const { Mutex::new(()) }; 2];
    let run = move |target: &Target<'_>| {
        let _slot = SLOTS[index % SLOTS.len()].lock().unwrap_or_else(PoisonError::into_inner);
        (case.run)(target);
    };
    MatrixCase { name: case.name, needs: case.needs, run: Box::leak(Box::new(run)) }
}
