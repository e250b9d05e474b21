//! The lock manager, release requests and auditing. Most cases run on each store in real time.
//! Request counts are measured in virtual time.

mod audit;
mod config;
mod fixture;
mod poll_rate;
mod release_request;
mod routing;
mod usage;

use std::pin::Pin;
use std::time::Duration;

use fixture::Fixture;
use leasehold_testkit::server::{RedisSetup, ServerKind, on_redis};
use leasehold_testkit::tempdir;
use libtest_mimic::Trial;

/// A case that runs for longer than this is considered hung.
const CASE_TIMEOUT: Duration = Duration::from_secs(120);

/// A test that runs once on each store.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    /// Whether the case needs a store that processes can share.
    multi_process: bool,
    run: for<'s> fn(&'s Fixture) -> Pin<Box<dyn Future<Output = ()> + 's>>,
}

/// A test that needs no store, or creates its own.
type Standalone = (&'static str, fn());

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

macro_rules! standalone {
    ($($name:ident),* $(,)?) => {
        &[$((concat!(module_path!(), "::", stringify!($name)), $name)),*]
    };
}
use standalone;

pub(crate) fn trials() -> Vec<Trial> {
    let cases = [release_request::CASES, audit::CASES, routing::CASES];
    let mut trials = Vec::new();
    for case in cases.into_iter().flatten() {
        let name = case.name.trim_start_matches("system::manager::");
        let case = *case;
        if !case.multi_process {
            trials.push(Trial::test(format!("memory::{name}"), move || {
                run_case(case, &Fixture::on_memory());
                Ok(())
            }));
        }
        trials.push(Trial::test(format!("sqlite::{name}"), move || {
            let dir = tempdir("manager").map_err(|error| error.to_string())?;
            run_case(case, &Fixture::on_sqlite(dir.path()));
            Ok(())
        }));
        trials.push(Trial::ignorable_test(format!("redis::{name}"), move || {
            on_redis(&RedisSetup::new(ServerKind::Redis), |server| {
                run_case(case, &Fixture::on_redis(server))
            })
        }));
    }
    let standalone = [
        config::STANDALONE,
        usage::STANDALONE,
        poll_rate::STANDALONE,
        routing::STANDALONE,
        audit::STANDALONE,
    ];
    for (name, test) in standalone.into_iter().flatten() {
        trials.push(Trial::test(name.trim_start_matches("system::manager::"), move || {
            test();
            Ok(())
        }));
    }
    trials.push(Trial::ignorable_test(
        "redis::routing::health_check_queries_unresponsive_stores_concurrently",
        || {
            on_redis(
                &RedisSetup::new(ServerKind::Redis),
                routing::health_check_queries_unresponsive_stores_concurrently,
            )
        },
    ));
    trials
}

fn run_case(case: Case, fixture: &Fixture) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("create a runtime");
    runtime.block_on(async {
        let result = tokio::time::timeout(CASE_TIMEOUT, (case.run)(fixture)).await;
        result.unwrap_or_else(|_| panic!("{} timed out", case.name));
    });
}
