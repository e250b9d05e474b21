//! The type of a queue case, and the macro that lists cases.

use super::Fixture;

/// A test case for a queue backend.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    /// The name of the test function.
    pub name: &'static str,
    /// Whether the case changes the clock, which prevents it from running in real time.
    pub advances_clock: bool,
    pub(super) module: &'static str,
    pub(super) run: fn(&mut Fixture<'_>),
}

impl Case {
    /// Returns the name of the case's module directly under `cases`, such as `shared` or `permits`.
    pub(super) fn topic(&self) -> &'static str {
        let mut path = self.module.split("::").skip_while(|segment| *segment != "cases");
        path.nth(1).expect("cases are defined in submodules of `cases`")
    }
}

/// Lists a module's cases. `timed` cases may change the clock, and `immediate` cases do not need to.
macro_rules! cases {
    (immediate: $($immediate:ident),* $(,)?; timed: $($timed:ident),* $(,)? $(;)?) => {
        &[$(cases!(@case $immediate, false),)* $(cases!(@case $timed, true),)*]
    };
    (@case $run:ident, $advances_clock:literal) => {
        $crate::contract::Case {
            name: stringify!($run),
            advances_clock: $advances_clock,
            module: module_path!(),
            run: $run,
        }
    };
}

pub(super) use cases;
