//! Key-value entries: compare-and-set, expiry and watches.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use leasehold::ErrorKind;
use leasehold::raw::queue::rules::MAX_FENCING_TOKEN;
use leasehold::raw::{KvEntry, KvStore, WatchResponse};

use crate::cases;
use crate::contract::fixture::parse_name;
use crate::contract::{Case, ClientId, Fixture};

pub(super) const CASES: &[Case] = cases![
    [Kv]:
        entry_is_absent_until_written,
        write_requires_current_version,
        zero_ttl_deletes_entry,
        versions_increase_across_deletions,
        values_up_to_64_kib_round_trip,
        oversized_value_is_rejected,
        similar_names_are_separate_entries,
        entry_and_lock_with_same_name_are_independent,
        watcher_is_notified_of_next_write,
        watch_of_stale_version_returns_immediately,
        rejected_write_sends_no_notification,
        absent_entry_can_be_watched,
        concurrent_increments_are_not_lost;
    [Kv, Durability]:
        versions_increase_across_store_restart;
    [Kv, Clock]:
        entry_expires_on_store_clock,
        versions_increase_across_expiries,
        write_can_change_ttl,
        short_watch_does_not_shorten_long_watch;
    [Kv, WallClock]:
        versions_increase_when_wall_clock_steps_back,
        write_fails_when_versions_are_exhausted;
    [Kv, StoredWatches, Clock]:
        expired_watch_leaves_no_records;
];

const HOUR: Duration = Duration::from_secs(3600);
const SHORT_WATCH_TTL: Duration = Duration::from_secs(2);

/// Writes the entry, asserts success, and returns the new version.
fn write(fixture: &Fixture<'_>, name: &str, version: u64, value: &[u8]) -> u64 {
    let (written, entry) = fixture.kv_set(name, version, value, None).expect("a valid write");
    assert!(written, "expected {name} to be at version {version}");
    let entry = entry.expect("the entry exists");
    assert_eq!((&entry.value[..], entry.remaining_ttl), (value, None));
    assert!(entry.version > version && entry.version <= MAX_FENCING_TOKEN);
    entry.version
}

fn delete(fixture: &Fixture<'_>, name: &str, version: u64) {
    let result = fixture.kv_set(name, version, b"", Some(Duration::ZERO)).expect("a valid write");
    assert_eq!(result, (true, None));
}

fn entry_is_absent_until_written(fixture: &mut Fixture<'_>) {
    assert_eq!(fixture.kv_get("new"), None);
    let version = write(fixture, "new", 0, b"one");
    let entry = fixture.kv_get("new").expect("the entry exists");
    assert_eq!(entry, KvEntry { value: b"one".to_vec(), version, remaining_ttl: None });
}

fn write_requires_current_version(fixture: &mut Fixture<'_>) {
    for version in [1, MAX_FENCING_TOKEN] {
        let rejected = fixture.kv_set("compared", version, b"x", None).expect("a valid write");
        assert_eq!(rejected, (false, None), "an absent entry has version 0");
    }
    let first = write(fixture, "compared", 0, b"one");
    let second = write(fixture, "compared", first, b"two");
    for version in [0, first, first + 1, second - 1, second + 1, MAX_FENCING_TOKEN] {
        if version == second {
            continue;
        }
        let (written, entry) = fixture.kv_set("compared", version, b"x", None).expect("valid");
        assert!(!written, "version {version} was accepted instead of {second}");
        assert_eq!(entry, fixture.kv_get("compared"), "a rejected write returns the current entry");
        assert_eq!(
            entry.map(|entry| (entry.value, entry.version)),
            Some((b"two".to_vec(), second))
        );
    }
}

fn zero_ttl_deletes_entry(fixture: &mut Fixture<'_>) {
    let version = write(fixture, "deleted", 0, b"one");
    delete(fixture, "deleted", version);
    assert_eq!(fixture.kv_get("deleted"), None);
    if let Some(records) = fixture.harness().record_count() {
        assert_eq!(records, 0, "a deleted entry leaves no records");
    }
}

fn versions_increase_across_deletions(fixture: &mut Fixture<'_>) {
    let mut last = 0;
    for _ in 0..20 {
        let version = write(fixture, "again", 0, b"x");
        assert!(version > last, "version {version} after {last}");
        delete(fixture, "again", version);
        last = version;
    }
}

fn versions_increase_across_store_restart(fixture: &mut Fixture<'_>) {
    let mut last = write(fixture, "restart", 0, b"0");
    for round in 0..4 {
        fixture.harness().step_wall(-24 * 3600);
        assert!(fixture.harness().reopen(), "a persistent store can be reopened");
        let found = fixture.kv_get("restart").expect("the entry survives the restart");
        assert_eq!(found.version, last);
        if round % 2 == 0 {
            last = write(fixture, "restart", last, b"1");
        } else {
            delete(fixture, "restart", last);
            let next = write(fixture, "restart", 0, b"2");
            assert!(next > last);
            last = next;
        }
    }
}

fn values_up_to_64_kib_round_trip(fixture: &mut Fixture<'_>) {
    let all: Vec<u8> = (0..=255).collect();
    let long: Vec<u8> = all.iter().copied().cycle().take(KvEntry::MAX_VALUE).collect();
    let mut version = 0;
    for value in [&b""[..], b"\0", b"\r\n", b"\xff\xfe", &all, &long] {
        version = write(fixture, "bytes", version, value);
        let found = fixture.kv_get("bytes").expect("the entry exists");
        assert!(found.value == value, "a value of {} bytes was altered", value.len());
    }
}

fn oversized_value_is_rejected(fixture: &mut Fixture<'_>) {
    let version = write(fixture, "long", 0, b"short");
    let long = vec![b'x'; KvEntry::MAX_VALUE + 1];
    let error = fixture.kv_set("long", version, &long, None).expect_err("too long");
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
    assert!(error.message().contains("65537") && error.message().contains("65536"), "{error}");
    assert_eq!(fixture.kv_get("long").map(|entry| entry.version), Some(version));
}

fn similar_names_are_separate_entries(fixture: &mut Fixture<'_>) {
    let names =
        ["a", "A", "a ", " a", "a:b", "a:c:b", "{a}", "{a", "a}", "a\0", "\u{e9}", "e\u{301}"];
    for name in names {
        write(fixture, name, 0, name.as_bytes());
    }
    for name in names {
        assert_eq!(fixture.kv_get(name).map(|entry| entry.value), Some(name.as_bytes().to_vec()));
    }
}

fn entry_and_lock_with_same_name_are_independent(fixture: &mut Fixture<'_>) {
    let request = fixture.request("both");
    let token = fixture.grant(&request);
    let version = write(fixture, "both", 0, b"value");
    assert_eq!(fixture.holder_token("both"), Some(token));
    fixture.release(&request);
    assert_eq!(
        fixture.list("", None, 10),
        Vec::<String>::new(),
        "an entry is not listed as a lock"
    );
    assert_eq!(fixture.kv_get("both").map(|entry| entry.version), Some(version));
    delete(fixture, "both", version);
    fixture.grant(&request);
}

fn watcher_is_notified_of_next_write(fixture: &mut Fixture<'_>) {
    let version = write(fixture, "watched", 0, b"one");
    for client in [ClientId::First, ClientId::Second] {
        let found = fixture.watch(client, "watched", version, HOUR);
        assert_eq!(found, WatchResponse::Unchanged { remaining_ttl: None });
        // A duplicate watch must not cause a second notification.
        fixture.watch(client, "watched", version, HOUR);
    }
    let version = write(fixture, "watched", version, b"two");
    // A watch fires only once, so this write sends no notification.
    write(fixture, "watched", version, b"three");
    let last = write(fixture, "last", 0, b"one");
    for client in [ClientId::First, ClientId::Second] {
        fixture.watch(client, "last", last, HOUR);
    }
    write(fixture, "last", last, b"two");
    for client in [ClientId::First, ClientId::Second] {
        let mut notices = fixture.listener(client).wait_for_changes(2);
        // A client that polls can find both changes at once, in any order.
        notices.sort();
        assert_eq!(
            notices,
            [parse_name("last"), parse_name("watched")],
            "one notification per watch for {client:?}"
        );
    }
}

fn watch_of_stale_version_returns_immediately(fixture: &mut Fixture<'_>) {
    assert_eq!(fixture.watch(ClientId::First, "other", 7, HOUR), WatchResponse::Changed(None));
    let first = write(fixture, "other", 0, b"one");
    let second = write(fixture, "other", first, b"two");
    for version in [0, first, second + 1] {
        let found = fixture.watch(ClientId::First, "other", version, HOUR);
        assert_eq!(found, WatchResponse::Changed(fixture.kv_get("other")));
    }
    delete(fixture, "other", second);
    assert_eq!(fixture.watch(ClientId::First, "other", second, HOUR), WatchResponse::Changed(None));
    if let Some(records) = fixture.harness().record_count() {
        assert_eq!(records, 0, "a watch that returns a change is not registered");
    }
}

fn rejected_write_sends_no_notification(fixture: &mut Fixture<'_>) {
    let version = write(fixture, "rejected", 0, b"one");
    fixture.watch(ClientId::Second, "rejected", version, HOUR);
    let (written, _) = fixture.kv_set("rejected", version - 1, b"x", None).expect("a valid write");
    assert!(!written);
    let other = write(fixture, "accepted", 0, b"one");
    fixture.watch(ClientId::Second, "accepted", other, HOUR);
    write(fixture, "accepted", other, b"two");
    assert_eq!(fixture.listener(ClientId::Second).wait_for_changes(1), [parse_name("accepted")]);
    // The rejected write did not consume the watch.
    write(fixture, "rejected", version, b"two");
    let notices = fixture.listener(ClientId::Second).wait_for_changes(2);
    assert_eq!(notices, [parse_name("accepted"), parse_name("rejected")]);
}

fn absent_entry_can_be_watched(fixture: &mut Fixture<'_>) {
    assert_eq!(
        fixture.watch(ClientId::Second, "coming", 0, HOUR),
        WatchResponse::Unchanged { remaining_ttl: None }
    );
    write(fixture, "coming", 0, b"one");
    assert_eq!(fixture.listener(ClientId::Second).wait_for_changes(1), [parse_name("coming")]);
}

/// Increments the counter entry with a compare-and-set loop.
async fn increment(kv: &dyn KvStore) {
    let name = parse_name("counter");
    let mut found = kv.get(&name).await.expect("the store responds");
    loop {
        let (version, number) =
            found.as_ref().map_or((0, 0), |entry| (entry.version, number(entry)));
        let next = (number + 1).to_string();
        let result = kv.compare_and_set(&name, version, next.as_bytes(), None).await;
        match result.expect("the store responds") {
            (true, _) => return,
            (false, current) => found = current,
        }
    }
}

fn number(entry: &KvEntry) -> u32 {
    std::str::from_utf8(&entry.value).ok().and_then(|text| text.parse().ok()).expect("a number")
}

fn concurrent_increments_are_not_lost(fixture: &mut Fixture<'_>) {
    let writer = |index: u32| {
        let client = if index.is_multiple_of(2) { ClientId::First } else { ClientId::Second };
        increment(fixture.kv(client))
    };
    let mut writers: Vec<Pin<Box<dyn Future<Output = ()>>>> =
        (0..64).map(|index| Box::pin(writer(index)) as _).collect();
    fixture.run(poll_fn(|context| {
        writers.retain_mut(|writer| writer.as_mut().poll(context).is_pending());
        if writers.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }));
    assert_eq!(fixture.kv_get("counter").as_ref().map(number), Some(64));
}

fn entry_expires_on_store_clock(fixture: &mut Fixture<'_>) {
    let ttl = Duration::from_secs(10);
    let (written, entry) = fixture.kv_set("short", 0, b"x", Some(ttl)).expect("a valid write");
    assert!(written);
    let entry = entry.expect("the entry exists");
    fixture.assert_within_tick(
        entry.remaining_ttl.expect("the entry has a ttl"),
        ttl,
        "ttl after the write",
    );
    fixture.advance_almost(ttl);
    let remaining = fixture
        .kv_get("short")
        .expect("the entry has not expired yet")
        .remaining_ttl
        .expect("the entry has a ttl");
    assert!(
        remaining <= fixture.harness().tick() && !remaining.is_zero(),
        "{remaining:?} remaining"
    );
    let seen = fixture.watch(ClientId::First, "short", entry.version, HOUR);
    let WatchResponse::Unchanged { remaining_ttl: Some(remaining) } = seen else {
        panic!("{seen:?}")
    };
    assert!(remaining <= fixture.harness().tick());
    fixture.advance_tick();
    assert_eq!(fixture.kv_get("short"), None);
    assert_eq!(
        fixture.watch(ClientId::First, "short", entry.version, HOUR),
        WatchResponse::Changed(None)
    );
    let rejected = fixture.kv_set("short", entry.version, b"y", None).expect("a valid write");
    assert_eq!(rejected, (false, None));
}

fn versions_increase_across_expiries(fixture: &mut Fixture<'_>) {
    let mut last = 0;
    for _ in 0..10 {
        let ttl = Some(Duration::from_secs(1));
        let (written, entry) = fixture.kv_set("ended", 0, b"x", ttl).expect("a valid write");
        assert!(written, "the previous entry has expired");
        let version = entry.expect("the entry exists").version;
        assert!(version > last, "version {version} after {last}");
        last = version;
        fixture.advance(Duration::from_secs(1));
    }
}

fn versions_increase_when_wall_clock_steps_back(fixture: &mut Fixture<'_>) {
    let mut last = 0;
    for _ in 0..10 {
        let version = write(fixture, "stepped", 0, b"x");
        assert!(version > last, "version {version} after {last}");
        delete(fixture, "stepped", version);
        last = version;
        fixture.harness().step_wall(-3600);
    }
}

fn write_fails_when_versions_are_exhausted(fixture: &mut Fixture<'_>) {
    fixture.harness().set_wall_us(MAX_FENCING_TOKEN);
    let last = write(fixture, "largest", 0, b"x");
    assert_eq!(last, MAX_FENCING_TOKEN);
    let error = fixture.kv_set("largest", last, b"y", None).expect_err("versions are exhausted");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error:?}");
    assert_eq!(fixture.kv_get("largest").map(|entry| entry.value), Some(b"x".to_vec()));
}

fn write_can_change_ttl(fixture: &mut Fixture<'_>) {
    let first = write(fixture, "ttl", 0, b"x");
    let ttl = |duration| Some(Duration::from_secs(duration));
    let (_, entry) = fixture.kv_set("ttl", first, b"y", ttl(1)).expect("a valid write");
    let (_, entry) = fixture
        .kv_set("ttl", entry.expect("the entry exists").version, b"z", ttl(20))
        .expect("a valid write");
    fixture.advance(Duration::from_secs(10));
    let version = entry.expect("the entry exists").version;
    assert_eq!(fixture.kv_get("ttl").map(|entry| entry.version), Some(version));
    let last = write(fixture, "ttl", version, b"forever");
    fixture.advance(HOUR * 48);
    assert_eq!(fixture.kv_get("ttl").map(|entry| entry.version), Some(last));
}

fn expired_watch_leaves_no_records(fixture: &mut Fixture<'_>) {
    for index in 0..10 {
        fixture.watch(ClientId::Second, &format!("left {index}"), 0, SHORT_WATCH_TTL);
    }
    let tick = fixture.harness().tick();
    fixture.advance(SHORT_WATCH_TTL + tick);
    // A store may remove expired watches lazily, on a later request.
    fixture.watch(ClientId::Second, "swept", 0, SHORT_WATCH_TTL);
    if let Some(records) = fixture.harness().record_count() {
        assert_eq!(records, 1, "only the last watch remains");
    }
    write(fixture, "left 0", 0, b"x");
    write(fixture, "swept", 0, b"x");
    assert_eq!(fixture.listener(ClientId::Second).wait_for_changes(1), [parse_name("swept")]);
}

/// Multiple tasks of one client can watch the same entry with different ttls.
fn short_watch_does_not_shorten_long_watch(fixture: &mut Fixture<'_>) {
    let version = write(fixture, "both", 0, b"one");
    fixture.watch(ClientId::Second, "both", version, HOUR);
    fixture.watch(ClientId::Second, "both", version, SHORT_WATCH_TTL);
    fixture.advance(2 * SHORT_WATCH_TTL);
    write(fixture, "both", version, b"two");
    assert_eq!(fixture.listener(ClientId::Second).wait_for_changes(1), [parse_name("both")]);
}
