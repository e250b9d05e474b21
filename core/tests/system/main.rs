//! Tests with the operating system, and with other libraries and their databases, in real time.
#![allow(clippy::disallowed_methods, reason = "real threads and servers in real time")]

#[path = "../common/mod.rs"]
mod common;

mod clock;
mod cost;
mod disk;
#[cfg(all(feature = "postgres", feature = "mysql"))]
mod fencing_sql;
mod interop;
mod leaks;
mod shared_host;

use std::process::ExitCode;

use leasehold_testkit::suite;

/// The tests spend most of their time waiting for deadlines.
const THREADS: usize = 8;

fn main() -> ExitCode {
    if clock::run_as_child() || cost::run_as_child() || leaks::run_as_child() {
        return ExitCode::SUCCESS;
    }
    let report = Box::leak(Box::default());
    let suites = [
        leaks::tests(),
        cost::tests(),
        interop::tests(report),
        #[cfg(all(feature = "postgres", feature = "mysql"))]
        fencing_sql::tests(),
        disk::tests(),
        shared_host::tests(),
        clock::tests(),
    ];
    let code = suite::run(THREADS, suites.into_iter().flatten());
    report.write();
    code
}
