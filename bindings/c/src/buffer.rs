//! The memory that the library returns.

use std::ffi::c_char;
use std::ptr::slice_from_raw_parts_mut;

use leasehold_ffi::Payload;

use crate::boundary::{free, into_c};

/// A result or an error. Read it, and pass it to `leasehold_buffer_free`.
#[repr(C)]
pub struct LeaseholdBuffer {
    /// UTF-8, followed by a zero byte. It is JSON for a response, an event or an error.
    pub text: *const c_char,
    /// The length of `text`, without the zero byte.
    pub text_len: usize,
    /// The byte strings, which the JSON refers to as `[start, end]`.
    pub bytes: *const u8,
    /// The length of `bytes`.
    pub bytes_len: usize,
}

impl LeaseholdBuffer {
    pub(crate) fn new(Payload { json, bytes }: Payload) -> *mut Self {
        let leak =
            |bytes: Vec<u8>| Box::into_raw(bytes.into_boxed_slice()).cast::<u8>().cast_const();
        let text_len = json.len();
        let bytes_len = bytes.len();
        let text = leak((json + "\0").into_bytes()).cast();
        into_c(Self { text, text_len, bytes: leak(bytes), bytes_len })
    }
}

impl Drop for LeaseholdBuffer {
    fn drop(&mut self) {
        for (pointer, len) in
            [(self.text.cast::<u8>(), self.text_len + 1), (self.bytes, self.bytes_len)]
        {
            // SAFETY: `new` has leaked a box of this length, and C only reads the fields.
            drop(unsafe { Box::from_raw(slice_from_raw_parts_mut(pointer.cast_mut(), len)) });
        }
    }
}

/// Frees a result or an error. It does nothing for null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn leasehold_buffer_free(buffer: *mut LeaseholdBuffer) {
    // SAFETY: the caller meets the crate's requirements.
    unsafe { free(buffer) }
}
