//! Generates the tables of capabilities in `docs/stores/README.md`. The shared suites ignore the cases
//! that a store does not support, so only this test notices if a store drops a capability.

use leasehold_testkit::suite::Need;

type Column = (&'static str, Need);

const FEATURES: &[Column] = &[
    ("read-write lock", Need::Shared),
    ("upgrade", Need::Upgrade),
    ("semaphore", Need::Permits),
    ("resize", Need::Resize),
    ("atomic multi-lock", Need::AtomicBatch),
    ("fencing tokens", Need::Tokens),
    ("tickets, `min_hold`", Need::Transfer),
    ("`extend` beyond the ttl", Need::TtlIncrease),
    ("recipes", Need::Kv),
    ("listing", Need::Listing),
];

const WAITING: &[Column] = &[
    ("arrival order", Need::Queue),
    ("also for one client's concurrent calls", Need::OrderedRequests),
    ("priorities", Need::Priorities),
    ("read and write phases alternate", Need::PhaseFair),
    ("notifications", Need::Push),
    ("a dead waiter is skipped at once", Need::SkipsDeadWaiters),
    ("a cancelled request cannot take effect late", Need::Tombstones),
    ("`fair = false`", Need::ClockTokens),
    ("deadlock detection", Need::DeadlockDetection),
];

fn table(columns: &[Column], stores: &[(&str, &str)]) -> String {
    let titles: Vec<_> = columns.iter().map(|(title, _)| *title).collect();
    let rule = "---|".repeat(columns.len());
    let mut table = format!(
        "| store | {} |
|---|{rule}
",
        titles.join(" | ")
    );
    for (title, url) in stores {
        let capabilities = leasehold::connect(url).and_then(|client| client.capabilities());
        let capabilities = capabilities.expect("a store");
        let cell = |(_, need): &Column| if need.is_met(&capabilities, &[]) { "yes" } else { "no" };
        let cells: Vec<_> = columns.iter().map(cell).collect();
        table += &format!(
            "| {title} | {} |
",
            cells.join(" | ")
        );
    }
    table
}

#[test]
fn documented_capabilities_are_current() {
    let stores = [
        ("memory", "memory://"),
        ("SQLite", "sqlite:///nonexistent/locks.db"),
        ("PostgreSQL", "postgres://user@host/database"),
        ("MySQL, MariaDB", "mysql://user@host/database"),
        ("SQL with `dialect=shedlock`", "postgres://user@host/database?dialect=shedlock"),
        ("Redis, Valkey", "redis://host"),
        ("Redis with Sentinel", "redis+sentinel://host/primary"),
        ("Redis Cluster", "redis+cluster://host"),
        ("Redis with `protocol=2`", "redis://host?protocol=2"),
        ("Redlock", "redlock://a,b,c"),
        ("etcd", "etcd://host"),
        ("ZooKeeper", "zookeeper://host"),
        ("Kubernetes", "kubernetes://default?context=name"),
        ("S3", "s3://bucket?endpoint=http://host"),
        ("DynamoDB", "dynamodb://table?region=name&endpoint=http://host"),
    ];
    let table = [FEATURES, WAITING].map(|columns| table(columns, &stores)).join("\n");
    assert!(include_str!("../../../docs/stores/README.md").contains(&table), "expected:\n{table}");
}
