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
mod secrets;
mod starvation;
mod tickets;
mod transport;
mod unavailable;
mod unsupported_servers;
mod wrong_type;

use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::{RedisSetup, ServerKind, on_redis};
use leasehold_testkit::suite;
use leasehold_testkit::tier::Tier;

use fixture::{Fixture, Layout, Test};

const REDIS: &[ServerKind] = &[ServerKind::Redis];
const REDIS_AND_VALKEY: &[ServerKind] = &ServerKind::ALL;
const WITH_REDIS_6: &[ServerKind] = &[ServerKind::Redis, ServerKind::Valkey, ServerKind::Redis6];

/// Each suite's name, its tests, and the servers that they run on.
const SUITES: &[(&str, &[Test], &[ServerKind])] = &[
    ("partition", partition::TESTS, REDIS),
    ("high_latency", high_latency::TESTS, REDIS),
    ("starvation", starvation::TESTS, REDIS),
    ("lost_replies", lost_replies::TESTS, REDIS_AND_VALKEY),
    ("unsupported_servers", unsupported_servers::TESTS, WITH_REDIS_6),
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
];

/// Dual layouts, which also write another library's keys. They are tested with the faults that can
/// make an operation run twice, late or never.
const DUAL_LAYOUTS: &[(Tier, &str, Layout)] = &[
    (Tier::Rest, "python-redis-lock", Layout { query: "?dual=python-redis-lock", prefix: "" }),
    (Tier::Soak, "redisson", Layout { query: "?prefix=new:&dual=redisson", prefix: "new:" }),
];
const DUAL_SUITES: &[(&str, &[Test])] = &[
    ("lost_replies", lost_replies::TESTS),
    ("delayed_requests", delayed_requests::TESTS),
    ("tickets", tickets::TESTS),
    ("lost_notifications", lost_notifications::TESTS),
    ("script_flush", script_flush::TESTS),
];

/// These keep both cores busy, or record the histories that Porcupine checks.
const SLOW_SUITES: [&str; 2] = ["many_waiters", "histories"];

pub(super) fn tests() -> Vec<suite::Test> {
    secrets::capture_logs();
    let mut all = Vec::new();
    for (suite, tests, servers) in SUITES {
        for &kind in *servers {
            // Valkey behaves almost like Redis, so only soak runs repeat most suites on it.
            let tier = if kind == ServerKind::Valkey && *servers == REDIS_AND_VALKEY {
                Tier::Soak
            } else if SLOW_SUITES.contains(suite) {
                Tier::Rest
            } else {
                Tier::of_server(kind.name())
            };
            let label = format!("{}::{suite}", kind.name());
            all.extend(tests.iter().map(|test| run(tier, &label, kind, Layout::default(), test)));
        }
    }
    for &(tier, dialect, layout) in DUAL_LAYOUTS {
        for (suite, tests) in DUAL_SUITES {
            let label = format!("redis-dual-{dialect}::{suite}");
            all.extend(tests.iter().map(|test| run(tier, &label, ServerKind::Redis, layout, test)));
        }
    }
    all
}

fn run(
    tier: Tier,
    label: &str,
    kind: ServerKind,
    layout: Layout,
    test: &'static Test,
) -> suite::Test {
    suite::Test::new(tier, format!("{label}::{}", test.name), move || {
        on_redis(&(test.setup)(RedisSetup::new(kind)), |server| {
            (test.body)(&Fixture::new(server, Proxy::start(server.address()), layout));
        })
    })
}
