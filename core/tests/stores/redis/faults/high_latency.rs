//! A healthy server with high latency. An operation on many holders or locks must not time out
//! because it needs a round trip for each.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::recipes::{RequestReleaseOptions, RequestReleaseResult};
use leasehold::{ErrorKind, Lease, Name, Owner, block_on};
use leasehold_testkit::proxy::{Direction, Fault, Selector};

use super::fixture::{Fixture, LONG_TTL, TIMEOUT, Test, now, report, test};

pub(super) const TESTS: &[Test] = &[
    test(
        "release_request_reaches_many_holders_in_time",
        release_request_reaches_many_holders_in_time,
    ),
    test("deadlock_among_many_readers_is_detected", deadlock_among_many_readers_is_detected),
    test(
        "batch_of_one_owner_may_exceed_request_timeout",
        batch_of_one_owner_may_exceed_request_timeout,
    ),
    test("large_replies_do_not_close_the_connection", large_replies_do_not_close_the_connection),
];

const LATENCY: Duration = Duration::from_millis(50);

/// Each holder releases its permit as soon as it receives the request.
fn release_request_reaches_many_holders_in_time(fixture: &Fixture<'_>) {
    const HOLDERS: usize = 60;
    fixture.warm_up();
    let permit = || fixture.other.semaphore("pool", 100).permits(1).ttl(LONG_TTL);
    let holders: Vec<Lease> =
        (0..HOLDERS).map(|_| permit().acquire_blocking().expect("acquire")).collect();
    for holder in holders {
        std::thread::spawn(move || {
            block_on(holder.release_requests())
                .expect("request succeeds")
                .expect("a release request");
            block_on(holder.release());
        });
    }
    fixture.proxy.set_all(Fault::Delay(LATENCY));
    let start = now();
    let grace = Duration::from_secs(4);
    let options = RequestReleaseOptions::new("permits needed", grace);
    let result =
        block_on(fixture.client.request_release("pool", &options)).expect("request succeeds");
    report(&format!("{HOLDERS} permits released within {:.1?}", now().since(start)));
    assert!(matches!(result, RequestReleaseResult::Released { .. }), "{result:?}");
}

/// The deadlock victim has to check what each reader is waiting for.
fn deadlock_among_many_readers_is_detected(fixture: &Fixture<'_>) {
    const READERS: u128 = 100;
    fixture.warm_up();
    let (writer, first_reader) = (Owner::from_id(1_000), Owner::from_id(0));
    let _readers: Vec<Lease> = (0..READERS)
        .map(|number| {
            let read = fixture.other.rwlock("read").read().owner(Owner::from_id(number));
            read.ttl(LONG_TTL).acquire_blocking().expect("readers share the lock")
        })
        .collect();
    let writer_lease =
        fixture.client.lock("own").owner(writer).ttl(LONG_TTL).acquire_blocking().expect("acquire");
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            fixture.other.lock("own").owner(first_reader).ttl(LONG_TTL).acquire_blocking()
        });
        fixture.wait_for_waiters("own", 1);
        fixture.proxy.set_all(Fault::Delay(LATENCY));
        let start = now();
        let write_lock =
            fixture.client.rwlock("read").write().owner(writer).ttl(LONG_TTL).wait(TIMEOUT);
        let error = write_lock.acquire_blocking().expect_err("a reader is waiting for the writer");
        report(&format!(
            "deadlock among {READERS} readers detected after {:.1?}",
            now().since(start)
        ));
        assert_eq!(error.kind(), ErrorKind::Deadlock, "{error}");
        block_on(writer_lease.release());
        drop(waiter.join().expect("join").expect("acquire"));
    });
}

/// Locks with an owner are reentrant, so each needs its own request. Together the requests take
/// longer than the timeout of one.
fn batch_of_one_owner_may_exceed_request_timeout(fixture: &Fixture<'_>) {
    const LOCKS: usize = 70;
    fixture.warm_up();
    fixture.proxy.set_all(Fault::Delay(LATENCY));
    let owner = Owner::from_id(7);
    let locks = (0..LOCKS)
        .map(|index| fixture.client.lock(format!("owned-{index}")).ttl(LONG_TTL).owner(owner));
    let start = now();
    let results =
        block_on(fixture.client.multi_lock(locks).try_acquire_each()).expect("try_acquire_each");
    let elapsed = now().since(start);
    fixture.proxy.heal();
    let leases = results.into_iter().map(|it| it.expect("request succeeds").expect("acquire"));
    assert_eq!(leases.filter(Lease::is_held).count(), LOCKS);
    assert!(
        elapsed > leasehold::raw::limits::REQUEST_TIMEOUT,
        "{elapsed:?} is too fast to test the timeout"
    );
}

/// Together they exceed the 32 MB that Redis buffers for a subscriber.
fn large_replies_do_not_close_the_connection(fixture: &Fixture<'_>) {
    let store = fixture.client.store().expect("the client is open");
    let kv = store.kv().expect("Redis has entries");
    let name = Name::new("page").expect("a name");
    block_on(kv.compare_and_set(&name, 0, &vec![b'v'; 60_000], Some(LONG_TTL))).expect("written");
    block_on(kv.get(&name)).expect("the script is loaded");
    fixture.proxy.set(Selector::All, Direction::ToClient, Fault::Delay(6 * LATENCY));
    block_on(try_join_all((0..1000).map(|_| kv.get(&name)))).expect("all are read");
}
