//! Key-value entries.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select;
use leasehold::LockMode::Exclusive;
use leasehold::raw::{BootTime, WatchResponse};

use super::{SHORT_TTL, Stores, TTL, name};

pub(super) async fn kv_writes_are_conditional(stores: &Stores) {
    let (kv, key) = (stores.a.kv().expect("a key-value API"), name("x"));
    let set = async |version, value: &[u8], ttl| {
        kv.compare_and_set(&key, version, value, ttl).await.expect("a response")
    };
    let (true, Some(first)) = set(0, b"one", None).await else { panic!("not written") };
    assert_eq!(set(0, b"two", Some(TTL)).await, (false, Some(first.clone())));
    let (true, Some(second)) = set(first.version, b"\xff", Some(TTL)).await else {
        panic!("not written")
    };
    let read = stores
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
    assert!(!stores.is_busy("x", Exclusive).await, "an entry is not a lock");
    assert_eq!(set(second.version, b"", Some(Duration::ZERO)).await, (true, None));
    assert!(set(0, b"three", None).await.1.is_some_and(|third| third.version > second.version));
}

pub(super) async fn kv_lists_live_entries_by_prefix(stores: &Stores) {
    let [writer, reader] = [&stores.a, &stores.b].map(|it| it.kv().expect("a key-value API"));
    let set = async |key: &str, version, ttl| {
        let name = name(key);
        let response = writer.compare_and_set(&name, version, key.as_bytes(), ttl).await;
        response.expect("a response").1.map_or(0, |entry| entry.version)
    };
    let list = async |prefix: &str| {
        let entries = reader.list(prefix).await.expect("a response");
        assert!(entries.iter().all(|(name, entry)| entry.value == name.as_str().as_bytes()));
        entries.iter().map(|(name, _)| name.as_str().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(list("").await, [""; 0]);
    set("a/expired", 0, Some(SHORT_TTL)).await;
    set("a/deleted", set("a/deleted", 0, None).await, Some(Duration::ZERO)).await;
    reader.watch(&name("a/watched"), 0, TTL).await.expect("a response");
    stores.hold("a/lock", Exclusive).await;
    // In order, and more than any store reads in one request.
    let unusual = ["A/", "a", "a%", "a*", "a/", "a/\0", "a/{x}:y", "a/🔒", "a0"].map(String::from);
    let all: Vec<_> = unusual.into_iter().chain((100..210).map(|it| format!("b{it}"))).collect();
    for key in all.iter().rev() {
        set(key, 0, None).await;
    }
    // Poll, because not every store notifies an expiry.
    while reader.get(&name("a/expired")).await.expect("a response").is_some() {
        stores.env.sleep_until(stores.env.now() + SHORT_TTL / 5).await;
    }
    for prefix in ["", "a/", "a%", "a*", "a_", "a/{x}", "b", "c"] {
        let expected: Vec<_> = all.iter().filter(|it| it.starts_with(prefix)).cloned().collect();
        assert_eq!(list(prefix).await, expected, "prefix {prefix:?}");
    }
    let version = set("c", 0, Some(TTL)).await;
    let (_, entry) = reader.list("c").await.expect("a response").remove(0);
    assert!(entry.version == version && entry.remaining_ttl.is_some_and(|ttl| ttl <= TTL));
}

pub(super) async fn kv_watch_reports_changes_and_expiry(stores: &Stores) {
    // SQLite sends no notifications until a write has created its file.
    stores.hold("first", Exclusive).await;
    let ([writer, watcher], key) =
        ([&stores.a, &stores.b].map(|store| store.kv().expect("a key-value API")), name("x"));
    let watch = async |version| watcher.watch(&key, version, TTL).await.expect("a response");
    assert!(matches!(watch(0).await, WatchResponse::Unchanged { .. }));
    let (_, entry) =
        writer.compare_and_set(&key, 0, b"one", Some(4 * SHORT_TTL)).await.expect("a response");
    stores.listener.kv_changed.notified().await;
    let version = entry.expect("written").version;
    assert!(
        matches!(watch(0).await, WatchResponse::Changed(Some(entry)) if entry.version == version)
    );
    // A store either reports when the entry expires, or notifies its expiry.
    while let WatchResponse::Unchanged { remaining_ttl } = watch(version).await {
        let expiry = stores
            .env
            .sleep_until(remaining_ttl.map_or(BootTime::NEVER, |ttl| stores.env.now() + ttl));
        select(expiry, pin!(stores.listener.kv_changed.notified())).await;
    }
    assert_eq!(watch(version).await, WatchResponse::Changed(None));
}
