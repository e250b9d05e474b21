//! Read-only servers and failover.

use leasehold::{ErrorKind, ReleaseStatus, block_on};
use leasehold_testkit::server::{SqlKind, SqlServer, completion};
use libtest_mimic::Trial;

use crate::deployment::{Deployment, join};
use crate::support::{TIMEOUT, TTL, acquire, acquire_error, connect, eventually, is_busy};

pub(super) fn trials() -> Vec<Trial> {
    let trial = |kind: SqlKind, name: &str, test: fn(&SqlServer)| {
        let run =
            move || completion(kind.name(), SqlServer::start(kind).map(|server| test(&server)));
        Trial::ignorable_test(format!("{}::{name}", kind.name()), run)
    };
    vec![
        trial(SqlKind::Postgres, "lease_survives_promotion_of_a_standby", survives_promotion),
        trial(SqlKind::MariaDb, "demoted_primary_is_reported", demoted_primary_is_reported),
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
    assert!(acquire(&other, "x", TTL).fencing_token() > lease.fencing_token());
}

fn demoted_primary_is_reported(server: &SqlServer) {
    acquire_error(&format!("{}?ssl-mode=REQUIRED", server.url()), "does not offer TLS");
    // This user is an administrator, whom the server would let write.
    server.connect().run("SET GLOBAL read_only = 1");
    assert_eq!(acquire_error(&server.url(), "read-only").kind(), ErrorKind::StoreUnavailable);
}
