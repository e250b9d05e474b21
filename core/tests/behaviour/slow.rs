//! Real servers behind a slow network. `sim::slow` has the faults that a proxy of bytes cannot cause.

use std::time::Duration;

use leasehold::block_on;
use leasehold::raw::default_env;
use leasehold_testkit::deployments::Target;
use leasehold_testkit::proxy::{Direction, Fault, Proxy, Selector};
use leasehold_testkit::slow::Workload;
use leasehold_testkit::{cases, scaled};

use crate::common::support::{TTL, acquire, connect};
use crate::common::{millis, seconds};

pub(crate) const SAMPLE: &[crate::Case] = cases![
    [Proxy]:
        leases_survive_a_steady_delay,
        burst_is_granted_to_its_end,
        short_wait_gets_a_free_lock;
];

pub(crate) const SOAK: &[crate::Case] = cases![
    [Proxy]:
        leases_survive_a_spike,
        new_client_connects_despite_a_steady_delay;
];

/// Longer than the default ttl.
const DURATION: Duration = Duration::from_secs(36);

fn set_up(store: &Target<'_>) -> (Workload, Vec<Proxy>) {
    let (url, proxies) = store.behind_proxies();
    let env = default_env().expect("the runtime starts");
    let rival = connect(store.url());
    block_on(acquire(&rival, "creates the tables", TTL).release());
    (Workload { env, client: connect(&url), rival }, proxies)
}

fn set_round_trip(proxies: &[Proxy], time: Duration) {
    proxies.iter().for_each(|proxy| proxy.set_all(Fault::Delay(time / 2)));
}

/// Returns the documented limit. `LEASEHOLD_LATENCY_MS` sets another value, to measure it.
fn tolerated_latency(store: &Target<'_>) -> Duration {
    if let Ok(value) = std::env::var("LEASEHOLD_LATENCY_MS") {
        return millis(value.parse().expect("LEASEHOLD_LATENCY_MS is a number"));
    }
    match store.name() {
        "zookeeper" | "redis-sentinel" => millis(500),
        _ => seconds(2),
    }
}

fn leases_survive_a_steady_delay(store: &Target<'_>) {
    let (workload, proxies) = set_up(store);
    let fault = async { set_round_trip(&proxies, tolerated_latency(store)) };
    let progress = block_on(workload.hold_leases(DURATION, fault));
    assert!(progress.cycles.get() > 0, "{progress:?}");
}

/// It begins when the first renewals are due.
fn leases_survive_a_spike(store: &Target<'_>) {
    let (workload, proxies) = set_up(store);
    let env = &workload.env;
    let fault = async {
        env.sleep_until(env.now() + seconds(3)).await;
        proxies.iter().for_each(|it| it.set(Selector::All, Direction::ToClient, Fault::Hold));
        env.sleep_until(env.now() + seconds(8)).await;
        proxies.iter().for_each(Proxy::heal);
    };
    let progress = block_on(workload.hold_leases(DURATION, fault));
    assert!(progress.cycles.get() > 5, "{progress:?}");
}

fn new_client_connects_despite_a_steady_delay(store: &Target<'_>) {
    let (workload, proxies) = set_up(store);
    set_round_trip(&proxies, tolerated_latency(store));
    let client = &workload.client;
    let pair = client.multi_lock([client.lock("a"), client.lock("b")]).wait(seconds(1));
    let _leases = block_on(pair.acquire()).expect("granted");
}

fn burst_is_granted_to_its_end(store: &Target<'_>) {
    let (workload, proxies) = set_up(store);
    block_on(acquire(&workload.client, "connects", TTL).release());
    set_round_trip(&proxies, millis(200));
    block_on(workload.burst(scaled(60, 1000) as u32, seconds(10)));
}

fn short_wait_gets_a_free_lock(store: &Target<'_>) {
    let (workload, proxies) = set_up(store);
    set_round_trip(&proxies, millis(60));
    block_on(workload.wait_briefly(millis(20)));
}
