//! Generates the table of capabilities in `docs/stores.md`.

use leasehold::{StoreUrl, TokenSource};

const HEADER: &str = "\
| store | read-write lock | semaphore | arrival order | priorities | atomic multi-lock | fencing tokens | tickets, `min_hold` | recipes | deadlock detection |
|---|---|---|---|---|---|---|---|---|---|
";

fn row(title: &str, url: &str) -> String {
    let env = leasehold::raw::default_env().expect("the runtime starts");
    let store = leasehold::raw::open(&StoreUrl::parse(url).expect("a URL"), &env).expect("a store");
    let supports = store.capabilities();
    let cells = [
        supports.modes.shared,
        supports.modes.permits,
        supports.queue,
        supports.priorities,
        supports.max_atomic_batch > 1,
        supports.token_source != TokenSource::None,
        supports.transfer,
        store.kv().is_some(),
        store.wait_graph().is_some(),
    ];
    format!("| {title} | {} |\n", cells.map(|cell| if cell { "yes" } else { "no" }).join(" | "))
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
        ("Redis with `lua=no`", "redis://host?lua=no"),
        ("Redlock", "redlock://a,b,c"),
        ("etcd", "etcd://host"),
        ("ZooKeeper", "zookeeper://host"),
    ];
    let table = HEADER.to_owned() + &stores.map(|(title, url)| row(title, url)).concat();
    assert!(include_str!("../../../docs/stores.md").contains(&table), "expected:\n{table}");
}
