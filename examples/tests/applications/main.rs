//! Runs the reference applications. The harness reports a test as ignored if Redis is unavailable,
//! which the standard one cannot do.

mod bank;
#[path = "../examples/common.rs"]
mod common;
mod flash_sale;

use std::process::ExitCode;

use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind};
use libtest_mimic::{Arguments, Completion, Trial};

fn main() -> ExitCode {
    let trials = vec![
        Trial::test("bank::survives_faults_on_sqlite_and_detects_tampering", || {
            bank::survives_faults_on_sqlite_and_detects_tampering();
            Ok(())
        }),
        on_redis("bank::survives_faults_on_redis", bank::survives_faults_on_redis),
        // The flash sale starts its own server, from the same executable.
        on_redis("flash_sale::all_stages_run_and_stock_survives_kills_and_pauses", |_| {
            flash_sale::all_stages_run_and_stock_survives_kills_and_pauses();
        }),
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn on_redis(name: &str, test: fn(&RedisServer)) -> Trial {
    let required = std::env::var("REQUIRE").unwrap_or_default();
    let is_required = required.split([' ', ',']).any(|item| item == "redis");
    Trial::ignorable_test(name, move || {
        match RedisServer::start(&RedisSetup::new(ServerKind::Redis)) {
            Ok(server) => {
                test(&server);
                Ok(Completion::Completed)
            }
            Err(reason) if is_required => Err(reason.into()),
            Err(reason) => Ok(Completion::ignored_with(reason)),
        }
    })
}
