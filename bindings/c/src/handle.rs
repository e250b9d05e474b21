//! The receiver of messages.

use std::ffi::c_char;

use leasehold_ffi::{Handle, LockCall, Payload};

use crate::boundary::{free, into_c, object, produce, slice, text};
use crate::{LeaseholdBuffer, LeaseholdLease, LeaseholdOperation, LeaseholdSubscription};

/// A client, latch or other object, to which messages are sent.
pub struct LeaseholdHandle(pub(crate) Handle);

/// Creates an empty handle, which accepts the messages that need no object, such as `Connect`.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_new(
    result: *mut *mut LeaseholdHandle,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { produce(result, || Ok(into_c(LeaseholdHandle(Handle::default())))) }
}

/// Frees a handle. Its operations and leases go on.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_free(handle: *mut LeaseholdHandle) {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { free(handle) }
}

/// Sends a message that opens another handle.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_open(
    handle: *const LeaseholdHandle,
    name: *const c_char,
    name_len: usize,
    json: *const c_char,
    json_len: usize,
    result: *mut *mut LeaseholdHandle,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let opened = object(handle, "handle")?
                .0
                .open(text(name, name_len, "name")?, text(json, json_len, "json")?)?;
            Ok(into_c(LeaseholdHandle(opened)))
        })
    }
}

/// Starts a request, which ends with a response.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_start(
    handle: *const LeaseholdHandle,
    name: *const c_char,
    name_len: usize,
    json: *const c_char,
    json_len: usize,
    bytes: *const u8,
    bytes_len: usize,
    result: *mut *mut LeaseholdOperation,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let message = Payload {
                json: text(json, json_len, "json")?.to_owned(),
                bytes: slice(bytes, bytes_len, "bytes")?.to_vec(),
            };
            Ok(into_c(LeaseholdOperation(
                object(handle, "handle")?.0.start(text(name, name_len, "name")?, message),
            )))
        })
    }
}

/// Starts an acquisition, which ends with a lease.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_acquire(
    handle: *const LeaseholdHandle,
    name: *const c_char,
    name_len: usize,
    json: *const c_char,
    json_len: usize,
    bytes: *const u8,
    bytes_len: usize,
    result: *mut *mut LeaseholdOperation,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let message = Payload {
                json: text(json, json_len, "json")?.to_owned(),
                bytes: slice(bytes, bytes_len, "bytes")?.to_vec(),
            };
            Ok(into_c(LeaseholdOperation(
                object(handle, "handle")?.0.acquire(text(name, name_len, "name")?, message),
            )))
        })
    }
}

/// Starts to acquire the lock `name` of a client. `options` is from the message `ParseOptions`, or null.
/// `owner` is an id in hexadecimal, and `wait` a duration such as "5s" that replaces that of the options.
/// Both may be empty.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_lock(
    handle: *const LeaseholdHandle,
    options: *const LeaseholdHandle,
    name: *const c_char,
    name_len: usize,
    owner: *const c_char,
    owner_len: usize,
    wait: *const c_char,
    wait_len: usize,
    result: *mut *mut LeaseholdOperation,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let call = LockCall {
                name: text(name, name_len, "name")?,
                options: options.as_ref().map(|options| &options.0),
                owner: Some(text(owner, owner_len, "owner")?).filter(|owner| !owner.is_empty()),
                wait: Some(text(wait, wait_len, "wait")?).filter(|wait| !wait.is_empty()),
                try_only: false,
            };
            Ok(into_c(LeaseholdOperation(object(handle, "handle")?.0.lock(&call))))
        })
    }
}

/// Like `leasehold_handle_lock`, but the operation has no lease if the lock is busy.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_try_lock(
    handle: *const LeaseholdHandle,
    options: *const LeaseholdHandle,
    name: *const c_char,
    name_len: usize,
    owner: *const c_char,
    owner_len: usize,
    result: *mut *mut LeaseholdOperation,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let call = LockCall {
                name: text(name, name_len, "name")?,
                options: options.as_ref().map(|options| &options.0),
                owner: Some(text(owner, owner_len, "owner")?).filter(|owner| !owner.is_empty()),
                wait: None,
                try_only: true,
            };
            Ok(into_c(LeaseholdOperation(object(handle, "handle")?.0.lock(&call))))
        })
    }
}

/// Sends a message that opens a stream of events.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_subscribe(
    handle: *const LeaseholdHandle,
    name: *const c_char,
    name_len: usize,
    json: *const c_char,
    json_len: usize,
    result: *mut *mut LeaseholdSubscription,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let opened = object(handle, "handle")?
                .0
                .subscribe(text(name, name_len, "name")?, text(json, json_len, "json")?)?;
            Ok(into_c(LeaseholdSubscription(opened)))
        })
    }
}

/// Creates a handle with the objects of both, for a message that needs two.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_join(
    handle: *const LeaseholdHandle,
    other: *const LeaseholdHandle,
    result: *mut *mut LeaseholdHandle,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let joined = object(handle, "handle")?.0.join(&object(other, "other")?.0);
            Ok(into_c(LeaseholdHandle(joined)))
        })
    }
}

/// Creates a handle for a caller that runs under `leases`. A closing client lets such work go on.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_under(
    handle: *const LeaseholdHandle,
    leases: *const *const LeaseholdLease,
    leases_len: usize,
    result: *mut *mut LeaseholdHandle,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let mut enclosing = Vec::new();
            for &lease in slice(leases, leases_len, "leases")? {
                enclosing.push(object(lease, "lease")?.0.clone());
            }
            Ok(into_c(LeaseholdHandle(object(handle, "handle")?.0.under(enclosing))))
        })
    }
}

/// Creates a handle whose acquisitions report their spans to `tracer`, which is from `OpenTracer`.
#[must_use]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_handle_traced(
    handle: *const LeaseholdHandle,
    tracer: *const LeaseholdHandle,
    traceparent: *const c_char,
    traceparent_len: usize,
    result: *mut *mut LeaseholdHandle,
) -> *mut LeaseholdBuffer {
    // SAFETY: the caller meets the crate's requirements.
    unsafe {
        produce(result, || {
            let traceparent = text(traceparent, traceparent_len, "traceparent")?;
            let traced =
                object(handle, "handle")?.0.traced(&object(tracer, "tracer")?.0, traceparent)?;
            Ok(into_c(LeaseholdHandle(traced)))
        })
    }
}
