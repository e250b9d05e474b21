//! Exports the five types of `leasehold-ffi` as a C ABI. `README.md` has its conventions.
//!
//! Only integers and pointers cross it. There are no callbacks and no thread-local errors, because a
//! goroutine can change threads between two calls.
//!
//! # Safety
//! Every function requires the same of its caller. A pointer to an object is null, or is from this library
//! and has not been freed. A pointer with a length is null, or points to that many readable items. A result
//! pointer is null or writable. These all stay valid until the function returns.
#![allow(unsafe_code, reason = "C passes raw pointers")]
#![allow(clippy::missing_safety_doc, reason = "the crate's documentation covers every function")]

mod boundary;
mod buffer;
mod completion_queue;
mod handle;
mod lease;
mod operation;
mod subscription;

use std::ffi::c_char;

pub use buffer::*;
pub use completion_queue::*;
pub use handle::*;
pub use lease::*;
pub use operation::*;
pub use subscription::*;

/// The version of the functions and types in this header. It increases if one changes incompatibly.
pub const LEASEHOLD_ABI_VERSION: u32 = 1;

/// Returns the library's `LEASEHOLD_ABI_VERSION`. Compare it with the header's before any other call.
#[unsafe(no_mangle)]
pub extern "C" fn leasehold_abi_version() -> u32 {
    LEASEHOLD_ABI_VERSION
}

/// Returns the release, such as "0.1.0", which determines the messages. Do not free it.
#[unsafe(no_mangle)]
pub extern "C" fn leasehold_version() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}
