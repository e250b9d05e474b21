//! Runs the workloads of [`crate::slow`] on both simulated stores, in virtual time.

mod link;
#[cfg(feature = "records")]
mod records;
mod redis;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold::raw::sys::lock;
use leasehold::raw::{Runtime, Store};
use leasehold::{Client, ClientOptions, OnUnavailable, ReleaseStatus};

use self::link::{Link, Refusal, Slowness};
use crate::VirtualRuntime;
use crate::slow::Workload;

const SECOND: Duration = Duration::from_secs(1);

type Open = fn([Arc<Link>; 2]) -> [Arc<dyn Store>; 2];

struct Fixture {
    runtime: VirtualRuntime,
    link: Arc<Link>,
    workload: Workload,
}

impl Fixture {
    fn new(open: Open) -> Self {
        let runtime = VirtualRuntime::new(crate::seed());
        let links = [(); 2].map(|()| Arc::new(Link::new(runtime.env())));
        let link = Arc::clone(&links[0]);
        let [client, rival] = open(links).map(|store| {
            let options = ClientOptions::default().runtime(Arc::new(Runtime::new(runtime.env())));
            Client::from_store(store, options).unwrap()
        });
        Self { workload: Workload { env: runtime.env(), client, rival }, runtime, link }
    }

    fn set(&self, slowness: Slowness) {
        *lock(&self.link.slowness) = slowness;
    }

    /// Holds leases for two minutes, of which the first `duration` have the fault.
    fn survive(&self, slowness: Slowness, duration: Duration) {
        let env = &self.workload.env;
        let fault = async {
            self.set(slowness);
            env.sleep_until(env.now() + duration).await;
            self.set(Slowness::default());
        };
        let progress = self.runtime.run(self.workload.hold_leases(120 * SECOND, fault));
        assert!(progress.cycles.get() >= 5 && progress.ticks.get() >= 2, "{progress:?}");
        // The renewals alone are 1,200 requests.
        let requests = self.link.requests.load(Ordering::Relaxed);
        assert!(requests < 2600, "{requests} requests");
    }
}

fn delay(delay: Duration) -> Slowness {
    Slowness { delay, ..Slowness::default() }
}

fn leases_survive_a_steady_delay(fixture: &Fixture) {
    fixture.survive(delay(3 * SECOND), 120 * SECOND);
}

fn leases_survive_a_spike(fixture: &Fixture) {
    fixture.survive(Slowness { spike: 8 * SECOND, ..delay(2 * SECOND) }, 120 * SECOND);
}

fn leases_survive_a_serial_server(fixture: &Fixture) {
    fixture.survive(Slowness { service_time: SECOND / 14, ..Slowness::default() }, 120 * SECOND);
}

fn leases_survive_throttling(fixture: &Fixture) {
    let refusal = Some(Refusal::Throttled);
    fixture.survive(Slowness { refusal, ..Slowness::default() }, 12 * SECOND);
}

fn leases_survive_a_denial(fixture: &Fixture) {
    let refusal = Some(Refusal::Denied);
    fixture.survive(Slowness { refusal, ..Slowness::default() }, 12 * SECOND);
}

fn burst_is_granted_to_its_end(fixture: &Fixture) {
    fixture.set(Slowness { service_time: SECOND / 50, ..delay(SECOND / 5) });
    fixture.runtime.run(fixture.workload.burst(1000, 30 * SECOND));
}

fn short_wait_gets_a_free_lock(fixture: &Fixture) {
    fixture.set(delay(SECOND));
    fixture.runtime.run(fixture.workload.wait_briefly(SECOND / 10));
}

fn new_client_acquires_and_releases_despite_a_delay(fixture: &Fixture) {
    fixture.set(delay(3 * SECOND));
    let lock = fixture.workload.client.lock("a");
    let lease = fixture.runtime.run(lock.try_acquire()).unwrap().unwrap();
    assert_eq!(fixture.runtime.run(lease.release()), ReleaseStatus::Released);
}

fn delay_is_no_reason_for_a_degraded_lease(fixture: &Fixture) {
    let Fixture { runtime, workload: Workload { client, .. }, .. } = fixture;
    runtime.run(client.ping()).unwrap();
    fixture.set(delay(SECOND * 39 / 10));
    runtime.run(client.ping()).unwrap();
    let lock = client.lock("a").on_unavailable(OnUnavailable::Local);
    assert!(!runtime.run(lock.acquire()).unwrap().is_degraded());
}

macro_rules! on_both_stores {
    ($($case:ident,)*) => {$(
        mod $case {
            #[test]
            fn redis() {
                super::$case(&super::Fixture::new(super::redis::open));
            }

            #[cfg(feature = "records")]
            #[test]
            fn records() {
                super::$case(&super::Fixture::new(super::records::open));
            }
        }
    )*};
}

on_both_stores![
    leases_survive_a_steady_delay,
    leases_survive_a_spike,
    leases_survive_a_serial_server,
    leases_survive_throttling,
    leases_survive_a_denial,
    burst_is_granted_to_its_end,
    short_wait_gets_a_free_lock,
    new_client_acquires_and_releases_despite_a_delay,
    delay_is_no_reason_for_a_degraded_lease,
];

#[test]
fn slow_response_does_not_hide_a_dead_connection_from_a_short_lease() {
    let fixture = Fixture::new(redis::open);
    let Fixture { runtime, link, workload: Workload { client, .. } } = &fixture;
    let long = runtime.run(client.lock("long").acquire()).unwrap();
    fixture.set(Slowness { spike: 4 * SECOND, ..Slowness::default() });
    runtime.run(long.extend(60 * SECOND)).unwrap();
    let short = runtime.run(client.lock("short").ttl(3 * SECOND).acquire()).unwrap();
    *lock(&link.cut_at) = runtime.now();
    runtime.advance(10 * SECOND);
    assert!(short.is_held());
}
