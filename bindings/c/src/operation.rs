//! One asynchronous call.

use std::ptr::null_mut;
use std::time::Duration;

use leasehold_ffi::{Error, Operation, Output, ReleaseStatus};

use crate::boundary::{attempt, free, into_c, object, produce};
use crate::{LeaseholdBuffer, LeaseholdLease, LeaseholdQueue};

/// A call in progress, or its result.
pub struct LeaseholdOperation(pub(crate) Operation);

impl LeaseholdOperation {
    /// An acquisition must not pass for a release or a request, because its lock would stay held.
    fn take_without_lease(&self) -> Result<Output, Error> {
        match self.0.take()? {
            Output::Lease(_) | Output::Busy => Err(Error::invalid_input(
                "the operation is an acquisition: use leasehold_operation_take_lease",
            )),
            output => Ok(output),
        }
    }
}

/// The result of a release.
#[repr(u32)]
#[derive(Clone, Copy, Default)]
#[allow(non_camel_case_types, reason = "C has no namespaces")]
pub enum LeaseholdReleaseStatus {
    /// The store has released the lock.
    #[default]
    LEASEHOLD_RELEASED,
    /// The store has not responded yet. The release goes on in the background.
    LEASEHOLD_PENDING,
    /// The lease had been lost, so another holder may have overlapped.
    LEASEHOLD_LOST,
    /// The lease had been released before.
    LEASEHOLD_ALREADY_RELEASED,
}

impl From<ReleaseStatus> for LeaseholdReleaseStatus {
    fn from(status: ReleaseStatus) -> Self {
        match status {
            ReleaseStatus::Released => Self::LEASEHOLD_RELEASED,
            ReleaseStatus::Pending => Self::LEASEHOLD_PENDING,
            ReleaseStatus::Lost => Self::LEASEHOLD_LOST,
            ReleaseStatus::AlreadyReleased => Self::LEASEHOLD_ALREADY_RELEASED,
        }
    }
}

/// Frees an operation. That cancels it if it can be cancelled, and releases a lease that was never taken.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_operation_free(operation: *mut LeaseholdOperation) {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { free(operation) }
}

/// Blocks until the operation has finished, at most for `timeout_ms`. The result is whether it has.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_operation_wait(
    operation: *const LeaseholdOperation,
    timeout_ms: u64,
    result: *mut bool,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            Ok(object(operation, "operation")?.0.wait_timeout(Duration::from_millis(timeout_ms)))
        })
    }
}

/// Pushes `id` to `queue` when the operation finishes. The result is false, and nothing is pushed, if it has.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_operation_notify(
    operation: *const LeaseholdOperation,
    queue: *const LeaseholdQueue,
    id: u64,
    result: *mut bool,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            Ok(object(operation, "operation")?.0.notify(&object(queue, "queue")?.0, id))
        })
    }
}

/// Returns the response of a finished request, or its error.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_operation_take_response(
    operation: *const LeaseholdOperation,
    result: *mut *mut LeaseholdBuffer,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            Ok(LeaseholdBuffer::new(
                object(operation, "operation")?.take_without_lease()?.into_response(),
            ))
        })
    }
}

/// Returns the lease of a finished acquisition, or its error. The lease is null if the lock is busy.
/// From now on, it stays held until it is released or lost.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_operation_take_lease(
    operation: *const LeaseholdOperation,
    result: *mut *mut LeaseholdLease,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let lease = object(operation, "operation")?.0.take()?.into_lease();
            Ok(lease.map_or(null_mut(), |lease| into_c(LeaseholdLease(lease))))
        })
    }
}

/// Returns the status of a finished release.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_operation_take_status(
    operation: *const LeaseholdOperation,
    result: *mut LeaseholdReleaseStatus,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            Ok(object(operation, "operation")?.take_without_lease()?.into_status().into())
        })
    }
}

/// Stops an operation that can be cancelled, or releases its lease even if that was taken.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_operation_cancel(
    operation: *const LeaseholdOperation,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        attempt(|| {
            object(operation, "operation")?.0.cancel();
            Ok(())
        })
    }
}
