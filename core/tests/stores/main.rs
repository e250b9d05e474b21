//! Tests of the stores that run on servers, as they are deployed.
//!
//! [`shared`] has the failures that every store must survive. Each other module runs them on one
//! store, and adds what is specific to it.
#![allow(clippy::disallowed_methods, reason = "real threads and servers in real time")]

mod deployment;
mod doctor;
#[cfg(feature = "etcd")]
mod etcd;
mod languages;
mod outage_policy;
mod recovery;
mod redis;
mod redlock;
mod shared;
mod sql;
mod support;
#[cfg(feature = "zookeeper")]
mod zookeeper;

use std::process::ExitCode;

use libtest_mimic::Arguments;

/// The tests spend most of their time waiting for deadlines.
const THREADS: usize = 6;

fn main() -> ExitCode {
    let suites = [
        languages::trials(),
        #[cfg(feature = "etcd")]
        etcd::trials(),
        // One store after the other, so that its tests overlap and share a server.
        redis::trials(),
        sql::trials(),
        doctor::trials(),
        redlock::trials(),
        #[cfg(feature = "zookeeper")]
        zookeeper::trials(),
        outage_policy::trials(),
    ];
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(THREADS);
    libtest_mimic::run(&arguments, suites.into_iter().flatten().collect()).exit_code()
}
