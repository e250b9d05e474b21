//! A waiter is handed the lock while one of its own asks is on its way.

use std::sync::Weak;
use std::sync::mpsc;
use std::task::{Context, Waker};

use tokio::sync::SemaphorePermit;

use super::*;
use crate::acquire::{Attempt, ClientContext, LockSpec};
use crate::owner::ProcessInfo;
use crate::runtime::{block_on, native_env};
use crate::store::memory::{MemoryStore, Shared};
use crate::store::{
    BatchMode, Cancel, Capabilities, ForceReleaseOptions, ForceReleaseResult, InspectQuery,
    LockInfo, QueueOptions, ReleaseResponse, RenewResponse,
};
use crate::sys::BoxFuture;
use crate::{LockOptions, Result};

/// A store whose asks can be kept on their way, or be lost.
struct Slow {
    store: MemoryStore,
    /// Without them it is a store that keeps none, or whose clock has stepped past them.
    tombstones: bool,
    gate: tokio::sync::Semaphore,
    /// The next ask of any attempt but these is lost.
    lose: Mutex<Option<Vec<AttemptId>>>,
    told: mpsc::Sender<&'static str>,
}

impl Store for Slow {
    fn capabilities(&self) -> &Capabilities {
        self.store.capabilities()
    }
    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        how: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            let held_back = |request: &AcquireRequest| {
                request.wait.is_some_and(|it| it.company == Company::Releasing)
            };
            let _ =
                self.told.send(if requests.iter().any(held_back) { "held back" } else { "sent" });
            let _pass = self.gate.acquire().await;
            let lost = {
                let mut lose = self.lose.lock().unwrap();
                lose.take_if(|spared| {
                    requests.iter().all(|request| !spared.contains(&request.attempt_id))
                })
                .is_some()
            };
            if lost {
                let _ = self.told.send("lost");
                return Err(Error::new(ErrorKind::StoreUnavailable, "a test"));
            }
            let responses = self.store.acquire(requests, how).await;
            let _ = self.told.send("answered");
            responses
        })
    }
    fn renew<'a>(&'a self, holds: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        self.store.renew(holds)
    }
    fn release<'a>(
        &'a self,
        holds: &'a [LeaseRef],
        cancel: Cancel,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        if self.tombstones {
            return self.store.release(holds, cancel);
        }
        Box::pin(async move {
            let released = self.store.release(holds, Cancel::No).await;
            let _ = self.told.send("released");
            released
        })
    }
    fn inspect<'a>(&'a self, what: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        self.store.inspect(what)
    }
    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        reason: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        self.store.force_release(name, reason)
    }
    fn subscribe(&self, to: Weak<dyn BackendListener>) {
        self.store.subscribe(to);
    }
    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        self.store.ping()
    }
}

fn ask_of(name: &Name, wait: Option<QueueOptions>) -> AcquireRequest {
    AcquireRequest {
        name: name.clone(),
        mode: crate::store::LockMode::Exclusive,
        attempt_id: AttemptId::from_bytes([1; 16]),
        ttl: Duration::from_secs(30),
        lock_delay: Duration::from_secs(3),
        wait,
        owner: None,
        client_info: Arc::default(),
    }
}

const LONG: Duration = Duration::from_secs(20);

/// A lock that `holder` has, and those of one client that wait for it and whose heartbeats can be kept on
/// their way.
struct Scene {
    holder: MemoryStore,
    held: AcquireRequest,
    slow: Arc<Slow>,
    desk: Arc<Desk>,
    requests: mpsc::Receiver<&'static str>,
    attempt: Attempt,
    request: LockSpec,
    tell: mpsc::Sender<u64>,
    /// The fence that a waiter got, once it has given the lock back.
    done: mpsc::Receiver<u64>,
}

impl Scene {
    fn new() -> Self {
        let scene = Self::without_waiters(true);
        scene.one_more();
        scene
    }

    fn without_waiters(tombstones: bool) -> Self {
        let env = native_env().unwrap();
        let (told, requests) = mpsc::channel();
        let shared = Arc::<Shared>::default();
        let holder = MemoryStore::new(Arc::clone(&shared), env.clock());
        let store = MemoryStore::new(shared, env.clock());
        let slow = Arc::new(Slow {
            store,
            tombstones,
            gate: tokio::sync::Semaphore::new(1),
            lose: Mutex::default(),
            told,
        });
        let runtime = Arc::new(Runtime::new(env));
        runtime.reaper.start();
        let desk = Arc::new(Desk::new(&runtime, Arc::clone(&slow) as Arc<dyn Store>, 64));
        let pushed: Arc<dyn BackendListener> = Arc::clone(&desk) as _;
        slow.subscribe(Arc::downgrade(&pushed));

        let name = Name::new("slow").unwrap();
        let held = ask_of(&name, None);
        block_on(holder.acquire(std::slice::from_ref(&held), BatchMode::Independent)).unwrap();
        let attempt = Attempt::new(Arc::new(ClientContext::new(
            runtime,
            Arc::clone(&desk),
            ProcessInfo::default(),
        )));
        let (mode, options) = (crate::store::LockMode::Exclusive, Arc::<LockOptions>::default());
        let request = LockSpec { name, mode, options, apart: false };
        let (tell, done) = mpsc::channel();
        Self { holder, held, slow, desk, requests, attempt, request, tell, done }
    }

    /// Has one more wait for the lock.
    fn one_more(&self) {
        self.come();
        assert_eq!((self.next(), self.next()), ("sent", "answered"), "its first ask");
    }

    /// Has one more ask for the lock.
    fn come(&self) {
        let (attempt, request) = (self.attempt.clone(), self.request.clone());
        let tell = self.tell.clone();
        crate::sys::thread("waits", move || {
            let lease = block_on(attempt.acquire(&request)).unwrap().unwrap();
            let fencing_token = lease.fencing_token();
            block_on(lease.release());
            let _ = tell.send(fencing_token);
        })
        .unwrap();
    }

    /// Has the next ask lost that is of no attempt for which `spared` holds.
    fn lose(&self, spared: impl Fn(EntryId) -> bool) {
        let state = self.desk.state();
        let spared =
            state.ids.iter().filter(|(_, id)| spared(**id)).map(|(attempt_id, _)| *attempt_id);
        *self.slow.lose.lock().unwrap() = Some(spared.collect());
    }

    /// Awaits what is told of asks, whatever others are told of meanwhile.
    fn await_told(&self, what: &str) {
        while self.next() != what {}
    }

    /// The last that came.
    fn last(&self) -> EntryId {
        *self.desk.state().ids.values().max().expect("one waits")
    }

    /// Has the last that came send its heartbeat now, before those of the others are due.
    fn hurry_the_last(&self) {
        loop {
            let last = self.last();
            let mut state = self.desk.state();
            // It may not have seen the answer to its first ask yet.
            if state.schedule.is_coming(last) {
                state.schedule.set(last, self.desk.env.now());
                break;
            }
            drop(state);
            std::thread::yield_now();
        }
        self.desk.wake.notify_one();
    }

    fn next(&self) -> &'static str {
        self.requests.recv_timeout(LONG).expect("an ask")
    }

    fn give_back(&self) {
        block_on(self.holder.release(&[LeaseRef::of(&self.held)], Cancel::No)).unwrap();
    }

    /// Gives the lock back while a heartbeat is on its way, which takes place once `closed` is dropped;
    /// afterwards all `waiters` have had the lock, and nobody has it.
    fn give_back_before(&self, closed: SemaphorePermit<'_>, waiters: usize) {
        self.give_back();
        // Leases given out now would be released within this time.
        let early = || self.done.recv_timeout(Duration::from_millis(500)).ok();
        let early = std::iter::from_fn(early).take(waiters).count();
        drop(closed);
        assert_eq!(self.next(), "answered", "the heartbeat took place");
        for _ in early..waiters {
            self.done.recv_timeout(LONG).expect("granted after the heartbeat was answered");
        }
        let other =
            AcquireRequest { attempt_id: AttemptId::from_bytes([2; 16]), ..self.held.clone() };
        let responses = block_on(self.holder.acquire(&[other], BatchMode::Independent)).unwrap();
        assert!(matches!(responses[0], AcquireResponse::Granted { .. }), "{responses:?}");
    }
}

/// Hazard 26: a heartbeat that is on its way while its waiter is granted the lock, uses it and
/// gives it back.
#[test]
fn a_heartbeat_under_way_takes_no_lock_for_nobody() {
    let scene = Scene::new();
    // From here on asks stay on their way: the first to come is a heartbeat.
    let closed = block_on(scene.slow.gate.acquire()).unwrap();
    assert_eq!(scene.next(), "sent", "its heartbeat");
    scene.give_back_before(closed, 1);
}

/// Hazard 26, too: the same of one that stands behind another of its client, and would have the lock from
/// it with no step of the store.
#[test]
fn a_neighbour_with_a_heartbeat_under_way_is_handed_no_lock() {
    let scene = Scene::new();
    scene.one_more();
    let closed = block_on(scene.slow.gate.acquire()).unwrap();
    scene.hurry_the_last();
    assert_eq!(scene.next(), "sent", "its heartbeat");
    scene.give_back_before(closed, 2);
}

/// The same of one with an ask that was never answered: it may come yet, and what keeps it out is left by a
/// release of its own.
#[test]
fn a_neighbour_with_a_lost_ask_is_handed_no_lock() {
    for first_ask in [true, false] {
        let scene = Scene::new();
        if first_ask {
            scene.lose(|_| true);
            scene.come();
        } else {
            scene.one_more();
            let last = scene.last();
            scene.lose(|id| id != last);
            scene.hurry_the_last();
        }
        scene.await_told("lost");
        scene.await_told("answered");
        scene.give_back();
        let mut token_count = [0; 2].map(|_| scene.done.recv_timeout(LONG).expect("granted"));
        token_count.sort_unstable();
        assert!(
            token_count[1] > token_count[0] + 1,
            "{token_count:?}: not by the store, first ask: {first_ask}"
        );
    }
}

/// The same where no tombstone keeps it out: its grant, or its place in the queue, is given back when it comes. Found
/// by the simulator, with a server whose clock stepped ahead.
#[test]
fn a_heartbeat_that_comes_after_its_end_is_undone() {
    for finds_it_free in [true, false] {
        let scene = Scene::without_waiters(false);
        let mut waits = Box::pin(scene.attempt.acquire(&scene.request));
        assert!(waits.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert_eq!((scene.next(), scene.next()), ("sent", "answered"), "its first ask");
        let closed = block_on(scene.slow.gate.acquire()).unwrap();
        assert_eq!(scene.next(), "sent", "its heartbeat");
        drop(waits);
        assert_eq!(scene.next(), "released", "its end");
        if finds_it_free {
            scene.give_back();
        }
        drop(closed);
        assert_eq!((scene.next(), scene.next()), ("answered", "released"), "for nobody");
        if !finds_it_free {
            scene.give_back();
        }
        let requests = std::slice::from_ref(&scene.held);
        let next = block_on(scene.holder.acquire(requests, BatchMode::Independent)).unwrap();
        assert!(
            matches!(next[0], AcquireResponse::Granted { .. }),
            "free: {finds_it_free}, {next:?}"
        );
    }
}

/// The answer to a second ask would find the waiter gone from the desk, and have its lock given back under it.
#[test]
fn a_hint_sends_no_heartbeat_beside_an_ask_under_way() {
    let scene = Scene::without_waiters(true);
    let hinted = || {
        scene.desk.hint(&scene.request.name);
        scene.desk.take_due(scene.desk.env.now()).len()
    };
    let closed = block_on(scene.slow.gate.acquire()).unwrap();
    scene.come();
    assert_eq!((scene.next(), hinted()), ("sent", 0), "its first ask");
    drop(closed);
    assert_eq!(scene.next(), "answered");
    let closed = block_on(scene.slow.gate.acquire()).unwrap();
    assert_eq!((scene.next(), hinted()), ("sent", 0), "its heartbeat");
    scene.give_back_before(closed, 1);
}

/// A server hands the lock over, crashes and loses it, and lets another have it; then it hears the
/// waiter's heartbeat. Found by the simulator.
#[test]
fn a_hand_off_that_the_store_has_forgotten_is_no_grant() {
    const FORGOTTEN: u64 = 7;
    let scene = Scene::new();
    let closed = block_on(scene.slow.gate.acquire()).unwrap();
    assert_eq!(scene.next(), "sent", "its heartbeat");
    let attempt_id = *scene.desk.state().ids.keys().next().expect("one waits");
    let (fencing_token, provisional_until, behind, followed) = (FORGOTTEN, None, Vec::new(), false);
    scene.desk.on_grant(HandOffNotice {
        attempt_id,
        fencing_token,
        provisional_until,
        behind,
        followed,
    });
    drop(closed);
    assert_eq!(scene.next(), "answered", "it waits, says the store");
    scene.give_back();
    let fencing_token = scene.done.recv_timeout(LONG).expect("granted in the end");
    assert_ne!(fencing_token, FORGOTTEN, "the lock was another's");
}

/// Its claim runs meanwhile, and may be over before the next heartbeat.
#[test]
fn who_was_handed_the_lock_while_its_heartbeat_failed_asks_again_at_once() {
    let scene = Scene::new();
    let closed = block_on(scene.slow.gate.acquire()).unwrap();
    assert_eq!(scene.next(), "sent", "its heartbeat");
    scene.give_back();
    let (desk, last) = (&scene.desk, scene.last());
    let request =
        desk.state().schedule.get_mut(last).expect("it waits for the answer").request.clone();
    desk.failed(&request, &Error::new(ErrorKind::StoreUnavailable, "a test"));
    // None where it has gone out already.
    let due = desk.state().schedule.next();
    assert!(due.is_none_or(|due| due <= desk.env.now() + Duration::from_millis(1)), "{due:?}");
    drop(closed);
    scene.done.recv_timeout(LONG).expect("granted");
}

#[test]
fn a_heartbeat_waits_for_no_release_as_its_first_ask_did() {
    let scene = Scene::without_waiters(true);
    let closed = block_on(scene.slow.gate.acquire()).unwrap();
    scene.come();
    assert_eq!(scene.next(), "sent", "its first ask");
    let last = scene.last();
    let mut state = scene.desk.state();
    let wait = state.schedule.get_mut(last).and_then(|entry| entry.request.wait.as_mut());
    wait.expect("it waits").company = Company::Releasing;
    drop((state, closed));
    assert_eq!((scene.next(), scene.next()), ("answered", "sent"), "its heartbeat");
    scene.give_back();
    scene.done.recv_timeout(LONG).expect("granted");
}
