//! A long queue costs no request more (hazards 43 and 45).

use std::time::Duration;

use leasehold::store::AcquireRequest;

use crate::contract::case::cases;
use crate::contract::{Case, Scene};

pub(super) const CASES: &[Case] = cases![
    now: many_waiters_are_served_in_order, a_long_queue_costs_a_request_no_more;
    later:
];

fn many_waiters_are_served_in_order(scene: &mut Scene<'_>) {
    let holder = scene.ask("thousand");
    let mut last_fence = scene.grant(&holder);
    let waiters: Vec<AcquireRequest> =
        (0..crate::size(150, 1000)).map(|_| scene.patient("thousand")).collect();
    for waiter in &waiters {
        scene.queue(waiter);
    }
    assert_eq!(scene.view("thousand").waiter_count, waiters.len() as u64);
    let mut last = holder;
    for waiter in waiters {
        scene.release(&last);
        let fence = scene.grant(&waiter);
        assert!(fence > last_fence, "fence {fence} after {last_fence}");
        (last, last_fence) = (waiter, fence);
    }
    scene.release(&last);
    assert_eq!(scene.holder("thousand"), None);
}

/// The fastest heartbeat in a queue of 2,000 against that in one of 20: what reads the whole queue is a
/// hundred times slower there, what reads its head is not. The fastest of many, in turn, for a busy machine is
/// slow for as long as it likes, and not for both alike.
fn a_long_queue_costs_a_request_no_more(scene: &mut Scene<'_>) {
    let crowds = [crowd(scene, "short", 20), crowd(scene, "long", 2000)];
    let mut fastest = [Duration::MAX; 2];
    for _ in 0..101 {
        for (crowd, fastest) in crowds.iter().zip(&mut fastest) {
            *fastest = heartbeat(scene, &crowd[crowd.len() - 1]).min(*fastest);
        }
    }
    let [short, long] = fastest;
    let bound = 10 * short + Duration::from_micros(200);
    assert!(long <= bound, "a heartbeat took {long:?} among 2,000 waiters and {short:?} among 20");
}

fn crowd(scene: &mut Scene<'_>, name: &str, count: usize) -> Vec<AcquireRequest> {
    let holder = scene.ask(name);
    scene.grant(&holder);
    let waiters: Vec<AcquireRequest> = (0..count).map(|_| scene.patient(name)).collect();
    for waiter in &waiters {
        scene.queue(waiter);
    }
    waiters
}

#[allow(clippy::disallowed_methods, reason = "measures real time, whatever the rig's clock says")]
fn heartbeat(scene: &mut Scene<'_>, waiter: &AcquireRequest) -> Duration {
    let start = std::time::Instant::now();
    scene.queue(waiter);
    start.elapsed()
}
