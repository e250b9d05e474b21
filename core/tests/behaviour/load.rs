//! More waiters than a client puts into a store's queue.

use futures_util::future::try_join_all;
use leasehold::raw::limits::MAX_QUEUED;
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Target;

use crate::fixture::Fixture;

pub(crate) const CASES: &[crate::Case] = cases![
    [Queue]:
        backlog_is_counted_and_served;
];

fn backlog_is_counted_and_served(store: &Target<'_>) {
    const WAITERS: u64 = 4 * MAX_QUEUED as u64;
    Fixture::run(store, async |fixture| {
        let [first, second, third] = &fixture.clients;
        let holder = first.lock("backlog").await.expect("granted");
        let wait = |index| {
            let lock = if index % 4 == 0 { third } else { second }.lock("backlog");
            tokio::spawn(async { lock.await.expect("granted").release().await })
        };
        let waiters: Vec<_> = (0..WAITERS).map(wait).collect();
        fixture.await_counts("backlog", 1, WAITERS).await;
        let info = first.inspect("backlog").await.expect("inspect");
        assert_eq!(info.waiter_count, WAITERS);
        assert!(info.waiters.len() <= 2 * MAX_QUEUED);
        holder.release().await;
        try_join_all(waiters).await.expect("the waiters finish");
    });
}
