//! Authentication, ACLs and TLS.

use leasehold::{ErrorKind, ReleaseStatus, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::server::ZooKeeperEnsemble;
use leasehold_testkit::zookeeper_client::{self as zk, Acl, Acls, AuthId, CreateMode, Permission};

use super::{await_waiters, raw_client};
use crate::support::{TIMEOUT, TTL, acquire, acquire_error, connect};

pub(super) fn minimal_acl_allows_everything_and_keeps_others_out(servers: &ZooKeeperEnsemble) {
    let admin = raw_client(servers);
    block_on(admin.auth("digest", b"app:secret")).expect("authenticated");
    let acl = [Acl::new(Permission::CREATE | Permission::READ, AuthId::authed())];
    let options = CreateMode::Persistent.with_acls(Acls::new(&acl));
    block_on(admin.create("/private", &[], &options)).expect("created");
    let url = |user: &str| format!("zookeeper://{user}{}/private", servers.addresses()[0]);

    let dir = leasehold_testkit::tempdir("password").expect("a directory");
    let file = dir.path().join("password");
    std::fs::write(&file, "secret\n").expect("a file");
    let from_file = connect(&format!("{}?password_file={}", url("app@"), file.display()));
    block_on(acquire(&from_file, "x", TTL).release());

    let client = connect(&url("app:secret@"));
    let lease = acquire(&client, "x", TTL);
    block_on(lease.extend(TTL)).expect("renewed");
    let anonymous = raw_client(servers);
    assert_eq!(block_on(anonymous.list_children("/private/x")), Err(zk::Error::NoAuth));
    for user in ["", "app:canary@"] {
        assert_eq!(acquire_error(&url(user), "user:password@").kind(), ErrorKind::StoreFailed);
    }
    let waiter =
        client.lock("x").ttl(TTL).owner(client.new_owner().expect("an owner")).wait(TIMEOUT);
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| waiter.acquire_blocking().expect("granted"));
        await_waiters(&client, "x", 1);
        assert_eq!(block_on(client.list("", None, 10)).expect("a listing").len(), 1);
        block_on(client.force_release("x", &Default::default())).expect("released");
        assert_eq!(block_on(waiter.join().expect("no panic").release()), ReleaseStatus::Released);
    });
    assert_eq!(block_on(client.count_down_latch("latch", 2).count_down(1)).expect("counted"), 1);
    acquire_error(&format!("{}&acl=creator", servers.url()), "acl=creator needs");
}

pub(super) fn unusable_tls_options_are_reported(servers: &ZooKeeperEnsemble) {
    let url = format!("{}&ca={}", servers.url(), servers.file("ca.crt"));
    if cfg!(feature = "zookeeper-tls") {
        assert_eq!(acquire_error(&url, "ca.crt").kind(), ErrorKind::InvalidInput);
    } else {
        assert_eq!(acquire_error(&url, "zookeeper-tls").kind(), ErrorKind::Unsupported);
    }
}

#[cfg(feature = "zookeeper-tls")]
pub(super) fn tls_verifies_both_sides(servers: &ZooKeeperEnsemble) {
    let [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(|name| servers.file(name));
    let (secure, plain) = (servers.tls_address().to_string(), servers.addresses()[0].to_string());
    let url =
        |host: &str, ca: &str| format!("{}?ca={ca}&cert={cert}&key={key}", servers.url_with(host));
    let client = connect(&(url(&secure, &ca) + "&acl=creator"));
    // The server's first handshake loads many classes.
    crate::support::eventually("the server responds", || block_on(client.ping()).is_ok());
    let _lease = acquire(&client, "x", TTL);
    assert_eq!(block_on(raw_client(servers).list_children("/locks/x")), Err(zk::Error::NoAuth));

    // On a loaded machine, a request can time out before the connect has failed.
    for (url, hint) in [
        (servers.url_with(&secure), "add ca="),
        (format!("{}?ca={ca}", servers.url_with(&secure)), "key"),
        (url(&secure, &cert), "check the certificates"),
        (url(&secure.replace("127.0.0.1", "localhost"), &ca), "for another host"),
        (url(&plain, &ca), "the port uses TLS"),
    ] {
        let client = connect(&url);
        crate::support::eventually(hint, || {
            block_on(client.ping()).expect_err(&url).message().contains(hint)
        });
    }
    // With two providers and no default, rustls would panic here, as in the clients of other stores.
    let _ = rustls::ClientConfig::builder();
}
