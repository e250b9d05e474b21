//! The recipes on each store in real time, with multiple clients and with processes that are killed.
#![allow(clippy::disallowed_methods, reason = "real threads and servers in real time")]

#[path = "../common/mod.rs"]
mod common;

mod advisor;
mod barrier;
mod cache;
mod election;
mod fixture;
mod job;
mod job_virtual;
mod latch;
mod rate_limiter;
mod rate_limiter_stores;
mod registry;
mod saga;
mod saga_virtual;
mod sharding;

use std::pin::Pin;
use std::process::ExitCode;
use std::time::Duration;

use fixture::Fixture;
use leasehold_testkit::server::{RedisSetup, ServerKind, on_redis};
use leasehold_testkit::tempdir;
use libtest_mimic::{Arguments, Completion, Failed, Trial};

/// The cases mostly wait, so more of them run at once than there are cores.
const THREADS: usize = 6;
/// A case that runs for longer than this is considered hung.
const CASE_TIMEOUT: Duration = Duration::from_secs(120);

/// A test that runs once on each store.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    /// Whether the case needs a store that processes can share.
    multi_process: bool,
    run: fn(Fixture) -> Pin<Box<dyn Future<Output = ()>>>,
}

/// Lists the cases that run on any store, then those that need a store that processes can share.
macro_rules! cases {
    (single_process: $($single_process:ident),* $(,)?; multi_process: $($multi_process:ident),* $(,)? $(;)?) => {
        &[
            $(super::Case {
                name: concat!(module_path!(), "::", stringify!($single_process)),
                multi_process: false,
                run: |fixture| Box::pin($single_process(fixture)),
            },)*
            $(super::Case {
                name: concat!(module_path!(), "::", stringify!($multi_process)),
                multi_process: true,
                run: |fixture| Box::pin($multi_process(fixture)),
            },)*
        ]
    };
}
use cases;

/// Lists tests that need no store.
macro_rules! plain_tests {
    ($($test:ident),* $(,)?) => {
        vec![$(libtest_mimic::Trial::test(
            concat!(module_path!(), "::", stringify!($test)).trim_start_matches("recipes::"),
            || {
                $test();
                Ok(())
            },
        )),*]
    };
}
use plain_tests;

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(THREADS);
    libtest_mimic::run(&arguments, trials()).exit_code()
}

fn trials() -> Vec<Trial> {
    let cases: Vec<&Case> = [
        barrier::CASES,
        cache::CASES,
        election::CASES,
        job::CASES,
        latch::CASES,
        rate_limiter::CASES,
        registry::CASES,
        saga::CASES,
        sharding::CASES,
    ]
    .into_iter()
    .flatten()
    .collect();
    let mut trials = Vec::new();
    for case in cases {
        let name = case.name.trim_start_matches("recipes::");
        let case = *case;
        if !case.multi_process {
            trials.push(Trial::test(format!("memory::{name}"), move || {
                run_case(case, &format!("memory://{}", case.name.replace("::", "-")));
                Ok(())
            }));
        }
        trials.push(Trial::test(format!("sqlite::{name}"), move || {
            let dir = tempdir("recipes").map_err(|error| error.to_string())?;
            run_case(case, &format!("sqlite://{}", dir.path().join("locks.db").display()));
            Ok(())
        }));
        trials.push(Trial::ignorable_test(format!("redis::{name}"), move || run_on_redis(case)));
        #[cfg(feature = "etcd")]
        trials.push(Trial::ignorable_test(format!("etcd::{name}"), move || {
            leasehold_testkit::server::on_etcd(|url| run_case(case, url))
        }));
    }
    trials.push(Trial::ignorable_test("redis::job::lost_response", job::lost_response));
    trials.extend(job_virtual::trials());
    trials.extend(rate_limiter_stores::trials());
    trials.extend(saga_virtual::trials());
    trials.extend(advisor::trials());
    trials.extend(sharding::trials());
    trials
}

fn run_on_redis(case: Case) -> Result<Completion, Failed> {
    on_redis(&RedisSetup::new(ServerKind::Redis), |server| run_case(case, &server.url()))
}

fn run_case(case: Case, url: &str) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("create a runtime");
    let fixture = Fixture::new(url);
    runtime.block_on(async {
        let result = tokio::time::timeout(CASE_TIMEOUT, (case.run)(fixture)).await;
        result.unwrap_or_else(|_| panic!("{} timed out", case.name));
    });
}
