//! The ids of finished operations, which a language drains in batches.
//!
//! A library thread must never enter an interpreter or a JVM, because it would wait for the GIL or
//! for garbage collection. It pushes an id here instead, and signals only if the queue was empty.

use std::sync::{Arc, Mutex};

use leasehold::raw::sys::fork::generation as fork_generation;

use crate::lock;
#[cfg(feature = "native")]
use crate::wakeup::Wakeup;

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
    Wakeup(Wakeup),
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
            Signal::Wakeup(wakeup) if was_empty => wakeup.set(),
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
        self.wakeup().into_iter().for_each(Wakeup::clear);
        std::mem::take(&mut *lock(&self.0.ids))
    }
}

#[cfg(feature = "native")]
impl CompletionQueue {
    /// Creates a queue that a thread can wait for, or an event loop through its [descriptor](Self::descriptor).
    ///
    /// # Errors
    /// `INTERNAL` if no file descriptor is available.
    pub fn new() -> leasehold::Result<Self> {
        let wakeup = Wakeup::new().map_err(|cause| {
            let message = "cannot create a file descriptor for completions";
            leasehold::Error::new(leasehold::ErrorKind::Internal, message).with_source(cause)
        })?;
        Ok(Self::with_signal(Signal::Wakeup(wakeup)))
    }

    /// Returns a descriptor that is readable while there are ids, except on Windows. The caller must
    /// not close it.
    #[must_use]
    pub fn descriptor(&self) -> Option<i32> {
        self.wakeup()?.descriptor()
    }

    /// Blocks until there are ids or `timeout` has passed, and returns whether there are any.
    #[must_use]
    pub fn wait_until_ready(&self, timeout: Option<std::time::Duration>) -> bool {
        self.wakeup().is_some_and(|wakeup| wakeup.wait(timeout))
    }

    /// Blocks until there are ids, and takes them all. There may be none.
    #[must_use]
    pub fn wait(&self) -> Vec<u64> {
        let _ = self.wait_until_ready(None);
        self.drain()
    }

    fn wakeup(&self) -> Option<&Wakeup> {
        match &self.0.signal {
            Signal::Wakeup(wakeup) => Some(wakeup),
            Signal::Callback(_) => None,
        }
    }
}
