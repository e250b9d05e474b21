//! A server that concurrent tests share.

use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Starts a server for the first test that needs it, and stops it when no test uses it any more.
#[derive(Debug)]
pub struct Shared<T>(Mutex<Weak<T>>);

impl<T> Shared<T> {
    /// Creates the handle without starting a server.
    #[must_use]
    pub const fn new() -> Self {
        Self(Mutex::new(Weak::new()))
    }

    /// Returns the running server, or starts one.
    ///
    /// # Errors
    /// If `start` fails.
    pub fn get(&self, start: impl FnOnce() -> Result<T, String>) -> Result<Arc<T>, String> {
        let mut running = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let server = running.upgrade().map_or_else(|| start().map(Arc::new), Ok)?;
        *running = Arc::downgrade(&server);
        Ok(server)
    }
}

impl<T> Default for Shared<T> {
    fn default() -> Self {
        Self::new()
    }
}
