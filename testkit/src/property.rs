//! Runs a property test, and prints the seed that reproduces a failure.
//!
//! proptest's regression files are disabled, because the seed is enough to replay a run.

use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner};

/// Checks `property` on `cases` random inputs. `PROPTEST_CASES` overrides the count, and
/// [`seed`](crate::seed) supplies the seed.
///
/// # Panics
/// If `property` fails. The message contains the seed and the minimal failing input.
pub fn property<S: Strategy>(
    cases: u32,
    inputs: &S,
    property: impl Fn(&S::Value) -> Result<(), String>,
) {
    let seed = crate::seed();
    let cases =
        std::env::var("PROPTEST_CASES").ok().and_then(|text| text.parse().ok()).unwrap_or(cases);
    let config = Config {
        cases,
        rng_seed: RngSeed::Fixed(seed),
        failure_persistence: None,
        ..Config::default()
    };
    let result =
        TestRunner::new(config).run(inputs, |input| property(&input).map_err(TestCaseError::fail));
    match result {
        Ok(()) => println!("{cases} cases passed"),
        Err(TestError::Fail(reason, input)) => panic!(
            "{reason}\n\nminimal failing input: {input:#?}\n\nreplay with LEASEHOLD_SEED={seed}"
        ),
        Err(TestError::Abort(reason)) => panic!("aborted: {reason} (LEASEHOLD_SEED={seed})"),
    }
}
