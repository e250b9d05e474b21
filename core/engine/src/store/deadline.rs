//! Computes the local deadline until which a holder may treat its lease as valid.
//!
//! The deadline is counted from the time the request was *sent*. The store cannot have started the
//! lease before that, so it cannot end the lease before the deadline. Counting from the response,
//! as etcd's Go client does, is unsafe.

use std::time::Duration;

use crate::sys::BootTime;

/// The local clock may run slower than the store's by one part in this many. That is ten times the
/// drift of a poor quartz oscillator.
const CLOCK_DRIFT_DIVISOR: u32 = 1000;
/// A safety margin for a thread that checks the deadline and is preempted before it acts.
const SAFETY_MARGIN: Duration = Duration::from_millis(5);

/// Returns the deadline of a lease of `ttl` whose request was sent at `sent`.
pub fn lease_deadline(sent: BootTime, ttl: Duration) -> BootTime {
    (sent + ttl).before(ttl / CLOCK_DRIFT_DIVISOR + SAFETY_MARGIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For any ttl, the holder stops before the store can grant the next lease, even if the local
    /// clock is slow by the maximum drift.
    #[test]
    fn deadline_precedes_store_expiry_at_maximum_drift() {
        let sent = BootTime::from_nanos(1_000_000_000);
        for ttl in [10, 20, 100, 999, 30_000, 86_400_000, 31_536_000_000].map(Duration::from_millis)
        {
            let local = lease_deadline(sent, ttl).since(sent);
            assert!(local < ttl, "{ttl:?}");
            let on_store = local.mul_f64(1.0 + 1.0 / f64::from(CLOCK_DRIFT_DIVISOR));
            assert!(on_store <= ttl, "{ttl:?}: valid for {on_store:?} on the store's clock");
        }
    }
}
