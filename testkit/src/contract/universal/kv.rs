//! Key-value entries.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select;
use leasehold::store::LockMode::Exclusive;
use leasehold::store::WatchResponse;
use leasehold::sys::BootTime;

use super::{Fixture, SHORT_TTL, TTL, name};

pub(super) async fn kv_writes_are_conditional(fixture: &Fixture) {
    let (kv, key) = (fixture.a.kv().expect("a key-value API"), name("x"));
    let set = async |version, value: &[u8], ttl| {
        kv.compare_and_set(&key, version, value, ttl).await.expect("a response")
    };
    let (true, Some(first)) = set(0, b"one", None).await else { panic!("not written") };
    assert_eq!(set(0, b"two", Some(TTL)).await, (false, Some(first.clone())));
    let (true, Some(second)) = set(first.version, b"\xff", Some(TTL)).await else {
        panic!("not written")
    };
    let read = fixture
        .b
        .kv()
        .expect("a key-value API")
        .get(&key)
        .await
        .expect("a response")
        .expect("an entry");
    assert!(
        second.version > first.version && (read.version, &*read.value) == (second.version, b"\xff")
    );
    assert!(read.remaining_ttl.is_some_and(|ttl| TTL / 2 < ttl && ttl <= TTL), "{read:?}");
    assert!(!fixture.is_busy("x", Exclusive).await, "an entry is not a lock");
    assert_eq!(set(second.version, b"", Some(Duration::ZERO)).await, (true, None));
    assert!(set(0, b"three", None).await.1.is_some_and(|third| third.version > second.version));
}

pub(super) async fn kv_watch_reports_changes_and_expiry(fixture: &Fixture) {
    // SQLite sends no notifications until a write has created its file.
    fixture.hold("first", Exclusive).await;
    let ([writer, watcher], key) =
        ([&fixture.a, &fixture.b].map(|store| store.kv().expect("a key-value API")), name("x"));
    let watch = async |version| watcher.watch(&key, version, TTL).await.expect("a response");
    assert!(matches!(watch(0).await, WatchResponse::Unchanged { .. }));
    let (_, entry) =
        writer.compare_and_set(&key, 0, b"one", Some(4 * SHORT_TTL)).await.expect("a response");
    fixture.listener.kv_changed.notified().await;
    let version = entry.expect("written").version;
    assert!(
        matches!(watch(0).await, WatchResponse::Changed(Some(entry)) if entry.version == version)
    );
    // A store either reports when the entry expires, or notifies its expiry.
    while let WatchResponse::Unchanged { remaining_ttl } = watch(version).await {
        let expiry = fixture
            .env
            .sleep_until(remaining_ttl.map_or(BootTime::NEVER, |ttl| fixture.env.now() + ttl));
        select(expiry, pin!(fixture.listener.kv_changed.notified())).await;
    }
    assert_eq!(watch(version).await, WatchResponse::Changed(None));
}
