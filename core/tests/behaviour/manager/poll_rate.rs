//! The cost of subscribing to release requests, measured in virtual time. A holder polls about as
//! often as it renews, but at most once per second and at least once per minute.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold::raw::Runtime;
use leasehold::raw::memory::{MemoryStore, Shared};
use leasehold::recipes::{RequestReleaseOptions, RequestReleaseResult};
use leasehold::{Client, ClientOptions};
use leasehold_testkit::VirtualRuntime;
use leasehold_testkit::cases;

use crate::common::hooked::{Hooked, Hooks, Request, Response};

pub(super) const STANDALONE: &[super::Standalone] = cases![
    subscriber_polls_no_more_often_than_it_renews,
    holder_without_subscriber_never_polls,
    notification_delivers_request_immediately,
    next_poll_recovers_lost_notification,
];

const HOUR: Duration = Duration::from_secs(3600);

/// A memory store that counts polls and renewals, and can drop notifications.
type CountingStore = Hooked<Counters>;

struct Counters {
    polls: AtomicU64,
    renewals: AtomicU64,
    notifications: bool,
}

impl Hooks for Counters {
    fn handle<'a, T: Send + 'a>(
        &'a self,
        _: &'a MemoryStore,
        request: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T> {
        self.renewals.fetch_add(matches!(request, Request::Renew(_)).into(), Ordering::Relaxed);
        self.polls.fetch_add(matches!(request, Request::KvRead).into(), Ordering::Relaxed);
        send()
    }

    fn on_subscribe(&self) -> bool {
        self.notifications
    }
}

struct Setup {
    runtime: VirtualRuntime,
    store: Arc<CountingStore>,
    client: Client,
    requester: Client,
}

fn setup(notifications: bool) -> Setup {
    let runtime = VirtualRuntime::new(0xA5);
    let shared = Arc::<Shared>::default();
    let store = |notifications| {
        let (polls, renewals) = (AtomicU64::new(0), AtomicU64::new(0));
        Arc::new(Hooked::with_hooks(&runtime, &shared, Counters { polls, renewals, notifications }))
    };
    let client = |store: &Arc<CountingStore>| {
        let client_runtime = Arc::new(Runtime::new(runtime.env()));
        let options = ClientOptions::default().runtime(client_runtime);
        Client::from_queue_backend(Arc::clone(store) as _, options).expect("create a client")
    };
    let (holder_store, requester_store) = (store(notifications), store(true));
    let (client, requester) = (client(&holder_store), client(&requester_store));
    Setup { runtime, store: holder_store, client, requester }
}

fn subscriber_polls_no_more_often_than_it_renews() {
    for (ttl, polls_per_hour) in [(30, 360), (180, 60), (3600, 60), (1, 3600)] {
        let Setup { runtime, store, client, .. } = setup(true);
        let lease = runtime.run(client.lock("kept").ttl(Duration::from_secs(ttl)).acquire());
        let lease = lease.expect("acquire");
        lease.on_release_requested(|request| panic!("{request:?}"));
        runtime.advance(HOUR);
        assert!(lease.is_held());
        let polls = store.polls.load(Ordering::Relaxed);
        let renewals = store.renewals.load(Ordering::Relaxed);
        println!("ttl {ttl} s: {polls} polls and {renewals} renewals in an hour");
        // Allow for 10% jitter and the initial poll.
        assert!(polls * 10 <= polls_per_hour * 11 + 10, "too many polls: {polls}");
        assert!(polls * 11 >= polls_per_hour * 10, "too few polls: {polls}");
        if ttl <= 180 {
            assert!(polls <= renewals + renewals / 5 + 1, "{polls} polls, {renewals} renewals");
        }
    }
}

fn holder_without_subscriber_never_polls() {
    let Setup { runtime, store, client, .. } = setup(true);
    let lease = runtime.run(client.lock("kept").acquire()).expect("acquire");
    runtime.advance(HOUR);
    assert!(lease.is_held());
    assert_eq!(store.polls.load(Ordering::Relaxed), 0);
}

fn notification_delivers_request_immediately() {
    assert_eq!(delivery_delay(true), Duration::ZERO);
}

fn next_poll_recovers_lost_notification() {
    let delay = delivery_delay(false);
    println!("received after {delay:?}");
    assert!(delay > Duration::ZERO && delay <= Duration::from_secs(11), "{delay:?}");
}

/// Returns how long a release request takes to reach the holder of a 30 s lease.
fn delivery_delay(notifications: bool) -> Duration {
    let Setup { runtime, client, requester, .. } = setup(notifications);
    let lease = Arc::new(runtime.run(client.lock("requested").acquire()).expect("acquire"));
    let received_at = Arc::new(AtomicU64::new(0));
    {
        let (received_at, runtime) = (Arc::clone(&received_at), runtime.clone());
        lease.on_release_requested(move |_| {
            received_at.store(runtime.now().as_nanos(), Ordering::Relaxed)
        });
    }
    runtime.advance(Duration::from_millis(1500));
    let sent_at = runtime.now();
    let request = RequestReleaseOptions::new("maintenance", Duration::from_secs(20));
    let result =
        runtime.run(requester.request_release("requested", &request)).expect("request release");
    assert!(matches!(result, RequestReleaseResult::StillHeld { .. }), "{result:?}");
    let received_at = received_at.load(Ordering::Relaxed);
    assert!(received_at > 0, "the request was never received");
    Duration::from_nanos(received_at - sent_at.as_nanos())
}
