//! Fuzz targets for the parsers. `testkit/fuzz/README.md` explains how to run them.
//!
//! The target of a private parser is in that parser's crate, behind the feature `fuzz`. A unit test runs
//! all targets on their seeds, so that both keep up with the code.

mod config;
mod url;

use leasehold::fencing::http::{format_header, parse_header};
use leasehold_engine::fuzz as engine;

/// Parses an input, and returns whether it was accepted. Panics if a property does not hold.
pub type Target = fn(&str) -> bool;

/// The targets, each with the name of its file in `testkit/fuzz/seeds`.
pub const TARGETS: &[(&str, Target)] = &[
    ("config", config::parse),
    ("credentials", credentials),
    ("cron", engine::cron),
    ("message", leasehold_ffi::fuzz::message),
    ("password", url::password),
    ("records", records),
    ("redis", leasehold_redis::fuzz::replies),
    ("redlock", leasehold_redis::redlock_fuzz::reply),
    ("sql", leasehold_sql::fuzz::row),
    ("ticket", engine::ticket),
    ("url", url::parse),
    ("values", values),
    ("zookeeper", leasehold_zookeeper::fuzz::nodes),
];

/// The sources of credentials. The input's first word selects the parser.
fn credentials(input: &str) -> bool {
    match input.split_once(' ') {
        Some(("kubeconfig", text)) => leasehold_kubernetes::fuzz::kubeconfig(text),
        Some(("plugin", text)) => leasehold_kubernetes::fuzz::plugin_output(text),
        Some(("profile", text)) => leasehold_aws::fuzz::profile(text),
        Some(("pgpass", text)) => leasehold_sql::fuzz::password_file(text),
        _ => false,
    }
}

/// What other clients have stored or sent. The input's first word selects the parser.
fn records(input: &str) -> bool {
    match input.split_once(' ') {
        Some(("record", text)) => leasehold_record::fuzz::record(text),
        Some(("kubernetes", text)) => leasehold_kubernetes::fuzz::response(text),
        Some(("aws", text)) => leasehold_aws::fuzz::response(text),
        Some(("shedlock", text)) => leasehold_sql::fuzz::shedlock_row(text),
        Some(("datagram", text)) => leasehold_sqlite::fuzz::datagram(text),
        _ => false,
    }
}

/// Durations, fencing headers and `traceparent` headers round-trip.
fn values(input: &str) -> bool {
    let header = parse_header(input).inspect(|(name, token)| {
        assert_eq!(parse_header(&format_header(name, *token)).ok(), Some((name.clone(), *token)));
    });
    engine::duration_or_trace_parent(input) || header.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rejected seed would leave the fuzzer outside the code that it was written for.
    #[test]
    fn every_seed_is_accepted() {
        let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds");
        assert_eq!(dir.read_dir().unwrap().count(), TARGETS.len(), "one file for each target");
        for (name, target) in TARGETS {
            for seed in std::fs::read_to_string(dir.join(format!("{name}.txt"))).unwrap().lines() {
                assert!(target(&seed.replace("\\n", "\n")), "{name} rejects {seed}");
            }
        }
    }
}
