//! The server restarts, with or without its data, while 50 locks each have a holder and a waiter.

use std::time::Duration;

use leasehold::raw::BootTime;
use leasehold::{ErrorKind, Lease, LostReason, ReleaseStatus, block_on};
use leasehold_testkit::server::RedisSetup;
use tokio::task::JoinHandle;

use super::fixture::{
    Fixture, LONG_TTL, Test, eventually, now, recv_loss, report, test, watch_loss,
};

pub(super) const TESTS: &[Test] = &[
    Test {
        name: "leases_survive_with_persistence",
        setup: RedisSetup::persistent,
        body: leases_survive_with_persistence,
    },
    test("data_loss_is_reported_and_waiters_proceed", data_loss_is_reported_and_waiters_proceed),
    test("lost_lease_cannot_change_mode", lost_lease_cannot_change_mode),
];

const LOCKS: usize = 50;
const TTL: Duration = Duration::from_secs(12);

struct Workload {
    runtime: tokio::runtime::Runtime,
    held: Vec<Lease>,
    /// Each waiter's task returns its fencing token and the time of its grant.
    waiters: Vec<JoinHandle<(u64, BootTime)>>,
}

impl Workload {
    fn start(fixture: &Fixture<'_>) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("create a runtime");
        let name = |index: usize| format!("kept-{index}");
        let held: Vec<Lease> = (0..LOCKS)
            .map(|index| {
                fixture.client.lock(name(index)).ttl(TTL).acquire_blocking().expect("acquire")
            })
            .collect();
        let waiters = (0..LOCKS)
            .map(|index| {
                let lock = fixture.other.lock(name(index)).ttl(LONG_TTL);
                runtime.spawn(async move {
                    let lease = lock.await.expect("acquire");
                    let (held, at) = (lease.is_held(), now());
                    lease.release().await;
                    assert!(held, "the lease was already lost when granted");
                    (lease.fencing_token().unwrap(), at)
                })
            })
            .collect();
        eventually("all waiters are queued", || {
            let locks = block_on(fixture.other.list("kept-", None, 100)).expect("list");
            locks.iter().filter(|info| info.waiter_count == 1).count() == LOCKS
        });
        Self { runtime, held, waiters }
    }

    /// Waits for all grants, and returns the time from `since` to the last one.
    fn wait_for_grants(self, since: BootTime) -> Duration {
        let mut last = since;
        for (task, old) in self.waiters.into_iter().zip(&self.held) {
            let (token, at) = self.runtime.block_on(task).expect("join");
            assert!(token > old.fencing_token().unwrap());
            last = last.max(at);
        }
        last.since(since)
    }
}

fn leases_survive_with_persistence(fixture: &Fixture<'_>) {
    let workload = Workload::start(fixture);
    let deadlines: Vec<_> = workload.held.iter().map(|lease| now() + lease.remaining()).collect();
    fixture.server.restart();
    let restarted_at = now();
    for (lease, old) in workload.held.iter().zip(deadlines) {
        eventually("the lease is renewed", || {
            assert!(lease.is_held(), "{}: {:?}", lease.name(), lease.lost_reason());
            now() + lease.remaining() > old + Duration::from_millis(100)
        });
    }
    report(&format!("all {LOCKS} renewed {:.1?} after the restart", now().since(restarted_at)));
    assert!(
        workload.waiters.iter().all(|task| !task.is_finished()),
        "a waiter was granted a held lock"
    );
    let released = now();
    for lease in &workload.held {
        assert_eq!(block_on(lease.release()), ReleaseStatus::Released);
    }
    let elapsed = workload.wait_for_grants(released);
    report(&format!("all {LOCKS} waiters granted {elapsed:.1?} after the release"));
}

/// After data loss, two holders can overlap, which is a documented limit of this store. The old
/// holders must detect the loss, and the waiters must be granted.
fn data_loss_is_reported_and_waiters_proceed(fixture: &Fixture<'_>) {
    let workload = Workload::start(fixture);
    let losses: Vec<_> = workload.held.iter().map(watch_loss).collect();
    fixture.server.restart();
    let restarted_at = now();
    let mut last = restarted_at;
    for loss in &losses {
        let (reason, at) = recv_loss(loss);
        assert!(matches!(reason, LostReason::Expired | LostReason::Superseded), "{reason}");
        last = last.max(at);
    }
    let detected = last.since(restarted_at);
    let elapsed = workload.wait_for_grants(restarted_at);
    report(&format!(
        "all losses reported after {detected:.1?}, all waiters granted after {elapsed:.1?}"
    ));
    assert!(detected <= TTL, "{detected:?}");
}

/// A lease that the server has lost cannot be upgraded or downgraded, because another client may
/// have written in between. The simulator found this case.
fn lost_lease_cannot_change_mode(fixture: &Fixture<'_>) {
    fixture.warm_up();
    let prices = fixture.client.rwlock("prices");
    for is_reader in [true, false] {
        let lock = if is_reader { prices.read() } else { prices.write() };
        let lease = lock.ttl(LONG_TTL).acquire_blocking().expect("acquire");
        assert_eq!(fixture.server.admin(&["FLUSHALL"]).text(), "OK");
        let other = fixture.other.rwlock("prices").write().ttl(LONG_TTL);
        let other = other.acquire_blocking().expect("the server lost the first lease");
        assert_eq!(block_on(other.release()), ReleaseStatus::Released);
        let result = block_on(async {
            if is_reader { lease.upgrade().await } else { lease.downgrade().await }
        });
        let error = result.expect_err("the lease is lost");
        assert_eq!(error.kind(), ErrorKind::Lost, "{error}");
        assert!(!lease.is_held());
        fixture.assert_free("prices");
    }
}
