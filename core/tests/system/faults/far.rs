//! A server that is far away, and well: what is asked for many must not take as many round trips.

use std::time::Duration;

use leasehold::{ErrorKind, Lease, Owner, RequestReleaseOptions, RequestReleaseResult, block_on};
use leasehold_testkit::proxy::Fault;

use super::scene::{LONG, Scene, Test, now, report, test};

pub(super) const TESTS: &[Test] = &[
    test("a_crowd_is_asked_back_and_has_its_time", asked_back),
    test("a_deadlock_behind_a_crowd_is_found", deadlock),
    test("many_locks_of_one_owner_are_all_answered", of_one_owner),
];

const FAR: Duration = Duration::from_millis(50);

/// Each gives back what it holds as soon as it hears.
fn asked_back(scene: &Scene<'_>) {
    const HOLDERS: usize = 60;
    scene.warm();
    let permit = || scene.other.semaphore("crowd", 100).permits(1).ttl(LONG);
    let holders: Vec<Lease> =
        (0..HOLDERS).map(|_| permit().acquire_blocking().expect("free")).collect();
    for holder in holders {
        std::thread::spawn(move || {
            block_on(holder.release_requests()).expect("an answer").expect("it is held");
            block_on(holder.release());
        });
    }
    scene.proxy.set_all(Fault::Delay(FAR));
    let began = now();
    let grace = Duration::from_secs(4);
    let ask = RequestReleaseOptions {
        reason: "it is needed".to_owned(),
        grace_period: grace,
        fencing_token: None,
    };
    let found = block_on(scene.client.request_release("crowd", &ask)).expect("an answer");
    report(&format!("{HOLDERS} permits came back within {:.1?}", now().since(began)));
    assert!(matches!(found, RequestReleaseResult::Released { .. }), "{found:?}");
}

/// The one who is to end its wait has to look at what each reader waits for.
fn deadlock(scene: &Scene<'_>) {
    const READERS: u128 = 100;
    scene.warm();
    let (writer, first) = (Owner::from_id(1_000), Owner::from_id(0));
    let _readers: Vec<Lease> = (0..READERS)
        .map(|number| {
            let read = scene.other.rwlock("read").read().owner(Owner::from_id(number));
            read.ttl(LONG).acquire_blocking().expect("they share it")
        })
        .collect();
    let own = scene.client.lock("own").owner(writer).ttl(LONG).acquire_blocking().expect("free");
    std::thread::scope(|scope| {
        let waits =
            scope.spawn(|| scene.other.lock("own").owner(first).ttl(LONG).acquire_blocking());
        scene.await_waiting("own", 1);
        scene.proxy.set_all(Fault::Delay(FAR));
        let began = now();
        let writes = scene.client.rwlock("read").write().owner(writer).ttl(LONG).wait(LONG);
        let refused = writes.acquire_blocking().expect_err("the reader waits for it");
        report(&format!(
            "a circle through {READERS} readers: found after {:.1?}",
            now().since(began)
        ));
        assert_eq!(refused.kind(), ErrorKind::Deadlock, "{refused}");
        block_on(own.release());
        drop(waits.join().expect("no panic").expect("granted"));
    });
}

/// One request each, for an owner's own lock is no obstacle: together they take longer than one may.
fn of_one_owner(scene: &Scene<'_>) {
    const LOCKS: usize = 70;
    scene.warm();
    scene.proxy.set_all(Fault::Delay(FAR));
    let owner = Owner::from_id(7);
    let all = (0..LOCKS).map(|at| scene.client.lock(format!("owned-{at}")).ttl(LONG).owner(owner));
    let began = now();
    let each = block_on(scene.client.multi_lock(all).try_acquire_each()).expect("asked for each");
    let took = now().since(began);
    scene.proxy.heal();
    let leases = each.into_iter().map(|it| it.expect("an answer").expect("free"));
    assert_eq!(leases.filter(Lease::is_held).count(), LOCKS);
    assert!(took > leasehold::options::REQUEST_TIMEOUT, "{took:?}, which shows nothing");
}
