//! The ids of finished operations and lost leases.

use std::time::Duration;

use leasehold_ffi::{CompletionQueue, Payload};

use crate::LeaseholdBuffer;
use crate::boundary::{free, into_c, object, produce};

/// A queue of ids that the caller has chosen. One thread or event loop can wait for all operations with it.
pub struct LeaseholdQueue(pub(crate) CompletionQueue);

/// Creates a queue.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_queue_new(
    result: *mut *mut LeaseholdQueue,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { produce(result, || Ok(into_c(LeaseholdQueue(CompletionQueue::new()?)))) }
}

/// Frees a queue.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_queue_free(queue: *mut LeaseholdQueue) {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { free(queue) }
}

/// Returns a file descriptor that is readable while there are ids, or -1 on Windows. Do not read or close it.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_queue_descriptor(
    queue: *const LeaseholdQueue,
    result: *mut i32,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { produce(result, || Ok(object(queue, "queue")?.0.descriptor().unwrap_or(-1))) }
}

/// Blocks until there are ids, at most for `timeout_ms`. The result is whether there are any.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_queue_wait(
    queue: *const LeaseholdQueue,
    timeout_ms: u64,
    result: *mut bool,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            Ok(object(queue, "queue")?.0.wait_until_ready(Some(Duration::from_millis(timeout_ms))))
        })
    }
}

/// Takes all ids. The buffer's `bytes` has eight for each, in the machine's byte order.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_queue_drain(
    queue: *const LeaseholdQueue,
    result: *mut *mut LeaseholdBuffer,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let bytes =
                object(queue, "queue")?.0.drain().into_iter().flat_map(u64::to_ne_bytes).collect();
            Ok(LeaseholdBuffer::new(Payload { json: String::new(), bytes }))
        })
    }
}
