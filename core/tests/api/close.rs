//! Closing a client while work runs under its leases.

use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use leasehold::recipes::Schedule;
use leasehold::{ErrorKind, Lease, LockOptions, LostReason, ReleaseStatus};

use crate::common::{Fixture, is_waiting, record_losses, seconds, start_waiting};

const LOST: ReleaseStatus = ReleaseStatus::Lost(LostReason::Shutdown);

type Close<'a> = Pin<Box<dyn Future<Output = bool> + 'a>>;

fn hold(fixture: &Fixture, name: &str) -> Lease {
    fixture.runtime.run(fixture.client.lock(name).acquire()).expect("lock is free")
}

fn start_closing(fixture: &Fixture, timeout: Duration) -> Close<'_> {
    let mut close: Close<'_> = Box::pin(fixture.client.close(timeout));
    assert!(fixture.runtime.poll_once(close.as_mut()).is_pending(), "work is running");
    close
}

fn is_held(fixture: &Fixture, name: &str) -> bool {
    fixture.runtime.settle();
    fixture.holder(name).is_some()
}

#[test]
fn running_work_keeps_its_lease_until_it_finishes() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "work");
    let close = start_closing(&fixture, seconds(600));
    fixture.runtime.advance(seconds(300));
    assert!(lease.is_held(), "it is still renewed");
    assert_eq!(fixture.runtime.run(lease.release()), ReleaseStatus::Released);
    let finished_at = fixture.runtime.now();
    assert!(fixture.runtime.run(close));
    assert_eq!(fixture.runtime.now(), finished_at);
}

#[test]
fn lease_that_outlasts_the_timeout_is_lost_but_stays_held_until_its_release() {
    let fixture = Fixture::new();
    let [released, dropped, collected, stuck] =
        ["released", "dropped", "collected", "stuck"].map(|name| hold(&fixture, name));
    let losses = record_losses(&stuck);
    collected.set_garbage_collected();
    assert!(!fixture.runtime.run(fixture.client.close(seconds(1))));
    assert_eq!(*losses.lock().unwrap(), [LostReason::Shutdown]);
    fixture.runtime.advance(seconds(20));
    assert!(["released", "dropped", "stuck"].iter().all(|name| is_held(&fixture, name)));

    assert_eq!(fixture.runtime.run(released.release()), LOST);
    drop((dropped, collected));
    assert!(!is_held(&fixture, "released") && !is_held(&fixture, "dropped"));
    assert!(is_held(&fixture, "collected"), "its holder may still be running");
    fixture.runtime.advance(seconds(15));
    assert!(!is_held(&fixture, "stuck"), "it is no longer renewed");
}

#[test]
fn reentrant_lease_is_freed_by_its_last_release() {
    let fixture = Fixture::new();
    let lock = fixture.client.lock("work").owner(fixture.client.new_owner().unwrap());
    let [outer, inner] = [(); 2].map(|()| fixture.runtime.run(lock.clone().acquire()).unwrap());
    fixture.runtime.run(fixture.client.close(Duration::ZERO));
    for _ in 0..2 {
        assert_eq!(fixture.runtime.run(inner.release()), LOST);
    }
    drop(inner);
    assert!(is_held(&fixture, "work"));
    assert_eq!(fixture.runtime.run(outer.release()), LOST);
    assert!(!is_held(&fixture, "work"));
}

#[test]
fn callers_own_lease_is_not_waited_for() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "own");
    let start = fixture.runtime.now();
    assert!(!fixture.runtime.run(lease.scope(fixture.client.close(seconds(60)))));
    assert_eq!((fixture.runtime.now(), lease.lost_reason()), (start, Some(LostReason::Shutdown)));
    assert!(is_held(&fixture, "own"));
}

#[test]
fn running_work_may_take_further_locks_but_new_work_is_rejected() {
    let fixture = Fixture::new();
    let (runtime, client) = (&fixture.runtime, &fixture.client);
    let owner = client.new_owner().unwrap();
    let lease = runtime.run(client.lock("work").owner(owner).acquire()).unwrap();
    let busy = runtime.run(fixture.other.lock("busy").acquire()).unwrap();
    let mut nested = Box::pin(lease.scope(client.lock("busy").acquire()));
    assert!(runtime.poll_once(nested.as_mut()).is_pending());
    let waiter = start_waiting(&fixture, client.lock("busy"));
    let _close = start_closing(&fixture, seconds(60));

    let rejections = [
        runtime.run(waiter).map(drop),
        runtime.run(client.lock("new").try_acquire()).map(drop),
        runtime.run(client.multi_lock([client.lock("a"), client.lock("b")]).acquire()).map(drop),
        runtime
            .run(
                leasehold::recipes::Batcher::new(client, 1, seconds(1))
                    .unwrap()
                    .acquire(client.lock("c")),
            )
            .map(drop),
        runtime.run(lease.scope(client.election("leader").campaign().acquire())).map(drop),
    ];
    for rejection in rejections {
        assert_eq!(rejection.expect_err("it is new work").kind(), ErrorKind::ShutDown);
    }
    drop(runtime.run(client.lock("same owner").owner(owner).acquire()).expect("it is nested"));
    drop(busy);
    drop(runtime.run(nested).expect("it is nested"));
}

/// Any acquire may then be part of its work, but only until that has finished.
#[test]
fn lease_without_a_scope_admits_acquires() {
    let fixture = Fixture::new();
    for fair in [true, false] {
        let client = fixture.new_client(leasehold::ClientOptions::default());
        let lock = client.lock("work").with_options(LockOptions::default().fair(fair));
        let lease = fixture.runtime.run(lock.clone().acquire()).unwrap();
        let mut waiter = start_waiting(&fixture, lock);
        let mut close = Box::pin(client.close(seconds(60)));
        assert!(fixture.runtime.poll_once(close.as_mut()).is_pending());
        let nested = fixture.runtime.run(client.lock("nested").acquire()).expect("may be nested");
        assert!(is_waiting(&fixture, &mut waiter));
        drop(lease);
        assert_eq!(fixture.runtime.run(waiter).unwrap_err().kind(), ErrorKind::ShutDown);
        drop(nested);
        assert!(fixture.runtime.run(close));
    }
}

#[test]
fn leader_is_told_to_stop_and_keeps_the_lock_until_it_resigns() {
    let fixture = Fixture::new();
    let campaign = |name| fixture.runtime.run(fixture.client.election(name).campaign().acquire());
    let (plain, listening) = (campaign("plain").unwrap(), campaign("listening").unwrap());
    let mut request = Box::pin(listening.lease().release_requests());
    assert!(fixture.runtime.poll_once(request.as_mut()).is_pending());
    let close = start_closing(&fixture, seconds(600));

    let request = fixture.runtime.run(request).unwrap().expect("closing is a request");
    assert_eq!(request.grace_period, seconds(600));
    assert_eq!(plain.lease().lost_reason(), Some(LostReason::Shutdown));
    fixture.runtime.advance(seconds(300));
    assert!(listening.is_leader() && is_held(&fixture, "plain"));
    fixture.runtime.run(plain.resign());
    fixture.runtime.run(listening.resign());
    assert!(fixture.runtime.run(close));
    assert!(!is_held(&fixture, "plain") && !is_held(&fixture, "listening"));
}

#[test]
fn job_finishes_its_run_and_starts_no_other() {
    let fixture = Fixture::new();
    let env = fixture.runtime.env();
    let job = fixture.client.scheduled("job", Schedule::every(seconds(1)).unwrap());
    let mut runs = 0;
    let mut run = Box::pin(job.run(async |tick| {
        runs += 1;
        env.sleep_until(env.now() + seconds(100)).await;
        drop(fixture.client.lock("nested").acquire().await.expect("it is nested"));
        tick.lease().check(Duration::ZERO)
    }));
    while !is_held(&fixture, "job") {
        assert!(fixture.runtime.poll_once(run.as_mut()).is_pending());
        fixture.runtime.advance(seconds(1) / 10);
    }
    let close = start_closing(&fixture, seconds(600));
    fixture.runtime.run(run).expect("the job ends");
    assert!(fixture.runtime.run(close));
    let last_run = fixture.runtime.run(fixture.other.last_run("job")).unwrap().unwrap();
    assert_eq!((runs, last_run.status), (1, leasehold::recipes::JobStatus::Succeeded));
}

#[test]
fn dropping_the_future_skips_the_wait() {
    let fixture = Fixture::new();
    let lease = hold(&fixture, "work");
    drop(start_closing(&fixture, seconds(60)));
    assert_eq!(lease.lost_reason(), Some(LostReason::Shutdown));
    let mut acquire = Box::pin(fixture.client.lock("new").acquire());
    assert!(matches!(fixture.runtime.poll_once(acquire.as_mut()), Poll::Ready(Err(_))));
}

#[test]
fn running_work_may_detach_its_lease() {
    let fixture = Fixture::simulated_redis();
    let lease = hold(&fixture, "work");
    let close = start_closing(&fixture, seconds(60));
    let (closed, ticket) = fixture.runtime.run(futures_util::future::join(close, lease.detach()));
    assert!(closed);
    drop(fixture.runtime.run(fixture.other.resume(&ticket.unwrap())).expect("the ticket is valid"));
}
