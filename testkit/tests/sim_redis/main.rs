//! Differential tests: the simulated Redis must return the same bytes as a real server for the same
//! random requests. Otherwise, simulations would test clients against behaviour that no real server
//! has.

mod commands;
mod connections;
mod expiry;
mod pair;
mod raw_connection;
mod request;
mod scripts;

use leasehold_testkit::server::{RedisSetup, ServerKind, on_redis};
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;
use pair::ServerPair;

fn main() -> std::process::ExitCode {
    let trials = vec![
        trial("commands_match_real_server", commands::commands_match_real_server),
        trial("scripts_match_real_server", scripts::scripts_match_real_server),
        trial("connections_match_real_server", connections::connections_match_real_server),
        trial("expiry_matches_real_server", expiry::expiry_matches_real_server),
    ];
    suite::run(4, trials)
}

fn trial(name: &'static str, test: fn(&mut ServerPair)) -> Test {
    Test::new(Tier::Basic, name, move || {
        on_redis(&RedisSetup::new(ServerKind::Redis), |real| test(&mut ServerPair::new(real)))
    })
}
