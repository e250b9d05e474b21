//! Checks what C passes, and converts results, errors and panics. All dereferencing is here.

use std::ffi::c_char;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::null_mut;

use leasehold_ffi::{Error, ErrorKind, Payload, error_json};

use crate::LeaseholdBuffer;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Runs `body`, and returns its error or null.
pub(crate) fn attempt(body: impl FnOnce() -> Result<()>) -> *mut LeaseholdBuffer {
    let panicked = |_| Err(Error::new(ErrorKind::Internal, "internal error: the call panicked"));
    match catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(panicked) {
        Ok(()) => null_mut(),
        Err(error) => LeaseholdBuffer::new(Payload::from(&*error_json(&error))),
    }
}

/// Like [`attempt`], and writes the value to `result`. After an error, that is zero.
pub(crate) unsafe fn produce<T: Default>(
    result: *mut T,
    body: impl FnOnce() -> Result<T>,
) -> *mut LeaseholdBuffer {
    attempt(|| {
        // It is checked first, because the value could own a lease.
        if result.is_null() {
            return Err(null_pointer("result"));
        }
        // SAFETY: the pointer is not null, so it is writable. `write` does not read the old value.
        let write = |value| unsafe { result.write(value) };
        write(T::default());
        body().map(write)
    })
}

/// Returns the object that the argument `name` points to.
pub(crate) unsafe fn object<'a, T>(pointer: *const T, name: &str) -> Result<&'a T> {
    // SAFETY: the pointer is null, or is from `into_c` and has not been freed.
    unsafe { pointer.as_ref() }.ok_or_else(|| null_pointer(name))
}

/// Returns the items of the argument `name`. Null stands for none if the length is 0.
pub(crate) unsafe fn slice<'a, T>(pointer: *const T, len: usize, name: &str) -> Result<&'a [T]> {
    if len == 0 {
        return Ok(&[]);
    }
    if pointer.is_null() {
        return Err(null_pointer(name));
    }
    if len.checked_mul(size_of::<T>()).is_none_or(|size| isize::try_from(size).is_err()) {
        return Err(Error::invalid_input(format!(
            "the length of {name} is {len}, which is too large"
        )));
    }
    // SAFETY: the pointer is not null, so it points to `len` items, whose size has been checked.
    Ok(unsafe { std::slice::from_raw_parts(pointer, len) })
}

pub(crate) unsafe fn text<'a>(pointer: *const c_char, len: usize, name: &str) -> Result<&'a str> {
    // SAFETY: the requirements are those of `slice`.
    let bytes = unsafe { slice(pointer.cast::<u8>(), len, name) }?;
    str::from_utf8(bytes)
        .map_err(|_| Error::invalid_input(format!("the {name} is not valid UTF-8")))
}

/// Gives `value` to C, which must pass it to [`free`].
pub(crate) fn into_c<T>(value: T) -> *mut T {
    Box::into_raw(Box::new(value))
}

pub(crate) unsafe fn free<T>(pointer: *mut T) {
    if !pointer.is_null() {
        // SAFETY: the pointer is from `into_c`, and the caller does not use it again.
        let value = unsafe { Box::from_raw(pointer) };
        let _ = catch_unwind(AssertUnwindSafe(|| drop(value)));
    }
}

fn null_pointer(name: &str) -> Error {
    Error::invalid_input(format!("the {name} is a null pointer"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_becomes_an_error_and_clears_the_result() {
        let mut result = 7;
        // SAFETY: the result is writable, and the error is a buffer that is freed once.
        unsafe {
            let error = produce(&raw mut result, || panic!("a bug"));
            assert!(text((*error).text, (*error).text_len, "error").unwrap().contains("INTERNAL"));
            free(error);
        }
        assert_eq!(result, 0);
    }
}
