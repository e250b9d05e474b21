//! Fault injection tests with the production client, a real Redis server and a TCP proxy that
//! drops, delays and replays traffic on command.
//!
//! The simulator checks the protocol in virtual time. These tests cover real sockets, threads and
//! clocks. They wait for events instead of sleeping where possible, and every time limit allows for
//! a loaded machine. Measured times are printed.

mod acl;
mod deadlock;
mod delayed_requests;
mod fencing;
mod fixture;
mod high_latency;
mod histories;
mod lost_notifications;
mod lost_replies;
mod many_waiters;
mod out_of_memory;
mod partition;
mod recipes;
mod restart;
mod script_flush;
mod scriptless;
mod secrets;
mod starvation;
mod tickets;
mod transport;
mod unavailable;
mod unsupported_servers;
mod wrong_type;

use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind, on_redis};
use leasehold_testkit::{scaled, soak};
use libtest_mimic::Trial;

use fixture::{Fixture, Layout, Test};

const REDIS: &[ServerKind] = &[ServerKind::Redis];
const REDIS_AND_VALKEY: &[ServerKind] = &ServerKind::ALL;
const WITH_REDIS_6: &[ServerKind] = &[ServerKind::Redis, ServerKind::Valkey, ServerKind::Redis6];
/// Servers with conditional `SET` and delete commands.
const WITH_CONDITIONAL_WRITES: &[ServerKind] = &[ServerKind::Redis8, ServerKind::Valkey9];

/// Each suite's name, its tests, and the servers that they run on.
const SUITES: &[(&str, &[Test], &[ServerKind])] = &[
    ("partition", partition::TESTS, REDIS),
    ("high_latency", high_latency::TESTS, REDIS),
    ("starvation", starvation::TESTS, REDIS),
    ("lost_replies", lost_replies::TESTS, REDIS_AND_VALKEY),
    ("unsupported_servers", unsupported_servers::TESTS, REDIS_AND_VALKEY),
    ("delayed_requests", delayed_requests::TESTS, REDIS_AND_VALKEY),
    ("lost_notifications", lost_notifications::TESTS, REDIS),
    ("tickets", tickets::TESTS, REDIS),
    ("transport", transport::TESTS, REDIS),
    ("recipes", recipes::TESTS, REDIS_AND_VALKEY),
    ("script_flush", script_flush::TESTS, REDIS),
    ("restart", restart::TESTS, REDIS_AND_VALKEY),
    ("unavailable", unavailable::TESTS, REDIS_AND_VALKEY),
    ("out_of_memory", out_of_memory::TESTS, REDIS_AND_VALKEY),
    ("many_waiters", many_waiters::TESTS, REDIS),
    ("wrong_type", wrong_type::TESTS, REDIS_AND_VALKEY),
    ("fencing", fencing::TESTS, REDIS_AND_VALKEY),
    ("deadlock", deadlock::TESTS, REDIS_AND_VALKEY),
    ("histories", histories::TESTS, REDIS_AND_VALKEY),
    ("secrets", secrets::TESTS, REDIS),
    ("acl", acl::TESTS, WITH_REDIS_6),
    ("scriptless", scriptless::TESTS, WITH_CONDITIONAL_WRITES),
    ("scriptless", scriptless::OLD_SERVER_TESTS, REDIS_AND_VALKEY),
];

/// Dual layouts, which also write another library's keys. They are tested with the faults that can
/// make an operation run twice, late or never.
const DUAL_LAYOUTS: &[(&str, Layout)] = &[
    ("python-redis-lock", Layout { query: "?dual=python-redis-lock", prefix: "" }),
    ("redisson", Layout { query: "?prefix=new:&dual=redisson", prefix: "new:" }),
];
const DUAL_SUITES: &[(&str, &[Test])] = &[
    ("lost_replies", lost_replies::TESTS),
    ("delayed_requests", delayed_requests::TESTS),
    ("tickets", tickets::TESTS),
    ("lost_notifications", lost_notifications::TESTS),
    ("script_flush", script_flush::TESTS),
];

pub(crate) fn trials() -> Vec<Trial> {
    secrets::capture_logs();
    let mut trials = Vec::new();
    for (suite, tests, servers) in SUITES {
        // Valkey behaves almost like Redis, so only soak runs repeat these tests on it.
        let servers = if soak() || *servers != REDIS_AND_VALKEY { servers } else { REDIS };
        for (kind, test) in servers.iter().flat_map(|it| tests.iter().map(move |test| (it, test))) {
            let name = format!("{suite}::{}::{}", kind.name(), test.name);
            trials.push(Trial::ignorable_test(name, || {
                let setup = (test.setup)(RedisSetup::new(*kind));
                on_redis(&setup, |server| (test.body)(&new_fixture(server, Layout::default())))
            }));
        }
    }
    for (dialect, layout) in &DUAL_LAYOUTS[..scaled(1, DUAL_LAYOUTS.len())] {
        for (suite, test) in
            DUAL_SUITES.iter().flat_map(|(suite, tests)| tests.iter().map(move |it| (suite, it)))
        {
            trials.push(Trial::ignorable_test(
                format!("{suite}::dual-{dialect}::{}", test.name),
                || {
                    let setup = (test.setup)(RedisSetup::new(ServerKind::Redis));
                    on_redis(&setup, |server| (test.body)(&new_fixture(server, *layout)))
                },
            ));
        }
    }
    trials
}

fn new_fixture<'s>(server: &'s RedisServer, layout: Layout) -> Fixture<'s> {
    Fixture::new(server, Proxy::start(server.address()), layout)
}
