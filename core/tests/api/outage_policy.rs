//! `on_unavailable`, the retry policy and the circuit breaker, in virtual time.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use leasehold::OnUnavailable::{self, Fail, Local};
use leasehold::manager::Manager;
use leasehold::raw::memory::{MemoryStore, Shared};
use leasehold::raw::queue::QueueBackend;
use leasehold::raw::{BootTime, Env, Runtime};
use leasehold::recipes::Batcher;
use leasehold::testing::TestStore;
use leasehold::{
    BoxFuture, Client, ClientOptions, Error, ErrorKind, Lease, Lock, LockOptions, LostReason,
    ReleaseStatus, Result, RetryPolicy, block_on, fencing,
};
use leasehold_testkit::VirtualRuntime;

use crate::common::hooked::{Hooked, Hooks, Request, Response};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);
const OUTAGES: [Health; 2] = [Health::Refusing, Health::Silent];

#[derive(Clone, Copy, PartialEq, Debug)]
enum Health {
    Up,
    /// Responds after this delay.
    Slow(Duration),
    Refusing,
    Silent,
    WrongPassword,
}

/// A connection that can fail.
struct Connection {
    env: Env,
    health: Mutex<Health>,
    requests: Mutex<Vec<(&'static str, BootTime)>>,
}

impl Hooks for Connection {
    fn handle<'a, T: Send + 'a>(
        &'a self,
        _: &'a MemoryStore,
        request: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T> {
        let operation = match request {
            Request::Acquire(..) => "acquire",
            Request::Heartbeat => "heartbeat",
            Request::Renew(_) => "renew",
            Request::Release => "release",
            Request::KvRead | Request::KvWrite => "kv",
            Request::Other(operation) => operation,
        };
        self.requests.lock().unwrap().push((operation, self.env.now()));
        let health = *self.health.lock().unwrap();
        Box::pin(async move {
            match health {
                Health::Up => {}
                Health::Slow(delay) => self.env.sleep_until(self.env.now() + delay).await,
                Health::Refusing => return Err(Error::new(ErrorKind::StoreUnavailable, "refused")),
                Health::Silent => std::future::pending().await,
                Health::WrongPassword => return Err(Error::new(ErrorKind::StoreFailed, "denied")),
            }
            send().await
        })
    }
}

/// A client whose connection can fail, and another that always reaches the same store.
struct Fixture {
    time: VirtualRuntime,
    connection: Arc<Hooked<Connection>>,
    client: Client,
    other: Client,
}

type Acquire = Pin<Box<dyn Future<Output = Result<Lease>>>>;

impl Fixture {
    fn unconnected(retry: RetryPolicy) -> Self {
        let (time, shared) = (VirtualRuntime::new(1), Arc::<Shared>::default());
        let store = || MemoryStore::new(Arc::clone(&shared), time.env().clock());
        let client = |backend: Arc<dyn QueueBackend>| {
            let runtime = Arc::new(Runtime::new(time.env()));
            let options = ClientOptions::default().runtime(runtime).retry(retry);
            Client::from_queue_backend(backend, options).unwrap()
        };
        let (health, requests) = (Mutex::new(Health::Up), Mutex::default());
        let connection = Connection { env: time.env(), health, requests };
        let connection = Arc::new(Hooked::with_hooks(&time, &shared, connection));
        let (client, other) = (client(connection.clone()), client(Arc::new(store())));
        Self { time, connection, client, other }
    }

    fn with(retry: RetryPolicy) -> Self {
        let fixture = Self::unconnected(retry);
        fixture.time.run(fixture.client.ping()).unwrap();
        fixture
    }

    fn new() -> Self {
        Self::with(RetryPolicy::default())
    }

    fn set(&self, health: Health) {
        *self.connection.health.lock().unwrap() = health;
    }

    /// Starts an outage, and waits until the circuit breaker is open.
    fn open_breaker(&self, outage: Health) {
        self.set(outage);
        assert!(self.acquire("first", Local).unwrap().is_degraded());
    }

    fn lock(&self, name: &str, policy: OnUnavailable) -> Lock {
        self.client.lock(name).on_unavailable(policy).wait(HOUR)
    }

    fn acquire(&self, name: &str, policy: OnUnavailable) -> Result<Lease> {
        self.time.run(self.lock(name, policy).acquire())
    }

    /// Starts an acquire that must wait.
    fn waiter(&self, lock: Lock) -> Acquire {
        let mut acquire: Acquire = Box::pin(lock.acquire());
        assert!(self.time.poll_once(acquire.as_mut()).is_pending());
        acquire
    }

    /// Returns the result of `call`, and how long it took.
    fn timed<T>(&self, call: impl Future<Output = T>) -> (T, Duration) {
        let start = self.time.now();
        (self.time.run(call), self.time.now().since(start))
    }

    /// Returns when requests of one kind were sent since the last call.
    fn take_requests(&self, operation: &str) -> Vec<BootTime> {
        let requests = std::mem::take(&mut *self.connection.requests.lock().unwrap());
        requests.into_iter().filter(|it| it.0 == operation).map(|it| it.1).collect()
    }
}

fn kind<T: std::fmt::Debug>(result: Result<T>) -> ErrorKind {
    result.unwrap_err().kind()
}

#[test]
fn fail_does_not_wait_out_an_outage() {
    type Call = fn(&Client, Lock) -> BoxFuture<'static, Result<()>>;
    let calls: [Call; 4] = [
        |_, lock| Box::pin(async { lock.await.map(drop) }),
        |_, lock| Box::pin(async { lock.fair(false).await.map(drop) }),
        |client, lock| {
            let both = client.multi_lock([client.lock("a"), lock]).wait(HOUR);
            Box::pin(async { both.acquire().await.map(drop) })
        },
        |client, lock| {
            let batcher = Batcher::new(client, 10, Duration::ZERO).unwrap();
            Box::pin(async move { batcher.acquire(lock).await.map(drop) })
        },
    ];
    for outage in OUTAGES {
        for (index, call) in calls.iter().enumerate() {
            let it = Fixture::new();
            it.set(outage);
            let (result, elapsed) = it.timed(call(&it.client, it.lock("x", Fail)));
            assert_eq!(kind(result), ErrorKind::StoreUnavailable);
            assert!(elapsed < 4 * SECOND, "call {index}, {outage:?}: {elapsed:?}");
        }
    }
}

#[test]
fn fail_applies_to_a_campaign() {
    let store = TestStore::new().unwrap();
    let defaults = LockOptions::default().on_unavailable(Fail);
    let retry = RetryPolicy::default().probe_interval(SECOND / 100);
    let options = ClientOptions::default().defaults(defaults).retry(retry);
    let client = store.client_with(options).unwrap();
    block_on(client.ping()).unwrap();
    store.set_outage(true);
    let error = block_on(client.election("x").campaign().wait(60 * SECOND).acquire()).unwrap_err();
    assert_eq!(error.message(), r#"cannot acquire lock "x": the store is unavailable"#);
}

#[test]
fn the_policy_applies_to_a_queued_waiter() {
    for outage in OUTAGES {
        let it = Fixture::new();
        let _holder = it.time.run(it.other.lock("x").acquire()).unwrap();
        let waiters = [Fail, Local].map(|policy| it.waiter(it.lock("x", policy)));
        it.set(outage);
        let [failed, degraded] = waiters.map(|waiter| it.timed(waiter));
        assert!(failed.1 < 6 * SECOND, "{outage:?}: {failed:?}");
        assert_eq!(kind(failed.0), ErrorKind::StoreUnavailable);
        assert!(degraded.0.unwrap().is_degraded());
    }
}

#[test]
fn an_open_breaker_responds_immediately_without_requests() {
    for outage in OUTAGES {
        let it = Fixture::new();
        it.open_breaker(outage);
        it.take_requests("acquire");
        let (failed, elapsed) = it.timed(it.lock("first", Fail).acquire());
        assert_eq!((kind(failed), elapsed), (ErrorKind::StoreUnavailable, Duration::ZERO));
        let (degraded, elapsed) = it.timed(it.lock("first", Local).acquire());
        assert_eq!((degraded.unwrap().is_degraded(), elapsed), (true, Duration::ZERO));
        assert_eq!(it.take_requests("acquire"), []);
        it.set(Health::Up);
        it.time.advance(SECOND);
        assert!(!it.acquire("x", Fail).unwrap().is_degraded());
    }
}

#[test]
fn short_waits_open_the_breaker() {
    for outage in OUTAGES {
        let it = Fixture::new();
        it.set(outage);
        let call = |index| {
            let (result, elapsed) = it.timed(it.lock("x", Local).wait(SECOND / 10).acquire());
            // The first call does not know of the outage.
            assert!(elapsed < if index == 0 { 5 * SECOND } else { SECOND / 5 }, "{elapsed:?}");
            result.ok()
        };
        assert!((0..50).find_map(call).is_some_and(|lease| lease.is_degraded()), "{outage:?}");
    }
}

#[test]
fn an_open_breaker_does_not_block_renewals_releases_or_waiting_calls() {
    let it = Fixture::with(RetryPolicy::default().breaker_threshold(1).probe_interval(60 * SECOND));
    let lease = it.time.run(it.client.lock("held").ttl(300 * SECOND).acquire()).unwrap();
    it.open_breaker(Health::Refusing);
    it.time.advance(SECOND);
    it.set(Health::Up);
    it.take_requests("renew");
    it.time.advance(55 * SECOND);
    assert_eq!(it.take_requests("renew").len(), 1);
    assert_eq!(it.time.run(lease.release()), ReleaseStatus::Released);
    assert_eq!(kind(it.acquire("x", Fail)), ErrorKind::StoreUnavailable, "it is still open");
    assert_eq!(it.timed(it.client.lock("x").acquire()).1, Duration::ZERO);
}

#[test]
fn a_degraded_lease_has_no_token_and_lasts_until_the_store_returns() {
    for outage in OUTAGES {
        let it = Fixture::new();
        it.set(outage);
        let lease = it.time.run(it.lock("x", Local).try_acquire()).unwrap().unwrap();
        assert!(lease.is_degraded());
        assert_eq!(kind(lease.fencing_token()), ErrorKind::Unsupported);
        assert_eq!(kind(fencing::http::value(&lease)), ErrorKind::Unsupported);
        assert_eq!(kind(it.time.run(lease.detach())), ErrorKind::Unsupported);
        assert_eq!(kind(it.time.run(lease.downgrade())), ErrorKind::Unsupported);
        it.time.advance(HOUR);
        assert!(lease.is_held());
        it.set(Health::Up);
        let (reason, elapsed) = it.timed(lease.lost());
        assert!(reason == LostReason::StoreRecovered && elapsed <= SECOND, "{reason} {elapsed:?}");
        let next = it.acquire("x", Local).unwrap();
        assert!(next.fencing_token().is_ok());
        it.time.run(next.release());
        it.open_breaker(outage);
        assert!(it.time.run(it.lock("x", Local).try_acquire()).unwrap().is_ok());
    }
}

#[test]
fn degraded_leases_exclude_each_other() {
    let it = Fixture::new();
    it.open_breaker(Health::Refusing);
    let first = it.acquire("x", Local).unwrap();
    assert!(it.time.run(it.lock("x", Local).try_acquire()).unwrap().is_err());
    assert_eq!(kind(it.time.run(it.lock("x", Local).wait(SECOND).acquire())), ErrorKind::Timeout);
    let [second, third] = [(); 2].map(|()| it.waiter(it.lock("x", Local)));
    assert_eq!(it.time.run(first.release()), ReleaseStatus::Released);
    let second = it.time.run(second).unwrap();
    assert!(second.is_degraded());
    it.set(Health::Up);
    assert!(!it.time.run(third).unwrap().is_degraded());
    assert_eq!(second.lost_reason(), Some(LostReason::StoreRecovered));
}

#[test]
fn a_degraded_lease_waits_for_the_clients_real_leases() {
    let it = Fixture::new();
    let released = it.time.run(it.client.lock("released").acquire()).unwrap();
    let reader = it.time.run(it.client.rwlock("expired").read().acquire()).unwrap();
    it.open_breaker(Health::Refusing);
    assert!(it.time.run(it.lock("released", Local).try_acquire()).unwrap().is_err());
    let short = it.lock("released", Local).wait(SECOND);
    assert_eq!(kind(it.time.run(short.acquire())), ErrorKind::Timeout);
    let mut waiter = it.waiter(it.lock("released", Local));
    drop(released);
    assert!(matches!(it.time.poll_once(waiter.as_mut()), Poll::Ready(Ok(_))));
    assert!(reader.is_held());
    assert!(it.acquire("expired", Local).unwrap().is_degraded());
    assert_eq!(reader.lost_reason(), Some(LostReason::StoreUnreachable));
}

#[test]
fn a_real_grant_ends_the_degraded_lease_first() {
    let it = Fixture::new();
    it.open_breaker(Health::Refusing);
    let degraded = it.acquire("x", Local).unwrap();
    it.time.advance(SECOND / 2);
    it.set(Health::Up);
    it.take_requests("ping");
    let _real = it.time.run(it.client.lock("x").acquire()).unwrap();
    assert_eq!(degraded.lost_reason(), Some(LostReason::StoreRecovered));
    assert_eq!(it.take_requests("ping"), [], "no probe has found the store yet");
}

#[test]
fn only_a_local_lock_re_enters_a_degraded_lease() {
    let it = Fixture::new();
    let owner = it.client.new_owner().unwrap();
    let acquire = |name, policy| it.time.run(it.lock(name, policy).owner(owner).acquire());
    let _real = acquire("real", Fail).unwrap();
    it.open_breaker(Health::Refusing);
    assert!(!acquire("real", Fail).unwrap().is_degraded());
    let _outer = acquire("x", Local).unwrap();
    assert_eq!(kind(acquire("x", Fail)), ErrorKind::StoreUnavailable);
    assert!(acquire("x", Local).unwrap().is_degraded());
}

#[test]
fn closing_the_client_ends_degraded_leases_and_probes() {
    let it = Fixture::new();
    it.open_breaker(Health::Refusing);
    let lease = it.acquire("x", Local).unwrap();
    it.time.run(it.client.close(Duration::ZERO));
    assert_eq!(lease.lost_reason(), Some(LostReason::Shutdown));
    it.take_requests("ping");
    it.time.advance(HOUR);
    assert_eq!(it.take_requests("ping"), []);
}

#[test]
fn no_policy_applies_to_a_busy_lock() {
    let it = Fixture::new();
    let _holder = it.time.run(it.other.lock("x").acquire()).unwrap();
    it.take_requests("ping");
    for policy in [Fail, Local] {
        assert!(it.time.run(it.lock("x", policy).try_acquire()).unwrap().is_err());
        assert_eq!(kind(it.acquire("x", policy)), ErrorKind::Timeout);
    }
    assert_eq!(it.take_requests("ping"), []);
}

#[test]
fn local_does_not_apply_to_a_wrong_password_or_a_wrong_url() {
    let it = Fixture::new();
    it.open_breaker(Health::Refusing);
    it.set(Health::WrongPassword);
    it.time.advance(SECOND);
    assert_eq!(kind(it.acquire("x", Local)), ErrorKind::StoreFailed);
    for outage in OUTAGES {
        let it = Fixture::unconnected(RetryPolicy::default());
        it.set(outage);
        for _ in 0..3 {
            assert_eq!(kind(it.acquire("x", Local)), ErrorKind::StoreUnavailable);
            it.time.advance(10 * SECOND);
        }
    }
}

#[test]
fn local_does_not_apply_to_a_brief_outage_a_slow_store_or_a_paused_process() {
    let it = Fixture::new();
    it.set(Health::Refusing);
    let mut waiter = it.waiter(it.lock("brief", Local));
    for _ in 0..20 {
        it.time.advance(SECOND / 10);
        assert!(it.time.poll_once(waiter.as_mut()).is_pending());
    }
    it.time.pause(60 * SECOND);
    it.set(Health::Slow(SECOND / 10));
    assert!(!it.time.run(waiter).unwrap().is_degraded());
    it.set(Health::Slow(2 * SECOND));
    assert!(!it.acquire("slow", Local).unwrap().is_degraded());
}

#[test]
fn a_probe_may_take_longer_than_its_interval() {
    let it = Fixture::new();
    it.open_breaker(Health::Silent);
    let lease = it.acquire("x", Local).unwrap();
    it.set(Health::Slow(3 * SECOND));
    it.time.advance(5 * SECOND);
    assert_eq!(lease.lost_reason(), Some(LostReason::StoreRecovered));
}

#[test]
fn local_is_only_for_a_single_exclusive_lock() {
    let Fixture { time, client, .. } = Fixture::new();
    let local = LockOptions::default().on_unavailable(Local);
    let lock = client.lock("x").on_unavailable(Local);
    let batcher = Batcher::new(&client, 1, Duration::ZERO).unwrap();
    let errors = [
        kind(time.run(client.rwlock("x").read().on_unavailable(Local).acquire())),
        kind(time.run(client.semaphore("x", 2).permits(1).on_unavailable(Local).acquire())),
        kind(time.run(lock.clone().fair(false).acquire())),
        kind(time.run(client.multi_lock([lock.clone()]).acquire())),
        kind(time.run(batcher.acquire(lock))),
    ];
    assert_eq!(errors, [ErrorKind::Unsupported; 5]);
    let error = time.run(client.election("x").campaign().with_options(local.clone()).acquire());
    assert!(error.unwrap_err().message().starts_with("on_unavailable=local"));
    let options = ClientOptions::default().defaults(local);
    assert_eq!(kind(leasehold::connect_with("memory://", options)), ErrorKind::InvalidInput);
}

#[test]
fn the_retry_policy_sets_the_delays_and_the_breaker() {
    let it = Fixture::with(
        RetryPolicy::default()
            .initial_delay(SECOND)
            .max_delay(4 * SECOND)
            .breaker_threshold(5)
            .probe_interval(10 * SECOND),
    );
    it.set(Health::Refusing);
    let elapsed = it.timed(it.lock("x", Local).acquire()).1;
    assert!((50 * SECOND..=51 * SECOND).contains(&elapsed), "{elapsed:?}");
    let sent = it.take_requests("acquire");
    for (index, seconds) in [1.0, 2.0, 4.0, 4.0].into_iter().enumerate() {
        let ratio = sent[index + 1].since(sent[index]).as_secs_f64() / seconds;
        assert!((0.89..1.11).contains(&ratio), "retry {index}: {ratio}");
    }
}

#[test]
fn a_manager_reads_the_policies_from_its_configuration() {
    let manager =
        |text: &str| Manager::from_toml(&format!("stores.main.url = 'memory://'\n{text}"));
    let valid = manager("defaults.on_unavailable = 'fail'\nname.cache.on_unavailable = 'local'");
    let policy = |name| valid.as_ref().unwrap().lock(name).unwrap().options().on_unavailable;
    assert_eq!([policy("cache"), policy("other")], [Local, Fail]);
    for (text, expected) in [
        ("defaults.on_unavailable = 'local'", "cannot be a default"),
        ("name.x = { kind = 'rwlock', on_unavailable = 'local' }", "requires an exclusive lock"),
        ("name.x.on_unavailable = 'ignore'", "ignore"),
        ("retry.initial_delay = 0", "retry.initial_delay is 0ns"),
        ("retry.initial_delay = '1s'", "retry.max_delay is 500ms: 1s to"),
        ("retry.max_delay = '2h'", "retry.max_delay is 7200s"),
        ("retry.probe_interval = '1ms'", "retry.probe_interval is 1ms"),
        ("retry.breaker_threshold = 0", "retry.breaker_threshold is 0"),
    ] {
        let error = manager(text).map(drop).unwrap_err();
        assert!(error.message().contains(expected), "{text}: {error}");
    }
}
