//! Runs `testkit/scenarios/*.json` through the messages that every binding sends. An unknown key
//! fails, which also checks the files' format.

#[path = "../../../../bindings/ffi/tests/common/mod.rs"]
mod messages;
mod recipes;
mod runner;

use std::path::Path;

use leasehold_testkit::deployments::{MatrixCase, Target};
use leasehold_testkit::suite::{self, Need, Test};
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(rename = "$schema")]
    _schema: String,
    scenarios: Vec<Scenario>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Scenario {
    name: String,
    #[serde(default)]
    needs: Vec<Need>,
    steps: Vec<Step>,
}

#[derive(Clone, Default, Deserialize, Debug)]
#[serde(deny_unknown_fields, default)]
struct Step {
    r#do: String,
    who: String,
    client: Option<usize>,
    lock: String,
    locks: Vec<String>,
    value: Option<String>,
    latch: Option<u64>,
    parties: Option<u32>,
    period: Option<f64>,
    algorithm: Option<String>,
    cron: Option<String>,
    function: String,
    batched: bool,
    ttl: Option<f64>,
    wait: Option<f64>,
    renew: Option<bool>,
    max_hold: Option<f64>,
    min_hold: Option<f64>,
    max_queue: Option<u32>,
    on_unavailable: Option<String>,
    priority: i32,
    deadlock_priority: Option<i32>,
    note: Option<String>,
    read: bool,
    permits: Option<u32>,
    capacity: u32,
    owner: Option<u128>,
    min: f64,
    count: u64,
    holder: Option<String>,
    waiting: u64,
    order: Vec<String>,
    url: String,
    expect: Value,
}

/// Returns a case per scenario, named `scenarios::<file>::<scenario>`.
pub(crate) fn cases() -> Vec<MatrixCase> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testkit/scenarios");
    let entries = std::fs::read_dir(directory).expect("the scenarios");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("a directory entry").path()).collect();
    paths.retain(|path| !path.ends_with("schema.json") && !path.ends_with("README.md"));
    paths.sort();
    let mut cases = Vec::new();
    for path in paths {
        let group = path.file_stem().unwrap_or_default().to_string_lossy();
        let text = std::fs::read_to_string(&path).expect("a scenario file");
        let file: File =
            serde_json::from_str(&text).unwrap_or_else(|error| panic!("{group}: {error}"));
        for scenario in &*file.scenarios.leak() {
            let run = move |target: &Target<'_>| runner::run(target, scenario);
            cases.push(MatrixCase {
                name: format!("{}::{group}::{}", module_path!(), scenario.name).leak(),
                needs: &scenario.needs,
                run: Box::leak(Box::new(run)),
            });
        }
    }
    assert!(!cases.is_empty(), "no scenarios were found");
    cases
}

pub(crate) fn tests() -> Vec<Test> {
    suite::standalone("scenarios", leasehold_testkit::cases![none_is_skipped_on_redis])
}

/// A deployment ignores a scenario whose needs it does not meet, so one could otherwise run nowhere.
fn none_is_skipped_on_redis() {
    let client = leasehold::connect("redis://unused").expect("a client");
    let capabilities = client.capabilities().expect("the capabilities");
    for case in cases() {
        let unmet = Need::unmet(case.needs, &capabilities, &[Need::Processes, Need::Proxy]);
        assert_eq!(unmet, None, "{}", case.name);
    }
}
