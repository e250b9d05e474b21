//! The recipes, with several clients, and with processes that are killed or paused.

mod barrier;
mod cache;
mod election;
mod job;
mod job_virtual;
mod latch;
mod rate_limiter;
mod registry;
mod saga;
mod saga_virtual;

use leasehold_testkit::suite::Test;

pub(crate) const CASES: &[&[crate::Case]] = &[
    saga::CASES,
    job::CASES,
    registry::CASES,
    cache::CASES,
    barrier::CASES,
    election::CASES,
    latch::CASES,
    rate_limiter::CASES,
];

/// Returns the tests that run in virtual time.
pub(crate) fn tests() -> Vec<Test> {
    let mut tests = job_virtual::tests();
    tests.extend(saga_virtual::tests());
    tests
}
