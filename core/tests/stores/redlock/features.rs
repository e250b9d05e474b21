//! What Redlock supports and rejects, and other libraries on the same nodes.

use std::sync::Mutex;
use std::time::Duration;

use leasehold::{Client, ErrorKind, ForceReleaseOptions, ForceReleaseResult, Lock, block_on};
use leasehold_testkit::deployments::Deployment;
use leasehold_testkit::interop::{AcquireArgs, AcquireOutcome, Library, ReleaseOutcome};
use leasehold_testkit::server::RedisServer;

use super::Redlock;
use super::votes::{FUTURE_TOKEN, set_last_token};
use crate::support::{TIMEOUT, TTL, acquire, connect, eventually, is_busy};

#[track_caller]
fn assert_rejected(lock: Lock, kind: ErrorKind, words: &str) {
    let error = lock.wait(TIMEOUT).acquire_blocking().expect_err("rejected");
    assert!(error.kind() == kind && error.message().contains(words), "{error:?}");
}

pub(super) fn unsupported_features_are_rejected(nodes: &Redlock) {
    let client = connect(&nodes.url());
    assert_rejected(client.rwlock("x").read(), ErrorKind::Unsupported, "shared locks");
    assert_rejected(client.semaphore("x", 2).permits(1), ErrorKind::Unsupported, "permits");
    assert_rejected(client.lock("x").priority(1), ErrorKind::Unsupported, "priorities");
}

pub(super) fn durations_above_max_ttl_are_rejected(nodes: &Redlock) {
    let (client, limit) =
        (connect(&nodes.url_with_parameters("max_ttl=3")), Duration::from_secs(3));
    assert_rejected(client.lock("x").ttl(TTL), ErrorKind::InvalidInput, "max_ttl is 3s");
    assert_rejected(client.lock("x").ttl(limit).min_hold(TTL), ErrorKind::InvalidInput, "min_hold");
    eventually("the nodes vote", || block_on(client.lock("y").ttl(limit).try_acquire()).is_ok());
    let error = block_on(acquire(&client, "x", limit).extend(TTL)).expect_err("too long");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
}

pub(super) fn application_data_is_not_mistaken_for_a_lock(nodes: &Redlock) {
    let client = connect(&nodes.url());
    let lease = acquire(&client, "price", TTL);
    for node in &nodes.0 {
        node.admin(&["HSET", "user", "name", "Ada"]);
        node.admin(&["SET", "price", "42"]);
    }
    assert_rejected(client.lock("user"), ErrorKind::InvalidInput, "?prefix=");
    let error = block_on(lease.extend(TTL)).expect_err("the key was overwritten");
    assert_eq!(error.lost_reason(), Some(leasehold::LostReason::Overwritten));
}

pub(super) fn multi_lock_rolls_back(nodes: &Redlock) {
    let (client, other) = (connect(&nodes.url()), connect(&nodes.url()));
    let both = || client.multi_lock(["a", "b"].map(|name| client.lock(name)));
    let blocker = acquire(&other, "b", TTL);
    assert!(block_on(both().try_acquire()).expect("a response").is_err());
    block_on(other.lock("a").wait(TTL).acquire_blocking().expect("rolled back").release());
    block_on(blocker.release());
    let _held = both().wait(TIMEOUT).acquire_blocking().expect("granted");
    assert!(is_busy(&other, "a") && is_busy(&other, "b"));
}

pub(super) fn cohort_reserves_its_tokens(nodes: &Redlock) {
    // Far ahead of the clocks, which would otherwise hide a block that was not reserved.
    (0..3).for_each(|node| set_last_token(nodes, node, FUTURE_TOKEN));
    let tokens = Mutex::new(vec![FUTURE_TOKEN]);
    let clients = [connect(&nodes.url()), connect(&nodes.url())];
    let take_turns = |client: &Client| {
        for _ in 0..10 {
            let lease =
                client.lock("x").fair(false).wait(TIMEOUT).acquire_blocking().expect("granted");
            tokens.lock().expect("not poisoned").push(lease.fencing_token().unwrap());
            block_on(lease.release());
        }
    };
    std::thread::scope(|scope| {
        clients.iter().cycle().take(6).for_each(|client| _ = scope.spawn(|| take_turns(client)));
    });
    let tokens = tokens.into_inner().expect("not poisoned");
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

pub(super) fn foreign_keys_are_released_only_on_request(nodes: &Redlock) {
    let client = connect(&nodes.url());
    let force = |name, foreign| {
        let options = ForceReleaseOptions::because("a test").foreign(foreign);
        block_on(client.force_release(name, &options))
    };
    nodes.occupy(0, "x");
    assert_eq!(force("x", true).expect("a response"), ForceReleaseResult::NotHeld, "a minority");
    nodes.occupy(1, "x");
    assert_eq!(force("x", false).expect_err("foreign").kind(), ErrorKind::InvalidInput);
    assert!(matches!(
        force("x", true),
        Ok(ForceReleaseResult::Released { fencing_token: None, .. })
    ));
    assert!(acquire(&client, "x", TTL).is_held());

    nodes.0.iter().for_each(|node| _ = node.admin(&["LPUSH", "data", "1"]));
    assert_eq!(force("data", true).expect_err("not a lock").kind(), ErrorKind::StoreFailed);
    assert!((0..3).all(|node| nodes.has_key(node, "data")));
}

/// Each library in turn holds the lock on all nodes, and on a bare majority.
pub(super) fn redsync_and_leasehold_exclude_each_other(nodes: &Redlock) {
    let urls = nodes.0.each_ref().map(RedisServer::url).join(",");
    let mut redsync = Library::by_name("redsync").start(&urls).expect("a peer");
    let client = connect(&nodes.url());
    for (name, absent) in [("all", None), ("majority", Some(0))] {
        let occupy = || absent.into_iter().for_each(|node| nodes.occupy(node, name));
        let vacate = || absent.into_iter().for_each(|node| nodes.delete(node, name));
        let args = AcquireArgs::new(name, TIMEOUT);

        occupy();
        let lease = acquire(&client, name, TIMEOUT);
        vacate();
        assert_eq!(redsync.acquire(args), AcquireOutcome::Busy);
        occupy();
        redsync.start_acquire(args.wait(TIMEOUT / 2));
        block_on(lease.release());
        assert_eq!(redsync.finish_acquire(), AcquireOutcome::Held);

        vacate();
        assert!(is_busy(&client, name));
        assert_eq!(redsync.release(), ReleaseOutcome::Done);
        let next = client.lock(name).wait(TIMEOUT / 2).acquire_blocking().expect("granted");
        assert!(next.fencing_token().unwrap() > lease.fencing_token().unwrap());
    }
}
