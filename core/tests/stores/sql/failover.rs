//! Read-only servers, failover, and other settings that affect a whole server.

use leasehold::{ErrorKind, ReleaseStatus, block_on};
use leasehold_testkit::deployments::{Deployment, join};
use leasehold_testkit::server::{SqlKind, SqlServer};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;

use super::connecting::{create_user, migrate, url};
use crate::support::{TIMEOUT, TTL, acquire, acquire_error, connect, eventually, is_busy};

pub(super) fn tests() -> Vec<Test> {
    let trial = |kind: SqlKind, name: &str, test: fn(&SqlServer)| {
        let run =
            move || completion(kind.name(), SqlServer::start(kind).map(|server| test(&server)));
        Test::new(Tier::Rest, format!("{}::{name}", kind.name()), run)
    };
    vec![
        trial(SqlKind::Postgres, "closed_connection_is_not_used", closed_connection_is_not_used),
        trial(SqlKind::Postgres, "lease_survives_promotion_of_a_standby", survives_promotion),
        trial(SqlKind::Postgres, "full_host_is_not_passed_over", full_host_is_not_passed_over),
        trial(SqlKind::MariaDb, "full_host_is_not_passed_over", full_host_is_not_passed_over),
        trial(SqlKind::MariaDb, "demoted_primary_is_reported", demoted_primary_is_reported),
        trial(SqlKind::MariaDb, "init_connect_does_not_select_the_tables", init_connect_is_undone),
    ]
}

fn survives_promotion(primary: &SqlServer) {
    let standby = primary.start_standby();
    assert_eq!(acquire_error(&standby.url(), "read-only").kind(), ErrorKind::StoreUnavailable);
    acquire_error(&format!("{}?sslmode=require", primary.url()), "does not offer TLS");

    let url = primary.url_with(&join([standby.addresses(), primary.addresses()].concat()));
    let (holder, other) = (connect(&url), connect(&url));
    let lease = acquire(&holder, "x", TIMEOUT);
    let written = primary.connect().run("SELECT pg_current_wal_lsn()").remove(0);
    let (mut admin, replayed) =
        (standby.connect(), format!("SELECT pg_last_wal_replay_lsn() >= '{written}'"));
    eventually("the standby has the lease", || admin.run(&replayed) == ["t"]);
    primary.kill();
    admin.run("SELECT pg_promote()");

    block_on(lease.extend(TIMEOUT)).expect("still held");
    assert!(is_busy(&other, "x"));
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    assert!(acquire(&other, "x", TTL).fencing_token().unwrap() > lease.fencing_token().unwrap());
}

/// A request on it would leave the lease in doubt, which rules out an upgrade.
fn closed_connection_is_not_used(server: &SqlServer) {
    let client = connect(&server.url());
    block_on(acquire(&client, "first", TIMEOUT).release());
    server.restart();
    // The same thread drives this client, so it has seen the end of the other's connection by then.
    eventually("the server responds", || block_on(connect(&server.url()).ping()).is_ok());
    let reader = client.rwlock("x").read().acquire_blocking().expect("granted");
    block_on(reader.upgrade()).expect("the only reader");
}

fn demoted_primary_is_reported(server: &SqlServer) {
    acquire_error(&format!("{}?ssl-mode=REQUIRED", server.url()), "does not offer TLS");
    // This user is an administrator, whom the server would let write.
    server.connect().run("SET GLOBAL read_only = 1");
    assert_eq!(acquire_error(&server.url(), "read-only").kind(), ErrorKind::StoreUnavailable);
}

/// The server runs `init_connect` for every user except administrators.
fn init_connect_is_undone(server: &SqlServer) {
    create_user(server, "app");
    migrate(server, "leasehold_", "app");
    server.connect().run(
        "CREATE DATABASE other; GRANT ALL ON other.* TO app@'127.0.0.1'; \
         SET GLOBAL init_connect = 'USE other'",
    );
    let _lease = acquire(&connect(&server.url()), "x", TTL);
    assert!(is_busy(&connect(&url(server, "app:canary", "")), "x"));
}

/// Both hosts accept writes, as after a failover without fencing.
fn full_host_is_not_passed_over(first: &SqlServer) {
    let second = SqlServer::start(first.kind()).expect("a second server");
    for server in [first, &second] {
        create_user(server, "app");
        migrate(server, "leasehold_", "app");
    }
    let hosts = join([first.addresses(), second.addresses()].concat());
    let url = url(first, "app:canary", "").replace(&first.addresses()[0].to_string(), &hosts);
    let holder = connect(&url);
    let _lease = acquire(&holder, "x", TIMEOUT);
    first.connect().run(match first.kind() {
        SqlKind::Postgres => "ALTER ROLE app CONNECTION LIMIT 0",
        _ => "ALTER USER app@'127.0.0.1' WITH MAX_USER_CONNECTIONS -1",
    });
    let error = block_on(connect(&url).lock("x").try_acquire()).expect_err("the host is full");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error}");
}
