//! The cases that every [`Store`] must pass, whatever its protocol. They run in real time.

use std::pin::{Pin, pin};
use std::slice::from_ref;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::{Either, join_all, select};
use leasehold::store::LockMode::{Exclusive, Shared};
use leasehold::store::{
    self, AcquireRequest, BatchMode, ForceReleaseOptions, ForceReleaseResult, Grant, InspectQuery,
    LeaseRef, LockInfo, LockMode, QueueOptions, ReleaseResponse, RenewResponse, Store,
    StoreListener, TransferRequest, TryAcquire, Wait, WatchResponse,
};
use leasehold::sys::{AttemptId, BootTime, Env};
use leasehold::{ClientInfo, ErrorKind, LostReason, Name, Owner, Result, StoreUrl, block_on};
use tokio::sync::Notify;

const TTL: Duration = Duration::from_secs(60);
const SHORT_TTL: Duration = Duration::from_millis(500);
const LOCK_DELAY: Duration = Duration::from_millis(500);
/// A case that takes longer hangs.
const TIMEOUT: Duration = Duration::from_secs(50);

/// A case's name, and the function that runs it on the store at a URL.
pub type UniversalCase = (&'static str, fn(&str));

macro_rules! cases {
    ($($case:ident),* $(,)?) => {
        &[$((stringify!($case), |url| Fixture::run(url, $case))),*]
    };
}

/// All universal cases.
pub const UNIVERSAL_CASES: &[UniversalCase] = cases![
    a_lock_excludes_until_it_is_released,
    a_repeated_request_confirms_the_same_lease,
    similar_names_are_separate_locks,
    waiters_are_granted_in_order,
    a_cancelled_waiter_does_not_let_its_successor_overtake,
    a_late_request_of_a_released_attempt_is_rejected,
    a_full_queue_rejects_a_waiter,
    readers_share_and_do_not_overtake_a_writer,
    a_downgrade_admits_readers_but_no_writer,
    permits_are_limited_by_the_capacity,
    a_conflicting_mode_is_rejected,
    an_atomic_batch_grants_all_or_none,
    an_unrenewed_lease_expires_after_its_deadline,
    a_renewal_can_extend_the_ttl,
    a_force_release_ends_only_the_named_lease,
    a_transfer_keeps_the_token_and_succeeds_once,
    a_transfer_can_shorten_a_lease,
    inspection_shows_holders_and_waiters,
    the_wait_graph_shows_an_owners_waits,
    kv_writes_are_conditional,
    kv_changes_and_expiry_are_seen,
    a_closed_store_rejects_requests,
];

/// Two clients of one store.
struct Fixture {
    env: Env,
    a: Arc<dyn Store>,
    b: Arc<dyn Store>,
    listener: Arc<Listener>,
}

#[derive(Default)]
struct Listener {
    kv_changed: Notify,
}

impl StoreListener for Listener {
    fn on_lease_lost(&self, _: &[AttemptId], _: LostReason) {}

    fn on_kv_change(&self, _: &Name) {
        self.kv_changed.notify_one();
    }

    fn on_disconnect(&self) {}
}

type Waiter<'a> = Pin<Box<dyn Future<Output = Result<Grant>> + 'a>>;

impl Fixture {
    fn run(url: &str, case: impl AsyncFnOnce(&Self)) {
        let (env, url) = (
            leasehold::runtime::default_env().expect("threads"),
            StoreUrl::parse(url).expect("a URL"),
        );
        let listener = Arc::<Listener>::default();
        let [a, b] = [(); 2].map(|()| store::open(&url, &env, None).expect("a store"));
        for store in [&a, &b] {
            store.subscribe(Arc::downgrade(&listener) as _);
        }
        let timeout = env.sleep_until(env.now() + TIMEOUT);
        let fixture = Self { env, a, b, listener };
        assert!(
            matches!(block_on(select(pin!(case(&fixture)), timeout)), Either::Left(_)),
            "timed out"
        );
    }

    fn request(&self, lock: &str, mode: LockMode) -> AcquireRequest {
        AcquireRequest {
            name: name(lock),
            mode,
            attempt_id: self.env.attempt_id(),
            ttl: TTL,
            lock_delay: LOCK_DELAY,
            auto_renew: true,
            wait: None,
            owner: None,
            client_info: Arc::new(ClientInfo {
                note: format!("wants {lock}"),
                ..ClientInfo::default()
            }),
        }
    }

    fn waiting(&self, lock: &str, mode: LockMode) -> AcquireRequest {
        let (waiter_ttl, handoff_ttl, heartbeat_interval) = (TTL, TTL, Duration::from_secs(1));
        let wait = QueueOptions {
            waiter_ttl,
            handoff_ttl,
            heartbeat_interval,
            max_queue: 100,
            priority: 0,
            token_count: 1,
        };
        AcquireRequest { wait: Some(wait), ..self.request(lock, mode) }
    }

    /// Acquires a free lock through the first client.
    async fn hold(&self, lock: &str, mode: LockMode) -> (AcquireRequest, Grant) {
        let request = self.request(lock, mode);
        let grant = granted(try_one(&*self.a, &request).await);
        (request, grant)
    }

    /// Returns whether the second client finds the lock busy. If not, it holds the lock afterwards.
    async fn is_busy(&self, lock: &str, mode: LockMode) -> bool {
        match try_one(&*self.b, &self.request(lock, mode)).await {
            TryAcquire::Rejected(error) => panic!("{error}"),
            result => matches!(result, TryAcquire::Busy(_)),
        }
    }

    /// Starts a wait of the second client, and returns once it is queued.
    async fn enqueue<'a>(&'a self, request: &'a AcquireRequest) -> Waiter<'a> {
        let wait = Arc::new(Wait::until(BootTime::NEVER));
        let shared = Arc::clone(&wait);
        let waiter: Waiter<'a> = Box::pin(async move { self.b.acquire(request, &shared).await });
        match select(waiter, pin!(wait.queued.wait())).await {
            Either::Left((result, _)) => panic!("did not wait: {result:?}"),
            Either::Right((_, waiter)) => waiter,
        }
    }

    /// Checks that the waiter is not granted, while it gets time to react to earlier changes.
    async fn assert_waits(&self, waiter: &mut Waiter<'_>) {
        for _ in 0..5 {
            self.b.ping().await.expect("a response");
            let poll =
                std::future::poll_fn(|context| Poll::Ready(waiter.as_mut().poll(context))).await;
            assert!(poll.is_pending(), "{poll:?}");
        }
    }

    async fn inspect(&self, lock: &str) -> LockInfo {
        self.b.inspect(&InspectQuery::Name(name(lock))).await.expect("a response").remove(0)
    }
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn permits(count: u32) -> LockMode {
    LockMode::Permits { count, capacity: 3 }
}

async fn try_one(store: &dyn Store, request: &AcquireRequest) -> TryAcquire {
    store
        .try_acquire(from_ref(request), BatchMode::Independent)
        .await
        .expect("a response")
        .remove(0)
}

#[track_caller]
fn granted(result: TryAcquire) -> Grant {
    let TryAcquire::Granted(grant) = result else { panic!("not granted: {result:?}") };
    grant
}

#[track_caller]
fn rejected(result: TryAcquire) -> ErrorKind {
    let TryAcquire::Rejected(error) = result else { panic!("not rejected: {result:?}") };
    error.kind()
}

async fn release(store: &dyn Store, request: &AcquireRequest, in_doubt: bool) -> ReleaseResponse {
    store.release(&[LeaseRef::of(request)], in_doubt).await.expect("a response")[0]
}

async fn renew(store: &dyn Store, request: &AcquireRequest) -> RenewResponse {
    store.renew(&[LeaseRef::of(request)]).await.expect("a response")[0]
}

async fn a_lock_excludes_until_it_is_released(it: &Fixture) {
    let (first, grant) = it.hold("x", Exclusive).await;
    let remaining = grant.valid_until.since(it.env.now());
    assert!(TTL / 2 < remaining && remaining < TTL, "{remaining:?}");
    assert!(it.is_busy("x", Exclusive).await);
    assert!(matches!(
        try_one(&*it.a, &it.request("x", Exclusive)).await,
        TryAcquire::Busy(Some(_))
    ));
    assert_eq!(release(&*it.a, &first, false).await, ReleaseResponse::Released);
    let (_, next) = it.hold("x", Exclusive).await;
    assert!(next.fencing_token > grant.fencing_token && grant.fencing_token.is_some());
    assert_eq!(release(&*it.a, &first, false).await, ReleaseResponse::NotHeld);
    assert!(matches!(renew(&*it.a, &first).await, RenewResponse::Lost(_)));
    assert!(it.is_busy("x", Exclusive).await, "the first holder released its successor");
}

async fn a_repeated_request_confirms_the_same_lease(it: &Fixture) {
    for (lock, mode) in [("x", Exclusive), ("r", Shared), ("p", permits(2))] {
        let (request, grant) = it.hold(lock, mode).await;
        assert_eq!(granted(try_one(&*it.a, &request).await).fencing_token, grant.fencing_token);
        assert_eq!(it.inspect(lock).await.holder_count, 1);
    }
}

async fn similar_names_are_separate_locks(it: &Fixture) {
    let names = ["a/b", "a/", "a", "ab", "/", "a/b/", "a\0", "ä 日本", "a/1f-0"];
    let mut held = Vec::new();
    for lock in names {
        held.push(it.hold(lock, Exclusive).await.0);
    }
    let all = InspectQuery::Prefix { prefix: "a".to_owned(), after: Some(name("a")), limit: 5 };
    let listed = it.b.inspect(&all).await.expect("a response");
    let listed: Vec<_> = listed
        .iter()
        .map(|lock| (lock.name.as_str(), lock.holder_count, lock.waiter_count))
        .collect();
    assert_eq!(listed, ["a\0", "a/", "a/1f-0", "a/b", "a/b/"].map(|lock| (lock, 1, 0)));
    for (lock, request) in names.into_iter().zip(&held) {
        assert!(it.is_busy(lock, Exclusive).await, "{lock}");
        release(&*it.a, request, false).await;
        assert!(!it.is_busy(lock, Exclusive).await, "{lock}");
    }
}

async fn waiters_are_granted_in_order(it: &Fixture) {
    let (holder, mut last) = it.hold("x", Exclusive).await;
    let requests = [(); 5].map(|()| it.waiting("x", Exclusive));
    let mut waiters = Vec::new();
    for request in &requests {
        waiters.push(it.enqueue(request).await);
    }
    release(&*it.a, &holder, false).await;
    assert!(it.is_busy("x", Exclusive).await, "a newcomer overtook the waiters");
    for request in &requests {
        let grant = waiters.remove(0).await.expect("granted");
        assert!(grant.fencing_token > last.fencing_token);
        for waiter in &mut waiters {
            it.assert_waits(waiter).await;
        }
        assert_eq!(release(&*it.b, request, false).await, ReleaseResponse::Released);
        last = grant;
    }
}

async fn a_cancelled_waiter_does_not_let_its_successor_overtake(it: &Fixture) {
    let (holder, _) = it.hold("x", Exclusive).await;
    let (cancelled, successor) = (it.waiting("x", Exclusive), it.waiting("x", Exclusive));
    let first = it.enqueue(&cancelled).await;
    let mut second = it.enqueue(&successor).await;
    it.assert_waits(&mut second).await;
    drop(first);
    assert_eq!(release(&*it.b, &cancelled, true).await, ReleaseResponse::Dequeued);
    it.assert_waits(&mut second).await;
    release(&*it.a, &holder, false).await;
    second.await.expect("granted");
}

async fn a_late_request_of_a_released_attempt_is_rejected(it: &Fixture) {
    let late = it.request("x", Exclusive);
    assert_eq!(release(&*it.a, &late, true).await, ReleaseResponse::NotHeld);
    assert_eq!(rejected(try_one(&*it.a, &late).await), ErrorKind::Cancelled);
    assert!(!it.is_busy("x", Exclusive).await);
}

async fn a_full_queue_rejects_a_waiter(it: &Fixture) {
    it.hold("x", Exclusive).await;
    let (first, mut second) = (it.waiting("x", Exclusive), it.waiting("x", Exclusive));
    let _waiter = it.enqueue(&first).await;
    second.wait.iter_mut().for_each(|wait| wait.max_queue = 1);
    let error = it.b.acquire(&second, &Wait::until(BootTime::NEVER)).await.expect_err("full");
    assert_eq!((error.kind(), it.inspect("x").await.waiter_count), (ErrorKind::QueueFull, 1));
}

async fn readers_share_and_do_not_overtake_a_writer(it: &Fixture) {
    let readers = [it.hold("x", Shared).await, it.hold("x", Shared).await];
    let writer = it.waiting("x", Exclusive);
    let mut writing = it.enqueue(&writer).await;
    assert!(it.is_busy("x", Shared).await);
    let late = [(); 2].map(|()| it.waiting("x", Shared));
    let reading = [it.enqueue(&late[0]).await, it.enqueue(&late[1]).await];
    release(&*it.a, &readers[1].0, false).await;
    it.assert_waits(&mut writing).await;
    release(&*it.a, &readers[0].0, false).await;
    let token = writing.await.expect("granted").fencing_token;
    assert!(readers.iter().all(|(_, grant)| grant.fencing_token < token));
    release(&*it.b, &writer, false).await;
    assert!(
        join_all(reading)
            .await
            .into_iter()
            .all(|grant| grant.expect("granted").fencing_token >= token)
    );
}

async fn a_downgrade_admits_readers_but_no_writer(it: &Fixture) {
    let (writer, grant) = it.hold("x", Exclusive).await;
    let reader = it.waiting("x", Shared);
    let mut reading = it.enqueue(&reader).await;
    it.assert_waits(&mut reading).await;
    let shared = [AcquireRequest { mode: Shared, client_info: Arc::default(), ..writer }];
    let result = it.a.try_acquire(&shared, BatchMode::Convert).await.expect("a response").remove(0);
    assert_eq!(granted(result).fencing_token, grant.fencing_token);
    reading.await.expect("granted");
    release(&*it.b, &reader, false).await;
    assert!(it.is_busy("x", Exclusive).await);
    assert_eq!(it.inspect("x").await.holder.expect("held").client_info.note, "wants x");
    release(&*it.a, &shared[0], false).await;
    let result = it.a.try_acquire(&shared, BatchMode::Convert).await.expect("a response").remove(0);
    assert_eq!(rejected(result), ErrorKind::Cancelled);
}

async fn permits_are_limited_by_the_capacity(it: &Fixture) {
    let holders = [it.hold("x", permits(1)).await.0, it.hold("x", permits(1)).await.0];
    assert!(it.is_busy("x", permits(2)).await);
    let (large, small) = (it.waiting("x", permits(2)), it.waiting("x", permits(1)));
    let (first, mut second) = (it.enqueue(&large).await, it.enqueue(&small).await);
    it.assert_waits(&mut second).await;
    release(&*it.a, &holders[0], false).await;
    first.await.expect("granted");
    it.assert_waits(&mut second).await;
    release(&*it.a, &holders[1], false).await;
    second.await.expect("granted");
    assert_eq!(it.inspect("x").await.holder_count, 2);
}

async fn a_conflicting_mode_is_rejected(it: &Fixture) {
    it.hold("x", permits(1)).await;
    for mode in [Exclusive, Shared, LockMode::Permits { count: 1, capacity: 4 }] {
        assert_eq!(
            rejected(try_one(&*it.b, &it.request("x", mode)).await),
            ErrorKind::InvalidInput
        );
        let waited = it.b.acquire(&it.waiting("x", mode), &Wait::until(BootTime::NEVER)).await;
        assert_eq!(waited.expect_err("a conflict").kind(), ErrorKind::InvalidInput);
    }
    let lock = it.inspect("x").await;
    assert_eq!((lock.holder_count, lock.waiter_count), (1, 0));
}

async fn an_atomic_batch_grants_all_or_none(it: &Fixture) {
    it.hold("r", Shared).await;
    let (blocker, _) = it.hold("z", Exclusive).await;
    let batch = || {
        [("f", Exclusive), ("r", Shared), ("z", Exclusive)]
            .map(|(lock, mode)| it.request(lock, mode))
    };
    let results = it.b.try_acquire(&batch(), BatchMode::Atomic).await.expect("a response");
    assert!(
        matches!(
            results[..],
            [TryAcquire::Busy(None), TryAcquire::Busy(None), TryAcquire::Busy(Some(_))]
        ),
        "{results:?}"
    );
    assert_eq!((it.inspect("f").await.holder_count, it.inspect("r").await.holder_count), (0, 1));
    release(&*it.a, &blocker, false).await;
    it.b.try_acquire(&batch(), BatchMode::Atomic)
        .await
        .expect("a response")
        .into_iter()
        .for_each(|it| _ = granted(it));

    let size = it.b.capabilities().max_atomic_batch.min(200);
    let largest: Vec<_> =
        (0..size).map(|index| it.request(&format!("m{index}"), Exclusive)).collect();
    it.b.try_acquire(&largest, BatchMode::Atomic)
        .await
        .expect("a response")
        .into_iter()
        .for_each(|it| _ = granted(it));
    let leases: Vec<_> = largest.iter().map(LeaseRef::of).collect();
    assert!(
        it.b.renew(&leases)
            .await
            .expect("a response")
            .iter()
            .all(|it| matches!(it, RenewResponse::Renewed { .. }))
    );
    assert_eq!(
        it.b.release(&leases, false).await.expect("a response"),
        vec![ReleaseResponse::Released; size]
    );
}

async fn an_unrenewed_lease_expires_after_its_deadline(it: &Fixture) {
    for (lock, auto_renew) in [("crashed", true), ("fixed", false)] {
        let holder = AcquireRequest { ttl: SHORT_TTL, auto_renew, ..it.request(lock, Exclusive) };
        let grant = granted(try_one(&*it.a, &holder).await);
        let next = it.b.acquire(&it.waiting(lock, Exclusive), &Wait::until(BootTime::NEVER)).await;
        assert!(it.env.now() > grant.valid_until + LOCK_DELAY, "granted within the lock-delay");
        assert!(next.expect("granted").fencing_token > grant.fencing_token);
        assert!(matches!(renew(&*it.a, &holder).await, RenewResponse::Lost(_)));
    }
}

async fn a_renewal_can_extend_the_ttl(it: &Fixture) {
    for auto_renew in [true, false] {
        let short = |lock| AcquireRequest {
            ttl: 2 * SHORT_TTL,
            auto_renew,
            ..it.request(&format!("{lock}{auto_renew}"), Exclusive)
        };
        let (extended, control) = (short("extended"), short("control"));
        granted(try_one(&*it.a, &extended).await);
        granted(try_one(&*it.a, &control).await);
        let response = renew(&*it.a, &AcquireRequest { ttl: TTL, ..extended.clone() }).await;
        assert!(
            matches!(response, RenewResponse::Renewed { granted_ttl } if granted_ttl >= TTL + LOCK_DELAY)
        );
        // A renewal for the original ttl must not shorten the lease again.
        renew(&*it.a, &extended).await;
        let waiter = it.waiting(control.name.as_str(), Exclusive);
        it.b.acquire(&waiter, &Wait::until(BootTime::NEVER)).await.expect("granted");
        assert!(it.inspect(extended.name.as_str()).await.holder.expect("held").store_ttl > TTL / 2);
    }
}

async fn a_force_release_ends_only_the_named_lease(it: &Fixture) {
    let (victim, grant) = it.hold("x", Exclusive).await;
    let (bystander, _) = it.hold("y", Exclusive).await;
    let request = it.waiting("x", Exclusive);
    let waiter = it.enqueue(&request).await;
    let options = ForceReleaseOptions {
        fencing_token: grant.fencing_token,
        ..ForceReleaseOptions::because("a test")
    };
    let result = it.b.force_release(&victim.name, &options).await.expect("a response");
    assert!(
        matches!(result, ForceReleaseResult::Released { fencing_token, .. } if Some(fencing_token) == grant.fencing_token)
    );
    waiter.await.expect("granted");
    assert_eq!(
        it.b.force_release(&victim.name, &options).await.expect("a response"),
        ForceReleaseResult::NotHeld
    );
    let responses = it.a.renew(&[&victim, &bystander].map(LeaseRef::of)).await.expect("a response");
    assert!(
        matches!(responses[..], [RenewResponse::Lost(_), RenewResponse::Renewed { .. }]),
        "{responses:?}"
    );
    assert_eq!(rejected(try_one(&*it.a, &victim).await), ErrorKind::Cancelled);
}

async fn a_transfer_keeps_the_token_and_succeeds_once(it: &Fixture) {
    for (lock, mode) in [("exclusive", Exclusive), ("shared", Shared), ("permits", permits(3))] {
        let first = AcquireRequest { owner: Some(Owner::from_id(7)), ..it.request(lock, mode) };
        let token = granted(try_one(&*it.a, &first).await).fencing_token;
        let [detached, one, other] = [(); 3].map(|()| it.request(lock, mode));
        let detach =
            TransferRequest { from: first.attempt_id, to: LeaseRef::of(&detached), resumer: None };
        for _ in 0..2 {
            let grant = it.a.transfer(&detach).await.expect("a response");
            assert_eq!(grant.expect("held").fencing_token, token);
        }
        let holder = it.inspect(lock).await.holder.expect("held");
        assert_eq!((holder.owner, holder.client_info), (None, first.client_info.clone()));
        assert!(matches!(renew(&*it.a, &first).await, RenewResponse::Lost(_)));
        assert_eq!(release(&*it.a, &first, false).await, ReleaseResponse::NotHeld);

        let resumers = [(&it.a, &one), (&it.b, &other)];
        let resume = async |(store, request): (&Arc<dyn Store>, &AcquireRequest)| {
            let (to, resumer) = (LeaseRef::of(request), Some(Arc::clone(&request.client_info)));
            let request = TransferRequest { from: detached.attempt_id, to, resumer };
            store.transfer(&request).await.expect("a response").map(|grant| grant.fencing_token)
        };
        let tokens = join_all(resumers.map(resume)).await;
        assert_eq!(tokens.iter().flatten().collect::<Vec<_>>(), [&token]);
        let winner = usize::from(tokens[0].is_none());
        let ((store, request), (loser_store, loser)) = (resumers[winner], resumers[1 - winner]);
        assert_eq!(release(&**loser_store, loser, true).await, ReleaseResponse::NotHeld);
        let conflicting = if mode == Shared { Exclusive } else { mode };
        assert!(it.is_busy(lock, conflicting).await);
        assert!(matches!(renew(&**store, request).await, RenewResponse::Renewed { .. }));
        assert_eq!(release(&**store, request, false).await, ReleaseResponse::Released);
        assert!(!it.is_busy(lock, conflicting).await);
    }
}

async fn a_transfer_can_shorten_a_lease(it: &Fixture) {
    let shorten = async |(lock, mode): (&str, LockMode)| {
        let (first, _) = it.hold(lock, mode).await;
        let to = LeaseRef { ttl: SHORT_TTL, ..LeaseRef::of(&it.request(lock, mode)) };
        let sent = it.env.now();
        let request = TransferRequest { from: first.attempt_id, to, resumer: None };
        it.a.transfer(&request).await.expect("a response").expect("held");
        let waiter = it.waiting(lock, Exclusive);
        it.b.acquire(&waiter, &Wait::until(BootTime::NEVER)).await.expect("granted");
        let waited = it.env.now().since(sent);
        assert!(SHORT_TTL < waited && waited < TTL / 2, "{waited:?}");
    };
    join_all([("exclusive", Exclusive), ("shared", Shared)].map(shorten)).await;
}

async fn inspection_shows_holders_and_waiters(it: &Fixture) {
    assert_eq!(it.inspect("x").await.holder, None);
    let (_, grant) = it.hold("x", Exclusive).await;
    let request = it.waiting("x", Shared);
    let _waiter = it.enqueue(&request).await;
    let LockInfo { holder: Some(holder), holder_count: 1, waiters, waiter_count: 1, .. } =
        it.inspect("x").await
    else {
        panic!("expected one holder and one waiter");
    };
    assert_eq!(
        (holder.mode, Some(holder.fencing_token), &*holder.client_info.note),
        (Exclusive, grant.fencing_token, "wants x")
    );
    assert!(
        TTL / 2 < holder.remaining_ttl && holder.remaining_ttl < holder.store_ttl,
        "{holder:?}"
    );
    assert_eq!((waiters[0].mode, &*waiters[0].client_info.note), (Shared, "wants x"));
}

async fn the_wait_graph_shows_an_owners_waits(it: &Fixture) {
    let [holding, waiting] = [1, u128::MAX].map(Owner::from_id);
    let holder = AcquireRequest { owner: Some(holding), ..it.request("x", Exclusive) };
    granted(try_one(&*it.a, &holder).await);
    let request = AcquireRequest { owner: Some(waiting), ..it.waiting("x", Exclusive) };
    let waiter = it.enqueue(&request).await;
    let edges =
        async |owner| it.a.wait_graph().expect("a graph").edges(owner).await.expect("a response");
    let found: Vec<_> =
        edges(waiting).await.iter().map(|edge| (edge.attempt, edge.holders[0].owner)).collect();
    assert_eq!((found, edges(holding).await), (vec![(request.attempt_id, Some(holding))], vec![]));
    release(&*it.a, &holder, false).await;
    waiter.await.expect("granted");
    assert_eq!(edges(waiting).await, []);
}

async fn kv_writes_are_conditional(it: &Fixture) {
    let (kv, key) = (it.a.kv().expect("a key-value API"), name("x"));
    let set = async |version, value: &[u8], ttl| {
        kv.compare_and_set(&key, version, value, ttl).await.expect("a response")
    };
    let (true, Some(first)) = set(0, b"one", None).await else { panic!("not written") };
    assert_eq!(set(0, b"two", Some(TTL)).await, (false, Some(first.clone())));
    let (true, Some(second)) = set(first.version, b"\xff", Some(TTL)).await else {
        panic!("not written")
    };
    let read =
        it.b.kv().expect("a key-value API").get(&key).await.expect("a response").expect("an entry");
    assert!(
        second.version > first.version && (read.version, &*read.value) == (second.version, b"\xff")
    );
    assert!(read.remaining_ttl.is_some_and(|ttl| TTL / 2 < ttl && ttl <= TTL), "{read:?}");
    assert!(!it.is_busy("x", Exclusive).await, "an entry is not a lock");
    assert_eq!(set(second.version, b"", Some(Duration::ZERO)).await, (true, None));
    assert!(set(0, b"three", None).await.1.is_some_and(|third| third.version > second.version));
}

async fn kv_changes_and_expiry_are_seen(it: &Fixture) {
    // SQLite sends no notifications until a write has created its file.
    it.hold("first", Exclusive).await;
    let ([writer, watcher], key) =
        ([&it.a, &it.b].map(|store| store.kv().expect("a key-value API")), name("x"));
    let watch = async |version| watcher.watch(&key, version, TTL).await.expect("a response");
    assert!(matches!(watch(0).await, WatchResponse::Unchanged { .. }));
    let (_, entry) =
        writer.compare_and_set(&key, 0, b"one", Some(4 * SHORT_TTL)).await.expect("a response");
    it.listener.kv_changed.notified().await;
    let version = entry.expect("written").version;
    assert!(
        matches!(watch(0).await, WatchResponse::Changed(Some(entry)) if entry.version == version)
    );
    // A store either reports when the entry expires, or notifies its expiry.
    while let WatchResponse::Unchanged { remaining_ttl } = watch(version).await {
        let expiry =
            it.env.sleep_until(remaining_ttl.map_or(BootTime::NEVER, |ttl| it.env.now() + ttl));
        select(expiry, pin!(it.listener.kv_changed.notified())).await;
    }
    assert_eq!(watch(version).await, WatchResponse::Changed(None));
}

async fn a_closed_store_rejects_requests(it: &Fixture) {
    it.hold("x", Exclusive).await;
    it.a.close().await;
    assert!(it.is_busy("x", Exclusive).await, "closing a store ends no lease");
    // The memory store has nothing to close.
    if it.a.capabilities().store != "memory" {
        assert_eq!(it.a.ping().await.expect_err("closed").kind(), ErrorKind::ShutDown);
    }
}
