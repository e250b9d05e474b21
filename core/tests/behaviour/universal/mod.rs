//! The cases that every [`Store`] must pass, whatever its protocol. They run in real time.

mod acquire;
mod inspect;
mod kv;
mod lease;

use std::pin::{Pin, pin};
use std::slice::from_ref;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold::raw::{
    AcquireRequest, AttemptId, BatchMode, BootTime, Env, Grant, InspectQuery, LeaseRef,
    QueueOptions, ReleaseResponse, RenewResponse, Store, StoreListener, TryAcquire, Wait,
};
use leasehold::{ClientInfo, ErrorKind, LockInfo, LockMode, LostReason, Name, Result, block_on};
use leasehold_testkit::cases;
use leasehold_testkit::deployments::Target;
use tokio::sync::Notify;

use crate::Case;

const TTL: Duration = Duration::from_secs(60);
const SHORT_TTL: Duration = Duration::from_millis(500);
const LOCK_DELAY: Duration = Duration::from_millis(500);
/// A case that runs longer than this is considered hung.
const TIMEOUT: Duration = Duration::from_secs(50);

pub(crate) const CASES: &[Case] = cases![
    with Stores::run;
    [Tokens]:
        acquire::lock_is_exclusive_until_released,
        lease::unrenewed_lease_expires_after_deadline,
        lease::force_release_ends_only_specified_lease;
    [Listing]:
        acquire::similar_names_are_separate_locks;
    [Queue]:
        acquire::waiters_are_granted_in_order,
        acquire::cancelling_waiter_does_not_grant_next_waiter_early,
        acquire::full_queue_rejects_waiter;
    // A record store never sees a request, only a write. Its simulation repeats and delays those.
    [Lacks(&Records)]:
        acquire::repeated_request_confirms_same_lease;
    [Tombstones, Lacks(&Records)]:
        acquire::delayed_request_of_released_attempt_is_rejected;
    [Shared, Queue]:
        acquire::readers_share_and_do_not_overtake_writer,
        acquire::downgrade_admits_readers_but_no_writer,
        inspect::inspect_shows_holders_and_waiters;
    [Permits, Queue]:
        acquire::permits_are_limited_by_capacity,
        inspect::inspect_truncates_holders_but_counts_all;
    [Shared, Permits]:
        acquire::conflicting_mode_is_rejected;
    [AtomicBatch, Shared]:
        acquire::atomic_batch_grants_all_or_none;
    [TtlIncrease]:
        lease::renewal_can_increase_ttl;
    [Transfer]:
        lease::transfer_keeps_token_and_succeeds_once,
        lease::transfer_can_shorten_lease;
    [DeadlockDetection]:
        inspect::wait_graph_shows_waits_of_owner;
    [Kv]:
        kv::kv_writes_are_conditional;
    [Kv, Listing]:
        kv::kv_lists_live_entries_by_prefix;
    [WatchEvents]:
        kv::kv_watch_reports_changes_and_expiry;
    []:
        lease::closed_store_rejects_requests;
    [Shared]:
        acquire::epoch_lies_between_writers_tokens;
];

/// Two clients of one store.
struct Stores {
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

impl Stores {
    fn run(target: &Target<'_>, case: impl AsyncFnOnce(&Self)) {
        let (env, url) = (
            leasehold::raw::default_env().expect("the runtime starts"),
            leasehold::parse_url(target.url()).expect("a URL"),
        );
        let listener = Arc::<Listener>::default();
        let [a, b] = [(); 2].map(|()| leasehold::raw::open(&url, &env).expect("a store"));
        for store in [&a, &b] {
            store.subscribe(Arc::downgrade(&listener) as _);
        }
        let timeout = env.sleep_until(env.now() + TIMEOUT);
        let stores = Self { env, a, b, listener };
        assert!(
            matches!(block_on(select(pin!(case(&stores)), timeout)), Either::Left(_)),
            "timed out"
        );
    }

    fn waiting(&self, lock: &str, mode: LockMode) -> AcquireRequest {
        let (waiter_ttl, handoff_ttl, heartbeat_interval) = (TTL, TTL, Duration::from_secs(1));
        let wait = QueueOptions {
            waiter_ttl,
            handoff_ttl,
            direct_handoff: false,
            heartbeat_interval,
            max_queue: 100,
            priority: 0,
            token_count: 1,
            backlog: 0,
        };
        AcquireRequest { wait: Some(wait), ..new_request(lock, mode) }
    }

    /// Returns the locks whose modes the store supports.
    fn supported<const N: usize>(
        &self,
        locks: [(&'static str, LockMode); N],
    ) -> impl Iterator<Item = (&'static str, LockMode)> {
        let modes = self.a.capabilities().modes;
        locks.into_iter().filter(move |(_, mode)| match mode {
            LockMode::Exclusive => true,
            LockMode::Shared => modes.shared,
            LockMode::Permits { .. } => modes.permits,
        })
    }

    /// Acquires a free lock through the first client.
    async fn hold(&self, lock: &str, mode: LockMode) -> (AcquireRequest, Grant) {
        let request = new_request(lock, mode);
        let grant = granted(try_one(&*self.a, &request).await);
        (request, grant)
    }

    /// Returns whether the second client finds the lock busy. If not, it holds the lock afterwards.
    async fn is_busy(&self, lock: &str, mode: LockMode) -> bool {
        match try_one(&*self.b, &new_request(lock, mode)).await {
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

pub(crate) fn new_request(lock: &str, mode: LockMode) -> AcquireRequest {
    let mut client_info = ClientInfo::default();
    client_info.note = format!("wants {lock}");
    client_info.traceparent =
        Some("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01".into());
    AcquireRequest {
        name: name(lock),
        mode,
        attempt_id: leasehold::raw::default_env().expect("the runtime starts").attempt_id(),
        ttl: TTL,
        lock_delay: LOCK_DELAY,
        auto_renew: true,
        wait: None,
        owner: None,
        client_info: Arc::new(client_info),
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
