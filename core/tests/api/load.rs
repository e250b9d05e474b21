//! What many concurrent callers cost the store, counted in requests.

use std::future::{pending, ready};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{join, join_all};
use leasehold::raw::Env;
use leasehold::raw::limits::MAX_QUEUED;
use leasehold::raw::memory::{MemoryStore, Shared};
use leasehold::recipes::{Cache, CacheLoad, CacheOptions};
use leasehold::{Client, ClientOptions, Error, ErrorKind, Lease, Lock, LockMode, Owner, Result};
use leasehold_testkit::VirtualRuntime;

use crate::common::hooked::{Hooked, Hooks, Request, Response};
use crate::common::{millis, seconds, with_own_runtime};

/// Counts requests. Each takes effect halfway through its round trip.
struct Network {
    env: Env,
    round_trip: Mutex<Duration>,
    requests: AtomicUsize,
    is_down: AtomicBool,
}

impl Hooks for Network {
    fn handle<'a, T: Send + 'a>(
        &'a self,
        _: &'a MemoryStore,
        _: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let one_way = *self.round_trip.lock().unwrap() / 2;
        Box::pin(async move {
            if self.is_down.load(Ordering::Relaxed) {
                return Err(Error::new(ErrorKind::StoreUnavailable, "the network is down"));
            }
            self.env.sleep_until(self.env.now() + one_way).await;
            let response = send().await;
            self.env.sleep_until(self.env.now() + one_way).await;
            response
        })
    }

    fn sees_delivery(&self) -> bool {
        true
    }
}

fn connect(
    runtime: &VirtualRuntime,
    shared: &Arc<Shared>,
    round_trip: Duration,
) -> (Arc<Hooked<Network>>, Client) {
    let (requests, is_down) = Default::default();
    let hooks = Network { env: runtime.env(), round_trip: round_trip.into(), requests, is_down };
    let network = Arc::new(Hooked::with_hooks(runtime, shared, hooks));
    let options = with_own_runtime(runtime, ClientOptions::default());
    (Arc::clone(&network), Client::from_queue_backend(network, options).unwrap())
}

/// A client whose requests are counted, and another one of the same store.
struct Setup {
    runtime: VirtualRuntime,
    shared: Arc<Shared>,
    network: Arc<Hooked<Network>>,
    client: Client,
    other: Client,
}

/// The indexes of the callers that have finished, with their results.
type Log = Arc<Mutex<Vec<(usize, Result<(), ErrorKind>)>>>;

impl Setup {
    fn new() -> Self {
        let (runtime, shared) = (VirtualRuntime::new(0), Arc::default());
        let [(network, client), (_, other)] =
            [(); 2].map(|()| connect(&runtime, &shared, millis(1)));
        Self { runtime, shared, network, client, other }
    }

    /// Returns the number of requests since the last call.
    fn requests(&self) -> usize {
        self.network.requests.swap(0, Ordering::Relaxed)
    }

    fn hold(&self, name: &str) -> Lease {
        self.runtime.run(self.other.lock(name).acquire()).unwrap()
    }

    /// Starts a task per lock, which releases it as soon as it is granted.
    fn start(&self, locks: impl IntoIterator<Item = Lock>) -> Log {
        let log = Log::default();
        for (index, lock) in locks.into_iter().enumerate() {
            let log = Arc::clone(&log);
            self.runtime.env().spawn(Box::pin(async move {
                let lease = lock.acquire().await;
                log.lock().unwrap().push((index, lease.as_ref().map(drop).map_err(Error::kind)));
                if let Ok(lease) = lease {
                    lease.release().await;
                }
            }));
            self.runtime.settle();
        }
        log
    }

    fn waiter_count(&self, name: &str) -> u64 {
        self.runtime.run(self.other.inspect(name)).unwrap().waiter_count
    }

    fn cache(&self, change: impl FnOnce(&mut CacheOptions)) -> Cache {
        let mut options = CacheOptions::new(seconds(100));
        change(&mut options);
        self.client.cache("cache", options).unwrap()
    }

    /// Returns a loader's result after 200 ms.
    async fn load(&self, result: Result<Option<&str>>) -> Result<Option<Vec<u8>>> {
        self.runtime.env().sleep_until(self.runtime.now() + millis(200)).await;
        result.map(|value| value.map(Into::into))
    }
}

fn in_order(count: usize) -> Vec<(usize, Result<(), ErrorKind>)> {
    (0..count).map(|index| (index, Ok(()))).collect()
}

#[test]
fn waiting_costs_one_heartbeat_per_second_and_a_grant_two_requests() {
    const WAITERS: usize = 2000;
    let it = Setup::new();
    let holder = it.hold("hot");
    let log = it.start((0..WAITERS).map(|_| it.client.lock("hot")));
    it.runtime.advance(millis(500));
    assert_eq!(it.requests(), MAX_QUEUED);
    it.runtime.advance(seconds(10));
    // One request looks up the holder, for the warning about a long wait.
    assert!(matches!(it.requests() - 1, 9..=10));
    assert_eq!(it.waiter_count("hot"), WAITERS as u64);

    it.runtime.run(holder.release());
    it.runtime.advance(seconds(3));
    assert_eq!(*log.lock().unwrap(), in_order(WAITERS));
    let heartbeats = it.requests() - (WAITERS - MAX_QUEUED) - WAITERS;
    assert!(heartbeats <= 3, "{heartbeats} requests besides one to join and one to release");
}

#[test]
fn a_higher_priority_passes_the_backlog() {
    let it = Setup::new();
    let holder = it.hold("hot");
    let log = it.start((0..=100).map(|index| it.client.lock("hot").priority(index / 100)));
    it.runtime.advance(millis(10));
    it.runtime.run(holder.release());
    it.runtime.advance(seconds(1));
    assert_eq!(log.lock().unwrap()[..2], [(100, Ok(())), (0, Ok(()))]);
}

#[test]
fn max_queue_counts_callers_in_a_backlog() {
    // A small limit is exact across clients, and a large one within a client.
    for (limit, clients) in [(100, 2), (1500, 1)] {
        let it = Setup::new();
        let _holder = it.hold("hot");
        let client =
            |index: u32| if index.is_multiple_of(clients) { &it.client } else { &it.other };
        let log = it.start((0..limit + 20).map(|index| client(index).lock("hot").max_queue(limit)));
        it.runtime.advance(seconds(2));
        let results: Vec<_> = log.lock().unwrap().iter().map(|(_, result)| *result).collect();
        assert_eq!(results, [Err(ErrorKind::QueueFull); 20]);
        assert_eq!(it.waiter_count("hot"), u64::from(limit));
    }
}

#[test]
fn a_deadlock_is_found_behind_a_backlog() {
    for takes_lock_first in [true, false] {
        let it = Setup::new();
        let [ours, theirs] = [1, 2].map(Owner::from_id);
        let _hot = it.runtime.run(it.other.lock("hot").owner(theirs).acquire()).unwrap();
        it.start((0..100).map(|_| it.client.lock("hot")));
        let take = || it.runtime.run(it.client.lock("cold").owner(ours).acquire()).unwrap();
        let early = takes_lock_first.then(take);
        let our_wait = it.start([it.client.lock("hot").owner(ours)]);
        let _cold = early.unwrap_or_else(take);
        let their_wait = it.start([it.other.lock("cold").owner(theirs)]);
        it.runtime.advance(seconds(3));
        let ended = [our_wait, their_wait].map(|log| log.lock().unwrap().clone()).concat();
        assert_eq!(ended, [(0, Err(ErrorKind::Deadlock))]);
    }
}

#[test]
fn waiters_that_time_out_leave_nothing_behind() {
    let it = Setup::new();
    let _holder = it.hold("hot");
    let log = it.start((0..500).map(|_| it.client.lock("hot").wait(millis(500))));
    it.runtime.advance(seconds(2));
    assert!(log.lock().unwrap().iter().map(|it| it.1).eq([Err(ErrorKind::Timeout); 500]));
    let store = MemoryStore::new(Arc::clone(&it.shared), it.runtime.env().clock());
    assert_eq!(store.record_counts(), (1, 0, 0));
}

#[test]
fn a_slow_store_gets_fewer_heartbeats_and_keeps_the_order() {
    let it = Setup::new();
    let holder = it.hold("hot");
    *it.network.round_trip.lock().unwrap() = seconds(2);
    // The ttl is too long for a direct hand-off, so each must be confirmed in time.
    let slow = it.start((0..3).map(|_| it.client.lock("hot").ttl(seconds(60))));
    it.runtime.advance(seconds(5));
    let fast = it.start([it.other.lock("hot")]);
    it.requests();
    for _ in 0..300 {
        it.runtime.advance(millis(100));
        assert_eq!(it.waiter_count("hot"), 4);
    }
    assert!(it.requests() <= 11 + 1, "heartbeats, and the look-up for a warning");
    it.runtime.run(holder.release());
    while fast.lock().unwrap().is_empty() {
        it.runtime.advance(millis(100));
    }
    assert_eq!(*slow.lock().unwrap(), in_order(3));
}

#[test]
fn callers_of_a_cold_key_share_one_load() {
    let failure = || Err(Error::invalid_input("the source is down"));
    // A value that is not cached, and an error, are shared too.
    for result in [Ok(Some("value")), Ok(None), failure()] {
        let (it, loads) = (Setup::new(), AtomicUsize::new(0));
        let call = async |_| {
            let loader = || {
                loads.fetch_add(1, Ordering::Relaxed);
                it.load(result.clone())
            };
            let cache = it.cache(|options| options.absent_ttl = Some(Duration::ZERO));
            cache
                .get_or_compute("key", loader)
                .await
                .map_err(|error| (error.kind(), error.to_string()))
        };
        let results = it.runtime.run(join_all((0..1000).map(call)));
        assert_eq!(loads.into_inner(), 1);
        assert!(it.requests() <= 10);
        for shared in &results[1..] {
            match (&result, shared) {
                (Ok(value), Ok(shared)) => assert_eq!(*shared, value.map(Into::into)),
                (Err(_), Err((ErrorKind::LoadFailed, text))) => {
                    assert!(text.contains("source is down"))
                }
                _ => panic!("{shared:?} instead of {result:?}"),
            }
        }
    }
}

#[test]
fn a_caller_does_not_join_a_load_that_was_invalidated() {
    for old in [Ok(Some("old")), Err(Error::invalid_input("old"))] {
        let it = Setup::new();
        let cache = it.cache(|_| {});
        let late = async {
            it.runtime.env().sleep_until(it.runtime.now() + millis(100)).await;
            it.other.cache("cache", CacheOptions::new(seconds(100)))?.invalidate("key").await?;
            cache.get_or_compute("key", || it.load(Ok(Some("new")))).await
        };
        let (_, late) = it.runtime.run(join(cache.get_or_compute("key", || it.load(old)), late));
        assert_eq!(late.unwrap(), Some("new".into()));
    }
}

#[test]
fn a_caller_takes_over_from_a_loader_that_was_cancelled_or_timed_out() {
    for is_cancelled in [true, false] {
        let it = Setup::new();
        let cache = it.cache(|options| options.load_timeout = Some(seconds(5)));
        let Ok(CacheLoad::Guard(guard)) = it.runtime.run(cache.begin_load("key")) else {
            panic!("no guard")
        };
        let mut follower = Box::pin(cache.get_or_compute("key", || it.load(Ok(Some("own")))));
        for _ in 0..5 {
            assert!(it.runtime.poll_once(follower.as_mut()).is_pending());
            it.runtime.advance(millis(1));
        }
        let _still_running = (!is_cancelled).then_some(guard);
        assert_eq!(it.runtime.run(follower).unwrap(), Some("own".into()));
    }
}

#[test]
fn each_caller_of_a_load_has_its_own_timeout() {
    let it = Setup::new();
    let remote = it.other.cache("cache", CacheOptions::new(seconds(100))).unwrap();
    let _guard = it.runtime.run(remote.begin_load("key")).unwrap();
    let call = async |index| {
        let start = it.runtime.now() + millis(100) * index;
        it.runtime.env().sleep_until(start).await;
        let cache = it.cache(|options| options.wait = Some(seconds(1)));
        let error = cache.get_or_compute::<_, Error>("key", pending).await.unwrap_err();
        (error.kind(), it.runtime.now().since(start).as_millis() / 100)
    };
    assert_eq!(it.runtime.run(join_all((0..20).map(call))), [(ErrorKind::Timeout, 10); 20]);
}

#[test]
fn a_burst_on_a_limiter_costs_a_few_updates() {
    let it = Setup::new();
    let call =
        async |_| it.client.rate_limiter("api", 300, seconds(60)).try_acquire(1).await.unwrap();
    let decisions = it.runtime.run(join_all((0..400).map(call)));
    assert_eq!(decisions.iter().filter(|it| it.allowed).count(), 300);
    assert!(it.requests() <= 4);
}

#[test]
fn concurrent_writers_of_a_record_do_not_conflict() {
    const CALLERS: usize = 100;
    let it = Setup::new();
    let latch = it.client.count_down_latch("latch", CALLERS as u64);
    let count_down = async |_| latch.count_down(1).await.unwrap();
    assert!(it.runtime.run(join_all((0..CALLERS).map(count_down))).contains(&0));
    let requests = it.requests();
    assert_eq!(requests, 2 * CALLERS, "a read and a write each");

    let barrier = it.client.double_barrier("barrier", CALLERS as u32);
    let enter = async |_| barrier.enter(None).await.unwrap();
    let _guards = it.runtime.run(join_all((0..CALLERS).map(enter)));
    let requests = it.requests();
    assert!(requests <= 15 * CALLERS, "{requests} requests");
}

#[test]
fn waiters_of_a_record_share_one_watch() {
    let it = Setup::new();
    let latch = it.client.count_down_latch("latch", 1);
    let open = async {
        it.runtime.env().sleep_until(it.runtime.now() + seconds(10)).await;
        it.other.count_down_latch("latch", 1).count_down(1).await.unwrap()
    };
    it.runtime.run(join(join_all((0..500).map(async |_| latch.wait(None).await.unwrap())), open));
    let requests = it.requests();
    assert!(requests <= 30, "{requests} requests");
}

#[test]
fn during_a_known_outage_recipes_fail_at_once_or_fail_open() {
    let it = Setup::new();
    let limiter = it.client.rate_limiter("api", 1, seconds(60));
    assert!(it.runtime.run(limiter.try_acquire(1)).unwrap().allowed);
    it.network.is_down.store(true, Ordering::Relaxed);
    let start = it.runtime.now();
    it.runtime.run(limiter.try_acquire(1)).unwrap_err();
    let known = it.runtime.now();
    assert!(known.since(start) < seconds(4));

    let (closed, open) = (it.cache(|_| {}), it.cache(|options| options.fail_open = true));
    let value = || ready(Ok::<_, Error>(Some(vec![7])));
    let errors = [
        it.runtime.run(limiter.try_acquire(1)).unwrap_err(),
        it.runtime.run(limiter.acquire(1, Some(Duration::ZERO))).unwrap_err(),
        it.runtime.run(closed.get_or_compute("key", value)).unwrap_err(),
        it.runtime.run(open.invalidate("key")).unwrap_err(),
        it.runtime.run(open.write_through("key", value)).unwrap_err(),
    ];
    assert_eq!(errors.map(|error| error.kind()), [ErrorKind::StoreUnavailable; 5]);
    assert!(it.runtime.run(limiter.clone().fail_open(true).acquire(1, None)).is_ok());
    assert_eq!(it.runtime.now(), known);

    // The store's return does not cancel a load. Callers that began during it share the next one.
    let loader = async || {
        it.network.is_down.store(false, Ordering::Relaxed);
        it.runtime.env().sleep_until(known + seconds(5)).await;
        value().await
    };
    let loads = AtomicUsize::new(0);
    let later = |_| {
        open.get_or_compute("key", || {
            loads.fetch_add(1, Ordering::Relaxed);
            it.load(Ok(None))
        })
    };
    let calls = join(open.get_or_compute("key", loader), join_all((0..50).map(later)));
    assert_eq!(it.runtime.run(calls).0.unwrap(), Some(vec![7]));
    assert_eq!(loads.into_inner(), 1);
    assert!(!it.runtime.run(limiter.try_acquire(1)).unwrap().allowed);
}

#[test]
fn a_client_that_has_never_reached_its_store_does_not_fail_open() {
    let it = Setup::new();
    it.network.is_down.store(true, Ordering::Relaxed);
    let limiter = it.client.rate_limiter("api", 1, seconds(60)).fail_open(true);
    it.runtime.run(limiter.try_acquire(1)).unwrap_err();
    it.runtime.run(it.cache(|options| options.fail_open = true).get("key")).unwrap_err();
}

#[test]
fn a_load_from_an_outage_is_not_shared_after_an_invalidation() {
    let it = Setup::new();
    let (cache, env) = (it.cache(|options| options.fail_open = true), it.runtime.env());
    it.runtime.run(cache.get("key")).unwrap();
    it.network.is_down.store(true, Ordering::Relaxed);
    let start = it.runtime.now();
    let old = cache.get_or_compute("key", async || {
        it.network.is_down.store(false, Ordering::Relaxed);
        env.sleep_until(start + seconds(15)).await;
        it.load(Ok(Some("old"))).await
    });
    let new = async {
        env.sleep_until(start + seconds(12)).await;
        cache.invalidate("key").await.unwrap();
        cache.get_or_compute("key", || it.load(Ok(Some("new")))).await
    };
    assert_eq!(it.runtime.run(join(old, new)).1.unwrap().unwrap(), b"new");
}

#[test]
fn readers_of_a_free_lock_do_not_wait_in_the_backlog() {
    let it = Setup::new();
    *it.network.round_trip.lock().unwrap() = millis(100);
    let read = |_| it.client.rwlock("free").read().wait(seconds(1)).acquire();
    let leases = it.runtime.run(join_all((0..1000).map(read)));
    assert_eq!(leases.iter().filter(|lease| lease.is_err()).count(), 0);
}

#[test]
fn distant_clients_do_not_retry_their_conflicts_in_lockstep() {
    const CLIENTS: u64 = 60;
    let (runtime, shared) = (VirtualRuntime::new(0), Arc::default());
    let clients: Vec<_> = (0..CLIENTS).map(|_| connect(&runtime, &shared, millis(70))).collect();
    let count_down = async |(_, client): &(_, Client)| {
        client.count_down_latch("latch", CLIENTS).count_down(1).await.unwrap()
    };
    runtime.run(join_all(clients.iter().map(count_down)));
    let sent = |(network, _): &(Arc<Hooked<Network>>, _)| network.requests.load(Ordering::Relaxed);
    let requests: usize = clients.iter().map(sent).sum();
    assert!(requests < 15 * CLIENTS as usize, "{requests} requests");
}

/// Never responds to a renewal that includes a read lease, as if its row were always locked.
struct HotReadLock;

impl Hooks for HotReadLock {
    fn handle<'a, T: Send + 'a>(
        &'a self,
        _: &'a MemoryStore,
        request: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T> {
        match request {
            Request::Renew(leases) if leases.iter().any(|it| it.mode == LockMode::Shared) => {
                Box::pin(pending())
            }
            _ => send(),
        }
    }
}

#[test]
fn a_slow_read_lock_does_not_cost_exclusive_leases() {
    let runtime = VirtualRuntime::new(0);
    let backend = Arc::new(Hooked::with_hooks(&runtime, &Arc::default(), HotReadLock));
    let options = with_own_runtime(&runtime, ClientOptions::default());
    let client = Client::from_queue_backend(backend, options).unwrap();
    let acquire = |lock: Lock| runtime.run(lock.acquire()).unwrap();
    let _readers: Vec<_> = (0..50).map(|_| acquire(client.rwlock("hot").read())).collect();
    let own: Vec<_> = (0..50).map(|index| acquire(client.lock(format!("{index}")))).collect();
    runtime.advance(seconds(60));
    assert!(own.iter().all(Lease::is_held));
}
