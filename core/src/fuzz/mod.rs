//! Fuzz targets for the parsers. `testkit/fuzz/README.md` explains how to run them.
//!
//! They are in this crate because most store parsers are private. A unit test runs them on their seeds,
//! so that both keep up with the code.

mod config;
mod url;
mod values;

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::store::{redis, redlock, sql, zookeeper};

/// Parses an input, and returns whether it was accepted. Panics if a property does not hold.
pub type Target = fn(&str) -> bool;

/// The targets, each with the name of its file in `testkit/fuzz/seeds`.
pub const TARGETS: &[(&str, Target)] = &[
    ("config", config::parse),
    ("cron", values::cron),
    ("password", url::password),
    ("redis", redis::fuzz::replies),
    ("redlock", redlock::fuzz::reply),
    ("sql", sql::fuzz::row),
    ("ticket", values::ticket),
    ("url", url::parse),
    ("values", values::duration_or_header),
    ("zookeeper", zookeeper::fuzz::nodes),
];

/// Returns a secret to search the output for. It depends on `input`, because the fuzzer would learn a
/// constant and put it in a part of the input that may be shown.
fn canary(input: &str) -> String {
    let mut hasher = DefaultHasher::new();
    input.hash(&mut hasher);
    hasher.finish().to_le_bytes().map(|byte| char::from(b'g' + byte % 20)).iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rejected seed would leave the fuzzer outside the code that it was written for.
    #[test]
    fn every_seed_is_accepted() {
        let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../testkit/fuzz/seeds");
        assert_eq!(dir.read_dir().unwrap().count(), TARGETS.len(), "one file for each target");
        for (name, target) in TARGETS {
            for seed in std::fs::read_to_string(dir.join(format!("{name}.txt"))).unwrap().lines() {
                assert!(target(&seed.replace("\\n", "\n")), "{name} rejects {seed}");
            }
        }
    }
}
