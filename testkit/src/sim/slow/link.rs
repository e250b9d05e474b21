//! Decides when a simulated store handles each request of one client.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold::raw::sys::lock;
use leasehold::raw::{BootTime, Env};

const USUAL_ROUND_TRIP: Duration = Duration::from_millis(2);

/// The ways in which a store is slow. They can be combined.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Slowness {
    /// Is added to each round trip.
    pub(super) delay: Duration,
    /// Is added to the response to the next renewal.
    pub(super) spike: Duration,
    /// The server handles one request at a time, and takes this long for each.
    pub(super) service_time: Duration,
    pub(super) refusal: Option<Refusal>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Refusal {
    Throttled,
    Denied,
}

/// The fate of one request.
pub(super) struct Trip {
    pub(super) handled_at: BootTime,
    pub(super) answered_at: BootTime,
    pub(super) refusal: Option<Refusal>,
}

pub(super) struct Link {
    pub(super) env: Env,
    pub(super) slowness: Mutex<Slowness>,
    pub(super) requests: AtomicU32,
    /// The connections that were opened before this time are dead.
    pub(super) cut_at: Mutex<BootTime>,
    busy_until: Mutex<BootTime>,
}

impl Link {
    pub(super) fn new(env: Env) -> Self {
        let (slowness, requests, cut_at, busy_until) = Default::default();
        Self { env, slowness, requests, cut_at, busy_until }
    }

    /// Returns the fate of a request that is sent now.
    pub(super) fn send(&self, is_renewal: bool) -> Trip {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let mut slowness = lock(&self.slowness);
        let one_way = (USUAL_ROUND_TRIP + slowness.delay) / 2;
        let mut busy_until = lock(&self.busy_until);
        let handled_at = (self.env.now() + one_way).max(*busy_until) + slowness.service_time;
        *busy_until = handled_at;
        let spike = if is_renewal { std::mem::take(&mut slowness.spike) } else { Duration::ZERO };
        Trip { handled_at, answered_at: handled_at + one_way + spike, refusal: slowness.refusal }
    }
}
