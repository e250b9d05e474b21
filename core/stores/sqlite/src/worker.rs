//! The thread on which all requests of one store run.
//!
//! A disk can stall, and a paused process can hold the `flock` indefinitely. That must stop neither the
//! caller's event loop, nor the threads that all stores share.

use std::sync::{Mutex, PoisonError, mpsc};

use leasehold_engine::{Error, ErrorKind, Result};

type Job = Box<dyn FnOnce() + Send>;

/// Runs one store's jobs in order. The thread starts with the first job and exits when the store is
/// dropped.
#[derive(Default)]
pub(super) struct Worker {
    jobs: Mutex<Option<mpsc::Sender<Job>>>,
}

impl Worker {
    /// Queues `job`.
    ///
    /// # Errors
    /// [`Internal`](ErrorKind::Internal) if the thread cannot be started.
    pub(super) fn submit(&self, job: impl FnOnce() + Send + 'static) -> Result<()> {
        let mut jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        let mut job: Job = Box::new(job);
        if let Some(send) = &*jobs {
            match send.send(job) {
                Ok(()) => return Ok(()),
                // A job panicked and ended the thread, so start a new one.
                Err(mpsc::SendError(unsent)) => job = unsent,
            }
        }
        let (send, receive) = mpsc::channel::<Job>();
        leasehold_engine::raw::sys::thread("leasehold-sqlite", move || {
            for job in receive {
                job();
            }
        })
        .map_err(|cause| {
            Error::new(ErrorKind::Internal, "cannot start the SQLite worker thread")
                .with_source(cause)
        })?;
        let _ = send.send(job);
        *jobs = Some(send);
        Ok(())
    }
}
