//! Closing a client or shutting down its runtime while requests are in flight.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use leasehold::raw::queue::QueueBackend;
use leasehold::{Client, ClientOptions, ErrorKind, LostReason, ReleaseStatus};

use super::{faulty_client, has_holder};
use crate::common::{millis, seconds};

/// The request may not have been sent yet when the process exits.
#[test]
fn close_waits_for_release_in_flight() {
    let (runtime, store, client, _) = faulty_client();
    let lease = runtime.run(client.lock("a").ttl(seconds(30)).acquire()).expect("lock is free");
    store.hang_releases.store(true, Ordering::Relaxed);
    let mut release = Box::pin(lease.release());
    assert!(runtime.poll_once(release.as_mut()).is_pending());
    let completed = runtime.run(client.close(millis(500)));
    assert!(!completed, "close should report the pending release");
    store.hang_releases.store(false, Ordering::Relaxed);
    runtime.advance(seconds(1));
    assert_eq!(runtime.run(release), ReleaseStatus::Pending);
    runtime.advance(seconds(1));
    assert!(runtime.run(client.close(seconds(1))), "the reaper should release the lease");
}

/// The process may keep running after `close` has timed out.
#[test]
fn release_is_retried_after_close_times_out() {
    let (runtime, store, client, _) = faulty_client();
    let lease = runtime.run(client.lock("a").ttl(seconds(60)).acquire()).expect("lock is free");
    store.fail_releases.store(true, Ordering::Relaxed);
    drop(lease);
    assert!(!runtime.run(client.close(seconds(1))), "the store is unavailable");
    runtime.advance(seconds(5));
    store.fail_releases.store(false, Ordering::Relaxed);
    runtime.advance(seconds(4));
    assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
}

/// During process exit, a pending acquire may never be polled again, so shutdown has to release it.
#[test]
fn shutdown_cancels_attempt_in_flight() {
    for use_release_all in [false, true] {
        let (runtime, store, client, client_runtime) = faulty_client();
        store.drop_responses.store(true, Ordering::Relaxed);
        let mut attempt = Box::pin(client.lock("a").try_acquire());
        assert!(runtime.poll_once(attempt.as_mut()).is_pending());
        assert!(has_holder(&runtime, &store, "a"), "the request was executed");
        let completed = if !use_release_all {
            runtime.run(client.close(seconds(1)))
        } else {
            runtime.run(client_runtime.release_all(seconds(1)))
        };
        assert!(completed, "shutdown should complete");
        assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
        runtime.advance(seconds(20));
        let error = runtime.run(attempt).expect_err("attempt is cancelled");
        assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
    }
}

#[test]
fn shutdown_releases_undelivered_grant() {
    for use_release_all in [false, true] {
        let (runtime, store, client, client_runtime) = faulty_client();
        let first = runtime.run(client.lock("a").acquire()).expect("lock is free");
        let mut second = Box::pin(client.lock("a").acquire());
        assert!(runtime.poll_once(second.as_mut()).is_pending());
        assert_eq!(runtime.run(first.release()), ReleaseStatus::Released);
        runtime.advance(millis(1));
        let completed = if !use_release_all {
            runtime.run(client.close(seconds(1)))
        } else {
            runtime.run(client_runtime.release_all(seconds(1)))
        };
        assert!(completed, "shutdown should complete");
        assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
        let error = runtime.run(second).expect_err("client is closed");
        assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
        assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
        // After `release_all`, another exit hook can still acquire a lock.
        let later = runtime.run(client.lock("a").acquire()).map(drop).map_err(|error| error.kind());
        assert_eq!(later, if use_release_all { Ok(()) } else { Err(ErrorKind::ShutDown) });
    }
}

/// The second attempt sends its request only after the first one has ended.
#[test]
fn shutdown_fails_attempt_queued_behind_same_owner() {
    let (runtime, store, client, client_runtime) = faulty_client();
    let held = runtime.run(client.lock("a").acquire()).expect("lock is free");
    let owner = client.new_owner().expect("owner is created");
    let mut waits = [(); 2].map(|()| Box::pin(client.lock("a").owner(owner).acquire()));
    for wait in &mut waits {
        assert!(runtime.poll_once(wait.as_mut()).is_pending());
    }
    assert!(runtime.run(client_runtime.release_all(seconds(1))), "shutdown should complete");
    assert_eq!(held.lost_reason(), Some(LostReason::Shutdown));
    for wait in waits {
        let error = runtime.run(wait).expect_err("client is closed");
        assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
    }
    assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
}

#[test]
fn close_concurrent_with_first_use_closes_client() {
    let (runtime, store, client, _) = faulty_client();
    let closer = client.clone();
    *store.on_subscribe.lock().unwrap() = Some(Box::new(move || {
        let mut close = Box::pin(closer.close(seconds(1)));
        let done = close.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert_ne!(done, Poll::Ready(false), "there is nothing to release");
    }));
    let error = runtime.run(client.lock("a").acquire()).expect_err("client is closed");
    assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
    assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
}

/// Other threads keep running during a JVM shutdown hook, and may only then start to use a client.
#[test]
fn no_client_can_acquire_after_runtime_shutdown() {
    let (runtime, store, client, client_runtime) = faulty_client();
    let lease = runtime.run(client.lock("a").acquire()).expect("lock is free");
    assert!(runtime.run(client_runtime.shutdown(seconds(1))), "shutdown should complete");
    assert_eq!(lease.lost_reason(), Some(LostReason::Shutdown));
    let options = ClientOptions::default().runtime(client_runtime);
    let new_client =
        Client::from_queue_backend(Arc::clone(&store) as Arc<dyn QueueBackend>, options)
            .expect("client is created");
    for client in [client, new_client] {
        let error = runtime.run(client.lock("a").acquire()).expect_err("runtime is shut down");
        assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
    }
    assert!(!has_holder(&runtime, &store, "a"), "the lease was orphaned");
}
