//! Exclusion against unmodified Curator and kazoo.

use std::sync::Arc;

use leasehold::{ErrorKind, ForceReleaseOptions, block_on};
use leasehold_testkit::interop::{AcquireArgs, AcquireOutcome, CURATOR, KAZOO, Library, on_peers};
use leasehold_testkit::server::{Shared, ZooKeeperEnsemble, ZooKeeperSetup, completion};
use libtest_mimic::Trial;

use super::await_waiters;
use crate::deployment::Deployment;
use crate::support::{TIMEOUT, TTL, acquire, connect, is_busy};

pub(super) fn trials(servers: &Arc<Shared<ZooKeeperEnsemble>>) -> [Trial; 2] {
    [&CURATOR, &KAZOO].map(|library| {
        let servers = Arc::clone(servers);
        let run = move || {
            let servers = servers.get(|| ZooKeeperEnsemble::start(ZooKeeperSetup::Single));
            completion("zookeeper", servers.map(|it| excludes_and_shares_one_queue(&it, library)))
        };
        let name = format!("zookeeper::{}_excludes_and_shares_one_queue", library.name);
        Trial::ignorable_test(name, move || on_peers(&[library], run))
    })
}

fn excludes_and_shares_one_queue(servers: &ZooKeeperEnsemble, library: &'static Library) {
    let client = connect(&format!("{}?dialect={}", servers.url(), library.name));
    // The peers need their chroot to exist.
    let _parent = acquire(&client, &format!("parent of {}", library.name), TTL);
    let mut peer = library.start(&servers.url()).expect("the peer starts");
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
