//! Adapts a waiter's time limits to the store's response time.
//!
//! A heartbeat is sent one interval after the previous response, so a slow store gets fewer of them.
//! The limits must grow too, or live waiters would lose their places and add more requests.

use std::sync::Mutex;
use std::time::Duration;

use crate::store::{AcquireRequest, QueueOptions, Wait};
use crate::sys::{BootTime, lock};

/// The usual limits allow for this response time.
const USUAL_RESPONSE_TIME: Duration = Duration::from_millis(100);
/// The limits grow by this many times the excess.
const ALLOWED_RESPONSES: u32 = 3;
/// Bounds the time for which a dead waiter can delay the queue.
const MAX_ALLOWANCE: Duration = Duration::from_secs(15);
/// A slow response is remembered for this long.
const MEMORY: Duration = Duration::from_secs(10);

/// The longest recent response time, and when it was observed.
#[derive(Default)]
pub(super) struct Allowance(Mutex<(Duration, BootTime)>);

impl Allowance {
    pub(super) fn record(&self, sent: BootTime, now: BootTime) {
        let mut slowest = lock(&self.0);
        if now.since(sent) >= slowest.0 || now.since(slowest.1) > MEMORY {
            *slowest = (now.since(sent), now);
        }
    }

    /// Returns `request` with the current limits and backlog.
    pub(super) fn adapt(&self, request: &AcquireRequest, wait: &Wait) -> AcquireRequest {
        let excess = lock(&self.0).0.saturating_sub(USUAL_RESPONSE_TIME);
        let allowance = (excess * ALLOWED_RESPONSES).min(MAX_ALLOWANCE);
        // A confirmation never shortens a lease, so the allowance must not outlast the one requested.
        let store_ttl = request.ttl + request.lock_delay;
        let adapted = request.wait.map(|options| QueueOptions {
            waiter_ttl: options.waiter_ttl + allowance,
            handoff_ttl: (options.handoff_ttl + allowance).min(store_ttl).max(options.handoff_ttl),
            backlog: wait.backlog(),
            ..options
        });
        AcquireRequest { wait: adapted, ..request.clone() }
    }
}
