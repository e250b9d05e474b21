//! Multi-locks in virtual time: they acquire all locks or none, do not deadlock, and need few
//! requests. `system/faults` measures large multi-locks on a real server.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Poll;

use crate::common::instrumented::instrumented_client;
use crate::common::{Fixture, millis, seconds};
use leasehold::{
    Client, ErrorKind, ForceReleaseOptions, Lease, LockMode, LostReason, MultiLease, MultiLock,
    ReleaseStatus,
};
use leasehold_testkit::property;
use proptest::strategy::Strategy;

const NAMES: [&str; 4] = ["d", "b", "a", "c"];

fn multi_lock(client: &Client, names: &[&str]) -> MultiLock {
    client.multi_lock(names.iter().map(|name| client.lock(name)).collect::<Vec<_>>())
}

fn hold(fixture: &Fixture, client: &Client, name: &str) -> Lease {
    fixture.runtime.run(client.lock(name).acquire()).expect("lock is free")
}

fn held_names(fixture: &Fixture) -> Vec<&'static str> {
    NAMES.into_iter().filter(|name| fixture.holder(name).is_some()).collect()
}

#[test]
fn leases_are_returned_in_list_order() {
    let fixture = Fixture::new();
    let leases =
        fixture.runtime.run(multi_lock(&fixture.client, &NAMES).acquire()).expect("lock is free");
    let names: Vec<&str> = leases.iter().map(|lease| lease.name().as_str()).collect();
    assert_eq!(names, NAMES);
    assert!(leases.is_held());
    assert!(leases.remaining() > seconds(29) && leases.remaining() < seconds(30));
    leases.check(seconds(20)).expect("enough time remains");
    for (lease, name) in leases.iter().zip(NAMES) {
        assert_eq!(
            fixture.holder(name).and_then(|holder| holder.fencing_token),
            Some(lease.fencing_token().unwrap())
        );
    }
    assert_eq!(fixture.runtime.run(leases.release()), [ReleaseStatus::Released; 4]);
    assert_eq!(held_names(&fixture), [""; 0]);
    assert_eq!(fixture.runtime.run(leases.release()), [ReleaseStatus::AlreadyReleased; 4]);
    let none = fixture
        .runtime
        .run(multi_lock(&fixture.client, &[]).acquire())
        .expect("nothing to wait for");
    assert!(none.is_empty() && none.is_held());
}

#[test]
fn default_wait_is_the_shortest_of_the_locks() {
    let fixture = Fixture::new();
    let _busy = hold(&fixture, &fixture.other, "a");
    let client = &fixture.client;
    let both = client.multi_lock([client.lock("a"), client.lock("b").wait(seconds(5))]);
    let began = fixture.runtime.now();
    let error = fixture.runtime.run(both.acquire()).expect_err("it is busy");
    let waited = fixture.runtime.now().since(began);
    assert_eq!((error.kind(), waited.as_secs()), (ErrorKind::Timeout, 5));
}

#[test]
fn one_busy_lock_leaves_others_free() {
    let fixture = Fixture::new();
    for busy in NAMES {
        let lease = hold(&fixture, &fixture.other, busy);
        let result = fixture
            .runtime
            .run(multi_lock(&fixture.client, &NAMES).try_acquire())
            .expect("store responds");
        assert!(result.is_err());
        assert_eq!(held_names(&fixture), [busy]);
        let result =
            fixture.runtime.run(multi_lock(&fixture.client, &NAMES).wait(millis(300)).acquire());
        assert_eq!(result.expect_err("lock is held").kind(), ErrorKind::Timeout);
        assert_eq!(held_names(&fixture), [busy]);
        fixture.runtime.run(lease.release());
    }
}

#[test]
fn busy_locks_are_awaited_in_name_order() {
    let fixture = Fixture::new();
    let (b, d) = (hold(&fixture, &fixture.other, "b"), hold(&fixture, &fixture.other, "d"));
    let mut acquire = Box::pin(multi_lock(&fixture.client, &NAMES).acquire());
    assert!(fixture.runtime.poll_once(acquire.as_mut()).is_pending());
    let assert_held = |name: &str, expected: bool| {
        assert_eq!(fixture.holder(name).is_some(), expected, "{name}");
    };
    assert_held("a", true);
    assert_eq!((fixture.inspect("b").waiter_count, fixture.inspect("d").waiter_count), (1, 0));
    assert_held("c", false);
    fixture.runtime.run(b.release());
    fixture.runtime.settle();
    assert!(fixture.runtime.poll_once(acquire.as_mut()).is_pending());
    assert_held("c", true);
    assert_eq!(fixture.inspect("d").waiter_count, 1);
    fixture.runtime.run(d.release());
    let leases = fixture.runtime.run(acquire).expect("all locks are free");
    assert!(leases.is_held());
}

#[test]
fn lease_lost_during_wait_is_reacquired() {
    let fixture = Fixture::new();
    let b = hold(&fixture, &fixture.other, "b");
    let short = || {
        let a = fixture.client.lock("a").ttl(seconds(1)).renew(false);
        fixture.client.multi_lock([a, fixture.client.lock("b")])
    };
    let mut acquire = Box::pin(short().acquire());
    assert!(fixture.runtime.poll_once(acquire.as_mut()).is_pending());
    fixture.runtime.advance(seconds(3));
    assert!(fixture.runtime.poll_once(acquire.as_mut()).is_pending());
    fixture.runtime.run(b.release());
    let leases = fixture.runtime.run(acquire).expect("both locks are free");
    assert!(leases.is_held());
    fixture.runtime.run(leases.release());

    let _b = hold(&fixture, &fixture.other, "b");
    let result = fixture.runtime.run(short().wait(seconds(3)).acquire());
    assert_eq!(result.expect_err("lock is held").kind(), ErrorKind::Timeout);
    assert_eq!(held_names(&fixture), ["b"]);
}

/// The wait for `b` is always longer than the ttl of `a`.
#[test]
fn short_ttl_does_not_starve_multi_lock() {
    let fixture = Fixture::new();
    let env = fixture.runtime.env();
    for _ in 0..3 {
        let (task, lock) = (env.clone(), fixture.other.lock("b"));
        env.spawn(Box::pin(async move {
            loop {
                let lease = lock.clone().acquire().await.expect("granted");
                task.sleep_until(task.now() + seconds(1)).await;
                lease.release().await;
            }
        }));
    }
    fixture.runtime.settle();
    let a = fixture.client.lock("a").ttl(seconds(1)).renew(false);
    let multi = fixture.client.multi_lock([a, fixture.client.lock("b")]).wait(seconds(20));
    let leases = fixture.runtime.run(multi.acquire()).expect("granted");
    assert!(leases.is_held());
}

#[test]
fn lost_leases_are_reacquired_in_one_batch() {
    const COUNT: usize = 200;
    let (runtime, store, client) = instrumented_client();
    let last = runtime.run(client.lock("last").acquire()).expect("lock is free");
    let short = (0..COUNT).map(|it| client.lock(format!("a{it}")).ttl(seconds(1)).renew(false));
    let multi = client.multi_lock(short.chain([client.lock("last")]).collect::<Vec<_>>());
    let mut acquire = Box::pin(multi.acquire());
    assert!(runtime.poll_once(acquire.as_mut()).is_pending());
    runtime.advance(seconds(5));
    store.take_batch_sizes();
    runtime.run(last.release());
    let leases = runtime.run(acquire).expect("lock is free");
    assert!(leases.is_held() && leases.len() == COUNT + 1);
    let batch_sizes = store.take_batch_sizes();
    assert!(batch_sizes.len() < 10, "{batch_sizes:?}");
}

#[test]
fn ttl_and_max_hold_start_when_all_locks_are_held() {
    let fixture = Fixture::new();
    let b = hold(&fixture, &fixture.other, "b");
    let limited = fixture.client.lock("a").max_hold(seconds(10));
    let non_renewing = fixture.client.lock("aa").ttl(seconds(12)).renew(false);
    let multi = fixture.client.multi_lock([limited, non_renewing, fixture.client.lock("b")]);
    let mut acquire = Box::pin(multi.acquire());
    assert!(fixture.runtime.poll_once(acquire.as_mut()).is_pending());
    fixture.runtime.advance(seconds(9));
    fixture.runtime.run(b.release());
    let leases = fixture.runtime.run(acquire).expect("lock is free");
    let remaining = [&leases[0], &leases[1]].map(Lease::remaining);
    assert!(remaining[0] > seconds(9) && remaining[1] > seconds(11), "{remaining:?}");
}

#[test]
fn wait_times_out_if_store_is_unresponsive() {
    let (runtime, store, client) = instrumented_client();
    store.unresponsive.store(true, Ordering::Relaxed);
    let result = runtime.run(multi_lock(&client, &NAMES).wait(millis(300)).acquire());
    assert_eq!(result.expect_err("store is unresponsive").kind(), ErrorKind::StoreUnavailable);
}

/// This happens if the machine is suspended while the request is in flight.
#[test]
fn expired_grant_is_requested_again() {
    let (runtime, store, client) = instrumented_client();
    *store.next_delay.lock().expect("not poisoned") = millis(200);
    let short = client.lock("a").ttl(millis(100));
    let leases = runtime.run(client.multi_lock([short, client.lock("b")]).acquire());
    assert!(leases.expect("granted on retry").is_held());
}

#[test]
fn dropped_acquire_leaves_nothing() {
    for polls in 0.. {
        let fixture = Fixture::new();
        let (b, d) = (hold(&fixture, &fixture.other, "b"), hold(&fixture, &fixture.other, "d"));
        let mut blockers = vec![d, b];
        let mut acquire = Box::pin(multi_lock(&fixture.client, &NAMES).acquire());
        let mut done = false;
        for poll in 0..polls {
            if let Poll::Ready(leases) = fixture.runtime.poll_once(acquire.as_mut()) {
                drop(leases.expect("lock is free"));
                done = true;
                break;
            }
            if poll % 2 == 0
                && let Some(lease) = blockers.pop()
            {
                fixture.runtime.run(lease.release());
            }
            fixture.runtime.settle();
        }
        drop(acquire);
        drop(blockers);
        fixture.runtime.settle();
        for name in NAMES {
            let info = fixture.inspect(name);
            assert!(
                info.holder.is_none() && info.waiter_count == 0,
                "after {polls} polls: {info:?}"
            );
        }
        if done {
            assert!(polls > 3, "the acquire never had to wait");
            return;
        }
    }
}

/// Four tasks on two clients acquire overlapping lists in random orders. All of them finish, and no
/// lock ever has two holders.
#[test]
fn overlapping_multi_locks_do_not_deadlock() {
    let lists = proptest::collection::vec(
        proptest::sample::subsequence(NAMES.to_vec(), 1..=4).prop_shuffle(),
        4,
    );
    property(60, &lists, |lists: &Vec<Vec<&'static str>>| {
        let fixture = Fixture::new();
        let holder_counts: Arc<[AtomicU32; 4]> = Arc::default();
        let done = Arc::<AtomicU32>::default();
        for (number, list) in lists.iter().enumerate() {
            let client = if number % 2 == 0 { &fixture.client } else { &fixture.other };
            let (acquire, env) = (multi_lock(client, list), fixture.runtime.env());
            let (holder_counts, done, list) =
                (Arc::clone(&holder_counts), Arc::clone(&done), list.clone());
            fixture.runtime.env().spawn(Box::pin(async move {
                let indexes =
                    || list.iter().filter_map(|name| NAMES.iter().position(|other| other == name));
                for _ in 0..5 {
                    let leases = acquire.clone().acquire().await.expect("granted");
                    for index in indexes() {
                        assert_eq!(holder_counts[index].fetch_add(1, Ordering::SeqCst), 0);
                    }
                    env.sleep_until(env.now() + millis(1)).await;
                    for index in indexes() {
                        holder_counts[index].fetch_sub(1, Ordering::SeqCst);
                    }
                    leases.release().await;
                }
                done.fetch_add(1, Ordering::SeqCst);
            }));
        }
        fixture.runtime.advance(seconds(60));
        match done.load(Ordering::SeqCst) {
            4 => Ok(()),
            done => Err(format!("only {done} of 4 tasks finished within a minute")),
        }
    });
}

#[test]
fn modes_and_owners_can_be_mixed() {
    let fixture = Fixture::new();
    let client = &fixture.client;
    let reader =
        fixture.runtime.run(fixture.other.rwlock("prices").read().acquire()).expect("lock is free");
    let owner = client.new_owner().expect("owner is created");
    let outer =
        fixture.runtime.run(client.lock("own").owner(owner).acquire()).expect("lock is free");
    let list = [
        client.rwlock("prices").read(),
        client.semaphore("slots", 3).permits(2),
        client.lock("plain"),
    ];
    let leases =
        fixture.runtime.run(client.multi_lock(list.clone()).acquire()).expect("lock is free");
    let modes: Vec<LockMode> = leases.iter().map(Lease::mode).collect();
    let permits = LockMode::Permits { count: 2, capacity: 3 };
    assert_eq!(modes, [LockMode::Shared, permits, LockMode::Exclusive]);
    assert_eq!(leases[0].epoch(), reader.epoch());
    assert!(
        fixture
            .runtime
            .run(client.multi_lock(list).try_acquire())
            .expect("store responds")
            .is_err()
    );
    fixture.runtime.run(leases.release());

    let again = [client.lock("own").owner(owner), client.lock("plain").owner(owner)];
    let inner =
        fixture.runtime.run(client.multi_lock(again).acquire()).expect("granted to the owner");
    assert_eq!(inner[0].fencing_token().unwrap(), outer.fencing_token().unwrap());
    fixture.runtime.run(inner.release());
    assert!(outer.is_held() && fixture.holder("own").is_some());

    let tried =
        [client.lock("plain"), client.lock("own").owner(owner), client.lock("new").owner(owner)];
    let each =
        fixture.runtime.run(client.multi_lock(tried).try_acquire_each()).expect("store responds");
    let leases: Vec<_> = each
        .into_iter()
        .map(|result| result.expect("store responds").expect("granted to the owner"))
        .collect();
    assert_eq!(leases[1].fencing_token().unwrap(), outer.fencing_token().unwrap());
    let again = fixture
        .runtime
        .run(client.lock("new").owner(owner).acquire())
        .expect("granted to the owner");
    assert_eq!(again.fencing_token().unwrap(), leases[2].fencing_token().unwrap());
}

#[test]
fn try_acquire_each_returns_independent_results() {
    let fixture = Fixture::new();
    let other = hold(&fixture, &fixture.other, "b");
    let slots = fixture.runtime.run(fixture.other.semaphore("slots", 3).permits(1).acquire());
    let slots = slots.expect("lock is free");
    let client = &fixture.client;
    let list = [client.lock("a"), client.lock("b"), client.semaphore("slots", 4).permits(1)];
    let mut each =
        fixture.runtime.run(client.multi_lock(list).try_acquire_each()).expect("store responds");
    let error = each.remove(2).expect_err("capacity mismatch");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
    assert!(each.remove(1).expect("store responds").is_none(), "the lock is held");
    assert!(each.remove(0).expect("store responds").expect("lock is free").is_held());
    drop((other, slots));
}

#[test]
fn loss_of_one_lease_is_loss_of_multi_lease() {
    let fixture = Fixture::new();
    let leases =
        fixture.runtime.run(multi_lock(&fixture.client, &NAMES).acquire()).expect("lock is free");
    let options = ForceReleaseOptions::because("a test");
    fixture.runtime.run(fixture.other.force_release("b", &options)).expect("lock is held");
    fixture.runtime.advance(seconds(15));
    assert!(!leases.is_held());
    assert!(leases.remaining().is_zero());
    let error = leases.check(millis(1)).expect_err("one lease is lost");
    assert!(error.to_string().contains("lock \"b\""), "{error}");
    let statuses = fixture.runtime.run(leases.release());
    let lost = ReleaseStatus::Lost(LostReason::Revoked);
    assert_eq!(
        statuses,
        [ReleaseStatus::Released, lost, ReleaseStatus::Released, ReleaseStatus::Released]
    );
    assert_eq!(held_names(&fixture), [""; 0]);
}

#[test]
fn invalid_lists_are_rejected_before_any_request() {
    let fixture = Fixture::new();
    let client = &fixture.client;
    let many: Vec<_> = (0..=MultiLock::MAX_LOCKS).map(|n| client.lock(n.to_string())).collect();
    let cases = [
        (multi_lock(client, &["a", "b", "a"]), "lock \"a\" is in the list twice"),
        (
            client.multi_lock([client.lock("a"), fixture.other.lock("b")]),
            "lock \"b\" belongs to another client",
        ),
        (client.multi_lock(many), "1001 locks at once: at most 1000 are allowed"),
        (client.multi_lock([client.lock("a"), client.lock("")]), "name"),
        (client.multi_lock([client.lock("a"), client.lock("b").ttl(millis(1))]), "ttl is 1ms"),
    ];
    for (list, expected) in cases {
        let error = fixture.runtime.run(list.acquire()).expect_err(expected);
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        assert!(error.to_string().contains(expected), "{error}");
    }
    assert_eq!(held_names(&fixture), [""; 0]);
    assert!(fixture.runtime.run(client.close(seconds(1))));
    let error =
        fixture.runtime.run(multi_lock(client, &NAMES).acquire()).expect_err("client is closed");
    assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
}

/// A lock that was granted but not yet delivered is released.
#[test]
fn close_fails_pending_multi_lock() {
    let fixture = Fixture::new();
    let b = hold(&fixture, &fixture.other, "b");
    let mut acquire = Box::pin(multi_lock(&fixture.client, &NAMES).acquire());
    assert!(fixture.runtime.poll_once(acquire.as_mut()).is_pending());
    fixture.runtime.run(b.release());
    assert!(fixture.runtime.run(fixture.client.close(seconds(1))));
    let error = fixture.runtime.run(acquire).expect_err("client is closed");
    assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
    assert_eq!(held_names(&fixture), [""; 0]);
}

#[test]
fn loss_is_reported_once_and_cancels_with_lock() {
    let fixture = Fixture::new();
    let short = fixture.client.lock("b").ttl(seconds(1)).renew(false);
    let locks = || fixture.client.multi_lock([fixture.client.lock("a"), short.clone()]);
    let leases = fixture.runtime.run(locks().acquire()).expect("lock is free");
    let loss_count = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&loss_count);
    leases.on_lost(move |reason| {
        assert_eq!(reason, LostReason::Expired);
        count.fetch_add(1, Ordering::SeqCst);
    });
    assert_eq!(leases.lost_reason(), None);
    fixture.runtime.advance(seconds(2));
    fixture.runtime.settle();
    assert_eq!(fixture.runtime.run(leases.lost()), (1, LostReason::Expired));
    assert_eq!(leases.lost_reason(), Some(LostReason::Expired));
    assert_eq!((leases.is_held(), leases[0].is_held()), (false, true));
    // A second loss is not reported.
    fixture
        .runtime
        .run(fixture.other.force_release("a", &ForceReleaseOptions::because("test")))
        .expect("lock is held");
    fixture.runtime.advance(seconds(11));
    fixture.runtime.settle();
    assert!(!leases[0].is_held());
    assert_eq!(loss_count.load(Ordering::SeqCst), 1);
    drop(leases);
    // Wait until the lock-delay has passed.
    fixture.runtime.advance(seconds(2));

    let mut run = Box::pin(locks().with_lock(async |_| std::future::pending::<()>().await));
    assert!(fixture.runtime.poll_once(run.as_mut()).is_pending());
    fixture.runtime.advance(seconds(2));
    fixture.runtime.settle();
    let Poll::Ready(Err(error)) = fixture.runtime.poll_once(run.as_mut()) else {
        panic!("the body was not cancelled")
    };
    assert_eq!((error.kind(), error.lost_reason()), (ErrorKind::Lost, Some(LostReason::Expired)));
    assert!(error.message().contains("\"b\""), "{error}");
    drop(run);
    fixture.runtime.advance(seconds(2));
    let done = fixture.runtime.run(locks().with_lock(async |leases| leases.len()));
    assert_eq!(done.expect("no lease is lost"), 2);
    assert_eq!(held_names(&fixture), [""; 0]);
}

#[test]
fn leases_from_different_stores_are_released() {
    let (fixture, other) = (Fixture::new(), Fixture::new());
    let leases = [hold(&fixture, &fixture.client, "here"), hold(&other, &other.client, "there")];
    let leases: MultiLease = leases.into_iter().collect();
    assert_eq!(fixture.runtime.run(leases.release()), [ReleaseStatus::Released; 2]);
    assert_eq!((fixture.holder("here"), other.holder("there")), (None, None));
}
