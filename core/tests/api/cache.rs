//! The cache in virtual time: exact expiry, and races between loaders, writers and invalidations.

use std::future::{Ready, pending, ready};
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold::recipes::{Cache, CacheEntry, CacheGuard, CacheLoad, CacheOptions};
use leasehold::{Error, ErrorKind, Result};

use crate::common::instrumented::{client_for, instrumented_client};
use crate::common::{Fixture, millis, seconds};

const TTL: Duration = seconds(100);
type Loaded = Ready<Result<Option<Vec<u8>>>>;

/// One cache, opened by two clients.
struct Setup {
    fixture: Fixture,
    one: Cache,
    other: Cache,
}

impl Setup {
    fn new(change: impl FnOnce(&mut CacheOptions)) -> Self {
        let (fixture, mut options) = (Fixture::new(), CacheOptions::new(TTL));
        change(&mut options);
        let [one, other] =
            [&fixture.client, &fixture.other].map(|it| it.cache("cache", options).unwrap());
        Self { fixture, one, other }
    }

    fn run<T>(&self, future: impl Future<Output = Result<T>>) -> T {
        self.fixture.runtime.run(future).expect("the call succeeds")
    }

    fn advance(&self, duration: Duration) {
        self.fixture.runtime.advance(duration);
    }

    fn get(&self) -> Option<Entry> {
        self.run(self.other.get("key")).map(parts)
    }

    fn begin_load(&self, cache: &Cache) -> CacheGuard {
        match self.run(cache.begin_load("key")) {
            CacheLoad::Guard(guard) => *guard,
            loaded => panic!("the key is cached: {loaded:?}"),
        }
    }
}

/// A value, and whether it is stale.
type Entry = (Option<Vec<u8>>, bool);

fn parts(entry: CacheEntry) -> Entry {
    (entry.value, entry.stale)
}

fn entry(value: &str, stale: bool) -> Option<Entry> {
    Some((Some(value.into()), stale))
}

fn loads(value: &str) -> impl FnOnce() -> Loaded {
    move || ready(Ok(Some(value.into())))
}

fn fails() -> Loaded {
    ready(Err(Error::invalid_input("the source is down")))
}

fn never_called() -> Loaded {
    panic!("the loader was called")
}

#[test]
fn value_is_fresh_then_stale_then_gone() {
    let it = Setup::new(|options| options.stale_while_revalidate = seconds(10));
    it.run(it.one.get_or_compute("key", loads("a")));
    it.advance(TTL - millis(1));
    assert_eq!(it.run(it.other.get_or_compute("key", never_called)), Some("a".into()));
    it.advance(millis(2));
    assert_eq!(it.get(), entry("a", true));
    it.advance(seconds(10));
    assert_eq!(it.get(), None);
}

#[test]
fn failed_refresh_serves_the_stale_value_and_is_throttled() {
    let it = Setup::new(|options| options.stale_while_revalidate = seconds(10));
    it.run(it.one.set("key", Some(b"a")));
    it.advance(TTL + seconds(1));
    assert_eq!(it.run(it.one.get_or_compute("key", fails)), Some("a".into()));
    assert_eq!(it.run(it.one.get_or_compute("key", never_called)), Some("a".into()));
    it.advance(seconds(1));
    assert_eq!(it.run(it.one.get_or_compute("key", loads("b"))), Some("b".into()));
    assert_eq!(it.get(), entry("b", false));
}

#[test]
fn long_refresh_keeps_its_claim_but_not_the_stale_value() {
    let it = Setup::new(|options| options.stale_while_revalidate = TTL);
    it.run(it.one.set("key", Some(b"a")));
    it.advance(TTL + seconds(1));
    let guard = it.fixture.runtime.run(it.one.begin_refresh("key")).expect("the key is stale");
    it.advance(TTL - seconds(2));
    assert_eq!(it.run(it.other.get_or_compute("key", never_called)), Some("a".into()));
    it.advance(seconds(2));
    assert_eq!(it.get(), None);
    it.advance(10 * TTL);
    assert!(it.run(guard.store(Some(b"b"))));
}

#[test]
fn absent_values_have_their_own_ttl() {
    let absent = || ready(Ok(None));
    let it = Setup::new(|options| options.absent_ttl = Some(seconds(5)));
    it.run(it.one.get_or_compute("key", absent));
    assert_eq!(it.run(it.other.get_or_compute("key", never_called)), None);
    it.advance(seconds(6));
    assert_eq!(it.get(), None);
    it.run(it.one.set("key", Some(b"")));
    assert_eq!(it.get(), entry("", false));

    let it = Setup::new(|options| options.absent_ttl = Some(Duration::ZERO));
    it.run(it.one.get_or_compute("key", absent));
    assert_eq!(it.get(), None);
}

#[test]
fn load_that_raced_with_an_invalidation_or_a_set_is_not_cached() {
    let it = Setup::new(|_| {});
    let guard = it.begin_load(&it.one);
    it.run(it.other.invalidate("key"));
    it.advance(10 * TTL);
    assert_eq!(it.run(guard.run(loads("old")())), Some("old".into()));
    assert_eq!(it.get(), None);

    let guard = it.begin_load(&it.one);
    it.run(it.other.set("key", Some(b"new")));
    assert!(!it.run(guard.store(Some(b"old"))));
    assert_eq!(it.get(), entry("new", false));
}

#[test]
fn loader_that_timed_out_cannot_use_the_claim_of_its_successor() {
    let it = Setup::new(|options| options.load_timeout = Some(seconds(5)));
    let (first, second) = (it.begin_load(&it.one), it.begin_load(&it.other));
    assert!(!it.run(first.store(Some(b"old"))));
    // The second call is what a retry after a lost response does.
    assert!(it.run(second.store(Some(b"new"))) && it.run(second.store(Some(b"new"))));
    let cancelled = it.fixture.runtime.run(first.run::<Error>(pending()));
    assert_eq!(cancelled.unwrap_err().kind(), ErrorKind::Lost);
    assert_eq!(it.get(), entry("new", false));
}

#[test]
fn errors_are_not_cached_and_waits_time_out() {
    let it = Setup::new(|options| options.wait = Some(seconds(1)));
    let error = it.fixture.runtime.run(it.one.get_or_compute("key", fails)).unwrap_err();
    assert_eq!(error.message(), "the source is down");
    let _guard = it.begin_load(&it.one);
    let error = it.fixture.runtime.run(it.other.get_or_compute("key", never_called)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout);
}

#[test]
fn readers_wait_for_a_write_through() {
    let it = Setup::new(|_| {});
    it.run(it.one.write_through("key", loads("old")));
    let guard = it.run(it.one.begin_write("key"));
    let mut reader = Box::pin(it.other.get_or_compute("key", never_called));
    assert!(it.fixture.runtime.poll_once(reader.as_mut()).is_pending());
    assert!(it.run(guard.store(Some(b"new"))));
    assert_eq!(it.run(reader), Some("new".into()), "without waiting for the release");
    it.fixture.runtime.run(guard.release());
    assert_eq!(it.get(), entry("new", false));
    it.fixture.runtime.run(it.one.write_through("key", fails)).unwrap_err();
    assert_eq!(it.get(), None);
}

/// The loader may have read the source before the writer updated it.
#[test]
fn writer_that_lost_its_lease_invalidates_the_key() {
    for is_released in [true, false] {
        let it = Setup::new(|options| options.load_timeout = Some(seconds(5)));
        let writer = it.run(it.one.begin_write("key"));
        it.run(it.other.get_or_compute("key", loads("old")));
        assert!(!it.run(writer.store(Some(b"new"))));
        if is_released {
            it.fixture.runtime.run(writer.release());
        } else {
            drop(writer);
            it.fixture.runtime.settle();
        }
        assert_eq!(it.get(), None);
    }
}

#[test]
fn local_tier_is_bounded_in_size_and_age_without_notifications() {
    let (runtime, store, _) = instrumented_client();
    store.drop_notifications.store(true, Ordering::SeqCst);
    let (client, options) = (client_for(&runtime, &store), CacheOptions::new(TTL));
    let local = client.cache("cache", options.local_capacity(2)).unwrap();
    let remote = client.cache("cache", options).unwrap();
    let set = |cache: &Cache, key, value: &str| {
        runtime.run(cache.set(key, Some(value.as_bytes()))).unwrap();
    };
    let get = |key| runtime.run(local.get(key)).unwrap().map(parts);
    for key in ["a", "b", "c"] {
        set(&remote, key, "old");
        get(key);
        runtime.advance(millis(100));
        set(&remote, key, "new");
    }
    assert_eq!([get("b"), get("c")], [entry("old", false), entry("old", false)]);
    set(&local, "b", "own");
    assert_eq!(get("a"), entry("new", false), "evicted by the third key");
    assert_eq!(get("c"), entry("old", false));
    assert_eq!(get("b"), entry("own", false), "evicted by the handle's own write");
    runtime.advance(options.local_ttl);
    assert_eq!(get("c"), entry("new", false));
}

#[test]
fn names_and_keys_do_not_collide() {
    let it = Setup::new(|_| {});
    it.run(it.one.set("a:b", Some(b"value")));
    let longer = it.fixture.client.cache("cache:a", CacheOptions::new(TTL)).unwrap();
    assert_eq!(it.run(longer.get("b")), None);
}

#[test]
fn invalid_options_are_named() {
    let (fixture, base, zero) = (Fixture::new(), CacheOptions::new(TTL), Duration::ZERO);
    for (option, options) in [
        ("ttl", CacheOptions::new(zero)),
        ("stale_while_revalidate", base.stale_while_revalidate(Duration::MAX)),
        ("absent_ttl", base.absent_ttl(millis(1))),
        ("local_ttl", base.local_ttl(zero)),
        ("lease_ttl", base.lease_ttl(zero)),
        ("load_timeout", base.load_timeout(zero)),
        ("wait", base.wait(Duration::MAX)),
    ] {
        let error = fixture.client.cache("cache", options).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().starts_with(&format!("{option} is ")), "{error}");
    }
}

#[test]
fn functions_that_share_a_key_get_their_own_results() {
    let setup = Setup::new(|options| {
        options.local_capacity = 8;
        options.stale_while_revalidate = TTL;
    });
    let [name, role] = ["name", "role"].map(|function| setup.one.for_function(function));
    let get = |cache: &Cache, value| setup.run(cache.get_or_compute("key", loads(value))).unwrap();
    assert_eq!(get(&name, "Ada"), b"Ada");
    assert_eq!(get(&setup.other.for_function("name"), "unused"), b"Ada");
    assert_eq!(get(&name, "unused"), b"Ada");
    assert_eq!(get(&role, "admin"), b"admin");

    // A stale value keeps its function while it is refreshed.
    setup.advance(TTL + seconds(1));
    let refresh = setup.fixture.runtime.run(role.begin_refresh("key")).expect("it is stale");
    assert_eq!(setup.run(name.get("key")), None);
    drop(refresh);

    let guard = setup.begin_load(&role);
    let loads = async {
        tokio::join!(name.get_or_compute("key", loads("Ada")), guard.run(loads("admin")()))
    };
    let (concurrent, _) = setup.fixture.runtime.run(loads);
    assert_eq!(concurrent.unwrap().unwrap(), b"Ada");

    setup.run(setup.other.set("key", Some(b"Grace")));
    setup.advance(seconds(6));
    assert_eq!(get(&name, "unused"), b"Grace");
}

#[test]
fn discarding_a_value_leaves_its_replacement() {
    let setup = Setup::new(|_| {});
    setup.run(setup.one.set("key", Some(b"new")));
    setup.run(setup.one.discard("key", b"old", "malformed"));
    assert_eq!(setup.get(), entry("new", false));
    setup.run(setup.one.discard("key", b"new", "malformed"));
    assert_eq!(setup.get(), None);
}
