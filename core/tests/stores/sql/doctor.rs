//! The checks of PostgreSQL, MariaDB and MySQL.

use leasehold::block_on;
use leasehold_testkit::server::{Pgbouncer, SqlKind, SqlServer};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;

use super::parse;
use crate::doctor::{assert_findings, assert_skew_is_found};
use crate::support::eventually;

const DURABLE_MYSQL: &[&str] =
    &["--innodb-flush-log-at-trx-commit=1", "--log-bin=binlog", "--sync-binlog=1", "--server-id=7"];

pub(super) fn tests() -> Vec<Test> {
    let trial = |kind: SqlKind, options, test: fn(&SqlServer)| {
        let tier = if kind == SqlKind::Mysql { Tier::Soak } else { Tier::Rest };
        let run = move || {
            let server = SqlServer::start_with_options(kind, options);
            completion(kind.name(), server.map(|server| test(&server)))
        };
        Test::new(tier, format!("{}::doctor::unsafe_settings_are_found", kind.name()), run)
    };
    let pooler = || completion("pgbouncer", dropped_notifications_are_found());
    vec![
        trial(SqlKind::Postgres, &["--fsync=on"], postgres),
        trial(SqlKind::MariaDb, DURABLE_MYSQL, mysql),
        Test::new(Tier::Rest, "pgbouncer::doctor::dropped_notifications_are_found", pooler),
        trial(SqlKind::Mysql, DURABLE_MYSQL, mysql),
    ]
}

/// Creates the tables, and gives `role` the minimal privileges step by step. Returns its URL.
fn schema_and_privileges(server: &SqlServer, role: &str, skipped: &[&str]) -> String {
    let (url, mut admin) = (server.url(), server.connect());
    let app = url.replace("leasehold@", "app:canary@");
    let schema = if server.kind() == SqlKind::Postgres { "\"public\"." } else { "" };
    let assert_app = |expected: &[&str]| assert_findings(&app, &[expected, skipped].concat());
    let missing = |severity| {
        ["locks", "holders", "waiters", "kv"]
            .map(|it| format!("{severity} MISSING_SCHEMA: leasehold_{it}"))
    };
    assert_findings(&url, &missing("info").each_ref().map(String::as_str));
    // The tables are still missing, although the first user may create them.
    assert_app(&missing("error").each_ref().map(String::as_str));

    block_on(parse(&url).create_tables()).expect("the tables are created");
    admin.run(&format!("GRANT SELECT, UPDATE ON leasehold_locks TO {role}"));
    for table in ["leasehold_holders", "leasehold_waiters"] {
        admin.run(&format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {role}"));
    }
    admin.run(&format!("GRANT SELECT, INSERT, DELETE ON leasehold_kv TO {role}"));
    assert_app(&[
        &format!(
            "error MISSING_PERMISSION: lacks INSERT, DELETE on the table {schema}leasehold_locks"
        ),
        &format!("error MISSING_PERMISSION: lacks UPDATE on the table {schema}leasehold_kv"),
    ]);
    admin.run(&format!("GRANT INSERT, DELETE ON leasehold_locks TO {role}"));
    admin.run(&format!("GRANT UPDATE ON leasehold_kv TO {role}"));
    admin.run("INSERT INTO leasehold_locks (name, last_token, expires_at) VALUES ('x', 7, 0)");
    assert_app(&[]);
    assert_findings(&url, &[]);
    let twice = url.replace('@', &format!("@127.0.0.1:{},", server.port()));
    assert_findings(&twice, &["warning MULTIPLE_PRIMARIES: 2 of the URL's hosts"]);
    assert_skew_is_found(&url);
    let rows =
        "SELECT last_token FROM leasehold_locks UNION ALL SELECT last_token FROM leasehold_kv";
    assert_eq!(admin.run(rows), ["7"]);
    assert_findings(&app.replace("canary", "canary2"), &["error STORE_FAILED: user and password"]);
    app
}

fn postgres(server: &SqlServer) {
    server.connect().run("CREATE USER app PASSWORD 'canary'");
    let app = schema_and_privileges(server, "app", &[]);
    let absent = format!("{}?schema=absent", server.url());
    assert_findings(&absent, &["error MISSING_SCHEMA: absent"; 4]);

    let unsynced = format!("{app}?options=-csynchronous_commit%3Doff");
    assert_findings(&unsynced, &["warning NOT_DURABLE: synchronous_commit is off"]);
    server.connect().run("ALTER TABLE leasehold_kv SET UNLOGGED");
    assert_findings(&app, &["warning NOT_DURABLE: leasehold_kv is unlogged"]);
    server.connect().run("ALTER TABLE leasehold_kv SET LOGGED");

    let shedlock = format!("{}?dialect=shedlock", server.url());
    block_on(parse(&shedlock).create_tables()).expect("the table is created");
    assert_findings(&shedlock, &[]);
    server.connect().run("ALTER TABLE shedlock ALTER lock_until TYPE TIMESTAMPTZ");
    assert_findings(&shedlock, &["warning TIME_ZONE: has a time zone"]);

    let (standby, mut admin) = (server.start_standby(), server.connect());
    let state = "SELECT sync_state FROM pg_stat_replication WHERE state = 'streaming'";
    eventually("the standby is connected", || admin.run(state) == ["async"]);
    assert_findings(&app, &["warning ASYNC_REPLICATION: replicas (1)"]);
    assert_findings(&standby.url(), &["error READ_ONLY: is read-only"]);
    admin.run("ALTER SYSTEM SET synchronous_standby_names = '*'");
    admin.run("SELECT pg_reload_conf()");
    eventually("the standby is synchronous", || admin.run(state) == ["sync"]);
    assert_findings(&server.url(), &[]);
}

fn mysql(server: &SqlServer) {
    let (url, mut admin, role) = (server.url(), server.connect(), "app@'127.0.0.1'");
    admin.run(&format!(
        "CREATE USER {role} IDENTIFIED BY 'canary'; GRANT SELECT ON leasehold.* TO {role}"
    ));
    schema_and_privileges(server, role, &["info CHECK_SKIPPED: replication"]);

    admin.run("ALTER TABLE leasehold_kv ENGINE = Memory, DROP COLUMN state");
    admin.run("SET GLOBAL innodb_flush_log_at_trx_commit = 2, GLOBAL sync_binlog = 0");
    let unsynced = "warning NOT_DURABLE: innodb_flush_log_at_trx_commit is 2 and sync_binlog is 0";
    assert_findings(&url, &["error TABLE_ENGINE: leasehold_kv", unsynced]);
    admin.run("ALTER TABLE leasehold_kv ENGINE = InnoDB");
    admin.run("SET GLOBAL innodb_flush_log_at_trx_commit = 1, GLOBAL sync_binlog = 1");

    shedlock_times(server);

    if server.kind() == SqlKind::MariaDb {
        let (replica, port) = (SqlServer::start(server.kind()).expect("a replica"), server.port());
        replica.connect().run(&format!(
            "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, \
             MASTER_USER = 'leasehold'; START SLAVE IO_THREAD"
        ));
        eventually("the replica is connected", || !admin.run("SHOW SLAVE HOSTS").is_empty());
        assert_findings(&url, &["warning ASYNC_REPLICATION: replicas (1)"]);
        admin.run("SET GLOBAL rpl_semi_sync_master_enabled = 1");
        assert_findings(&url, &[]);
    }
    admin.run("SET GLOBAL read_only = 1");
    assert_findings(&url, &["error READ_ONLY: is read-only"]);
}

fn shedlock_times(server: &SqlServer) {
    let (url, mut admin) = (format!("{}?dialect=shedlock", server.url()), server.connect());
    let alter = |column: &str| format!("ALTER TABLE shedlock MODIFY lock_until {column} NOT NULL");
    block_on(parse(&url).create_tables()).expect("the table is created");
    admin.run(&alter("DATETIME"));
    assert_findings(&url, &["warning TIME_PRECISION: milliseconds"]);
    admin.run(&alter("TIMESTAMP(3)"));
    assert_findings(&url, &[]);
    // A zone whose clocks go forward in two months.
    admin.run(
        "INSERT INTO mysql.time_zone VALUES (1, 'N'); \
         INSERT INTO mysql.time_zone_name VALUES ('Seasons', 1); \
         INSERT INTO mysql.time_zone_transition_type VALUES (1, 0, 0, 0, 'W'), (1, 1, 3600, 1, 'S'); \
         INSERT INTO mysql.time_zone_transition VALUES (1, UNIX_TIMESTAMP() + 5000000, 1); \
         SET GLOBAL time_zone = 'Seasons'",
    );
    assert_findings(&url, &["warning TIME_ZONE: daylight saving"]);
    admin.run(&alter("DATETIME(3)"));
    assert_findings(&url, &[]);
}

fn dropped_notifications_are_found() -> Result<(), String> {
    let server = SqlServer::start(SqlKind::Postgres)?;
    let pooler = Pgbouncer::start(&server)?;
    let url = format!("postgres://leasehold@127.0.0.1:{}/leasehold", pooler.port());
    block_on(parse(&url).create_tables()).expect("the tables are created");
    let unsynced = "warning NOT_DURABLE: fsync is off";
    assert_findings(&url, &[unsynced, "info NO_NOTIFICATIONS: pooler"]);
    assert_findings(&format!("{url}?listen=no"), &[unsynced]);
    Ok(())
}
