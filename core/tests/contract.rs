//! Runs the queue cases on every backend of the queue protocol, with one test per store and case.
//!
//! `sqlite-real` uses the real clock and threads, to catch bugs that virtual time could hide.

use std::process::ExitCode;

use leasehold::internal::redis::Dialect::{PythonRedisLock, Redisson};
use leasehold_testkit::contract::{
    MemoryHarness, RedisHarness, RedisVariant, SimRedisHarness, SqliteHarness, tests,
};
use leasehold_testkit::server::ServerKind;
use leasehold_testkit::suite::{self, Test};
use leasehold_testkit::tier::Tier::{self, Basic, Rest};

const THREADS: usize = 4;

const REDIS_STORES: &[(Tier, &str, ServerKind, RedisVariant)] = {
    use RedisVariant::{Dialect, Dual, MinimalAcl, Plain, Tls};
    use ServerKind::{Redis, Redis6, Redis8, Valkey, Valkey9};
    &[
        (Basic, "redis", Redis, Plain),
        (Rest, "valkey", Valkey, Plain),
        (Rest, "redis6", Redis6, Plain),
        (Rest, "redis8", Redis8, Plain),
        (Rest, "valkey9", Valkey9, Plain),
        (Rest, "redis-acl", Redis, MinimalAcl),
        (Rest, "redis-tls", Redis, Tls),
        (Rest, "redis-python-redis-lock", Redis, Dialect(PythonRedisLock)),
        (Rest, "redis-redisson", Redis, Dialect(Redisson)),
        (Rest, "redis-dual-python-redis-lock", Redis, Dual(PythonRedisLock)),
        (Rest, "redis-dual-redisson", Redis, Dual(Redisson)),
    ]
};

fn main() -> ExitCode {
    let local = [
        tests(Basic, "memory", "memory", || Ok(MemoryHarness::new(1))),
        tests(Basic, "sqlite", "sqlite", || SqliteHarness::new(1)),
        tests(Basic, "sqlite-real", "sqlite", SqliteHarness::real),
        tests(Basic, "redis-simulated", "memory", || Ok(SimRedisHarness::new(1))),
    ];
    let redis = REDIS_STORES.iter().map(|&(tier, store, kind, variant)| {
        tests(tier, store, kind.name(), move || RedisHarness::new(kind, variant))
    });
    suite::run(THREADS, local.into_iter().chain(redis).flatten().chain(sql()))
}

fn sql() -> Vec<Test> {
    cfg_select! {
        all(feature = "postgres", feature = "mysql") => {
            use leasehold_testkit::contract::SqlHarness;
            use leasehold_testkit::server::{Shared, SqlKind, SqlServer};

            let tests_on = |kind: SqlKind| {
                let server = Shared::new(kind.name(), move || SqlServer::start(kind));
                tests(Rest, kind.name(), kind.name(), move || server.get().map(SqlHarness::new))
            };
            [SqlKind::Postgres, SqlKind::MariaDb, SqlKind::Mysql].into_iter().flat_map(tests_on).collect()
        }
        _ => Vec::new(),
    }
}
