//! Runs the contract suite on every store, with one test per store and case. Redis without scripts
//! (`lua=no`) runs only the cases that need no queue, tombstones or fencing tokens.
//!
//! `sqlite-real` runs the cases that do not advance the clock on the real clock and threads, to
//! catch bugs that virtual time could hide.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use leasehold::internal::redis::Dialect;
use leasehold::{Capabilities, FaultTolerance, TokenSource};
use leasehold_testkit::contract::{
    ClientId, HarnessFactory, MINIMAL_ACL, MemoryHarness, RedisHarness, RedisVariant,
    SimRedisHarness, SqlHarness, SqliteHarness, StoreHarness, UNIVERSAL_CASES, UniversalCase,
    all_cases, basic_cases, results_tsv, trials,
};
use leasehold_testkit::server::{RedisCluster, RedisSentinels, Shared, Twemproxy};
use leasehold_testkit::server::{
    RedisServer, RedisSetup, ServerKind, SharedSqlServer, SqlKind, completion, on_redis,
};
use libtest_mimic::{Arguments, Failed, Trial};

/// The universal cases that need no queue, shared modes, atomic batches or key-value API.
const REDLOCK_CASES: [&str; 10] = [
    "lock_is_exclusive_until_released",
    "repeated_request_confirms_same_lease",
    "similar_names_are_separate_locks",
    "delayed_request_of_released_attempt_is_rejected",
    "unrenewed_lease_expires_after_deadline",
    "renewal_can_increase_ttl",
    "force_release_ends_only_specified_lease",
    "transfer_keeps_token_and_succeeds_once",
    "transfer_can_shorten_lease",
    "closed_store_rejects_requests",
];

fn main() {
    let (cases, basic) = (all_cases(), basic_cases());
    let real_time_cases: Vec<_> =
        cases.iter().copied().filter(|case| !case.advances_clock).collect();
    let memory: HarnessFactory = || Ok(Box::new(MemoryHarness::new(1)));
    let sqlite: HarnessFactory = || SqliteHarness::new(1).map(|harness| Box::new(harness) as _);
    let real: HarnessFactory = || SqliteHarness::real().map(|harness| Box::new(harness) as _);
    let mut all = trials("memory", memory, &cases);
    all.extend(trials("sqlite", sqlite, &cases));
    all.extend(trials("sqlite-real", real, &real_time_cases));
    let simulated: HarnessFactory = || Ok(Box::new(SimRedisHarness::new(1)));
    // The simulated server searches hashes linearly, so timing it would not measure the scripts.
    let untimed = trials("redis-simulated", simulated, &cases).into_iter();
    all.extend(untimed.filter(|trial| !trial.name().ends_with("independent_of_queue_length")));
    let redis: HarnessFactory = || {
        RedisHarness::new(ServerKind::Redis, RedisVariant::Plain)
            .map(|harness| Box::new(harness) as _)
    };
    let valkey: HarnessFactory = || {
        RedisHarness::new(ServerKind::Valkey, RedisVariant::Plain)
            .map(|harness| Box::new(harness) as _)
    };
    let redis6: HarnessFactory = || {
        RedisHarness::new(ServerKind::Redis6, RedisVariant::Plain)
            .map(|harness| Box::new(harness) as _)
    };
    let acl: HarnessFactory = || {
        RedisHarness::new(ServerKind::Redis, RedisVariant::MinimalAcl)
            .map(|harness| Box::new(harness) as _)
    };
    let tls: HarnessFactory = || {
        RedisHarness::new(ServerKind::Redis, RedisVariant::Tls)
            .map(|harness| Box::new(harness) as _)
    };
    let signal: HarnessFactory = || dialect(RedisVariant::Dialect(Dialect::PythonRedisLock));
    let redisson: HarnessFactory = || dialect(RedisVariant::Dialect(Dialect::Redisson));
    let dual_signal: HarnessFactory = || dialect(RedisVariant::Dual(Dialect::PythonRedisLock));
    let dual_redisson: HarnessFactory = || dialect(RedisVariant::Dual(Dialect::Redisson));
    let no_lua: HarnessFactory = || Ok(Box::new(SimRedisHarness::without_lua(1)));
    let redis8: HarnessFactory = || {
        RedisHarness::new(ServerKind::Redis8, RedisVariant::NoLua)
            .map(|harness| Box::new(harness) as _)
    };
    let valkey9: HarnessFactory = || {
        RedisHarness::new(ServerKind::Valkey9, RedisVariant::NoLua)
            .map(|harness| Box::new(harness) as _)
    };
    for (store, make) in [("nolua-simulated", no_lua), ("redis8", redis8), ("valkey9", valkey9)] {
        all.extend(trials(store, make, &basic));
    }
    for (store, make) in [
        ("redis", redis),
        ("valkey", valkey),
        ("redis6", redis6),
        ("redis-acl", acl),
        ("redis-tls", tls),
        ("redis-python-redis-lock", signal),
        ("redis-redisson", redisson),
        ("redis-dual-python-redis-lock", dual_signal),
        ("redis-dual-redisson", dual_redisson),
    ] {
        all.extend(trials(store, make, &cases));
    }
    all.extend([SqlKind::Postgres, SqlKind::MariaDb, SqlKind::Mysql].into_iter().flat_map(sql));
    // Sorted by store, so that the etcd cases overlap and share one cluster.
    let mut universal: Vec<_> = UNIVERSAL_CASES.iter().flat_map(universal).collect();
    universal.sort_by(|a, b| a.name().cmp(b.name()));
    all.extend(universal);
    all.extend(REDLOCK_CASES.map(redlock));
    #[cfg(feature = "zookeeper")]
    all.extend(UNIVERSAL_CASES.iter().filter_map(on_zookeeper));
    all.extend(redis_deployments());
    all.push(with_minimal_acl("kv_lists_live_entries_by_prefix"));
    all.push(Trial::test("stores_declare_expected_capabilities", check_capabilities));
    let conclusion = libtest_mimic::run(&Arguments::from_args(), all);
    if conclusion.num_filtered_out == 0 {
        // scripts/scenarios generates a table in FEATURES.md from this file.
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("../scenarios");
        fs::create_dir_all(&dir).expect("the results directory is created");
        fs::write(dir.join("contract.tsv"), results_tsv()).expect("the results are written");
    }
    conclusion.exit();
}

/// Returns the queue cases and the universal cases for one database. Each has its own tables.
fn sql(kind: SqlKind) -> Vec<Trial> {
    let server = Arc::new(SharedSqlServer::new(kind));
    let universal = UNIVERSAL_CASES.iter().enumerate().map(|(index, &(name, case))| {
        let server = Arc::clone(&server);
        let run = move || server.run(|url| case(&format!("{url}?table_prefix=universal{index}_")));
        Trial::ignorable_test(format!("{}::universal::{name}", kind.name()), run)
    });
    let universal: Vec<_> = universal.collect();
    let inapplicable = [
        // A lock's queue is stored in one row.
        "independent_of_queue_length",
        // A database does not report that a client is gone.
        "waiter_of_crashed_client_is_skipped",
        // A client that polls keeps its watches itself, on its own clock.
        "expired_watch_leaves_no_records",
    ];
    let mut cases = all_cases();
    cases.retain(|case| !inapplicable.iter().any(|name| case.name.ends_with(name)));
    let factory = move || Ok(Box::new(SqlHarness::new(server.get()?)) as _);
    trials(kind.name(), factory, &cases).into_iter().chain(universal).collect()
}

/// Returns the trials of one universal case, one for each store.
fn universal(&(name, case): &UniversalCase) -> Vec<Trial> {
    let title = |store: &str| format!("{store}::universal::{name}");
    let server = |kind: ServerKind| {
        let run = move || on_redis(&RedisSetup::new(kind), |server| case(&server.url()));
        Trial::ignorable_test(title(kind.name()), run)
    };
    vec![
        Trial::test(title("memory"), move || {
            case(&format!("memory://{name}"));
            Ok(())
        }),
        Trial::test(title("sqlite"), move || {
            let dir = leasehold_testkit::tempdir("contract")?;
            case(&format!("sqlite://{}/locks.db", dir.path().display()));
            Ok(())
        }),
        server(ServerKind::Redis),
        server(ServerKind::Valkey),
        #[cfg(feature = "etcd")]
        Trial::ignorable_test(title("etcd"), move || leasehold_testkit::server::on_etcd(case)),
    ]
}

fn with_minimal_acl(name: &'static str) -> Trial {
    let (_, case) = UNIVERSAL_CASES.iter().find(|(other, _)| *other == name).expect("a case");
    Trial::ignorable_test(format!("redis-acl::universal::{name}"), move || {
        let setup = RedisSetup::new(ServerKind::Redis).user("locks", "canary", MINIMAL_ACL);
        on_redis(&setup, |server| case(&server.user_url("locks")))
    })
}

fn redlock(name: &'static str) -> Trial {
    let (_, case) = UNIVERSAL_CASES.iter().find(|(other, _)| *other == name).expect("a case");
    let run = move |servers: Vec<RedisServer>| {
        let hosts: Vec<_> = servers.iter().map(|server| server.address().to_string()).collect();
        case(&format!("redlock://{}?quarantine=no", hosts.join(",")));
    };
    Trial::ignorable_test(format!("redlock::universal::{name}"), move || {
        let servers = (0..3).map(|_| RedisServer::start(&RedisSetup::new(ServerKind::Redis)));
        completion("redis", servers.collect::<Result<_, _>>().map(run))
    })
}

/// Returns the trial of a universal case, if ZooKeeper supports it. `tests/stores/zookeeper` checks
/// that the rest is rejected.
#[cfg(feature = "zookeeper")]
fn on_zookeeper(&(name, case): &UniversalCase) -> Option<Trial> {
    let unsupported = ["atomic_batch_", "renewal_can_increase_ttl", "transfer_"];
    let run = move || leasehold_testkit::server::on_zookeeper(case);
    let trial = Trial::ignorable_test(format!("zookeeper::universal::{name}"), run);
    (!unsupported.iter().any(|prefix| name.starts_with(prefix))).then_some(trial)
}

/// Returns the universal cases for Redis behind twemproxy, behind Sentinels and as a cluster.
fn redis_deployments() -> impl Iterator<Item = Trial> {
    static PROXY: Shared<Twemproxy> = Shared::new();
    static SENTINELS: Shared<RedisSentinels> = Shared::new();
    static CLUSTER: Shared<RedisCluster> = Shared::new();
    // Sharded deployments have no atomic batches, and twemproxy neither notifies nor lists.
    let (batch, watch) = ("atomic_batch_grants_all_or_none", "kv_watch_reports_changes_and_expiry");
    let (list, kv_list) = ("similar_names_are_separate_locks", "kv_lists_live_entries_by_prefix");
    let suites = [
        prefixed("redis-twemproxy", "twemproxy", &[batch, watch, list, kv_list], |case| {
            PROXY.get(Twemproxy::start).map(|it| case(it.url() + "?"))
        }),
        prefixed("redis-sentinel", "redis", &[], |case| {
            SENTINELS
                .get(|| RedisSentinels::start(ServerKind::Redis))
                .map(|it| case(it.url() + "&"))
        }),
        prefixed("redis-cluster", "redis", &[batch], |case| {
            let start = || RedisCluster::start(&RedisSetup::new(ServerKind::Redis));
            CLUSTER.get(start).map(|it| case(it.url() + "?"))
        }),
    ];
    suites.into_iter().flatten()
}

/// Calls its argument with a running deployment's URL, to which a parameter can be appended.
type WithUrl = fn(&dyn Fn(String)) -> Result<(), String>;

/// Returns the universal cases for a shared Redis deployment. Each has its own key prefix.
fn prefixed(store: &str, server: &'static str, skipped: &[&str], with_url: WithUrl) -> Vec<Trial> {
    let cases = UNIVERSAL_CASES.iter().filter(|(name, _)| !skipped.contains(name));
    let trial = |&(name, case): &UniversalCase| {
        let run =
            move || completion(server, with_url(&|url| case(&format!("{url}prefix={name}:"))));
        Trial::ignorable_test(format!("{store}::universal::{name}"), run)
    };
    cases.map(trial).collect()
}

/// Checks each store's capabilities. Cases for unsupported features pass trivially, so the rest of
/// the suite would not notice if a store dropped a capability.
fn check_capabilities() -> Result<(), Failed> {
    let mut fault_tolerance = FaultTolerance::default();
    fault_tolerance.holder_crash = true;
    fault_tolerance.clock_step = true;
    let memory = Capabilities::of_queue_store("memory", true, fault_tolerance);
    let mut sqlite = memory.clone();
    sqlite.store = "sqlite";
    sqlite.fault_tolerance.store_restart = true;
    fault_tolerance.clock_step = false;
    let redis = Capabilities::of_queue_store("redis", false, fault_tolerance);
    let mut dual = redis.clone();
    dual.modes.shared = false;
    dual.modes.permits = false;
    let mut basic = dual.clone();
    basic.store = "redis-without-lua";
    basic.token_source = TokenSource::None;
    basic.push = false;
    basic.queue = false;
    basic.tombstones = false;
    basic.priorities = false;
    basic.upgrade = false;
    basic.transfer = false;
    basic.max_atomic_batch = 1;
    let harnesses: [(Box<dyn StoreHarness>, Capabilities); 5] = [
        (Box::new(MemoryHarness::new(1)), memory),
        (Box::new(SqliteHarness::new(1)?), sqlite),
        (Box::new(SimRedisHarness::new(1)), redis),
        (Box::new(SimRedisHarness::with_dual(1, Some(Dialect::Redisson))), dual),
        (Box::new(SimRedisHarness::without_lua(1)), basic),
    ];
    for (harness, expected) in harnesses {
        assert_eq!(*harness.store(ClientId::First).capabilities(), expected);
    }
    Ok(())
}

fn dialect(variant: RedisVariant) -> Result<Box<dyn StoreHarness>, String> {
    RedisHarness::new(ServerKind::Redis, variant).map(|harness| Box::new(harness) as _)
}
