//! The part of the test kit that the demo uses too: the exclusion oracle, and runners for each language.
//!
//! It is a crate of its own, so that the demo does not wait for the rest to compile. Tests use it through
//! `leasehold_testkit`.

mod binaries;
mod language;
pub mod oracle;

pub use binaries::binary;
pub use language::{Language, Runner, go_program, swift_program};
