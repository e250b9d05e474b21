//! Redis Cluster.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc::channel;
use std::time::Duration;

use leasehold::internal::redis::{Dialect, LockKeys};
use leasehold::raw::{LeaseRef, ReleaseResponse, RenewResponse, Store, WatchResponse, default_env};
use leasehold::{Client, ErrorKind, LockMode, LostReason, Name, ReleaseStatus, block_on};
use leasehold_testkit::contract::MINIMAL_ACL;
use leasehold_testkit::server::{RedisCluster, RedisSetup, ServerKind, ShiftedClock};
use leasehold_testkit::suite::Case;
use leasehold_testkit::{ManualClock, ManualPoller, cases};

use super::{LONG_TTL, Outcome, await_loss, connected, setup};
use crate::support::{
    TIMEOUT, TTL, acquire, acquire_error, await_waiters, connect, eventually, is_busy,
};

pub(super) const CASES: &[Case<fn() -> Outcome>] = cases![
    hanging_node_fails_only_its_own_renewals,
    migration_does_not_interrupt_a_script,
    stuck_slot_fails_only_its_own_heartbeats_and_releases,
    migration_between_clocks_ends_nothing,
    operations_span_all_nodes,
    each_node_waits_for_its_own_replica,
    discovered_nodes_use_tls,
    rate_limiters_span_all_nodes,
];

pub(super) const VERSION_CASES: &[super::VersionCase] = cases![
    migration_under_load_keeps_exclusion,
    failover_reports_the_leases_that_were_not_replicated,
];

/// Returns names of locks that `node` serves.
fn names_on(cluster: &RedisCluster, node: usize) -> impl Iterator<Item = String> {
    (0..).map(|index| format!("job-{index}")).filter(move |name| cluster.locate(name).1 == node)
}

fn open_store(cluster: &RedisCluster) -> Arc<dyn Store> {
    let url = leasehold::parse_url(&cluster.url()).expect("a URL");
    leasehold::raw::open(&url, &default_env().expect("a runtime")).expect("a store")
}

fn hanging_node_fails_only_its_own_renewals() -> Outcome {
    let cluster = RedisCluster::start(&setup())?;
    let leases = [0, 1].map(|node| LeaseRef {
        name: Name::new(names_on(&cluster, node).next().expect("a name")).expect("valid"),
        attempt_id: default_env().expect("a runtime").attempt_id(),
        mode: LockMode::Exclusive,
        ttl: TTL,
        lock_delay: TTL,
    });
    let (store, missing) = (open_store(&cluster), RenewResponse::Lost(LostReason::Expired));
    eventually("both nodes respond", || {
        block_on(store.renew(&leases)).is_ok_and(|responses| responses == [missing; 2])
    });
    cluster.nodes[0].pause();
    let (sender, responses) = channel();
    std::thread::spawn(move || sender.send(block_on(store.renew(&leases))));
    let responses = responses.recv_timeout(TIMEOUT).expect("no hang").expect("responses");
    assert_eq!(responses, [RenewResponse::Failed, missing]);
    Ok(())
}

/// Takes turns with other clients until `stop`. `last_token` is the protected resource.
fn contend(client: &Client, last_token: &AtomicU64, grants: &AtomicU64, stop: &AtomicBool) {
    while !stop.load(SeqCst) {
        // A lease that is not renewed is confirmed first, so a slow migration cannot end it.
        let lock = client.lock("{moving}contended").ttl(LONG_TTL).renew(false).wait(TIMEOUT);
        let lease = lock.acquire_blocking().expect("granted");
        let token = lease.fencing_token().unwrap();
        assert!(last_token.swap(token, SeqCst) < token);
        block_on(client.ping()).ok();
        assert_eq!(last_token.load(SeqCst), token, "another client held the lock");
        assert!(!matches!(block_on(lease.release()), ReleaseStatus::Lost(_)));
        grants.fetch_add(1, SeqCst);
    }
}

fn migration_under_load_keeps_exclusion(kind: ServerKind) -> Outcome {
    /// Stops the other threads even if this one panics.
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, SeqCst);
        }
    }

    let rules = format!("{MINIMAL_ACL} +cluster|slots +asking");
    let cluster = RedisCluster::start(&RedisSetup::new(kind).user("locks", "pw", &rules))?;
    let clients = [(); 5].map(|()| connected(&cluster.url().replace("//", "//locks:pw@")));
    let held = acquire(&clients[0], "{moving}held", LONG_TTL);
    let (slot, first) = cluster.locate("{moving}");
    let (last_token, grants, stop) = (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    let await_grants = || {
        let target = grants.load(SeqCst) + 10;
        eventually("the clients make progress", || grants.load(SeqCst) >= target);
    };
    std::thread::scope(|scope| {
        let _stop = Stop(&stop);
        for client in &clients[1..] {
            scope.spawn(|| contend(client, &last_token, &grants, &stop));
        }
        for step in first..first + 4 {
            await_grants();
            let (from, to) = (step % 3, (step + 1) % 3);
            cluster.begin_migration(&slot, from, to);
            block_on(held.extend(LONG_TTL)).expect_err("the slot is migrating");
            cluster.finish_migration(&slot, from, to);
            eventually("the lease is renewed", || block_on(held.extend(LONG_TTL)).is_ok());
        }
        await_grants();
    });
    assert!(is_busy(&clients[1], "{moving}held"));
    Ok(())
}

/// The waiter gets no notification of a lease that is deleted, so only its heartbeat can find that.
fn stuck_slot_fails_only_its_own_heartbeats_and_releases() -> Outcome {
    let cluster = RedisCluster::start(&setup())?;
    let holder = connected(&cluster.url());
    let names = ["{stuck}0", "healthy", "{stuck}1"];
    let _leases = names.map(|name| acquire(&holder, name, LONG_TTL));
    let (clock, client) = ManualClock::with_client(&cluster.url());
    let mut waits = names.map(|name| ManualPoller::new(client.lock(name).acquire()));
    for (name, wait) in names.into_iter().zip(&mut waits) {
        eventually("the waiter is queued", || {
            // Without heartbeats, a waiter would leave the queue if this machine stalls.
            clock.advance(Duration::from_millis(50));
            assert!(wait.poll().is_pending());
            block_on(holder.inspect(name)).is_ok_and(|lock| lock.waiter_count == 1)
        });
    }
    let (slot, from) = cluster.locate("{stuck}");
    cluster.begin_migration(&slot, from, (from + 1) % 3);
    cluster.nodes[cluster.locate("healthy").1].admin(&["DEL", "healthy"]);
    // All heartbeats are due at once, and so share a batch.
    clock.advance(TTL / 2);
    let _lease = clock.run(&mut waits[1]).expect("granted");

    let leases = ["{stuck}0", "other"].map(|name| LeaseRef {
        name: Name::new(name).expect("valid"),
        attempt_id: default_env().expect("a runtime").attempt_id(),
        mode: LockMode::Exclusive,
        ttl: TTL,
        lock_delay: TTL,
    });
    let responses = block_on(open_store(&cluster).release(&leases, false)).expect("responses");
    assert_eq!(responses, [ReleaseResponse::Failed, ReleaseResponse::NotHeld]);
    Ok(())
}

/// A key migrates with its remaining time, but the times in its value stay as they are.
fn migration_between_clocks_ends_nothing() -> Outcome {
    let offset = 2 * LONG_TTL.as_secs().cast_signed();
    [offset, -offset].into_iter().try_for_each(migrate_there_and_back)
}

fn migrate_there_and_back(offset_seconds: i64) -> Outcome {
    let clock = ShiftedClock::new()?;
    clock.set(offset_seconds);
    let cluster = RedisCluster::start_with([setup(), setup().clock(&clock), setup()])?;
    let tag = names_on(&cluster, 0).next().expect("a name");
    let [plain, awaited, shared, entry] = [0, 1, 2, 3].map(|index| format!("{{{tag}}}{index}"));
    let client = connected(&cluster.url());
    let reader = client.rwlock(&shared).read().ttl(LONG_TTL).acquire_blocking().expect("free");
    let leases = [acquire(&client, &plain, LONG_TTL), acquire(&client, &awaited, LONG_TTL), reader];
    let store = open_store(&cluster);
    let kv = store.kv().expect("a key-value API");
    let entry = Name::new(entry).expect("a name");
    block_on(kv.compare_and_set(&entry, 0, b"value", Some(LONG_TTL))).expect("written");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| acquire(&client, &awaited, LONG_TTL));
        await_waiters(&client, &awaited, 1);
        let (slot, _) = cluster.locate(&tag);
        cluster.begin_migration(&slot, 0, 1);
        cluster.finish_migration(&slot, 0, 1);
        // The lock key alone must keep the lease.
        let state = LockKeys::new("", Dialect::Plain, leases[2].name()).state;
        assert_eq!(cluster.nodes[1].admin(&["PERSIST", &state]).integer(), 1);
        for lease in &leases {
            assert!(is_busy(&client, lease.name().as_str()), "{lease:?}");
            block_on(lease.extend(LONG_TTL)).expect("renewed");
            assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
        }
        let entry = block_on(kv.get(&entry)).expect("a response").expect("an entry");
        assert!(entry.remaining_ttl.is_some_and(|ttl| ttl <= LONG_TTL), "{entry:?}");
        let successor = waiter.join().expect("granted");
        cluster.begin_migration(&slot, 1, 0);
        cluster.finish_migration(&slot, 1, 0);
        assert!(is_busy(&client, &awaited) && successor.is_held());
        assert!(
            cluster.nodes[0].admin(&["PTTL", &awaited]).integer() < 2 * LONG_TTL.as_millis() as i64
        );
    });
    Ok(())
}

/// A write to a watched entry deletes both of its keys and then creates one again.
fn migration_does_not_interrupt_a_script() -> Outcome {
    let cluster = RedisCluster::start(&setup())?;
    let store = open_store(&cluster);
    let (kv, name) = (store.kv().expect("a key-value API"), Name::new("entry").expect("a name"));
    let (_, entry) = block_on(kv.compare_and_set(&name, 0, b"old", None)).expect("a response");
    let version = entry.as_ref().expect("written").version;
    let watch = block_on(kv.watch(&name, version, LONG_TTL)).expect("a response");
    assert!(matches!(watch, WatchResponse::Unchanged { .. }));

    let (slot, from) = cluster.locate("entry");
    cluster.begin_migration(&slot, from, (from + 1) % 3);
    let error = block_on(kv.compare_and_set(&name, version, b"new", None)).expect_err("migrating");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable, "{error:?}");
    cluster.finish_migration(&slot, from, (from + 1) % 3);
    assert_eq!(block_on(kv.get(&name)).expect("a response"), entry);
    Ok(())
}

/// The old primary, which is also the URL's only node, hangs with its connections open.
fn failover_reports_the_leases_that_were_not_replicated(kind: ServerKind) -> Outcome {
    let cluster = RedisCluster::start(&RedisSetup::new(kind))?;
    let (replica, client) = (cluster.add_replica(0)?, connected(&cluster.url()));
    let names: Vec<_> = names_on(&cluster, 0).take(2).collect();
    let kept = acquire(&client, &names[0], LONG_TTL);
    cluster.nodes[0].await_replica();
    replica.stop_replicating();
    let missing = acquire(&client, &names[1], LONG_TTL);
    cluster.nodes[0].pause();
    assert_eq!(replica.admin(&["CLUSTER", "FAILOVER", "TAKEOVER"]).text(), "OK");
    assert_eq!(await_loss(&missing), LostReason::Expired);
    assert!(
        acquire(&client, &names[1], TTL).fencing_token().unwrap()
            > missing.fencing_token().unwrap()
    );
    eventually("the other lease is renewed", || block_on(kept.extend(LONG_TTL)).is_ok());
    Ok(())
}

fn operations_span_all_nodes() -> Outcome {
    let cluster = RedisCluster::start(&setup())?;
    let (client, other) = (connected(&cluster.url()), connect(&cluster.url()));
    let mut names: Vec<_> = (0..3).flat_map(|node| names_on(&cluster, node).take(2)).collect();
    names.sort();
    let locks = names.iter().map(|name| client.lock(name).ttl(LONG_TTL));
    let _leases = client.multi_lock(locks).wait(TIMEOUT).acquire_blocking().expect("free");
    assert!(names.iter().all(|name| is_busy(&other, name)));
    let listed = block_on(other.list("job-", None, 100)).expect("a response");
    assert_eq!(listed.iter().map(|lock| lock.name.as_str()).collect::<Vec<_>>(), names);
    acquire_error(&cluster.nodes[0].url(), "use redis+cluster://");
    acquire_error(&cluster.url().replace("//", "//locks:canary@"), "WRONGPASS");
    Ok(())
}

/// The nodes announce their plaintext ports, which the URL maps to their TLS ports.
fn discovered_nodes_use_tls() -> Outcome {
    let cluster = RedisCluster::start(&setup().tls())?;
    let (ca, nodes) = (cluster.nodes[0].dir().join("all.crt"), || cluster.nodes.iter());
    let pem = nodes().flat_map(|node| std::fs::read(node.ca_path()).expect("a certificate"));
    std::fs::write(&ca, pem.collect::<Vec<_>>()).expect("written");
    let map = nodes().map(|it| it.tls_url().replace("rediss://", &format!("{}=", it.address())));
    let (url, map) = (cluster.url().replace("redis", "rediss"), map.collect::<Vec<_>>().join(","));
    let client = connected(&format!("{url}?ca={}&address_map={map}", ca.display()));
    assert!(acquire(&client, &names_on(&cluster, 2).next().expect("a name"), TTL).is_held());
    Ok(())
}

fn each_node_waits_for_its_own_replica() -> Outcome {
    let cluster = RedisCluster::start(&setup())?;
    let _replica = cluster.add_replica(1)?;
    let client = connected(&format!("{}?wait_replicas=1", cluster.url()));
    let name_on = |node| names_on(&cluster, node).next().expect("a name");
    assert!(acquire(&client, &name_on(1), TTL).is_held());
    let error = block_on(client.lock(name_on(0)).try_acquire()).expect_err("no replica");
    assert!(format!("{error:?}").contains("0 of 1 Redis replicas"), "{error:?}");
    Ok(())
}

fn rate_limiters_span_all_nodes() -> Outcome {
    let cluster = RedisCluster::start(&setup())?;
    let client = connect(&cluster.url());
    let numbers = (0..20).map(|number| number.to_string());
    for name in numbers.chain(["{", "{}", "a{b}c"].map(str::to_owned)) {
        let limiter = client.rate_limiter(&name, 1, LONG_TTL);
        let take = |()| block_on(limiter.try_acquire(1)).expect("decide").allowed;
        assert_eq!([(); 2].map(take), [true, false], "{name}");
    }
    assert!(cluster.nodes.iter().all(|node| node.admin(&["DBSIZE"]).integer() > 0));
    Ok(())
}
