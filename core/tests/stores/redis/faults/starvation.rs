//! All threads of the application's runtime are blocked. Renewal and loss reporting continue,
//! because the watchdog has its own thread.

use std::sync::mpsc::channel;
use std::sync::{Arc, Barrier};
use std::time::Duration;

use leasehold::{Client, LostReason, ReleaseStatus};
use leasehold_testkit::proxy::{Action, Direction, Fault};
use tokio::runtime::{Builder, Runtime};

use super::fixture::{
    Fixture, SHORT_TTL, SLACK, TIMEOUT, Test, eventually, now, recv_loss, report, test,
    wait_for_expiry, watch_loss,
};

pub(super) const TESTS: &[Test] = &[
    test("blocked_single_worker_keeps_lease", |fixture| {
        check_renewal(fixture, &single_worker(), &fixture.client);
    }),
    test("blocked_workers_keep_lease", |fixture| {
        check_renewal(fixture, &multiple_workers(), &fixture.client);
    }),
    test("blocked_single_worker_sees_loss", |fixture| {
        check_loss(fixture, &single_worker(), &fixture.client)
    }),
    test("blocked_workers_see_loss", |fixture| {
        check_loss(fixture, &multiple_workers(), &fixture.client)
    }),
];

const WORKERS: usize = 2;

fn single_worker() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("create a runtime")
}

fn multiple_workers() -> Runtime {
    Builder::new_multi_thread()
        .worker_threads(WORKERS)
        .enable_all()
        .build()
        .expect("create a runtime")
}

/// Runs `body` while every worker of `runtime` is stuck in a blocking call.
fn while_blocked(runtime: &Runtime, body: impl FnOnce()) {
    let workers = runtime.metrics().num_workers();
    let blocked = Arc::new(Barrier::new(workers + 1));
    let block = |_| {
        let (unblock, unblocked) = channel::<()>();
        let blocked = Arc::clone(&blocked);
        runtime.spawn(async move {
            blocked.wait();
            // Blocks until the sender is dropped.
            let _ = unblocked.recv();
        });
        unblock
    };
    let unblock: Vec<_> = (0..workers).map(block).collect();
    blocked.wait();
    body();
    drop(unblock);
}

/// Checks that the lease is renewed for three ttls.
fn check_renewal(fixture: &Fixture<'_>, runtime: &Runtime, client: &Client) {
    let ttl = Duration::from_secs(4);
    let lock = client.lock("starved").ttl(ttl);
    let lease = runtime.block_on(runtime.spawn(lock.acquire())).expect("join").expect("acquire");
    let token = lease.fencing_token().unwrap();
    while_blocked(runtime, || {
        let renewals = fixture.proxy.add_trigger(Direction::ToServer, "starved", Action::Count, 5);
        let start = now();
        // A renewal is due after each third of the ttl, minus jitter.
        fixture.proxy.wait_for(|stats| stats.fired(renewals) == 5);
        // Retried renewals can reach the count early, so also wait for the time to pass.
        eventually("three ttls have passed", || now().since(start) > 3 * ttl);
        assert!(lease.is_held(), "{:?}", lease.lost_reason());
        report(&format!("held for {:.1?}, ttl {ttl:?}", now().since(start)));
    });
    let info = leasehold::block_on(fixture.other.inspect("starved")).expect("inspect");
    assert_eq!(info.holder.expect("the lock has a holder").fencing_token, Some(token));
    let released = runtime.spawn(async move { lease.release().await });
    assert_eq!(runtime.block_on(released).expect("join"), ReleaseStatus::Released);
}

/// The network fails too. `is_held` and the callback report the loss by the deadline. A task that
/// awaits `lost` resumes as soon as the runtime is unblocked.
fn check_loss(fixture: &Fixture<'_>, runtime: &Runtime, client: &Client) {
    let lock = client.lock("starved").ttl(SHORT_TTL);
    let lease = runtime.block_on(runtime.spawn(lock.acquire())).expect("join").expect("acquire");
    let loss = watch_loss(&lease);
    let lease = Arc::new(lease);
    let (sender, task_result) = channel();
    let task_lease = Arc::clone(&lease);
    runtime.spawn(async move { sender.send((task_lease.lost().await, now())) });
    let mut unblocked_at = now();
    while_blocked(runtime, || {
        fixture.proxy.set_all(Fault::BlackHole);
        let deadline = wait_for_expiry(&lease);
        let (reason, lost_at) = recv_loss(&loss);
        assert_eq!(reason, LostReason::StoreUnreachable);
        assert!(lost_at <= deadline + SLACK, "reported {:?} late", lost_at.since(deadline));
        report(&format!("loss reported {:.1?} after the deadline", lost_at.since(deadline)));
        assert!(task_result.try_recv().is_err(), "the runtime was not blocked");
        unblocked_at = now();
    });
    let (reason, lost_at) = task_result.recv_timeout(TIMEOUT).expect("the task sees the loss");
    assert_eq!(reason, LostReason::StoreUnreachable);
    assert!(lost_at.since(unblocked_at) <= SLACK, "{:?}", lost_at.since(unblocked_at));
}
