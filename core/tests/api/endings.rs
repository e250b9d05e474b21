//! What is sent to the store of a lease or an attempt that ends while requests of it are under way, in
//! virtual time. A renewal that outlives its lease does no harm to the lock, for a store refuses it;
//! but it is sent for ever (hazard 15). An attempt that nobody ends keeps the lock for a whole ttl.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::common::{millis, seconds};
use leasehold::Runtime;
use leasehold::store::memory::{MemoryStore, Shared};
use leasehold::store::queue::{AcquireResponse, BackendListener, QueueBackend};
use leasehold::store::{
    AcquireRequest, BatchMode, Capabilities, ForceReleaseOptions, ForceReleaseResult, InspectQuery,
    LeaseRef, LockInfo, ReleaseResponse, RenewResponse, WaitForGraph,
};
use leasehold::sys::{BoxFuture, Env};
use leasehold::{Client, ClientOptions, Error, ErrorKind, LostReason, Name, ReleaseStatus, Result};
use leasehold_testkit::VirtualRuntime;

/// A store that counts the renewals of leases, and may be out of reach.
struct Counting {
    store: MemoryStore,
    renewals: AtomicUsize,
    /// Asks and renewals are carried out and never answered.
    silent: AtomicBool,
    /// No release comes through.
    away: AtomicBool,
    /// Releases are neither carried out nor answered.
    stuck: AtomicBool,
    /// Asks are refused, as by a server without room.
    full: AtomicBool,
    /// Releases are refused, as those of a user without rights.
    barred: AtomicBool,
    /// The next ask is carried out twice, and its last lock is taken back in between.
    twice: AtomicBool,
    /// The next ask is answered so much later, in ms.
    late: AtomicU64,
    /// What happens while its client uses it for the first time.
    meanwhile: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    sys: Env,
}

impl QueueBackend for Counting {
    fn capabilities(&self) -> &Capabilities {
        self.store.capabilities()
    }
    fn acquire<'a>(
        &'a self,
        asks: &'a [AcquireRequest],
        how: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            if self.full.load(Ordering::Relaxed) {
                return Err(Error::new(ErrorKind::StoreFailed, "there is no room"));
            }
            if self.twice.swap(false, Ordering::Relaxed) {
                self.store.acquire(asks, how).await?;
                let why = ForceReleaseOptions::because("a test");
                self.store.force_release(&asks[asks.len() - 1].name, &why).await?;
            }
            let answers = self.store.acquire(asks, how).await;
            if self.silent.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            let late = self.late.swap(0, Ordering::Relaxed);
            self.sys.sleep_until(self.sys.now() + millis(late)).await;
            answers
        })
    }
    fn renew<'a>(&'a self, holds: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        self.renewals.fetch_add(holds.len(), Ordering::Relaxed);
        Box::pin(async move {
            let answers = self.store.renew(holds).await;
            if self.silent.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            answers
        })
    }
    fn release<'a>(
        &'a self,
        holds: &'a [LeaseRef],
        cancel: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        if self.stuck.load(Ordering::Relaxed) {
            return Box::pin(std::future::pending());
        }
        if self.away.load(Ordering::Relaxed) {
            let error = Error::new(ErrorKind::StoreUnavailable, "the network is down");
            return Box::pin(std::future::ready(Err(error)));
        }
        if self.barred.load(Ordering::Relaxed) {
            let error = Error::new(ErrorKind::StoreFailed, "there is no right to do so");
            return Box::pin(std::future::ready(Err(error)));
        }
        self.store.release(holds, cancel)
    }
    fn inspect<'a>(&'a self, what: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        self.store.inspect(what)
    }
    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        why: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        self.store.force_release(name, why)
    }
    fn subscribe(&self, to: Weak<dyn BackendListener>) {
        if let Some(meanwhile) = self.meanwhile.lock().unwrap().take() {
            meanwhile();
        }
        self.store.subscribe(to);
    }
    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        self.store.ping()
    }
    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        self.store.wait_graph()
    }
}

/// A client of such a store, and what it runs on.
fn stage() -> (VirtualRuntime, Arc<Counting>, Client, Arc<Runtime>) {
    let world = VirtualRuntime::new(0);
    let store = Arc::new(Counting {
        store: MemoryStore::new(Arc::new(Shared::default()), world.env().clock()),
        renewals: AtomicUsize::new(0),
        silent: AtomicBool::new(false),
        away: AtomicBool::new(false),
        stuck: AtomicBool::new(false),
        full: AtomicBool::new(false),
        barred: AtomicBool::new(false),
        twice: AtomicBool::new(false),
        late: AtomicU64::new(0),
        meanwhile: Mutex::default(),
        sys: world.env(),
    });
    let runtime = Arc::new(Runtime::new(world.env()));
    let options = ClientOptions { runtime: Some(Arc::clone(&runtime)), ..ClientOptions::default() };
    let client = Client::from_queue_backend(Arc::clone(&store) as Arc<dyn QueueBackend>, options)
        .expect("a client");
    (world, store, client, runtime)
}

#[test]
fn a_lease_that_was_given_back_is_renewed_no_more() {
    let (world, store, client, _) = stage();
    let renewals = || store.renewals.load(Ordering::Relaxed);
    let take = |name: &str| world.run(client.lock(name).ttl(seconds(3)).acquire()).expect("free");

    let (kept, given) = (take("kept"), take("given"));
    world.advance(seconds(30));
    let both = renewals();
    assert!(both >= 2 * 9, "{both} renewals of two leases in ten ttls");
    assert_eq!(world.run(given.release()), ReleaseStatus::Released);
    world.advance(seconds(30));
    let one = renewals() - both;
    assert!((9..=both * 2 / 3).contains(&one), "{one} renewals of the lease that is kept");
    assert_eq!(world.run(kept.release()), ReleaseStatus::Released);
    let before = renewals();
    world.advance(seconds(60));
    assert_eq!(renewals(), before, "nobody holds anything");
}

/// A renewal that was carried out and not answered yet makes the store keep the lock for longer than
/// the lease knows. Found by the simulator.
#[test]
fn a_lease_is_given_back_for_as_long_as_the_store_may_keep_it() {
    let (world, store, client, _) = stage();
    let lease = world.run(client.lock("a").ttl(seconds(30)).acquire()).expect("free");
    store.silent.store(true, Ordering::Relaxed);
    // Renewed about now, at a third of the ttl: the store keeps it until 43 s or so.
    while store.renewals.load(Ordering::Relaxed) == 0 {
        world.advance(seconds(1));
    }
    store.away.store(true, Ordering::Relaxed);
    drop(lease);
    // Beyond the deadline that the lease knew.
    world.advance(seconds(25));
    let holder = || world.run(client.inspect("a")).expect("a view").holder;
    assert!(holder().is_some(), "the renewal was carried out");
    store.away.store(false, Ordering::Relaxed);
    world.advance(seconds(3));
    assert!(holder().is_none(), "nobody tries to give it back any more");
}

/// The same after a lease was extended, and then by less: the store keeps it for the longer of the two.
/// Found by the simulator.
#[test]
fn a_lease_is_given_back_for_as_long_as_it_was_ever_to_be_kept() {
    let (world, store, client, _) = stage();
    let lease =
        world.run(client.lock("a").ttl(seconds(10)).auto_renew(false).acquire()).expect("free");
    for ttl in [120, 10] {
        world.run(lease.extend(seconds(ttl))).expect("it is held");
    }
    store.away.store(true, Ordering::Relaxed);
    drop(lease);
    world.advance(seconds(60));
    assert!(holder(&world, &store, "a"), "the store keeps it for two minutes");
    store.away.store(false, Ordering::Relaxed);
    world.advance(seconds(10));
    assert!(!holder(&world, &store, "a"), "nobody tries to give it back any more");
}

/// The same where a longest tenure ends it.
#[test]
fn a_tenure_that_lasted_too_long_is_given_back_for_as_long_as_it_is_kept() {
    let (world, store, client, _) = stage();
    let lock = client.lock("a").ttl(seconds(10)).max_hold(seconds(20));
    let lease = world.run(lock.acquire()).expect("free");
    for ttl in [120, 10] {
        world.run(lease.extend(seconds(ttl))).expect("it is held");
    }
    store.away.store(true, Ordering::Relaxed);
    world.advance(seconds(60));
    assert_eq!(lease.lost_reason(), Some(LostReason::MaxHold));
    assert!(holder(&world, &store, "a"), "the store keeps it for two minutes");
    store.away.store(false, Ordering::Relaxed);
    world.advance(seconds(10));
    assert!(!holder(&world, &store, "a"), "nobody tries to give it back any more");
}

/// A lease that is lost since no renewal is answered: those were carried out, and the store would keep it for
/// nobody. Found by the simulator.
#[test]
fn a_lost_lease_is_given_back_that_a_renewal_may_have_made_longer() {
    let (world, store, client, _) = stage();
    let lease = world.run(client.lock("a").ttl(seconds(10)).acquire()).expect("free");
    store.silent.store(true, Ordering::Relaxed);
    assert_eq!(world.run(lease.lost()), LostReason::StoreUnreachable);
    assert!(store.renewals.load(Ordering::Relaxed) > 0);
    world.advance(millis(100));
    assert!(!holder(&world, &store, "a"), "for up to a ttl more");
}

/// The same of a fixed term, which somebody tried to extend.
#[test]
fn a_term_that_is_over_is_given_back_where_it_may_have_been_extended() {
    let (world, store, client, _) = stage();
    let lease =
        world.run(client.lock("a").ttl(seconds(10)).auto_renew(false).acquire()).expect("free");
    world.advance(seconds(8));
    store.silent.store(true, Ordering::Relaxed);
    let error = world.run(lease.extend(seconds(10))).expect_err("not answered");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    assert_eq!(world.run(lease.lost()), LostReason::Expired);
    world.advance(millis(100));
    assert!(!holder(&world, &store, "a"), "for up to a ttl more");
}

/// ... or to have read on.
#[test]
fn a_term_that_is_over_is_given_back_where_it_may_have_been_downgraded() {
    let (world, store, client, _) = stage();
    let writer = client.rwlock("a").write().ttl(seconds(10)).auto_renew(false);
    let lease = world.run(writer.acquire()).expect("free");
    world.advance(seconds(4));
    store.silent.store(true, Ordering::Relaxed);
    let error = world.run(lease.downgrade()).expect_err("not answered");
    assert_eq!(error.kind(), ErrorKind::StoreUnavailable);
    assert_eq!(world.run(lease.lost()), LostReason::Expired);
    world.advance(millis(600));
    assert!(!holder(&world, &store, "a"), "for up to a ttl more");
}

/// A lease is given back as soon as the store takes it, also one that needs a tombstone.
#[test]
fn a_release_that_is_refused_for_a_while_is_tried_again() {
    let (world, store, client, _) = stage();
    let lease = world.run(client.rwlock("a").write().ttl(seconds(60)).acquire()).expect("free");
    store.silent.store(true, Ordering::Relaxed);
    world.run(lease.downgrade()).expect_err("not answered");
    store.barred.store(true, Ordering::Relaxed);
    assert_eq!(world.run(lease.release()), ReleaseStatus::Pending);
    world.advance(seconds(3));
    store.barred.store(false, Ordering::Relaxed);
    world.advance(seconds(3));
    assert!(!holder(&world, &store, "a"), "it is held by nobody");
}

/// Who waits has a place in the queue, which a store that refuses to be asked has still: the lock would go to
/// nobody, for the time of a claim.
#[test]
fn a_wait_that_the_store_refuses_leaves_the_queue() {
    let (world, store, client, _) = stage();
    let lease = world.run(client.lock("a").acquire()).expect("free");
    let mut waiting =
        Box::pin(client.lock("a").owner(client.new_owner().expect("alive")).acquire());
    assert!(world.poll_once(waiting.as_mut()).is_pending());
    store.full.store(true, Ordering::Relaxed);
    let error = world.run(waiting).expect_err("its heartbeat was refused");
    assert_eq!(error.kind(), ErrorKind::StoreFailed, "{error}");
    world.settle();
    assert_eq!(world.run(lease.release()), ReleaseStatus::Released);
    assert!(!holder(&world, &store, "a"), "it is held by nobody");
}

/// What is given back in two ways, one lease with a tombstone and one without, is given back at the same
/// time: whoever leaves several locks waits for a store that is silent as long as for one. Found by the
/// simulator.
#[test]
fn several_leases_are_given_back_in_the_time_of_one() {
    let (world, store, client, _) = stage();
    let locks = ["a", "b"].map(|name| client.rwlock(name).write());
    let leases = world.run(client.multi_lock(locks).acquire()).expect("free");
    store.silent.store(true, Ordering::Relaxed);
    let mut change = Box::pin(leases[0].downgrade());
    assert!(world.poll_once(change.as_mut()).is_pending());
    drop(change);
    store.stuck.store(true, Ordering::Relaxed);
    let mut release = Box::pin(leases.release());
    assert!(world.poll_once(release.as_mut()).is_pending());
    world.advance(seconds(1));
    let Poll::Ready(found) = world.poll_once(release.as_mut()) else {
        panic!("it waits for longer than it would for one lock");
    };
    assert_eq!(found, [ReleaseStatus::Pending; 2]);
    store.stuck.store(false, Ordering::Relaxed);
    world.advance(seconds(8));
    assert!(!["a", "b"].iter().any(|name| holder(&world, &store, name)), "the reaper goes on");
}

/// A proxy that had no answer sends an ask again: one of the locks that the first copy took may have been
/// taken back by then. Nobody cancelled anything, and what else the first copy took is nobody's. Found by
/// the simulator.
#[test]
fn several_that_were_asked_for_twice_are_asked_for_anew() {
    let (world, store, client, _) = stage();
    store.twice.store(true, Ordering::Relaxed);
    let leases = world.run(client.multi_lock(["a", "b"].map(|name| client.lock(name))).acquire());
    let leases = leases.expect("both are free in the end");
    assert!(leases.is_held());
    assert_eq!(world.run(leases.release()), [ReleaseStatus::Released; 2]);
    assert!(!["a", "b"].iter().any(|name| holder(&world, &store, name)), "one is held by nobody");
}

/// The same where each of them is asked for by itself.
#[test]
fn one_of_each_that_was_asked_for_twice_is_asked_for_anew() {
    let (world, store, client, _) = stage();
    store.twice.store(true, Ordering::Relaxed);
    let each = client.multi_lock(["a", "b"].map(|name| client.lock(name))).try_acquire_each();
    for (name, lease) in ["a", "b"].iter().zip(world.run(each).expect("asked")) {
        let lease = lease.expect("nobody cancelled it").expect("it is free in the end");
        assert!(lease.is_held(), "{name}");
        assert_eq!(world.run(lease.release()), ReleaseStatus::Released, "{name}");
    }
    assert!(!["a", "b"].iter().any(|name| holder(&world, &store, name)), "one is held by nobody");
}

/// An answer came after its own lease: what the store has of it yet is the owner's, and yet nothing that
/// the owner could give back. Found by the simulator.
#[test]
fn a_tenure_whose_answer_came_too_late_closes_no_circle() {
    let (world, store, client, _) = stage();
    let lock = client.lock("own").ttl(millis(200)).owner(client.new_owner().expect("alive"));
    store.late.store(250, Ordering::Relaxed);
    store.away.store(true, Ordering::Relaxed);
    let lease = world.run(lock.acquire()).expect("what is left of it ends by itself");
    assert!(lease.is_held());
}

/// A caller who waits is told that the wait is over, whatever it was that took so long: those who wait
/// again after a timeout must not end at a machine that stood still for a moment.
#[test]
fn a_wait_that_ended_before_the_late_answer_was_read_is_a_timeout() {
    let (world, store, client, _) = stage();
    store.late.store(250, Ordering::Relaxed);
    let lock = client.lock("own").ttl(millis(200)).wait(millis(300));
    let mut attempt = Box::pin(lock.acquire());
    assert!(world.poll_once(attempt.as_mut()).is_pending());
    world.advance(millis(400));
    let error = world.run(attempt).expect_err("neither the lease nor the wait is left");
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error:?}");
    world.settle();
    assert!(!holder(&world, &store, "own"), "what was granted is given back");
}

/// A process that ends must wait for a release that is under way: the request may not have left it.
#[test]
fn a_shutdown_waits_for_a_release_that_is_under_way() {
    let (world, store, client, _) = stage();
    let lease = world.run(client.lock("a").ttl(seconds(30)).acquire()).expect("free");
    store.stuck.store(true, Ordering::Relaxed);
    let mut release = Box::pin(lease.release());
    assert!(world.poll_once(release.as_mut()).is_pending());
    let early = world.run(client.close(millis(500)));
    assert!(!early, "the lock was not given back");
    store.stuck.store(false, Ordering::Relaxed);
    world.advance(seconds(1));
    assert_eq!(world.run(release), ReleaseStatus::Pending);
    world.advance(seconds(1));
    assert!(world.run(client.close(seconds(1))), "the reaper gave it back");
}

/// The process may live on when the time for a shutdown is over: what could not be given back in it is given back later.
#[test]
fn a_shutdown_without_the_store_gives_back_when_it_is_there_again() {
    let (world, store, client, _) = stage();
    let lease = world.run(client.lock("a").ttl(seconds(60)).acquire()).expect("free");
    store.away.store(true, Ordering::Relaxed);
    assert!(!world.run(client.close(seconds(1))), "the store is away");
    assert_eq!(lease.lost_reason(), Some(LostReason::Shutdown));
    world.advance(seconds(5));
    store.away.store(false, Ordering::Relaxed);
    world.advance(seconds(4));
    assert!(!holder(&world, &store, "a"), "it is held by nobody");
}

/// Nobody may poll an attempt any more once its process ends: not one whose ask is under way, which need
/// not wait for the lock, ...
#[test]
fn a_shutdown_ends_an_attempt_whose_answer_is_under_way() {
    for process_ends in [false, true] {
        let (world, store, client, runtime) = stage();
        store.silent.store(true, Ordering::Relaxed);
        let mut attempt = Box::pin(client.lock("a").try_acquire());
        assert!(world.poll_once(attempt.as_mut()).is_pending());
        assert!(holder(&world, &store, "a"), "the ask was carried out");
        let ended = match process_ends {
            false => world.run(client.close(seconds(1))),
            true => world.run(runtime.release_all(seconds(1))),
        };
        assert!(ended, "the store answers");
        assert!(!holder(&world, &store, "a"), "nobody holds it");
        world.advance(seconds(20));
        let error = world.run(attempt).expect_err("no answer came");
        assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
    }
}

/// ... nor one whose grant has come.
#[test]
fn a_shutdown_ends_an_attempt_that_was_granted_and_does_not_know() {
    for process_ends in [false, true] {
        let (world, store, client, runtime) = stage();
        let first = world.run(client.lock("a").acquire()).expect("free");
        let mut second = Box::pin(client.lock("a").acquire());
        assert!(world.poll_once(second.as_mut()).is_pending());
        assert_eq!(world.run(first.release()), ReleaseStatus::Released);
        world.advance(millis(1));
        let ended = match process_ends {
            false => world.run(client.close(seconds(1))),
            true => world.run(runtime.release_all(seconds(1))),
        };
        assert!(ended, "the store answers");
        assert!(!holder(&world, &store, "a"), "nobody holds it");
        let error = world.run(second).expect_err("it was ended");
        assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
        assert!(!holder(&world, &store, "a"), "nobody holds it");
        // An exit hook of another may still take a lock.
        let later = world.run(client.lock("a").acquire()).map(drop).map_err(|error| error.kind());
        assert_eq!(later, if process_ends { Ok(()) } else { Err(ErrorKind::ShutDown) });
    }
}

/// ... nor one that stood behind another of its owner's and asks only once that is ended.
#[test]
fn a_shutdown_ends_an_attempt_that_waits_for_its_owner() {
    let (world, store, client, runtime) = stage();
    let held = world.run(client.lock("a").acquire()).expect("free");
    let owner = client.new_owner().expect("an owner");
    let mut waits = [(); 2].map(|()| Box::pin(client.lock("a").owner(owner).acquire()));
    for wait in &mut waits {
        assert!(world.poll_once(wait.as_mut()).is_pending());
    }
    assert!(world.run(runtime.release_all(seconds(1))), "the store answers");
    assert_eq!(held.lost_reason(), Some(LostReason::Shutdown));
    for wait in waits {
        let error = world.run(wait).expect_err("it was ended");
        assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
    }
    assert!(!holder(&world, &store, "a"), "it is held for nobody");
}

/// Of two threads one may be the first to use a client while the other ends it.
#[test]
fn a_shutdown_beside_the_first_use_ends_the_client() {
    let (world, store, client, _runtime) = stage();
    let ended = client.clone();
    *store.meanwhile.lock().unwrap() = Some(Box::new(move || {
        let mut ending = Box::pin(ended.close(seconds(1)));
        let done = ending.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(done, Poll::Ready(true), "there is nothing to end");
    }));
    let error = world.run(client.lock("a").acquire()).expect_err("the client is over");
    assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
    assert!(!holder(&world, &store, "a"), "it is held for nobody");
}

/// Other threads may run on beside the hook that ends a JVM, and come to use a client only then.
#[test]
fn no_client_of_a_process_that_ends_gets_a_lock() {
    let (world, store, client, runtime) = stage();
    let lease = world.run(client.lock("a").acquire()).expect("free");
    assert!(world.run(runtime.shutdown(seconds(1))), "the store answers");
    assert_eq!(lease.lost_reason(), Some(LostReason::Shutdown));
    let options = ClientOptions { runtime: Some(runtime), ..ClientOptions::default() };
    let late = Client::from_queue_backend(Arc::clone(&store) as Arc<dyn QueueBackend>, options)
        .expect("a client");
    for client in [client, late] {
        let error = world.run(client.lock("a").acquire()).expect_err("nobody would give it back");
        assert_eq!(error.kind(), ErrorKind::ShutDown, "{error}");
    }
    assert!(!holder(&world, &store, "a"), "it is held by nobody");
}

fn holder(world: &VirtualRuntime, store: &Counting, name: &str) -> bool {
    let query = InspectQuery::Name(Name::new(name).expect("a name"));
    world.run(store.inspect(&query)).expect("a view")[0].holder.is_some()
}
