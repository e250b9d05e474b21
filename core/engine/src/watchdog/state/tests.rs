//! Interleavings of the calls that share a lease. The others are tested through the API.

use std::sync::Barrier;
use std::sync::atomic::{AtomicU64, Ordering};

use super::*;
use crate::runtime::{block_on, default_env};
use crate::store::memory::MemoryStore;
use crate::store::queue::QueueStore;
use crate::sys::{Clock, Timestamp};
use crate::{Client, ClientOptions, Lease, LostReason};

const DEADLINE: BootTime = BootTime::from_nanos(100);
const LATER_DEADLINE: BootTime = BootTime::from_nanos(200);

type Step = fn(&Validity);

/// A clock that lets another call run while its caller is between reading and using the time.
#[derive(Default)]
struct InterruptingClock {
    nanos: AtomicU64,
    interruption: Mutex<Option<(Arc<Validity>, Step)>>,
}

impl Clock for InterruptingClock {
    fn timestamp(&self) -> Timestamp {
        let now = BootTime::from_nanos(self.nanos.load(Ordering::SeqCst));
        let interruption = lock(&self.interruption).take();
        if let Some((validity, step)) = interruption {
            self.nanos.store(DEADLINE.as_nanos(), Ordering::SeqCst);
            step(&validity);
        }
        Timestamp { now, wall_us: 0 }
    }
}

fn validity() -> (Arc<Validity>, Arc<InterruptingClock>) {
    let clock = Arc::<InterruptingClock>::default();
    let env = default_env().unwrap().with_clock(Arc::clone(&clock) as _);
    (Arc::new(Validity::new(env, DEADLINE, BootTime::NEVER)), clock)
}

fn lease() -> Lease {
    let env = default_env().unwrap();
    let store = QueueStore::new(Arc::new(MemoryStore::new(Arc::default(), env.clock())), &env);
    let client = Client::from_store(Arc::new(store), ClientOptions::default()).unwrap();
    block_on(client.lock("x").acquire()).unwrap()
}

#[test]
fn call_that_began_before_the_deadline_does_not_undo_a_loss() {
    let late_steps: [Step; 4] = [
        |validity| validity.renewed(LATER_DEADLINE),
        |validity| assert!(!validity.end()),
        |validity| assert!(!validity.is_held()),
        Validity::mark_kept,
    ];
    for step in late_steps {
        let (validity, clock) = validity();
        let check: Step = |validity| assert!(!validity.is_held());
        *lock(&clock.interruption) = Some((Arc::clone(&validity), check));
        step(&validity);
        assert_eq!(validity.lost_reason(), Some(LostReason::Expired));
        assert!(!validity.is_held_or_kept());
    }
}

#[test]
fn exactly_one_of_a_release_and_a_loss_ends_the_lock() {
    for _ in 0..1000 {
        let (validity, _clock) = validity();
        let start = Barrier::new(2);
        let (released, lost) = std::thread::scope(|scope| {
            let loss = scope.spawn(|| {
                start.wait();
                validity.renewal_failed();
                validity.mark_lost(LostReason::Revoked)
            });
            start.wait();
            (validity.end(), loss.join().unwrap())
        });
        assert_ne!(released, lost);
        assert_eq!(validity.lost_reason(), lost.then_some(LostReason::Revoked));
    }
}

#[test]
fn holder_sees_nothing_of_what_happens_to_a_kept_lock() {
    let endings: [Step; 2] = [
        |validity| assert!(validity.end()),
        |validity| assert!(validity.mark_lost(LostReason::Revoked)),
    ];
    for ending in endings {
        let (validity, clock) = validity();
        validity.mark_kept();
        validity.renewed(LATER_DEADLINE);
        clock.nanos.store(DEADLINE.as_nanos(), Ordering::SeqCst);
        assert!(validity.is_held_or_kept() && !validity.is_held());
        ending(&validity);
        assert!(!validity.is_held_or_kept());
        assert_eq!(validity.lost_reason(), Some(LostReason::Shutdown));
    }
}

#[test]
fn loss_is_found_while_the_mutex_is_locked() {
    let lease = lease();
    let _locked = lease.state().details();
    assert!(lease.is_held());
    lease.state().set_hold_deadline(BootTime::default());
    assert!(!lease.is_held());
    assert_eq!(lease.lost_reason(), Some(LostReason::MaxHold));
}

#[cfg(unix)]
#[test]
fn forked_child_does_not_take_the_mutex() {
    let lease = lease();
    let scope = crate::lease::Scope::default().with([&lease]);
    block_on(lease.downgrade()).unwrap();
    let _locked = lease.state().details();
    assert!(crate::sys::fork::in_forked_child(|| {
        lease.touch();
        lease.cancel_min_hold();
        lease.expire_at_exit();
        lease.set_scoped();
        lease.on_lost(drop);
        lease.mode() == LockMode::Shared
            && lease.epoch().is_some()
            && lease.fencing_token().is_err()
            && !lease.is_degraded()
            && lease.remaining().is_zero()
            && lease.holder_key().is_none()
            && format!("{lease:?}").contains("held: false")
            && scope.leases().is_empty()
    }));
}
