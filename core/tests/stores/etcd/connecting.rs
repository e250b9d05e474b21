//! TLS, authentication, and the errors of a wrong configuration.

use std::net::TcpListener;

use leasehold::ErrorKind::{self, InvalidInput, StoreFailed, StoreUnavailable};
use leasehold::{ReleaseStatus, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::proxy::Proxy;
use leasehold_testkit::server::{EtcdCluster, EtcdSetup};

use super::{Group, LONG, SHORT, acquire, assert_held_for, await_waiters, connect};

pub(super) const CASES: &[Group] = &[
    (
        EtcdSetup::Single,
        cases![
            a_wrong_endpoint_is_reported,
            a_user_needs_only_its_prefix,
            close_ends_sessions_and_connections,
        ],
    ),
    (EtcdSetup::MutualTls, cases![tls_needs_the_right_certificates,]),
];

/// Checks that even a call with an unlimited wait fails soon, with a message that has `words`.
#[track_caller]
fn assert_fails(url: &str, kind: ErrorKind, words: &str) {
    let error = connect(url).lock("x").acquire_blocking().expect_err(url);
    println!("    {error:?}");
    assert_eq!(error.kind(), kind, "{error:?}");
    assert!(
        error.message().contains(words) && !format!("{error:?}").contains("canary"),
        "{error:?}"
    );
}

fn a_wrong_endpoint_is_reported(cluster: &EtcdCluster) {
    assert_fails("etcd://127.0.0.1:1", StoreUnavailable, "cannot connect to etcd at 127.0.0.1:1");
    assert_fails(&(cluster.url() + "?tls=yes"), StoreUnavailable, "that the port uses TLS");
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("an address");
    assert_fails(
        &format!("etcd://{address}"),
        StoreUnavailable,
        &format!("{address} did not respond"),
    );
    let third_works = connect(&format!("etcd://127.0.0.1:1,{address},{}", cluster.address(0)));
    assert!(acquire(&third_works, "x", LONG).is_held());
}

fn tls_needs_the_right_certificates(cluster: &EtcdCluster) {
    let [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(|name| cluster.file(name));
    let url = |query: String| format!("{}?{query}", cluster.url());
    let client = connect(&url(format!("ca={ca}&cert={cert}&key={key}")));
    assert_held_for(&acquire(&client, "x", SHORT), SHORT);
    assert_fails(&cluster.url(), StoreUnavailable, "add tls=yes");
    assert_fails(&url(format!("ca={ca}")), StoreUnavailable, "requires cert= and key=");
    assert_fails(&url(format!("cert={cert}&key={key}")), StoreUnavailable, "the certificates");
    assert_fails(&url(format!("ca={ca}&cert={cert}&key={ca}")), InvalidInput, "certificate or key");
    assert_fails(&url("ca=/missing.crt".to_owned()), InvalidInput, "/missing.crt");
}

/// The test cluster's tokens expire after 2 s without use.
fn a_user_needs_only_its_prefix(cluster: &EtcdCluster) {
    for command in [
        "user add root:root",
        "user grant-role root root",
        "user add app:canary",
        "role add locks",
        "role grant-permission locks --prefix readwrite app/",
        "user grant-role app locks",
        "auth enable",
    ] {
        cluster.etcdctl(&command.split(' ').collect::<Vec<_>>());
    }
    let url =
        |user: &str, prefix: &str| format!("etcd://{user}{}?prefix={prefix}", cluster.address(0));
    assert_fails(&url("app:canary2@", "app/"), StoreFailed, "invalid user ID or password");
    assert_fails(&url("", "app/"), StoreFailed, "add user:password@");
    assert_fails(&url("app:canary@", "other/"), StoreFailed, "readwrite permission");

    let client = connect(&url("app:canary@", "app/"));
    let lease = acquire(&client, "x", 4 * SHORT);
    assert_held_for(&lease, 4 * SHORT);
    std::thread::scope(|scope| {
        scope.spawn(|| acquire(&client, "x", LONG));
        await_waiters(&client, "x", 1);
        assert_eq!(block_on(client.list("", None, 10)).expect("permitted").len(), 1);
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    });
    block_on(client.ping()).expect("permitted");
    block_on(client.count_down_latch("latch", 1).count_down(1)).expect("permitted");

    let dir = leasehold_testkit::tempdir("password").expect("a directory");
    let file = dir.path().join("password");
    std::fs::write(&file, "canary\n").expect("a file");
    let client = connect(&format!("{}&password_file={}", url("app@", "app/"), file.display()));
    block_on(acquire(&client, "before", LONG).release());
    std::fs::write(&file, "rotated\n").expect("a file");
    for command in ["user delete app", "user add app:rotated", "user grant-role app locks"] {
        let command = format!("--user=root:root {command}");
        cluster.etcdctl(&command.split(' ').collect::<Vec<_>>());
    }
    assert!(acquire(&client, "after", LONG).is_held());
}

fn close_ends_sessions_and_connections(cluster: &EtcdCluster) {
    let proxy = Proxy::start(cluster.address(0));
    let client = connect(&format!("etcd://{}", proxy.address()));
    let lease = acquire(&client, "x", LONG);
    block_on(lease.extend(LONG)).expect("renewed");
    assert_eq!(proxy.stats().open(), 2, "one connection for requests and one for renewals");
    block_on(lease.release());
    assert!(block_on(client.close(LONG)));
    proxy.wait_for(|stats| stats.open() == 0);
    assert_eq!(cluster.etcdctl(&["lease", "list"]), "found 0 leases");
}
