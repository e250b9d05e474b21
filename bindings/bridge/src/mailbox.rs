//! A queue of completed calls, which a language drains in batches.
//!
//! A library thread must never enter an interpreter or a JVM, because it would wait for the GIL or
//! for garbage collection. It pushes a number here instead, and signals a file descriptor if the
//! queue was empty. A thousand completions therefore cost one wake-up.

use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leasehold::sys::fork::generation;
use leasehold::{Error, ErrorKind};
use rustix::event::{PollFd, PollFlags, poll};

use crate::ErrorInfo;
use crate::bell::Bell;

/// One in this many calls that finish immediately goes through the queue anyway.
const YIELD_INTERVAL: u32 = 16;

/// A queue of numbers, with a file descriptor that is readable while it is not empty.
pub struct Mailbox {
    keys: Mutex<Vec<u64>>,
    bell: Bell,
    /// The fork generation that created it. A child shares the descriptor, and must not read it.
    generation: u64,
    immediate_calls: AtomicU32,
}

impl Mailbox {
    /// Creates an empty queue.
    ///
    /// # Errors
    /// `INTERNAL` if no file descriptor is available.
    pub fn new() -> Result<Self, ErrorInfo> {
        let bell = Bell::new().map_err(|cause| {
            Error::new(ErrorKind::Internal, "cannot create a descriptor for completions")
                .with_source(cause)
        })?;
        Ok(Self {
            keys: Mutex::default(),
            bell,
            generation: generation(),
            immediate_calls: AtomicU32::new(0),
        })
    }

    /// Returns the descriptor to wait for. The caller must not close it.
    pub fn descriptor(&self) -> BorrowedFd<'_> {
        self.bell.hearing()
    }

    /// Returns whether this process inherited the queue through a fork, so that nothing will arrive.
    #[must_use]
    pub fn forked(&self) -> bool {
        self.generation != generation()
    }

    /// Returns a function that posts `key`, from any thread.
    pub fn letter(self: &Arc<Self>, key: u64) -> impl FnOnce() + Send + 'static {
        let this = Arc::clone(self);
        move || {
            let mut keys = this.keys();
            keys.push(key);
            let was_empty = keys.len() == 1;
            drop(keys);
            if was_empty {
                this.bell.ring();
            }
        }
    }

    pub(crate) fn should_yield(&self) -> bool {
        self.immediate_calls.fetch_add(1, Ordering::Relaxed) % YIELD_INTERVAL == YIELD_INTERVAL - 1
    }

    /// Takes all numbers.
    pub fn drain(&self) -> Vec<u64> {
        if self.forked() {
            return Vec::new();
        }
        // Cleared first, so that a number posted afterwards signals again.
        self.bell.hush();
        std::mem::take(&mut *self.keys())
    }

    /// Blocks until there are numbers, and takes them all.
    pub fn take(&self) -> Vec<u64> {
        loop {
            // An interruption by a signal only causes another round.
            let _ = poll(&mut [PollFd::from_borrowed_fd(self.descriptor(), PollFlags::IN)], None);
            let keys = self.drain();
            if !keys.is_empty() {
                return keys;
            }
        }
    }

    fn keys(&self) -> MutexGuard<'_, Vec<u64>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
