//! Tests with real servers, processes and files, in real time.
//!
//! They spend most of their time waiting for deadlines, so they share one binary and run
//! concurrently. A test that needs a server that this machine lacks is reported as ignored.
#![allow(clippy::disallowed_methods, reason = "real threads and servers in real time")]

#[path = "../common/mod.rs"]
mod common;

mod clock;
mod cohort_real;
mod disk;
#[cfg(feature = "etcd")]
mod etcd;
mod faults;
mod fencing_sql;
mod interop;
mod lock_modes_real;
mod manager;

use std::process::ExitCode;
use std::sync::Arc;

use leasehold_testkit::server::{SharedSqlServer, SqlKind};
use libtest_mimic::Arguments;

const THREADS: usize = 8;

fn main() -> ExitCode {
    if clock::run_as_child() {
        return ExitCode::SUCCESS;
    }
    // Dropped when `main` returns, which stops the servers and deletes their directories.
    let databases = SqlKind::ALL.map(|kind| Arc::new(SharedSqlServer::new(kind)));
    let interop_report = Box::leak(Box::default());
    let suites = [
        #[cfg(feature = "etcd")]
        ("etcd", etcd::trials()),
        ("faults", faults::trials()),
        ("interop", interop::trials(interop_report)),
        ("manager", manager::trials()),
        ("fencing_sql", fencing_sql::trials(&databases)),
        ("disk", disk::trials()),
        ("clock", clock::trials()),
        ("lock_modes_real", lock_modes_real::trials()),
        ("cohort_real", cohort_real::trials()),
    ];
    let trials = suites
        .into_iter()
        .flat_map(|(suite, trials)| trials.into_iter().map(move |trial| trial.with_kind(suite)));
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(THREADS);
    let conclusion = libtest_mimic::run(&arguments, trials.collect());
    if conclusion.num_filtered_out == 0 && conclusion.num_passed > 0 {
        interop_report.write();
    }
    conclusion.exit_code()
}
