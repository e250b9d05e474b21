//! Keeps CPython from unwinding a daemon thread through this module's frames.
//!
//! Before 3.14, CPython calls `pthread_exit` in a thread that takes the GIL during finalization, and
//! glibc then unwinds the thread's stack. That would run Rust destructors without the GIL, abort in
//! pyo3's `catch_unwind`, or crash at the first Rust frame if the module was linked with another
//! unwinder than glibc's, as zig does. The GIL can be taken under any native call that detaches,
//! calls Python, or allocates an object and thereby starts a garbage collection.
//!
//! A protected thread instead sleeps until the process ends, as all threads do since Python 3.14
//! (python/cpython#87135). musl and macOS end a thread without unwinding, so they need nothing.

/// Protects the calling thread until it ends. Call it before anything that can take the GIL.
pub(crate) fn protect() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::register_handler();
}

/// Uses the function form of `pthread_cleanup_push`, which is a part of glibc's ABI and of the LSB.
///
/// `unwind_stop` in glibc's nptl/unwind.c runs such a handler once it has left the frame that contains
/// the handler's buffer, and counts every address outside the stack as left. With a buffer on the
/// heap, the handler therefore runs before the first frame is unwound.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "Rust has no safe interface to cleanup handlers")]
mod glibc {
    use std::cell::UnsafeCell;
    use std::ffi::{c_int, c_void};
    use std::ptr::null_mut;
    use std::time::Duration;

    type Routine = extern "C" fn(*mut c_void);

    /// `struct _pthread_cleanup_buffer` in pthread.h.
    #[repr(C)]
    struct Buffer {
        routine: Routine,
        argument: *mut c_void,
        cancel_type: c_int,
        previous: *mut Buffer,
    }

    unsafe extern "C" {
        fn _pthread_cleanup_push(buffer: *mut Buffer, routine: Routine, argument: *mut c_void);
        fn _pthread_cleanup_pop(buffer: *mut Buffer, execute: c_int);
    }

    /// The buffer is boxed because glibc places thread-local storage inside the stack's mapping.
    struct Handler(Box<UnsafeCell<Buffer>>);

    thread_local! {
        static HANDLER: Handler = Handler(Box::new(UnsafeCell::new(Buffer {
            routine: sleep_if_finalizing,
            argument: null_mut(),
            cancel_type: 0,
            previous: null_mut(),
        })));
    }

    /// Registers the handler again on each call, because a `longjmp` in another library removes it.
    pub(super) fn register_handler() {
        // This fails only in a thread that is already ending.
        let _ = HANDLER.try_with(|handler| {
            let buffer = handler.0.get();
            // SAFETY: only this thread uses the buffer, and `drop` unregisters it before it is freed.
            // The link is cleared because it would point to the buffer itself, or outlive its target.
            unsafe {
                _pthread_cleanup_push(buffer, sleep_if_finalizing, null_mut());
                (*buffer).previous = null_mut();
            }
        });
    }

    impl Drop for Handler {
        fn drop(&mut self) {
            // SAFETY: the buffer is valid and its link is null, so this empties the thread's list.
            unsafe { _pthread_cleanup_pop(self.0.get(), 0) };
        }
    }

    /// Lets any other `pthread_exit` proceed, such as that of a C library's own thread.
    #[allow(clippy::disallowed_methods, reason = "the thread must never run again")]
    extern "C" fn sleep_if_finalizing(_: *mut c_void) {
        // SAFETY: this function may be called without the GIL, and at any time. `Py_FinalizeEx` clears
        // its flag at the point from which it ends other threads.
        if unsafe { pyo3::ffi::Py_IsInitialized() } == 0 {
            loop {
                std::thread::sleep(Duration::MAX);
            }
        }
    }
}
