//! The advisor, which needs no store.

use std::collections::HashSet;
use std::time::Duration;

use leasehold::manager::Manager;
use leasehold::manager::advisor::{
    Compliance, Consistency, Cost, Criticality, FailureTolerance, Geography, Requirements, advise,
};
use leasehold_testkit::cases;

pub(super) const STANDALONE: &[super::Standalone] =
    cases![store_follows_the_requirements, contradictions_are_explained, invalid_inputs_are_named,];

pub(super) const SLOW: &[super::Standalone] =
    cases![every_combination_gives_a_configuration_that_loads];

/// Returns every combination of the choices, with numbers on both sides of the thresholds.
fn combinations() -> Vec<Requirements> {
    fn vary<T>(all: &mut Vec<Requirements>, values: &[T], set: impl Fn(&mut Requirements, &T)) {
        for base in std::mem::take(all) {
            for value in values {
                all.push(base.clone());
                set(all.last_mut().expect("just added"), value);
            }
        }
    }
    let mut all = vec![Requirements::default()];
    vary(&mut all, &[1, 1_001, 20_001, u32::MAX], |it, value| it.concurrency = *value);
    vary(&mut all, Consistency::ALL, |it, value| it.consistency = *value);
    vary(&mut all, Criticality::ALL, |it, value| it.criticality = *value);
    vary(&mut all, Geography::ALL, |it, value| it.geography = *value);
    vary(&mut all, &[None, Some(Duration::from_millis(2))], |it, value| it.latency = *value);
    vary(&mut all, FailureTolerance::ALL, |it, value| it.failure_tolerance = *value);
    vary(&mut all, Cost::ALL, |it, value| it.cost = *value);
    vary(&mut all, &[1, u32::MAX], |it, value| it.holders = *value);
    vary(&mut all, &[false, true], |it, value| it.read_mostly = *value);
    for regulation in Compliance::ALL {
        vary(&mut all, &[None, Some(*regulation)], |it, value| it.compliance.extend(*value));
    }
    all
}

fn every_combination_gives_a_configuration_that_loads() {
    let mut loaded = HashSet::new();
    for needs in combinations() {
        let advice = advise(&needs).expect("valid requirements");
        if needs.consistency == Consistency::Strong {
            assert!(!advice.config.contains("sentinel"), "a failover loses leases: {needs:?}");
        }
        let text = advice.to_string();
        let comments = text.strip_suffix(&advice.config).expect("the configuration is last");
        assert!(comments.lines().all(|line| line.is_empty() || line.starts_with('#')), "{text}");
        if loaded.insert(advice.config) {
            let manager = Manager::from_toml(&text).unwrap_or_else(|it| panic!("{it}\n{text}"));
            let created = match advice.lock_type.choice.as_str() {
                "exclusive" => manager.lock("x").map(drop),
                "rwlock" => manager.rwlock("x").map(drop),
                _ => manager.semaphore("x").map(|it| assert_eq!(it.capacity(), needs.holders)),
            };
            created.unwrap_or_else(|error| panic!("{error}\n{text}"));
        }
    }
}

/// Parses requirements such as `strong global 5000`.
fn needs(words: &str) -> Requirements {
    let mut needs = Requirements::default();
    for word in words.split_whitespace() {
        needs.concurrency = word.parse().unwrap_or(needs.concurrency);
        needs.consistency = word.parse().unwrap_or(needs.consistency);
        needs.criticality = word.parse().unwrap_or(needs.criticality);
        needs.geography = word.parse().unwrap_or(needs.geography);
        needs.failure_tolerance = word.parse().unwrap_or(needs.failure_tolerance);
        needs.cost = word.parse().unwrap_or(needs.cost);
        needs.compliance.extend(word.parse::<Compliance>());
        needs.latency = needs.latency.or((word == "2ms").then_some(Duration::from_millis(2)));
    }
    needs
}

fn store_follows_the_requirements() {
    for (words, store, in_config) in [
        ("", "redis", "redis://"),
        ("single-host strong", "sqlite", "sqlite:///"),
        ("single-host 5000", "redis", "redis://"),
        ("low", "postgres", "postgres://"),
        ("low 2ms", "redis", "redis://"),
        ("low strong PCI_DSS", "postgres", "sslmode=verify-full"),
        ("strong minimal", "etcd", "main-etcd-3?"),
        ("minimal multi-dc", "redis", "rediss+sentinel://"),
        ("minimal", "redis", "wait_replicas=1"),
        ("20000", "redis", r#"main = ["shard-1", "shard-2", "shard-3"]"#),
    ] {
        let advice = advise(&needs(words)).expect("valid requirements");
        assert_eq!(advice.store.choice, store, "{words}");
        assert!(advice.config.contains(in_config) && advice.conflicts.is_empty(), "{advice}");
    }
}

fn contradictions_are_explained() {
    for (needs, expected) in [
        (needs("strong zero-downtime"), "consistency failure_tolerance"),
        (needs("zero-downtime"), "consistency failure_tolerance"),
        (needs("single-host minimal"), "geography failure_tolerance"),
        (needs("mission-critical"), "criticality failure_tolerance"),
        (needs("global gdpr"), "geography compliance"),
        (needs("global 2ms"), "latency geography"),
        (needs("strong 2ms"), "latency consistency"),
        (needs("low minimal"), "cost failure_tolerance"),
        (needs("low 50000"), "cost concurrency"),
        (needs("high strong 100000"), "concurrency consistency"),
        (needs("").holders(2).read_mostly(true), "holders read_mostly"),
    ] {
        let advice = advise(&needs).expect("valid requirements");
        let found: Vec<_> = advice.conflicts.iter().map(|it| it.requirements.join(" ")).collect();
        assert_eq!(found, [expected], "{needs:?}");
        assert!(advice.to_string().contains(&advice.conflicts[0].explanation));
    }
}

fn invalid_inputs_are_named() {
    for (needs, expected) in [
        (needs("0"), "concurrency is 0"),
        (needs("").holders(0), "holders is 0"),
        (needs("").latency(Duration::ZERO), "latency is 0"),
    ] {
        let error = advise(&needs).expect_err("invalid requirements");
        assert!(error.message().starts_with(expected), "{error}");
    }
    let error = "free".parse::<Cost>().expect_err("an unknown budget");
    assert_eq!(error.message(), r#"cost is "free": expected one of low, medium, high"#);
}
