//! Sessions, their limits, and the features that are built on nodes.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::{ErrorKind, Name, Owner, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::server::ZooKeeperEnsemble;

use super::raw_client;
use crate::support::{SHORT_TTL, TIMEOUT, TTL, acquire, connect, eventually, is_busy};

/// Above the test servers' `maxSessionTimeout`, which is 70 s.
const LONG_TTL: Duration = Duration::from_secs(100);

pub(super) fn locks_share_a_session_that_outlives_an_expired_lease(servers: &ZooKeeperEnsemble) {
    let (client, raw) = (connect(&servers.url()), raw_client(servers));
    let renewed = acquire(&client, "renewed", 2 * SHORT_TTL);
    let fixed = client.lock("fixed").ttl(2 * SHORT_TTL).renew(false);
    let fixed = fixed.acquire_blocking().expect("free");
    let session_of = |name: &str| {
        let nodes = block_on(raw.list_children(&format!("/locks/{name}"))).expect("a lock");
        let node = block_on(raw.get_data(&format!("/locks/{name}/{}", nodes[0])));
        node.expect("a holder").1.ephemeral_owner
    };
    assert_eq!(session_of("renewed"), session_of("fixed"));
    let _successor = acquire(&connect(&servers.url()), "fixed", TTL);
    assert!(!fixed.is_held() && renewed.is_held());
}

pub(super) fn many_ttls_share_few_sessions(servers: &ZooKeeperEnsemble) {
    let (url, proxies) = servers.behind_proxies();
    let client = connect(&url);
    for seconds in 10..150 {
        let ttl = Duration::from_secs(seconds);
        let lease = acquire(&client, "many ttls", ttl);
        assert!(lease.remaining() <= ttl);
        block_on(lease.release());
    }
    // Three exact timeouts, and then 32, 64 and the servers' 70 s.
    eventually("few sessions are open", || proxies[0].stats().open() <= 6);
    assert!(proxies[0].stats().connections.len() < 20);
}

pub(super) fn renewals_make_up_for_a_capped_session_timeout(servers: &ZooKeeperEnsemble) {
    let client = connect(&servers.url());
    let lease = acquire(&client, "capped", LONG_TTL);
    // The granted 70 s, without the margin of 3 s and the lock-delay of 10 s.
    let usable = Duration::from_secs(57);
    assert!(usable / 2 < lease.remaining() && lease.remaining() < usable);
    block_on(lease.extend(LONG_TTL)).expect("renewed");
    assert!(usable / 2 < lease.remaining() && lease.remaining() < usable);
}

pub(super) fn unsupported_operations_are_rejected(servers: &ZooKeeperEnsemble) {
    let client = connect(&servers.url());
    let lock = || client.lock("unsupported").wait(TTL);
    let lease = client.lock("kept").renew(false).acquire_blocking().expect("free");
    for (error, words) in [
        (lock().ttl(LONG_TTL).renew(false).acquire_blocking().err(), "maxSessionTimeout"),
        (lock().ttl(10 * LONG_TTL).acquire_blocking().err(), "maxSessionTimeout"),
        (block_on(lease.extend(TIMEOUT)).err(), "longest ttl"),
        (block_on(lease.detach()).err(), "zookeeper"),
        (lock().min_hold(TTL).acquire_blocking().err(), "min_hold"),
        (lock().priority(1).acquire_blocking().err(), "priorities"),
        (lock().fair(false).acquire_blocking().err(), "fair"),
    ] {
        let error = error.expect(words);
        assert!(
            error.kind() == ErrorKind::Unsupported && error.message().contains(words),
            "{error:?}"
        );
    }
    assert!(lease.is_held());
    let both = client.multi_lock([client.lock("free"), client.lock("kept")]);
    assert!(block_on(both.try_acquire()).expect("a response").is_err());
    assert!(!is_busy(&client, "free"), "the multi-lock was not rolled back");
}

pub(super) fn deadlock_has_one_victim(servers: &ZooKeeperEnsemble) {
    let both_hold = std::sync::Barrier::new(2);
    let cross = |owner, first, second| {
        let client = connect(&servers.url());
        let lock = |name| client.lock(name).owner(Owner::from_id(owner)).wait(TIMEOUT);
        let _held = lock(first).acquire_blocking().expect("free");
        both_hold.wait();
        lock(second).acquire_blocking().err().map(|error| error.kind())
    };
    let errors = std::thread::scope(|scope| {
        [scope.spawn(|| cross(1, "a/1", "b-2")), scope.spawn(|| cross(2, "b-2", "a/1"))]
            .map(|thread| thread.join().expect("no panic"))
    });
    assert_eq!(errors.into_iter().flatten().collect::<Vec<_>>(), [ErrorKind::Deadlock]);
}

pub(super) fn concurrent_count_downs_are_all_counted(servers: &ZooKeeperEnsemble) {
    let latches = [(); 4].map(|()| connect(&servers.url()).count_down_latch("latch", 12));
    let count_downs = latches.iter().cycle().take(12).map(|latch| latch.count_down(1));
    let mut counts = block_on(try_join_all(count_downs)).expect("counted");
    counts.sort_unstable();
    assert_eq!(counts, Vec::from_iter(0..12));
}

/// Writes the entry `name`, waits until it has expired, and returns the store.
fn expire_entry(
    servers: &ZooKeeperEnsemble,
    name: &Name,
) -> std::sync::Arc<dyn leasehold::raw::Store> {
    let env = leasehold::raw::default_env().expect("the runtime starts");
    let url = leasehold::parse_url(&servers.url()).expect("a URL");
    let store = leasehold::raw::open(&url, &env).expect("a store");
    let kv = store.kv().expect("a key-value API");
    assert!(block_on(kv.compare_and_set(name, 0, b"old", Some(SHORT_TTL))).expect("a response").0);
    eventually("the entry expires", || block_on(kv.get(name)).expect("a response").is_none());
    store
}

pub(super) fn expired_entry_is_replaced_without_ttl_nodes(servers: &ZooKeeperEnsemble) {
    let name = Name::new("replaced").expect("a name");
    let store = expire_entry(servers, &name);
    let kv = store.kv().expect("a key-value API");
    assert!(block_on(kv.compare_and_set(&name, 0, b"new", None)).expect("a response").0);
    assert_eq!(block_on(kv.get(&name)).expect("a response").expect("an entry").value, b"new");
}

pub(super) fn expired_entry_is_swept_without_ttl_nodes(servers: &ZooKeeperEnsemble) {
    let _store = expire_entry(servers, &Name::new("swept").expect("a name"));
    let raw = raw_client(servers);
    eventually("the client deletes the entry", || {
        block_on(raw.check_stat("/locks/leasehold:kv/swept")).is_ok_and(|stat| stat.is_none())
    });
}

pub(super) fn expired_entry_is_deleted(servers: &ZooKeeperEnsemble) {
    expire_entry(servers, &Name::new("deleted").expect("a name"));
    let raw = raw_client(servers);
    eventually("the servers delete the entry", || {
        block_on(raw.list_children("/locks/leasehold:kv")).is_ok_and(|entries| entries.is_empty())
    });
}
