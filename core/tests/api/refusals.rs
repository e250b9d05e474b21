//! A store that denies requests for a while, as during the replacement of a policy. In virtual time.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::raw::memory::MemoryStore;
use leasehold::raw::runtime::timeout_at;
use leasehold::raw::sys::lock;
use leasehold::raw::{BootTime, Env};
use leasehold::recipes::Schedule;
use leasehold::{Client, ClientOptions, Error, ErrorKind, ReleaseStatus, Result};
use leasehold_testkit::VirtualRuntime;

use crate::common::hooked::{Hooked, Hooks, Request, Response};
use crate::common::{millis, seconds, with_own_runtime};

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    DenyAll,
    DenyWrites,
    LoseResponses,
}

struct Refusals {
    env: Env,
    fault: Mutex<Option<(Fault, BootTime)>>,
    denied: AtomicUsize,
}

impl Refusals {
    fn apply(&self, fault: Fault, duration: Duration) {
        *lock(&self.fault) = Some((fault, self.env.now() + duration));
    }
}

impl Hooks for Refusals {
    fn handle<'a, T: Send + 'a>(
        &'a self,
        _: &'a MemoryStore,
        request: Request<'a>,
        send: impl FnOnce() -> Response<'a, T> + Send + 'a,
    ) -> Response<'a, T> {
        let fault = lock(&self.fault).filter(|(_, until)| self.env.now() < *until);
        match fault.map(|(fault, _)| fault) {
            None => send(),
            Some(Fault::DenyWrites) if matches!(request, Request::KvRead | Request::Other(_)) => {
                send()
            }
            Some(Fault::LoseResponses) => {
                Box::pin(async { send().await.and(Err(Error::no_response())) })
            }
            Some(Fault::DenyAll | Fault::DenyWrites) => {
                self.denied.fetch_add(1, Ordering::Relaxed);
                Box::pin(async { Err(Error::new(ErrorKind::StoreFailed, "access denied")) })
            }
        }
    }
}

/// Returns a client whose requests can be denied, and another of the same store.
fn set_up() -> (VirtualRuntime, Arc<Hooked<Refusals>>, Client, Client) {
    let runtime = VirtualRuntime::new(0);
    let shared = Arc::default();
    let connect = || {
        let hooks = Refusals { env: runtime.env(), fault: Mutex::default(), denied: 0.into() };
        let store = Arc::new(Hooked::with_hooks(&runtime, &shared, hooks));
        let options = with_own_runtime(&runtime, ClientOptions::default());
        let client = Client::from_queue_backend(Arc::clone(&store) as _, options).unwrap();
        (store, client)
    };
    let (store, client) = connect();
    let (_, other) = connect();
    (runtime, store, client, other)
}

type Recipe = fn(&Client) -> Pin<Box<dyn Future<Output = Result<()>> + '_>>;

const RECIPES: [Recipe; 3] = [
    |client| Box::pin(async { client.election("a").campaign().await.map(drop) }),
    |client| Box::pin(async { client.service("a").register().await.map(drop) }),
    |client| {
        let job = client.scheduled("a", Schedule::every(seconds(2)).unwrap());
        Box::pin(async move { job.next_tick().await.map(drop) })
    },
];

#[test]
fn a_recipe_that_has_worked_outlives_a_denial_and_backs_off() {
    for fault in [Fault::DenyAll, Fault::DenyWrites] {
        for recipe in RECIPES {
            let (runtime, store, client, _) = set_up();
            runtime.run(recipe(&client)).unwrap();
            runtime.settle();
            store.apply(fault, seconds(600));
            runtime.run(recipe(&client)).unwrap();
            let denied = store.denied.load(Ordering::Relaxed);
            assert!((1..150).contains(&denied), "{denied} requests");
        }
    }
}

#[test]
fn a_denial_at_the_start_is_an_error() {
    for fault in [Fault::DenyAll, Fault::DenyWrites] {
        for recipe in RECIPES {
            let (runtime, store, client, _) = set_up();
            store.apply(fault, seconds(600));
            assert_eq!(runtime.run(recipe(&client)).unwrap_err().kind(), ErrorKind::StoreFailed);
        }
    }
}

#[test]
fn a_standby_that_has_never_led_outlives_a_denial() {
    let (runtime, store, client, other) = set_up();
    let leadership = runtime.run(other.election("a").campaign().acquire()).unwrap();
    let mut standby = Box::pin(client.election("a").campaign().acquire());
    assert!(
        runtime.run(timeout_at(&store.env, runtime.now() + seconds(2), &mut standby)).is_none()
    );
    store.apply(Fault::DenyAll, seconds(60));
    drop(leadership);
    assert!(runtime.run(standby).is_ok());
}

#[test]
fn a_campaign_whose_wait_expires_reports_the_denial() {
    let (runtime, store, client, _) = set_up();
    drop(runtime.run(client.election("a").campaign().acquire()).unwrap());
    store.apply(Fault::DenyAll, seconds(600));
    let start = runtime.now();
    let error =
        runtime.run(client.election("a").campaign().wait(seconds(20)).acquire()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StoreFailed);
    assert_eq!(runtime.now().since(start).as_secs(), 20);
}

/// The process may be frozen as soon as the release returns.
#[test]
fn a_release_is_repeated_before_it_returns() {
    for fault in [Fault::DenyAll, Fault::LoseResponses] {
        let (runtime, store, client, _) = set_up();
        let lease = runtime.run(client.lock("a").acquire()).unwrap();
        store.apply(fault, millis(300));
        assert_eq!(runtime.run(lease.release()), ReleaseStatus::Released);
    }
}

#[test]
fn observers_that_have_reported_outlive_a_denial() {
    let (runtime, store, client, other) = set_up();
    let mut leaders = client.election("a").observe();
    let mut instances = client.service("b").watch();
    assert!(runtime.run(leaders.recv()).unwrap().is_none());
    assert!(runtime.run(instances.recv()).unwrap().is_empty());
    let _leadership = runtime.run(other.election("a").campaign().acquire()).unwrap();
    let _registration = runtime.run(other.service("b").register().into_future()).unwrap();
    store.apply(Fault::DenyAll, seconds(60));
    assert!(runtime.run(leaders.recv()).unwrap().is_some());
    store.apply(Fault::DenyAll, seconds(60));
    assert_eq!(runtime.run(instances.recv()).unwrap().len(), 1);
}
