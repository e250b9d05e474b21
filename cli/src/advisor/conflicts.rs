//! Finds requirements that cannot be met together.

use super::plan::{MAX_SHARDS, Plan, Store, obstacle};
use super::{Compliance, Conflict, Consistency, Cost, Criticality, FailureTolerance, Geography};

pub(super) fn find(plan: &Plan<'_>) -> Vec<Conflict> {
    let found = [existing(plan), latency(plan), cost(plan), rate(plan)];
    contradictions(plan).into_iter().chain(found.into_iter().flatten()).collect()
}

/// Returns the conflicts that no choice of store resolves.
fn contradictions(plan: &Plan<'_>) -> Vec<Conflict> {
    let needs = plan.needs;
    let critical = needs.criticality == Criticality::MissionCritical;
    let rules = [
        (
            needs.consistency == Consistency::Strong
                && needs.failure_tolerance == FailureTolerance::ZeroDowntime,
            ["consistency", "failure_tolerance"],
            "A store that never grants a lock twice must pause during an election or a partition. \
             The advice keeps consistency, so callers wait.",
        ),
        (
            plan.store == Store::Redis
                && plan.failover
                && needs.failure_tolerance == FailureTolerance::ZeroDowntime,
            ["consistency", "failure_tolerance"],
            "Any exclusion between processes pauses during a failover, so callers wait some \
             seconds. Set on_unavailable = \"local\" for exclusive locks that may overlap instead.",
        ),
        (
            needs.geography == Geography::SingleHost
                && needs.failure_tolerance != FailureTolerance::Acceptable,
            ["geography", "failure_tolerance"],
            "One host has nothing to fail over to. The advice has no failover.",
        ),
        (
            critical && needs.failure_tolerance == FailureTolerance::Acceptable,
            ["criticality", "failure_tolerance"],
            "Mission-critical work stops while its locks are unavailable. The advice follows the \
             stated tolerance; consider minimal.",
        ),
        (
            needs.geography == Geography::Global && needs.compliance.contains(&Compliance::Gdpr),
            ["geography", "compliance"],
            "Lock names and notes cross borders. The advice assumes that they have no personal data.",
        ),
        (
            needs.holders > 1 && needs.read_mostly,
            ["holders", "read_mostly"],
            "A read-write lock cannot limit its readers. The advice is a semaphore, of which a \
             writer acquires all permits.",
        ),
    ];
    let conflict = |(_, requirements, explanation): (bool, [&'static str; 2], &str)| Conflict {
        requirements: requirements.to_vec(),
        explanation: explanation.to_owned(),
    };
    rules.into_iter().filter(|rule| rule.0).map(conflict).collect()
}

fn existing(plan: &Plan<'_>) -> Option<Conflict> {
    let store = Store::Existing(plan.needs.existing?);
    let (requirement, reason) = obstacle(plan.needs, store)?;
    let explanation = format!(
        "The {} store {reason}. The advice is {} instead.",
        store.name(),
        plan.store.name()
    );
    Some(Conflict { requirements: vec!["existing", requirement], explanation })
}

fn latency(plan: &Plan<'_>) -> Option<Conflict> {
    let expected = plan.latency();
    let target = plan.needs.latency.filter(|target| *target < expected)?;
    let mut requirements = vec!["latency"];
    if plan.needs.geography > Geography::SingleDc {
        requirements.push("geography");
    }
    if matches!(plan.store, Store::Etcd | Store::Postgres) {
        requirements.push("consistency");
    }
    let explanation = format!(
        "An acquire needs a round trip and a write to {}, for which you should plan {expected:?}. \
         The advice may miss the target of {target:?}.",
        plan.store.name()
    );
    Some(Conflict { requirements, explanation })
}

fn cost(plan: &Plan<'_>) -> Option<Conflict> {
    let (level, budget) = match plan.needs.cost {
        Cost::Low => ("low", 1),
        Cost::Medium => ("medium", 9),
        Cost::High => return None,
    };
    let servers = Some(plan.servers() * plan.shards).filter(|servers| *servers > budget)?;
    let causes = [
        (true, "cost"),
        (plan.shards > 1, "concurrency"),
        (plan.store == Store::Etcd, "consistency"),
        (plan.failover, "failure_tolerance"),
    ];
    Some(Conflict {
        requirements: causes.into_iter().filter(|it| it.0).map(|it| it.1).collect(),
        explanation: format!(
            "The other requirements need {servers} servers, but a {level} budget allows {budget}. \
             The advice exceeds the budget."
        ),
    })
}

fn rate(plan: &Plan<'_>) -> Option<Conflict> {
    let limit = Some(MAX_SHARDS * plan.store.rate()).filter(|it| *it < plan.needs.concurrency)?;
    let mut requirements = vec!["concurrency"];
    if plan.store == Store::Etcd {
        requirements.push("consistency");
    }
    let explanation = format!(
        "The advice stops at {MAX_SHARDS} shards of {}, for {limit} acquires per second. Do more \
         work under each lease, or partition the application.",
        plan.store.name()
    );
    Some(Conflict { requirements, explanation })
}
