//! With `LEASEHOLD_TEST_URL`, the suites leave other data alone, and print no password.

use std::process::Command;

use leasehold::{ReleaseStatus, block_on};
use leasehold_testkit::deployments::URL_VARIABLE;
use leasehold_testkit::server::{RedisServer, RedisSetup, ServerKind, on_redis};
use leasehold_testkit::suite::Test;
use leasehold_testkit::tier::Tier;

use crate::common::support::{TIMEOUT, acquire, connect};

pub(crate) fn tests() -> Vec<Test> {
    let redis = || on_redis(&RedisSetup::new(ServerKind::Redis).password("canary"), check_redis);
    vec![
        Test::new(Tier::Rest, "test_url::redis_keeps_other_data", redis),
        #[cfg(feature = "postgres")]
        Test::new(Tier::Rest, "test_url::postgresql_keeps_other_data", check_postgres),
    ]
}

/// Runs the cases that match `filter` on `url`. Returns whether they passed, and their output.
fn run(url: &str, filter: &str) -> (bool, String) {
    let mut command = Command::new(std::env::current_exe().expect("path of this executable"));
    let output = command.arg(filter).env(URL_VARIABLE, url).output().expect("run the tests");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(!text.contains("canary"), "a password in {text}");
    (output.status.success(), text)
}

/// The universal cases list, force-release and leave behind locks and entries named `x` and `a`.
fn assert_other_locks_are_kept(url: &str) {
    let client = connect(url);
    let leases = ["x", "a"].map(|name| acquire(&client, name, TIMEOUT));
    let (passed, output) = run(url, "::universal::");
    assert!(passed && !output.contains(" 0 passed"), "{output}");
    for lease in leases {
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    }
}

fn check_redis(server: &RedisServer) {
    assert_other_locks_are_kept(&format!("{}?prefix=app:", server.url()));
    for key in server.admin(&["KEYS", "*"]).list().iter().map(|key| key.text()) {
        assert!(key.starts_with("app:"), "{key} is outside the URL's prefix");
        let expires = server.admin(&["PTTL", &key]).integer() != -1;
        assert!(expires || key.ends_with("}:token"), "{key} never expires");
    }
    let (passed, output) = run(&server.url(), "::faults::");
    assert!(passed && output.contains(" 0 passed"), "{output}");
    for (url, expected) in [
        (server.url().replace("canary", "canary2"), "WRONGPASS"),
        (server.url() + "?prefix=new:&dual=redisson", "has dual or dialect"),
        (server.url() + "/database", "database"),
    ] {
        let (passed, output) = run(&url, "lock_is_exclusive");
        assert!(!passed && output.contains(expected), "{output}");
    }
}

#[cfg(feature = "postgres")]
fn check_postgres() -> leasehold_testkit::suite::Outcome {
    use leasehold_testkit::server::{SqlKind, SqlServer};

    let check = |server: SqlServer| {
        assert_other_locks_are_kept(&server.url());
        let query = "SELECT tablename::text FROM pg_tables WHERE schemaname = 'public' ORDER BY 1";
        let tables = server.connect().run(query);
        assert_eq!(
            tables,
            ["leasehold_holders", "leasehold_kv", "leasehold_locks", "leasehold_waiters"]
        );
    };
    leasehold_testkit::suite::completion(
        "postgresql",
        SqlServer::start(SqlKind::Postgres).map(check),
    )
}
