//! A stream of events.

use std::ptr::null_mut;

use leasehold_ffi::Subscription;

use crate::boundary::{free, into_c, object, produce};
use crate::{LeaseholdBuffer, LeaseholdOperation};

/// A stream of events, such as the changes of an election's leader.
pub struct LeaseholdSubscription(pub(crate) Subscription);

/// Frees a subscription, which ends it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_subscription_free(subscription: *mut LeaseholdSubscription) {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { free(subscription) }
}

/// Starts to wait for an event. The response is `true` if there is one, and `false` at the end.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_subscription_ready(
    subscription: *const LeaseholdSubscription,
    result: *mut *mut LeaseholdOperation,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            Ok(into_c(LeaseholdOperation(object(subscription, "subscription")?.0.ready())))
        })
    }
}

/// Takes the event that has been found, or returns null if another caller has taken it.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_subscription_try_next(
    subscription: *const LeaseholdSubscription,
    result: *mut *mut LeaseholdBuffer,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            Ok(object(subscription, "subscription")?
                .0
                .try_next()
                .map_or(null_mut(), LeaseholdBuffer::new))
        })
    }
}
