//! The shipped client, a real server, and a network in between that fails on command: what a holder,
//! a waiter and a stranger see when answers are lost, come late, or never come.
//!
//! The simulator proves the protocol in virtual time; here it is the sockets, the threads and the
//! kernel's clock that are on trial. So nothing waits for a span where it can wait for an event, and
//! every bound on a time has room for a loaded machine: what was measured is printed.

mod answers;
mod crowds;
mod cycles;
mod far;
mod flushed;
mod guards;
mod histories;
mod holding;
mod late;
mod memory;
mod nolua;
mod odd_keys;
mod parties;
mod pushes;
mod refusing;
mod restart;
mod rights;
mod scene;
mod secrets;
mod starved;
mod tickets;
mod transport;

use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind, on_redis};
use leasehold_testkit::{scaled, soak};
use libtest_mimic::Trial;

use scene::{Layout, Scene, Test};

const REDIS: &[ServerKind] = &[ServerKind::Redis];
const BOTH: &[ServerKind] = &ServerKind::ALL;
const ALL: &[ServerKind] = &[ServerKind::Redis, ServerKind::Valkey, ServerKind::Redis6];
const LATER: &[ServerKind] = &[ServerKind::Redis8, ServerKind::Valkey9];

const PARTS: &[(&str, &[Test], &[ServerKind])] = &[
    ("holding", holding::TESTS, REDIS),
    ("far", far::TESTS, REDIS),
    ("starved", starved::TESTS, REDIS),
    ("answers", answers::TESTS, BOTH),
    ("answers", answers::REFUSED, BOTH),
    ("late", late::TESTS, BOTH),
    ("pushes", pushes::TESTS, REDIS),
    ("tickets", tickets::TESTS, REDIS),
    ("transport", transport::TESTS, REDIS),
    ("parties", parties::TESTS, BOTH),
    ("flushed", flushed::TESTS, REDIS),
    ("restart", restart::TESTS, BOTH),
    ("refusing", refusing::TESTS, BOTH),
    ("memory", memory::TESTS, BOTH),
    ("crowds", crowds::TESTS, REDIS),
    ("odd_keys", odd_keys::TESTS, BOTH),
    ("guards", guards::TESTS, BOTH),
    ("cycles", cycles::TESTS, BOTH),
    ("histories", histories::TESTS, BOTH),
    ("secrets", secrets::TESTS, REDIS),
    ("rights", rights::TESTS, ALL),
    ("nolua", nolua::TESTS, LATER),
    ("nolua", nolua::REFUSED, BOTH),
];

/// Locks that are another library's as well: the steps of two layouts at once, under the faults that may have a step
/// done twice, late or not at all.
const DUAL: &[(&str, Layout)] = &[
    ("python-redis-lock", Layout { query: "?dual=python-redis-lock", prefix: "" }),
    ("redisson", Layout { query: "?prefix=new:&dual=redisson", prefix: "new:" }),
];
const DUAL_PARTS: &[(&str, &[Test])] = &[
    ("answers", answers::TESTS),
    ("late", late::TESTS),
    ("tickets", tickets::TESTS),
    ("pushes", pushes::TESTS),
    ("flushed", flushed::TESTS),
];

pub(crate) fn trials() -> Vec<Trial> {
    secrets::keep_log();
    let mut trials = Vec::new();
    for (part, tests, flavours) in PARTS {
        // Valkey differs from Redis too little to repeat every fault on it in each run.
        let flavours = if soak() || *flavours != BOTH { flavours } else { REDIS };
        for (kind, test) in flavours.iter().flat_map(|it| tests.iter().map(move |test| (it, test)))
        {
            let name = format!("{part}::{}::{}", kind.name(), test.name);
            trials.push(Trial::ignorable_test(name, || {
                let setup = (test.setup)(RedisSetup::new(*kind));
                on_redis(&setup, |server| (test.body)(&scene(server, Layout::default())))
            }));
        }
    }
    for (second, layout) in &DUAL[..scaled(1, DUAL.len())] {
        for (part, test) in
            DUAL_PARTS.iter().flat_map(|(part, tests)| tests.iter().map(move |it| (part, it)))
        {
            trials.push(Trial::ignorable_test(
                format!("{part}::dual-{second}::{}", test.name),
                || {
                    let setup = (test.setup)(RedisSetup::new(ServerKind::Redis));
                    on_redis(&setup, |server| (test.body)(&scene(server, *layout)))
                },
            ));
        }
    }
    trials
}

fn scene<'s>(server: &'s RedisServer, layout: Layout) -> Scene<'s> {
    Scene::new(server, Proxy::start(server.address()), layout)
}
