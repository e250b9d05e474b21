//! The store that users test with.

use std::time::Duration;

use leasehold::recipes::Schedule;
use leasehold::testing::TestStore;
use leasehold::{ErrorKind, LostReason, block_on};

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn advancing_renews_and_expires_leases() {
    let store = TestStore::new().unwrap();
    let client = store.client().unwrap();
    let renewed = client.lock("renewed").acquire_blocking().unwrap();
    let expiring = client.lock("expiring").renew(false).acquire_blocking().unwrap();
    store.advance(HOUR).unwrap();
    assert_eq!((renewed.lost_reason(), expiring.lost_reason()), (None, Some(LostReason::Expired)));
    assert!(block_on(client.lock("renewed").try_acquire()).unwrap().is_err());
    assert!(block_on(client.lock("expiring").try_acquire()).unwrap().is_ok());
}

#[test]
fn time_also_passes_by_itself_as_long_as_a_client_exists() {
    let client = TestStore::new().unwrap().client().unwrap();
    let _holder = client.lock("x").acquire_blocking().unwrap();
    let error = client.lock("x").wait(Duration::from_millis(20)).acquire_blocking().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout);
}

#[test]
fn a_loss_is_immediate_and_frees_the_lock() {
    let store = TestStore::new().unwrap();
    let lease = store.client().unwrap().lock("x").acquire_blocking().unwrap();
    assert!(store.lose("x").unwrap() && !store.lose("y").unwrap());
    assert_eq!(lease.lost_reason(), Some(LostReason::Revoked));
    assert!(block_on(store.client().unwrap().lock("x").try_acquire()).unwrap().is_ok());
}

#[test]
fn an_outage_fails_requests_and_ends_leases_at_their_deadline() {
    let store = TestStore::new().unwrap();
    let client = store.client().unwrap();
    let lease = client.lock("x").acquire_blocking().unwrap();
    store.set_outage(true);
    let error = block_on(client.lock("y").try_acquire()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    assert!(lease.is_held());
    store.advance(HOUR).unwrap();
    assert_eq!(lease.lost_reason(), Some(LostReason::StoreUnreachable));
    store.set_outage(false);
    assert!(block_on(client.lock("x").try_acquire()).unwrap().is_ok());
}

#[test]
fn a_job_runs_each_tick_that_was_skipped() {
    let store = TestStore::new().unwrap();
    let job = store.client().unwrap().scheduled("job", Schedule::every(24 * HOUR).unwrap());
    store.advance(72 * HOUR).unwrap();
    job.stop();
    let ticks = [(); 3].map(|()| block_on(job.next_tick()).unwrap().unwrap().scheduled_at());
    assert_eq!(ticks[2].duration_since(ticks[0]).unwrap(), 48 * HOUR);
    assert!(block_on(job.next_tick()).unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_wait_follows_the_paused_clock_of_tokio() {
    let store = TestStore::new().unwrap();
    let lease = store.client().unwrap().lock("x").await.unwrap();
    let error = store.client().unwrap().lock("x").wait(HOUR).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout);
    assert!(lease.is_held());
}
