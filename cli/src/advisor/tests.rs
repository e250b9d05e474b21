use std::collections::HashSet;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use leasehold::manager::Manager;

use super::*;

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    requirements: Requirements,
}

/// Parses arguments such as `cost=low read-mostly`.
fn parse(arguments: &str) -> Result<Requirements, clap::Error> {
    let arguments = arguments.split_whitespace().map(|argument| format!("--{argument}"));
    let command = Command::try_parse_from(["advise".to_owned()].into_iter().chain(arguments))?;
    Ok(command.requirements)
}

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
    let mut all = vec![parse("").unwrap()];
    vary(&mut all, &[1, 1_001, 20_001, u32::MAX], |needs, value| needs.concurrency = *value);
    vary(&mut all, Consistency::value_variants(), |needs, value| needs.consistency = *value);
    vary(&mut all, Criticality::value_variants(), |needs, value| needs.criticality = *value);
    vary(&mut all, Geography::value_variants(), |needs, value| needs.geography = *value);
    vary(&mut all, &[None, Some(Duration::from_millis(2))], |needs, value| needs.latency = *value);
    vary(&mut all, FailureTolerance::value_variants(), |needs, value| {
        needs.failure_tolerance = *value
    });
    vary(&mut all, Cost::value_variants(), |needs, value| needs.cost = *value);
    vary(&mut all, &[1, u32::MAX], |needs, value| needs.holders = *value);
    vary(&mut all, &[false, true], |needs, value| needs.read_mostly = *value);
    for regulation in Compliance::value_variants() {
        vary(&mut all, &[None, Some(*regulation)], |needs, value| needs.compliance.extend(*value));
    }
    all
}

#[test]
fn every_combination_gives_a_configuration_that_loads() {
    let mut loaded = HashSet::new();
    for needs in combinations() {
        let advice = advise(&needs);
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

#[test]
fn store_follows_the_requirements() {
    for (words, store, in_config) in [
        ("", "redis", "redis://"),
        ("geography=single-host consistency=strong", "sqlite", "sqlite:///"),
        ("geography=single-host concurrency=5000", "redis", "redis://"),
        ("cost=low", "postgres", "postgres://"),
        ("cost=low latency=2ms", "redis", "redis://"),
        ("cost=low consistency=strong compliance=pci-dss", "postgres", "sslmode=verify-full"),
        ("consistency=strong failure-tolerance=minimal", "etcd", "main-etcd-3?"),
        ("failure-tolerance=minimal geography=multi-dc", "redis", "rediss+sentinel://"),
        ("failure-tolerance=minimal", "redis", "wait_replicas=1"),
        ("existing=kubernetes concurrency=5 consistency=strong", "kubernetes", "kubernetes://"),
        ("existing=s3 concurrency=1 holders=32", "s3", "s3://"),
        ("existing=dynamodb failure-tolerance=minimal", "dynamodb", "dynamodb://locks?region="),
        ("concurrency=20000", "redis", r#"main = ["shard-1", "shard-2", "shard-3"]"#),
    ] {
        let advice = advise(&parse(words).unwrap());
        assert_eq!(advice.store.choice, store, "{words}");
        assert!(advice.config.contains(in_config) && advice.conflicts.is_empty(), "{advice}");
    }
}

#[test]
fn contradictions_are_explained() {
    for (words, expected) in [
        ("consistency=strong failure-tolerance=zero-downtime", "consistency failure_tolerance"),
        ("failure-tolerance=zero-downtime", "consistency failure_tolerance"),
        ("geography=single-host failure-tolerance=minimal", "geography failure_tolerance"),
        ("criticality=mission-critical", "criticality failure_tolerance"),
        ("geography=global compliance=gdpr", "geography compliance"),
        ("geography=global latency=2ms", "latency geography"),
        ("consistency=strong latency=2ms", "latency consistency"),
        ("cost=low failure-tolerance=minimal", "cost failure_tolerance"),
        ("cost=low concurrency=50000", "cost concurrency"),
        ("cost=high consistency=strong concurrency=100000", "concurrency consistency"),
        ("holders=2 read-mostly", "holders read_mostly"),
    ] {
        let advice = advise(&parse(words).unwrap());
        let found: Vec<_> = advice.conflicts.iter().map(|it| it.requirements.join(" ")).collect();
        assert_eq!(found, [expected], "{words}");
        assert!(advice.to_string().contains(&advice.conflicts[0].explanation));
    }
}

#[test]
fn zeros_are_rejected() {
    for name in ["concurrency", "holders", "latency"] {
        let error = parse(&format!("{name}=0")).unwrap_err();
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn existing_service_is_used_only_if_it_meets_the_requirements() {
    for words in ["concurrency=101", "holders=33", "read-mostly", "latency=10ms"] {
        let advice = advise(&parse(&format!("existing=dynamodb {words}")).unwrap());
        assert_eq!(advice.store.choice, "redis", "{words}");
        assert_eq!(advice.conflicts[0].requirements[0], "existing", "{words}");
    }
}
