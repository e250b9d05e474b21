//! A primary that has lost its synchronous replica, so that it accepts writes but cannot commit.

use leasehold::{Client, ErrorKind, ReleaseStatus, block_on};
use leasehold_testkit::deployments::{Deployment, join};
use leasehold_testkit::server::{SqlKind, SqlServer};
use leasehold_testkit::suite::{Test, completion};
use leasehold_testkit::tier::Tier;

use crate::support::{TIMEOUT, TTL, acquire, connect, eventually, is_busy};

const MARIADB_OPTIONS: &[&str] = &["--log-bin=binlog", "--server-id=7"];
const CANCEL_WAITS: &str =
    "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

pub(super) fn tests() -> Vec<Test> {
    let trial = |kind: SqlKind, name: &str, test: fn(&SqlServer)| {
        let options = if kind == SqlKind::Postgres { &[] } else { MARIADB_OPTIONS };
        let run = move || {
            let server = SqlServer::start_with_options(kind, options);
            completion(kind.name(), server.map(|server| test(&server)))
        };
        Test::new(Tier::Rest, format!("{}::deposed::{name}", kind.name()), run)
    };
    vec![
        trial(SqlKind::Postgres, "clients_follow_the_promoted_standby", follow_promotion),
        trial(SqlKind::Postgres, "unreplicated_commit_is_an_error", unreplicated_commit_fails),
        trial(SqlKind::Postgres, "stalled_commits_use_few_connections", stalled_commits),
        trial(SqlKind::MariaDb, "clients_leave_only_a_host_that_cannot_commit", leave_mariadb),
    ]
}

fn url_of(servers: [&SqlServer; 2]) -> String {
    servers[0].url_with(&join(servers.map(Deployment::addresses).concat()))
}

/// Makes all later commits wait for a replica that does not exist.
fn block_commits(server: &SqlServer) {
    let mut admin = server.connect();
    if server.kind() != SqlKind::Postgres {
        admin.run("SET GLOBAL rpl_semi_sync_master_timeout = 3600000");
        admin.run("SET GLOBAL rpl_semi_sync_master_enabled = 1");
        return;
    }
    admin.run("ALTER SYSTEM SET synchronous_standby_names = 'absent'");
    admin.run("SELECT pg_reload_conf()");
    // The setting takes effect when the checkpointer has read it.
    eventually("a commit waits", || {
        std::thread::scope(|scope| {
            let commit = "SELECT pg_logical_emit_message(true, 'test', '')";
            let writer = scope.spawn(|| server.connect().run(commit));
            let mut waited = false;
            eventually("the commit ends", || {
                waited |= !admin.run(CANCEL_WAITS).is_empty();
                writer.is_finished()
            });
            waited
        })
    });
}

/// Checks that a client whose request waits for a row stays on `server`, which can commit.
fn assert_slow_request_stays(server: &SqlServer, client: &Client) {
    let lease = acquire(client, "slow", TIMEOUT);
    let mut admin = server.connect();
    admin.run("BEGIN; SELECT 1 FROM leasehold_locks WHERE name = 'slow' FOR UPDATE");
    for _ in 0..2 {
        let error = block_on(lease.extend(TIMEOUT)).expect_err("the row is locked");
        assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error}");
    }
    admin.run("COMMIT");
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
}

fn follow_promotion(primary: &SqlServer) {
    let standby = primary.start_standby();
    let url = url_of([primary, &standby]);
    let holder = connect(&url);
    let lease = acquire(&holder, "x", TIMEOUT);
    let written = primary.connect().run("SELECT pg_current_wal_lsn()").remove(0);
    let replayed = format!("SELECT pg_last_wal_replay_lsn() >= '{written}'");
    let mut admin = standby.connect();
    eventually("the standby has the lease", || admin.run(&replayed) == ["t"]);
    admin.run("SELECT pg_promote()");
    // Both hosts are writable now.
    assert_slow_request_stays(primary, &holder);

    block_commits(primary);
    eventually("a renewal succeeds", || block_on(lease.extend(TIMEOUT)).is_ok());
    // On the old primary, this client finds the row locked by the renewal.
    let other = connect(&url);
    std::thread::scope(|scope| {
        let successor = scope.spawn(|| acquire(&other, "x", TTL));
        assert!(is_busy(&connect(&standby.url()), "x"));
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        assert!(
            successor.join().expect("granted").fencing_token().unwrap()
                > lease.fencing_token().unwrap()
        );
    });
}

fn leave_mariadb(primary: &SqlServer) {
    let successor = SqlServer::start(primary.kind()).expect("a second server");
    let url = url_of([primary, &successor]);
    let client = connect(&url);
    let shedlock = connect(&format!("{url}?dialect=shedlock"));
    block_on(acquire(&shedlock, "creates the table", TTL).release());
    assert_slow_request_stays(primary, &client);

    block_commits(primary);
    std::thread::scope(|scope| {
        scope.spawn(|| acquire(&shedlock, "x", TTL));
        let _lease = acquire(&client, "x", TTL);
        assert!(is_busy(&connect(&successor.url()), "x"));
    });
}

/// If its wait for the standby is cancelled, `COMMIT` succeeds, and the change is visible.
fn unreplicated_commit_fails(server: &SqlServer) {
    let client = connect(&server.url());
    let lease = acquire(&client, "held", TIMEOUT);
    block_commits(server);
    let mut admin = server.connect();
    std::thread::scope(|scope| {
        let requests = scope.spawn(|| {
            block_on(lease.extend(TIMEOUT * 10)).expect_err("not replicated");
            // This changes nothing on the primary, but the standby has an earlier expiry.
            block_on(lease.extend(TIMEOUT * 2)).expect_err("not replicated");
            let error = block_on(client.lock("free").try_acquire()).expect_err("not replicated");
            assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error}");
        });
        eventually("the requests end", || {
            admin.run(CANCEL_WAITS);
            requests.is_finished()
        });
    });
}

/// A backend that waits for a standby does not notice that its client has closed the connection.
fn stalled_commits(server: &SqlServer) {
    let client = connect(&format!("{}?max_connections=4", server.url()));
    block_on(acquire(&client, "creates the tables", TTL).release());
    block_commits(server);
    let wait = 3 * leasehold::raw::limits::REQUEST_TIMEOUT + TTL / 10;
    let calls = (0..8).map(|index| client.lock(index.to_string()).wait(wait).acquire());
    assert!(block_on(futures_util::future::join_all(calls)).iter().all(Result::is_err));
    let mut admin = server.connect();
    let stalled = admin.run("SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'");
    assert!(stalled.len() <= 2, "{} backends wait", stalled.len());
    admin.run("ALTER SYSTEM RESET synchronous_standby_names");
    admin.run("SELECT pg_reload_conf()");
    block_on(acquire(&client, "afterwards", TTL).release());
}
