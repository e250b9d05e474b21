//! The dialect for ShedLock's table, against the unmodified library.

use std::process::Command;
use std::time::Duration;

use leasehold::{
    Client, ErrorKind, ForceReleaseOptions, LostReason, ReleaseStatus, Severity, block_on,
};
use leasehold_testkit::binary;
use leasehold_testkit::interop::{AcquireArgs, AcquireOutcome, Peer, SHEDLOCK, on_peers};
use leasehold_testkit::server::{Shared, SqlKind, SqlServer};
use leasehold_testkit::suite::Test;
use leasehold_testkit::tier::Tier;

use crate::support::{SHORT_TTL, TIMEOUT, acquire, connect, eventually, is_busy};

/// Outlasts the test, so that only a release frees the lock.
const LONG_TTL: Duration = Duration::from_secs(3600);

/// The cases share one test, because a JVM is slow to start.
pub(super) fn test(kind: SqlKind, server: Shared<SqlServer>) -> Test {
    let name = format!("{}::shares_locks_with_shedlock", kind.name());
    Test::new(Tier::Rest, name, move || on_peers(&[&SHEDLOCK], || server.run(run_cases)))
}

fn run_cases(server: &SqlServer) {
    let url = format!("{}?dialect=shedlock", server.url());
    let client = connect(&url);
    block_on(super::parse(&url).create_tables()).expect("the table is created");
    let findings = block_on(client.diagnose()).expect("findings");
    assert!(findings.iter().all(|it| it.severity != Severity::Error), "{findings:?}");
    let mut peer = SHEDLOCK.start(&server.url()).expect("the peer starts");

    each_excludes_the_other(&client, &mut peer);
    an_expired_shedlock_holder_cannot_release_a_lease(&client, &mut peer);
    a_lease_lasts_while_it_is_renewed(&client, &mut peer);
    min_hold_outlasts_the_release(&client, &mut peer);
    force_release_ends_either_lock(&client, &mut peer);
    a_ticket_is_resumed_once(&client, &mut peer);
    the_cli_runs_a_command_once(&url, &mut peer);
    unsupported_requests_are_rejected(&client);
}

/// Returns whether ShedLock can take the lock, which it then releases.
fn is_free(peer: &mut Peer, name: &str) -> bool {
    match peer.acquire(AcquireArgs::new(name, LONG_TTL)) {
        AcquireOutcome::Held => {
            peer.release();
            true
        }
        AcquireOutcome::Busy => false,
        failed => panic!("{failed:?}"),
    }
}

fn remaining(client: &Client, name: &str) -> Option<Duration> {
    block_on(client.inspect(name)).expect("a snapshot").holder.map(|it| it.store_ttl)
}

fn each_excludes_the_other(client: &Client, peer: &mut Peer) {
    let name = "o'clock\\é";
    assert_eq!(peer.acquire(AcquireArgs::new(name, LONG_TTL)), AcquireOutcome::Held);
    assert!(is_busy(client, name));
    // Both libraries must agree on the time zone.
    let left = remaining(client, name).expect("a holder");
    assert!(left > LONG_TTL - TIMEOUT && left < LONG_TTL + TIMEOUT, "{left:?}");
    peer.release();

    let lease = acquire(client, name, LONG_TTL);
    assert!(!is_free(peer, name));
    assert!(is_busy(client, name));
    let listed = block_on(client.list("o'", None, 10)).expect("a listing");
    let pids = listed.iter().flat_map(|lock| lock.holders()).map(|it| it.client_info.pid);
    assert_eq!(pids.collect::<Vec<_>>(), [std::process::id()]);
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    assert!(is_free(peer, name));
}

fn an_expired_shedlock_holder_cannot_release_a_lease(client: &Client, peer: &mut Peer) {
    let args = AcquireArgs::new("expired", Duration::from_millis(500));
    assert_eq!(peer.acquire(args), AcquireOutcome::Held);
    let _lease = acquire(client, "expired", LONG_TTL);
    peer.release();
    assert!(!is_free(peer, "expired"));
}

fn a_lease_lasts_while_it_is_renewed(client: &Client, peer: &mut Peer) {
    let lease = acquire(client, "renewed", LONG_TTL);
    block_on(lease.extend(2 * LONG_TTL)).expect("extended");
    assert!(remaining(client, "renewed") > Some(2 * LONG_TTL - TIMEOUT));

    let lock = client.lock("unrenewed").ttl(SHORT_TTL).renew(false);
    // Without its holder, only the row's expiry can free the lock.
    block_on(lock.acquire_blocking().expect("granted").detach()).expect("a ticket");
    eventually("the lease expires", || is_free(peer, "unrenewed"));
}

fn min_hold_outlasts_the_release(client: &Client, peer: &mut Peer) {
    let lock = client.lock("kept").ttl(LONG_TTL).min_hold(LONG_TTL / 2);
    let lease = lock.acquire_blocking().expect("granted");
    assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    assert!(!is_free(peer, "kept"));
    let left = remaining(client, "kept").expect("a holder");
    assert!(left > LONG_TTL / 2 - TIMEOUT && left < LONG_TTL / 2 + TIMEOUT, "{left:?}");
}

fn force_release_ends_either_lock(client: &Client, peer: &mut Peer) {
    let force = |foreign| {
        let options = ForceReleaseOptions::default().foreign(foreign);
        block_on(client.force_release("forced", &options))
    };
    let lease = acquire(client, "forced", LONG_TTL);
    force(false).expect("released");
    assert_eq!(peer.acquire(AcquireArgs::new("forced", LONG_TTL)), AcquireOutcome::Held);
    block_on(lease.extend(2 * LONG_TTL)).expect_err("the lease has ended");
    assert_eq!(lease.lost_reason(), Some(LostReason::Superseded));
    block_on(lease.release());

    assert_eq!(force(false).expect_err("a foreign holder").kind(), ErrorKind::InvalidInput);
    assert!(is_busy(client, "forced"));
    force(true).expect("released");
    assert!(!is_busy(client, "forced"));
    peer.release();
}

fn a_ticket_is_resumed_once(client: &Client, peer: &mut Peer) {
    let ticket = block_on(acquire(client, "ticket", LONG_TTL).detach()).expect("a ticket");
    let lease = block_on(client.resume(&ticket)).expect("resumed");
    assert_eq!(block_on(client.resume(&ticket)).expect_err("used").kind(), ErrorKind::Lost);
    assert!(!is_free(peer, "ticket"));
    block_on(lease.release());
    assert!(is_free(peer, "ticket"));
}

fn the_cli_runs_a_command_once(url: &str, peer: &mut Peer) {
    let run = || {
        let mut command = Command::new(binary("leasehold-cli", "leasehold"));
        command.args(["--store", url, "run", "cli", "--min-hold", "1h", "--", "echo", "ran"]);
        command.output().expect("the CLI starts").stdout
    };
    assert_eq!(peer.acquire(AcquireArgs::new("cli", LONG_TTL)), AcquireOutcome::Held);
    assert_eq!(run(), b"");
    peer.release();
    assert_eq!(run(), b"ran\n");
    assert!(!is_free(peer, "cli"));
}

fn unsupported_requests_are_rejected(client: &Client) {
    let error = acquire(client, "tokenless", LONG_TTL).fencing_token().expect_err("no token");
    assert!(error.message().ends_with("the shedlock store issues none"), "{error}");
    let job = block_on(client.run_once("job", LONG_TTL, async |_| Ok::<_, String>(())));
    let status = block_on(client.last_run("job"));
    let shared = client.rwlock("shared").read().acquire_blocking();
    let too_long = client.lock("é".repeat(65)).acquire_blocking();
    for (error, kind, text) in [
        (job.expect_err("a job"), ErrorKind::Unsupported, "min_hold"),
        (status.expect_err("a job's status"), ErrorKind::Unsupported, "min_hold"),
        (shared.expect_err("a reader"), ErrorKind::Unsupported, "shared locks"),
        (too_long.expect_err("a long name"), ErrorKind::InvalidInput, "64 characters"),
    ] {
        assert!(error.kind() == kind && error.message().contains(text), "{error:?}");
    }
    assert!(!is_busy(client, &"é".repeat(64)));
}
