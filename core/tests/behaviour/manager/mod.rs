//! The lock manager, sharding, release requests and auditing.

mod audit;
mod config;
mod poll_rate;
mod release_request;
mod requests;
mod routing;
mod sharding;
mod usage;

use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier;
use libtest_mimic::Completion;

/// A case that needs no store, or creates its own.
type Standalone = suite::Case<fn()>;

pub(crate) const CASES: &[&[crate::Case]] =
    &[release_request::CASES, sharding::CASES, audit::CASES, routing::CASES];

pub(crate) fn tests() -> Vec<Test> {
    let standalone = [
        audit::STANDALONE,
        config::STANDALONE,
        poll_rate::STANDALONE,
        routing::STANDALONE,
        sharding::STANDALONE,
        usage::STANDALONE,
    ];
    let mut tests = suite::standalone("manager", &standalone.concat());
    tests.extend(suite::tests(Tier::Rest, "manager", usage::SLOW, |case| {
        case();
        Ok(Completion::Completed)
    }));
    tests.push(audit::full_device_test());
    tests
}
