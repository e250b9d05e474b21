//! What is specific to one store. `behaviour` has what all stores must do.
#![allow(clippy::disallowed_methods, reason = "real threads and servers in real time")]

#[path = "../common/mod.rs"]
mod common;

#[cfg(all(feature = "s3", feature = "dynamodb"))]
mod aws;
mod doctor;
#[cfg(feature = "etcd")]
mod etcd;
mod files;
mod floods;
#[cfg(any(feature = "kubernetes", all(feature = "s3", feature = "dynamodb")))]
mod http;
#[cfg(feature = "kubernetes")]
mod kubernetes;
#[cfg(any(feature = "kubernetes", all(feature = "s3", feature = "dynamodb")))]
mod records;
mod redis;
mod redlock;
#[cfg(all(feature = "postgres", feature = "mysql"))]
mod sql;
#[cfg(all(feature = "kubernetes", feature = "s3", feature = "dynamodb"))]
mod untrusted;
#[cfg(feature = "zookeeper")]
mod zookeeper;

use std::process::ExitCode;

use common::support;

/// The tests spend most of their time waiting for deadlines.
const THREADS: usize = 10;

fn main() -> ExitCode {
    // One store after the other, so that its tests overlap and share a server.
    let suites = [
        files::tests(),
        floods::tests(),
        #[cfg(all(feature = "kubernetes", feature = "s3", feature = "dynamodb"))]
        untrusted::tests(),
        #[cfg(feature = "etcd")]
        etcd::tests(),
        redis::tests(),
        #[cfg(all(feature = "postgres", feature = "mysql"))]
        sql::tests(),
        redlock::tests(),
        #[cfg(feature = "zookeeper")]
        zookeeper::tests(),
        #[cfg(feature = "kubernetes")]
        kubernetes::tests(),
        #[cfg(all(feature = "s3", feature = "dynamodb"))]
        aws::tests(),
    ];
    leasehold_testkit::suite::run(THREADS, suites.into_iter().flatten())
}
