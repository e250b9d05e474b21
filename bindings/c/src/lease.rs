//! One or more granted leases.

use std::ptr::null_mut;

use leasehold_ffi::LeaseHandle;

use crate::boundary::{attempt, free, into_c, object, produce};
use crate::{LeaseholdBuffer, LeaseholdHandle, LeaseholdOperation, LeaseholdQueue};

/// A lease, or the leases of a multi-lock. It is renewed in the background.
pub struct LeaseholdLease(pub(crate) LeaseHandle);

/// Frees a lease. That never releases its lock.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_free(lease: *mut LeaseholdLease) {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { free(lease) }
}

/// Starts the release, which cannot be cancelled.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_release(
    lease: *const LeaseholdLease,
    result: *mut *mut LeaseholdOperation,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || Ok(into_c(LeaseholdOperation(object(lease, "lease")?.0.release()))))
    }
}

/// Creates the handle for messages about this lease, such as `Extend`.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_handle(
    lease: *const LeaseholdLease,
    result: *mut *mut LeaseholdHandle,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { produce(result, || Ok(into_c(LeaseholdHandle(object(lease, "lease")?.0.handle())))) }
}

/// Returns the lease at `index` of a multi-lock, or null after the last.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_part(
    lease: *const LeaseholdLease,
    index: usize,
    result: *mut *mut LeaseholdLease,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let part = object(lease, "lease")?.0.parts().into_iter().nth(index);
            Ok(part.map_or(null_mut(), |part| into_c(LeaseholdLease(part))))
        })
    }
}

/// Returns the lock's name, or the names separated by commas.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_name(
    lease: *const LeaseholdLease,
    result: *mut *mut LeaseholdBuffer,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            Ok(LeaseholdBuffer::new(object(lease, "lease")?.0.name().as_str().into()))
        })
    }
}

/// Returns the fencing token. It fails with `UNSUPPORTED` if the lease has none.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_fencing_token(
    lease: *const LeaseholdLease,
    result: *mut u64,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { produce(result, || object(lease, "lease")?.0.fencing_token()) }
}

/// Returns whether all leases are held. It reads the clock, so it is right after a pause.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_is_held(
    lease: *const LeaseholdLease,
    result: *mut bool,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { produce(result, || Ok(object(lease, "lease")?.0.is_held())) }
}

/// Returns whether at least one lease is held.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_any_held(
    lease: *const LeaseholdLease,
    result: *mut bool,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { produce(result, || Ok(object(lease, "lease")?.0.any_held())) }
}

/// Returns how many nanoseconds all leases stay valid without a renewal.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_remaining_ns(
    lease: *const LeaseholdLease,
    result: *mut u64,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            Ok(object(lease, "lease")?.0.remaining().as_nanos().try_into().unwrap_or(u64::MAX))
        })
    }
}

/// Returns why a lease was lost, such as "expired", or null if none was.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_lost_reason(
    lease: *const LeaseholdLease,
    result: *mut *mut LeaseholdBuffer,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let reason = object(lease, "lease")?.0.lost_reason();
            Ok(reason.map_or(null_mut(), |reason| LeaseholdBuffer::new(reason.into())))
        })
    }
}

/// Pushes `id` to `queue` when a lease is lost, or now if one is. Nothing is pushed after a release.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_notify_lost(
    lease: *const LeaseholdLease,
    queue: *const LeaseholdQueue,
    id: u64,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        attempt(|| {
            object(lease, "lease")?.0.notify_lost(&object(queue, "queue")?.0, id);
            Ok(())
        })
    }
}

/// Declares that the work under this lease passes it to `leasehold_handle_under`.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_lease_set_scoped(
    lease: *const LeaseholdLease,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        attempt(|| {
            object(lease, "lease")?.0.set_scoped();
            Ok(())
        })
    }
}
