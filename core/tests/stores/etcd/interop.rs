//! Exclusion against etcd's own lock clients, and the comparison for a user's transaction.

use std::process::Command;

use etcd_client::{Txn, TxnOp};
use leasehold::{ErrorKind, ForceReleaseOptions, ForceReleaseResult, block_on, fencing};
use leasehold_testkit::Process;
use leasehold_testkit::cases;
use leasehold_testkit::server::{EtcdCluster, EtcdSetup, on_own_etcd};
use leasehold_testkit::suite::Test;
use leasehold_testkit::suite::required;
use leasehold_testkit::tier::Tier;
use libtest_mimic::Completion;
use rustix::process::Signal;

use super::{Group, LONG, acquire, await_waiters, connect, is_busy, keys};

pub(super) const CASES: &[Group] = &[(
    EtcdSetup::Single,
    cases![
        etcdctl_lock_and_leasehold_exclude_each_other,
        a_foreign_key_is_deleted_only_on_request,
        a_users_transaction_fails_after_the_loss,
    ],
)];

pub(super) fn go_test() -> Test {
    Test::new(Tier::Rest, "etcd::go_mutex_and_leasehold_exclude_each_other", || {
        let program = std::env::var("LEASEHOLD_PEERS").unwrap_or_default() + "/go/etcdmutex";
        if !std::path::Path::new(&program).exists() && !required("peers") {
            return Ok(Completion::ignored_with("the Go peer is not built: make peers"));
        }
        on_own_etcd(EtcdSetup::Single, |cluster| {
            let address = cluster.address(0).to_string();
            excludes(cluster, || Process::start(Command::new(&program).args([&address, "jobs/x"])));
        })
    })
}

fn etcdctl_lock_and_leasehold_exclude_each_other(cluster: &EtcdCluster) {
    excludes(cluster, || Process::start(cluster.etcdctl_command().args(["lock", "jobs/x"])));
}

/// `start_peer` starts a process that prints its key once it holds `jobs/x`, and unlocks on SIGINT.
fn excludes(cluster: &EtcdCluster, start_peer: impl Fn() -> Process) {
    let client = connect(&(cluster.url() + "?prefix=jobs/"));
    for lock in [client.lock("x"), client.rwlock("x").read(), client.semaphore("x", 2).permits(1)] {
        let lease = lock.clone().acquire_blocking().expect("free");
        let mut peer = start_peer();
        await_waiters(&client, "x", 1);
        std::thread::scope(|scope| {
            let next = scope.spawn(|| lock.acquire_blocking().expect("granted"));
            await_waiters(&client, "x", 2);
            assert_eq!(peer.lines(), [""; 0], "the peer got a lock that was held");
            block_on(lease.release());
            peer.wait_for("jobs/x/");
            let holder = block_on(client.inspect("x")).expect("a response").holder.expect("held");
            assert!(
                is_busy(&client, "x") && !next.is_finished(),
                "leasehold got a lock that was held"
            );
            peer.signal(Signal::INT);
            let next = next.join().expect("no panic");
            let revision = |lease: &leasehold::Lease| lease.epoch().or(lease.fencing_token().ok());
            assert!(revision(&lease) < holder.fencing_token);
            assert!(holder.fencing_token < revision(&next));
            block_on(next.release());
        });
        peer.finish();
    }
}

fn a_foreign_key_is_deleted_only_on_request(cluster: &EtcdCluster) {
    let client = connect(&cluster.url());
    cluster.etcdctl(&["put", "config/database", "data"]);
    assert!(is_busy(&client, "config"));
    assert_eq!(block_on(client.list("", None, 10)).expect("a response"), []);
    let options = ForceReleaseOptions::because("a test");
    let error = block_on(client.force_release("config", &options)).expect_err("it is data");
    assert!(
        error.kind() == ErrorKind::InvalidInput && error.message().contains("`foreign`"),
        "{error}"
    );
    assert_eq!(keys(cluster, "config/"), ["config/database"]);
    let result = block_on(client.force_release("config", &options.foreign(true)));
    assert!(
        matches!(result, Ok(ForceReleaseResult::Released { .. })) && !is_busy(&client, "config")
    );
}

fn a_users_transaction_fails_after_the_loss(cluster: &EtcdCluster) {
    let client = connect(&cluster.url());
    let lease = acquire(&client, "x", LONG);
    let held = fencing::etcd::is_held(&lease).expect("held");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let write = |value: &str| {
        let txn = Txn::new().when([held.clone()]).and_then([TxnOp::put("balance", value, None)]);
        let send = async {
            etcd_client::Client::connect([cluster.address(0).to_string()], None)
                .await?
                .txn(txn)
                .await
        };
        runtime.block_on(send).expect("a response").succeeded()
    };
    assert!(write("1"));
    block_on(client.force_release("x", &ForceReleaseOptions::because("a test"))).expect("released");
    let _successor = acquire(&client, "x", LONG);
    assert!(lease.is_held() && !write("2"), "the holder has not noticed, but its write fails");

    let elsewhere = acquire(&connect("memory://"), "x", LONG);
    assert_eq!(
        fencing::etcd::is_held(&elsewhere).expect_err("not etcd").kind(),
        ErrorKind::Unsupported
    );
}
