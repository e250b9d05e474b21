//! Lists test cases, and runs those of the selected [tier](crate::tier).
//!
//! A test that cannot run is reported as ignored, with the reason, and never as passed.

use std::process::ExitCode;

use libtest_mimic::{Arguments, Completion, Failed, Trial};

pub use crate::need::Need;
use crate::tier::Tier;

/// A test function, and what it needs from a store. [`cases!`](crate::cases) creates them.
#[derive(Clone, Copy, Debug)]
pub struct Case<F> {
    /// The function's path, with its crate.
    pub name: &'static str,
    /// The conditions without which the case is ignored.
    pub needs: &'static [Need],
    /// The function.
    pub run: F,
}

/// Lists test functions as a slice of [`Case`](crate::suite::Case)s.
///
/// * `cases![a, b]` lists cases without needs.
/// * `cases![[]: a, b; [Kv, Processes]: c;]` lists them in groups, each after its needs.
/// * `cases![with adapter; []: a;]` runs `adapter(input, a)` in place of `a(input)`.
#[macro_export]
macro_rules! cases {
    (@case $needs:tt, $($name:ident)::+, $run:expr) => {
        $crate::suite::Case {
            name: concat!(module_path!(), $("::", stringify!($name)),+),
            needs: {
                #[allow(unused_imports, reason = "a list of needs may be empty")]
                use $crate::suite::Need::*;
                &$needs
            },
            run: $run,
        }
    };
    (with $adapter:path; $($needs:tt: $($($name:ident)::+),+;)+) => {
        &[$($($crate::cases!(@case $needs, $($name)::+, |input| $adapter(input, $($name)::+)),)+)+]
    };
    ($($needs:tt: $($($name:ident)::+),+;)+) => {
        &[$($($crate::cases!(@case $needs, $($name)::+, $($name)::+),)+)+]
    };
    ($($($name:ident)::+),+ $(,)?) => {
        $crate::cases![[]: $($($name)::+),+;]
    };
}

impl<F> Case<F> {
    /// Returns the name without its first `count` segments.
    #[must_use]
    pub fn name_after(&self, count: usize) -> &'static str {
        self.name.splitn(count + 1, "::").last().unwrap_or(self.name)
    }
}

/// The result of a test that did not panic.
pub type Outcome = Result<Completion, Failed>;

/// One line of a test run's output.
pub struct Test {
    tier: Tier,
    name: String,
    run: Box<dyn FnOnce() -> Outcome + Send>,
}

impl Test {
    /// Creates a test.
    pub fn new(
        tier: Tier,
        name: impl Into<String>,
        run: impl FnOnce() -> Outcome + Send + 'static,
    ) -> Self {
        Self { tier, name: name.into(), run: Box::new(run) }
    }
}

/// Returns a test per case, which passes the case's function to `run`. `label`, which is usually
/// the store, replaces the crate and the first module in the names.
///
/// # Panics
/// If a case has needs. Such cases belong in the [matrix](crate::deployments::matrix).
pub fn tests<F: Copy + Send + 'static>(
    tier: Tier,
    label: &str,
    cases: &[Case<F>],
    run: impl Fn(F) -> Outcome + Clone + Send + 'static,
) -> Vec<Test> {
    let test = |&case: &Case<F>| {
        assert_eq!(case.needs, [], "the needs of {} would not be checked", case.name);
        let run = run.clone();
        Test::new(tier, format!("{label}::{}", case.name_after(2)), move || run(case.run))
    };
    cases.iter().map(test).collect()
}

/// Returns the tests of cases that need no server.
#[must_use]
pub fn standalone(label: &str, cases: &[Case<fn()>]) -> Vec<Test> {
    tests(Tier::Basic, label, cases, |case| {
        case();
        Ok(Completion::Completed)
    })
}

/// Returns whether `REQUIRE`, a list separated by commas or spaces, contains `name`.
#[must_use]
pub fn required(name: &str) -> bool {
    let list = std::env::var("REQUIRE").unwrap_or_default();
    list.split([',', ' ']).any(|item| item == name)
}

/// Converts an unavailable server or tool into an ignored test, or into a failure if `REQUIRE`
/// lists its `name`.
///
/// # Errors
/// If `result` is an error and `REQUIRE` lists the name.
pub fn completion(name: &str, result: Result<(), String>) -> Outcome {
    match result {
        Ok(()) => Ok(Completion::Completed),
        Err(reason) if required(name) => {
            Err(format!("{name} is listed in REQUIRE, but is not available: {reason}").into())
        }
        Err(reason) => Ok(Completion::ignored_with(reason)),
    }
}

/// Runs the selected tests on `threads` threads, unless the command line says otherwise. Tests that
/// mostly wait for deadlines need more threads than there are cores.
#[must_use]
pub fn run(threads: usize, tests: impl IntoIterator<Item = Test>) -> ExitCode {
    let selected = tests.into_iter().filter(|test| test.tier.is_selected());
    let trials = selected.map(|test| Trial::ignorable_test(test.name, test.run)).collect();
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert(threads);
    libtest_mimic::run(&arguments, trials).exit_code()
}
