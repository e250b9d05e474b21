//! Describes each decision of a plan, with its reason.

use leasehold::manager::LockType;

use super::plan::{Plan, Store};
use super::{Compliance, Consistency, Criticality, Existing, Geography, Recommendation};

fn because(choice: impl Into<String>, reason: impl Into<String>) -> Recommendation {
    Recommendation { choice: choice.into(), reason: reason.into() }
}

/// Returns the recommendations whose condition holds.
fn applicable(rules: &[(bool, &str, &str)]) -> Vec<Recommendation> {
    rules.iter().filter(|rule| rule.0).map(|&(_, choice, reason)| because(choice, reason)).collect()
}

pub(super) fn store(plan: &Plan<'_>) -> Recommendation {
    let reason = match plan.store {
        Store::Sqlite => "All clients are on one host and the rate is low, so no server is needed.",
        Store::Postgres => {
            "The budget and the rate are low. An existing database is enough, and keeps leases \
             across a restart."
        }
        Store::Etcd => {
            "Consistency is strong. A quorum stores every grant, so a failed server loses no lease."
        }
        Store::Existing(_) => {
            "You already use it, and the rate is low. It stores every grant durably, but serves \
             waiters in no order."
        }
        Store::Redis if plan.needs.geography == Geography::SingleHost => {
            "The rate is too high for SQLite, which has one writer at a time."
        }
        Store::Redis => {
            "It is the fastest store, and the consistency level tolerates a lease that is lost in \
             a restart or failover."
        }
    };
    because(plan.store.name(), reason)
}

pub(super) fn lock_type(plan: &Plan<'_>) -> Recommendation {
    let reason = match plan.kind {
        LockType::RwLock => "Most callers only read, and readers can share the lock.".to_owned(),
        LockType::Semaphore => {
            format!("Up to {} callers may use the resource together.", plan.needs.holders)
        }
        _ => "One caller at a time may use the resource.".to_owned(),
    };
    because(plan.kind.as_str(), reason)
}

pub(super) fn ttl(plan: &Plan<'_>) -> Recommendation {
    let reason = match (plan.needs.geography, plan.failover) {
        (Geography::Global, _) => "Renewals must outlast interruptions of long-distance links.",
        (_, true) => "It is over twice the failover time, and soon frees a crashed holder's lock.",
        (_, false) => {
            "Leases are renewed, so it only limits how long a crashed holder blocks others."
        }
    };
    because(format!("{}s", plan.ttl_seconds()), reason)
}

fn servers(plan: &Plan<'_>) -> Recommendation {
    match plan.store {
        Store::Sqlite => because(
            "one database file on a local disk",
            "File locks are not reliable on network file systems.",
        ),
        Store::Postgres => because(
            "one primary, without automatic failover",
            "An asynchronous replica can lack a recent lease.",
        ),
        Store::Etcd => because(
            format!("a cluster of {} members", plan.servers()),
            format!("It keeps its quorum after losing {} of them.", plan.servers() / 2),
        ),
        Store::Existing(Existing::Kubernetes) => because(
            "a Role with get, create and update for Leases; in a pod, remove context= from the URL",
            "Each lock is a Lease object in one namespace.",
        ),
        Store::Existing(Existing::S3) => because(
            "one bucket without versioning",
            "With versioning, each renewal would leave an old version behind.",
        ),
        Store::Existing(Existing::Dynamodb) => because(
            "one table in one region, with a time to live on expires_at",
            "The replicas of a global table do not exclude each other.",
        ),
        Store::Redis if plan.failover => because(
            "a primary and two replicas, each with a Sentinel; down-after-milliseconds 5000",
            "A replica takes over within seconds, and another remains to replicate to.",
        ),
        Store::Redis => because("one server", "Locks are unavailable only until it is restarted."),
    }
}

pub(super) fn deployment(plan: &Plan<'_>) -> Vec<Recommendation> {
    let needs = plan.needs;
    let redis = plan.store == Store::Redis;
    let strong = needs.consistency == Consistency::Strong;
    let shards = (plan.shards > 1).then(|| {
        because(
            format!("{} shards, each deployed like this", plan.shards),
            format!(
                "Plan for {} acquires per second on each. Shards spread names, so they do not help \
                 one busy name.",
                plan.store.rate()
            ),
        )
    });
    let settings = applicable(&[
        (redis, "maxmemory-policy noeviction", "An evicted key is a lost lease."),
        (
            redis && strong,
            "appendonly yes, appendfsync always",
            "A restart then loses no lease. It lowers the rate, so measure it on your disk.",
        ),
        (
            redis && !strong && plan.shards > 1,
            "appendonly yes",
            "Each shard must keep its copy of the shard list across a restart.",
        ),
        (
            plan.waits_for_replica(),
            "wait_replicas=1",
            "A failover is then less likely to lose a lease, at the cost of a round trip.",
        ),
        (
            plan.failover && plan.servers() > 0 && needs.geography > Geography::SingleDc,
            "spread the servers over three data centres of one region",
            "A majority then survives the loss of one, and replication stays fast.",
        ),
        (
            needs.geography == Geography::Global,
            "route names that only one region uses to a store in that region",
            "Only names that regions share need to pay for the distance.",
        ),
        (
            needs.consistency != Consistency::Eventual && plan.kind != LockType::Semaphore,
            "check fencing tokens at the resource",
            "No store can stop a holder that was paused beyond its lease.",
        ),
    ]);
    [servers(plan)].into_iter().chain(shards).chain(settings).collect()
}

pub(super) fn monitoring(plan: &Plan<'_>) -> Vec<Recommendation> {
    let criticality = plan.needs.criticality;
    applicable(&[
        (true, "run `leasehold doctor` on each store", "It finds settings that break locks."),
        (
            criticality == Criticality::Normal,
            "log a report every five minutes",
            "It shows the totals and the hottest locks without a metrics system.",
        ),
        (
            criticality >= Criticality::Important,
            "export the metrics to Prometheus, with the alert rules in ops/prometheus",
            "Lost leases and store outages must reach an operator.",
        ),
        (
            criticality == Criticality::MissionCritical,
            "run `leasehold serve`, and enable tracing",
            "During an incident, they show which holder blocks which waiters.",
        ),
    ])
}

pub(super) fn security(plan: &Plan<'_>) -> Vec<Recommendation> {
    let applies = |regulation| plan.needs.compliance.contains(&regulation);
    let critical = plan.needs.criticality == Criticality::MissionCritical;
    applicable(&[
        (
            plan.store == Store::Sqlite,
            "make the database's directory private to the application's user",
            "Anyone who can write the file can take any lock.",
        ),
        (
            plan.store != Store::Sqlite,
            "give the application its own user, limited to the locks' keys or tables",
            "Anyone who can write to the store can take any lock.",
        ),
        (
            plan.tls,
            "use TLS, and verify the server's certificate",
            "The traffic is regulated, is critical or leaves the data centre.",
        ),
        (true, "leave force_release off", "A forced release lets two holders overlap."),
        (
            critical || applies(Compliance::Sox) || applies(Compliance::PciDss),
            "set the manager's audit option, and retain the log",
            "Each force release and release request must be attributable.",
        ),
        (
            applies(Compliance::PciDss) || applies(Compliance::Gdpr),
            "keep personal data and card numbers out of lock names and notes",
            "They appear in the store, logs, traces and the dashboard.",
        ),
    ])
}
