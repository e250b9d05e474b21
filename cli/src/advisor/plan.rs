//! The advisor's decisions, and the configuration that follows from them.
//!
//! The rates and latencies are conservative planning figures, not measurements.

use std::time::Duration;

use leasehold::manager::LockType;

use super::{Consistency, Cost, Criticality, Existing, FailureTolerance, Geography, Requirements};

/// Beyond this, an application should be partitioned instead of its locks.
pub(super) const MAX_SHARDS: u32 = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Store {
    Sqlite,
    Postgres,
    Redis,
    Etcd,
    /// A record store.
    Existing(Existing),
}

impl Store {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Sqlite => "sqlite",
            Self::Postgres => "postgres",
            Self::Redis => "redis",
            Self::Etcd => "etcd",
            Self::Existing(Existing::Kubernetes) => "kubernetes",
            Self::Existing(Existing::S3) => "s3",
            Self::Existing(Existing::Dynamodb) => "dynamodb",
        }
    }

    /// Returns the acquires per second to plan for on one shard: at most two thirds of what
    /// `docs/stores/advisor.md` reports as measured.
    pub(super) const fn rate(self) -> u32 {
        match self {
            Self::Sqlite | Self::Etcd => 2_000,
            Self::Postgres => 3_000,
            Self::Redis => 8_000,
            // These limit the load on a shared control plane, and the bill.
            Self::Existing(Existing::Kubernetes | Existing::S3) => 10,
            Self::Existing(Existing::Dynamodb) => 100,
        }
    }

    /// Returns the time to plan for a write, without the network.
    const fn write_time(self) -> Duration {
        match self {
            Self::Redis => Duration::from_micros(500),
            Self::Sqlite => Duration::from_millis(1),
            Self::Postgres | Self::Etcd => Duration::from_millis(5),
            Self::Existing(Existing::Kubernetes | Existing::Dynamodb) => Duration::from_millis(50),
            Self::Existing(Existing::S3) => Duration::from_millis(300),
        }
    }
}

pub(super) struct Plan<'r> {
    pub(super) needs: &'r Requirements,
    pub(super) store: Store,
    /// Whether the locks must survive the loss of a server.
    pub(super) failover: bool,
    pub(super) shards: u32,
    pub(super) kind: LockType,
    pub(super) tls: bool,
}

impl<'r> Plan<'r> {
    pub(super) fn new(needs: &'r Requirements) -> Self {
        let networked = needs.geography != Geography::SingleHost;
        let failover = networked && needs.failure_tolerance != FailureTolerance::Acceptable;
        let fits = |store: Store| needs.concurrency <= store.rate();
        let cheap = needs.cost == Cost::Low && !failover && fits(Store::Postgres);
        let fast = needs.latency.is_some_and(|target| target < latency(needs, Store::Postgres));
        let store = match (networked, needs.consistency == Consistency::Strong) {
            (false, _) if fits(Store::Sqlite) => Store::Sqlite,
            (true, true) if cheap => Store::Postgres,
            (true, true) => Store::Etcd,
            (true, false) if cheap && !fast => Store::Postgres,
            _ => Store::Redis,
        };
        let existing = needs.existing.map(Store::Existing);
        let store = existing.filter(|store| obstacle(needs, *store).is_none()).unwrap_or(store);
        let kind = match needs {
            Requirements { holders: 2.., .. } => LockType::Semaphore,
            Requirements { read_mostly: true, .. } => LockType::RwLock,
            _ => LockType::Exclusive,
        };
        let sensitive =
            !needs.compliance.is_empty() || needs.criticality == Criticality::MissionCritical;
        let tls = networked && (sensitive || needs.geography > Geography::SingleDc);
        let shards = needs.concurrency.div_ceil(store.rate()).min(MAX_SHARDS);
        Self { needs, store, failover, shards, kind, tls }
    }

    /// Returns the number of servers in each shard.
    pub(super) fn servers(&self) -> u32 {
        match self.store {
            Store::Sqlite | Store::Existing(_) => 0,
            Store::Etcd if self.needs.failure_tolerance == FailureTolerance::ZeroDowntime => 5,
            Store::Etcd => 3,
            Store::Redis if self.failover => 3,
            Store::Redis | Store::Postgres => 1,
        }
    }

    /// Returns the time to plan for an uncontended acquire.
    pub(super) fn latency(&self) -> Duration {
        latency(self.needs, self.store)
    }

    pub(super) fn ttl_seconds(&self) -> u32 {
        if self.failover && self.needs.geography != Geography::Global { 15 } else { 30 }
    }

    pub(super) fn waits_for_replica(&self) -> bool {
        self.store == Store::Redis
            && self.failover
            && self.needs.consistency == Consistency::Session
    }

    /// Returns the manager's configuration, in TOML.
    pub(super) fn config(&self) -> String {
        let names: Vec<String> = match self.shards {
            1 => vec!["main".to_owned()],
            shards => (1..=shards).map(|index| format!("shard-{index}")).collect(),
        };
        let store = |name: &String| format!("[stores.{name}]\nurl = \"{}\"\n", self.url(name));
        let mut sections: Vec<String> = names.iter().map(store).collect();
        if self.shards > 1 {
            sections.push(format!("[shards]\nmain = {names:?}\n"));
        }
        let kind = self.kind.as_str();
        let ttl = self.ttl_seconds();
        let mut defaults =
            format!("[defaults]\nstore = \"main\"\nkind = \"{kind}\"\nttl = \"{ttl}s\"\n");
        if self.kind == LockType::Semaphore {
            defaults += &format!("capacity = {}\n", self.needs.holders);
        }
        sections.push(defaults);
        if self.needs.criticality == Criticality::Normal {
            sections.push("[metrics]\nreport_interval = \"5m\"\n".to_owned());
        }
        sections.push("[permissions]\nforce_release = false\n".to_owned());
        sections.join("\n")
    }

    fn url(&self, name: &str) -> String {
        const PASSWORD: &str = "password_file=/run/secrets/locks";
        let hosts = |role: &str| {
            let hosts = (1..=self.servers()).map(|index| format!("{name}-{role}-{index}"));
            hosts.collect::<Vec<_>>().join(",")
        };
        let if_tls = |text| if self.tls { text } else { "" };
        match self.store {
            Store::Sqlite => "sqlite:///var/lib/myapp/locks.db".to_owned(),
            Store::Existing(Existing::Kubernetes) => {
                "kubernetes://myapp?context=production".to_owned()
            }
            Store::Existing(Existing::S3) => "s3://myapp/locks?region=us-east-1".to_owned(),
            Store::Existing(Existing::Dynamodb) => "dynamodb://locks?region=us-east-1".to_owned(),
            Store::Postgres => {
                let tls = if_tls("&sslmode=verify-full");
                format!("postgres://locks@{name}-postgres/myapp?{PASSWORD}{tls}")
            }
            Store::Etcd => {
                let tls = if_tls("&cert=/run/secrets/locks.crt&key=/run/secrets/locks.key");
                format!("etcd://{}?prefix=locks/{tls}", hosts("etcd"))
            }
            Store::Redis => {
                let location = if self.failover {
                    format!("+sentinel://locks@{}/{name}", hosts("sentinel"))
                } else {
                    format!("://locks@{name}-redis")
                };
                let wait = if self.waits_for_replica() { "&wait_replicas=1" } else { "" };
                format!("redis{}{location}?prefix=locks:&{PASSWORD}{wait}", if_tls("s"))
            }
        }
    }
}

/// Returns the requirement that a record store cannot meet, and the reason.
pub(super) fn obstacle(needs: &Requirements, store: Store) -> Option<(&'static str, String)> {
    let expected = latency(needs, store);
    let obstacles = [
        (
            needs.read_mostly && needs.holders == 1,
            "read_mostly",
            "has no read-write locks".to_owned(),
        ),
        (needs.holders > 32, "holders", "has semaphores of up to 32 permits".to_owned()),
        (
            needs.concurrency > store.rate(),
            "concurrency",
            format!("is meant for up to {} acquires per second", store.rate()),
        ),
        (
            needs.latency.is_some_and(|target| target < expected),
            "latency",
            format!("needs about {expected:?} for an acquire"),
        ),
    ];
    obstacles.into_iter().find(|it| it.0).map(|(_, requirement, reason)| (requirement, reason))
}

fn latency(needs: &Requirements, store: Store) -> Duration {
    let round_trip = Duration::from_micros(match needs.geography {
        Geography::SingleHost => 0,
        Geography::SingleDc => 500,
        Geography::MultiDc => 5_000,
        Geography::Global => 150_000,
    });
    round_trip + store.write_time()
}
