//! Runs a property test, and prints the seed that reproduces a failure.
//!
//! proptest's regression files are disabled, because the seed is enough to replay a run.

use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner};

/// Checks `property` on `cases` random inputs. `PROPTEST_CASES` overrides the count, and
/// `PROPTEST_RNG_SEED` sets the seed.
///
/// # Panics
/// If `property` fails. The message contains the seed and the minimal failing input.
#[allow(clippy::disallowed_methods, reason = "each run gets a new seed, printed on failure")]
pub fn property<S: Strategy>(
    cases: u32,
    inputs: &S,
    property: impl Fn(&S::Value) -> Result<(), String>,
) {
    let from_env = |name: &str| std::env::var(name).ok();
    let clock = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let seed = from_env("PROPTEST_RNG_SEED").and_then(|text| text.parse().ok());
    let seed = seed.unwrap_or_else(|| clock.unwrap_or_default().as_nanos() as u64);
    let cases = from_env("PROPTEST_CASES").and_then(|text| text.parse().ok()).unwrap_or(cases);
    let config = Config {
        cases,
        rng_seed: RngSeed::Fixed(seed),
        failure_persistence: None,
        ..Config::default()
    };
    let result =
        TestRunner::new(config).run(inputs, |input| property(&input).map_err(TestCaseError::fail));
    match result {
        Ok(()) => println!("{cases} cases passed; seed {seed}"),
        Err(TestError::Fail(reason, input)) => panic!(
            "{reason}\n\nminimal failing input: {input:#?}\n\nreplay with PROPTEST_RNG_SEED={seed}"
        ),
        Err(TestError::Abort(reason)) => panic!("aborted: {reason} (PROPTEST_RNG_SEED={seed})"),
    }
}
