//! Exclusion against unmodified Curator and kazoo.

use leasehold::{ErrorKind, ForceReleaseOptions, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::interop::{AcquireArgs, AcquireOutcome, CURATOR, KAZOO, Library, on_peers};
use leasehold_testkit::server::{Shared, ZooKeeperEnsemble};
use leasehold_testkit::suite::Test;
use leasehold_testkit::tier::Tier;

use super::await_waiters;
use crate::support::{TIMEOUT, TTL, acquire, connect, is_busy};

pub(super) fn tests(servers: &Shared<ZooKeeperEnsemble>) -> Vec<Test> {
    let test = |library: &'static Library| {
        let servers = servers.clone();
        let run = move || servers.run(|servers| excludes_and_shares_one_queue(servers, library));
        let name = format!("zookeeper::{}_excludes_and_shares_one_queue", library.name);
        Test::new(Tier::Rest, name, move || on_peers(&[library], run))
    };
    vec![test(&CURATOR), test(&KAZOO)]
}

fn excludes_and_shares_one_queue(servers: &ZooKeeperEnsemble, library: &'static Library) {
    let client = connect(&format!("{}&dialect={}", servers.url(), library.name));
    // The peers need their chroot to exist.
    let _parent = acquire(&client, &format!("parent of {}", library.name), TTL);
    let without_parameters = servers.url_with(&servers.addresses()[0].to_string());
    let mut peer = library.start(&without_parameters).expect("the peer starts");
    let name = format!("job:{}", library.name);
    let once = AcquireArgs::new(&name, TTL);

    assert_eq!(peer.acquire(once), AcquireOutcome::Held);
    assert!(is_busy(&client, &name));
    let forced = block_on(client.force_release(&name, &ForceReleaseOptions::default()));
    assert_eq!(forced.expect_err("a foreign holder").kind(), ErrorKind::InvalidInput);
    let lease = std::thread::scope(|scope| {
        let waiter = scope.spawn(|| acquire(&client, &name, TTL));
        await_waiters(&client, &name, 1);
        peer.release();
        waiter.join().expect("granted")
    });

    assert_eq!(peer.acquire(once), AcquireOutcome::Busy);
    await_waiters(&client, &name, 0);
    peer.start_acquire(once.wait(TIMEOUT));
    await_waiters(&client, &name, 1);
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| client.rwlock(&name).read().wait(TIMEOUT).acquire_blocking());
        await_waiters(&client, &name, 2);
        block_on(lease.release());
        assert_eq!(peer.finish_acquire(), AcquireOutcome::Held);
        assert!(!reader.is_finished(), "the reader overtook the peer");
        peer.release();
        let _reader = reader.join().expect("no panic").expect("granted");
        assert_eq!(peer.acquire(once), AcquireOutcome::Busy);
    });
}
