//! The ids of finished operations, which a language drains in batches.
//!
//! A library thread must never enter an interpreter or a JVM, because it would wait for the GIL or
//! for garbage collection. It pushes an id here instead, and signals only if the queue was empty.

use std::sync::{Arc, Mutex};

use leasehold::internal::fork_generation;

use crate::lock;
#[cfg(feature = "native")]
use crate::wake_fd::WakeFd;

/// A queue of ids that the language has chosen. Clones share the queue.
#[derive(Clone)]
pub struct CompletionQueue(Arc<Shared>);

struct Shared {
    ids: Mutex<Vec<u64>>,
    signal: Signal,
    /// A forked child shares the descriptor with its parent, and must not use it.
    generation: u64,
}

enum Signal {
    #[cfg(feature = "native")]
    Descriptor(WakeFd),
    Callback(Box<dyn Fn() + Send + Sync>),
}

impl CompletionQueue {
    /// Creates a queue that calls `wake`, on any thread, when it stops being empty. `wake` must not
    /// block.
    pub fn with_callback(wake: impl Fn() + Send + Sync + 'static) -> Self {
        Self::with_signal(Signal::Callback(Box::new(wake)))
    }

    fn with_signal(signal: Signal) -> Self {
        Self(Arc::new(Shared { ids: Mutex::default(), signal, generation: fork_generation() }))
    }

    /// Returns whether this process inherited the queue through a fork, so that nothing will arrive.
    #[must_use]
    pub fn is_inherited(&self) -> bool {
        self.0.generation != fork_generation()
    }

    /// Appends an id.
    pub fn push(&self, id: u64) {
        if self.is_inherited() {
            return;
        }
        let mut ids = lock(&self.0.ids);
        ids.push(id);
        let was_empty = ids.len() == 1;
        drop(ids);
        match &self.0.signal {
            #[cfg(feature = "native")]
            Signal::Descriptor(wake_fd) if was_empty => wake_fd.wake(),
            Signal::Callback(wake) if was_empty => wake(),
            _ => {}
        }
    }

    /// Takes all ids.
    #[must_use]
    pub fn drain(&self) -> Vec<u64> {
        if self.is_inherited() {
            return Vec::new();
        }
        // Cleared first, so that an id that is pushed afterwards signals again.
        #[cfg(feature = "native")]
        self.wake_fd().into_iter().for_each(WakeFd::clear);
        std::mem::take(&mut *lock(&self.0.ids))
    }
}

#[cfg(feature = "native")]
impl CompletionQueue {
    /// Creates a queue with a [descriptor](Self::descriptor) that is readable while it has ids.
    ///
    /// # Errors
    /// `INTERNAL` if no file descriptor is available.
    pub fn new() -> leasehold::Result<Self> {
        let wake_fd = WakeFd::new().map_err(|cause| {
            let message = "cannot create a file descriptor for completions";
            leasehold::Error::new(leasehold::ErrorKind::Internal, message).with_source(cause)
        })?;
        Ok(Self::with_signal(Signal::Descriptor(wake_fd)))
    }

    /// Returns the descriptor to poll, if there is one. The caller must not close it.
    #[must_use]
    pub fn descriptor(&self) -> Option<std::os::fd::RawFd> {
        use std::os::fd::AsRawFd;
        self.wake_fd().map(|wake_fd| wake_fd.read_fd().as_raw_fd())
    }

    /// Blocks until the descriptor is readable, and takes all ids. There may be none.
    #[must_use]
    pub fn wait(&self) -> Vec<u64> {
        use rustix::event::{PollFd, PollFlags, poll};
        if let Some(wake_fd) = self.wake_fd() {
            let _ = poll(&mut [PollFd::from_borrowed_fd(wake_fd.read_fd(), PollFlags::IN)], None);
        }
        self.drain()
    }

    fn wake_fd(&self) -> Option<&WakeFd> {
        match &self.0.signal {
            Signal::Descriptor(wake_fd) => Some(wake_fd),
            Signal::Callback(_) => None,
        }
    }
}
