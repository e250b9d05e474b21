//! Servers that concurrent tests share.

use std::sync::{Arc, LazyLock};

use crate::suite::{Outcome, completion};

type Start<T> = Box<dyn FnOnce() -> Result<T, String> + Send>;

/// Starts servers for the first test that needs them. Each test has a clone, so they stop when the
/// last test has run.
pub struct Shared<T> {
    name: &'static str,
    servers: Arc<LazyLock<Result<T, String>, Start<T>>>,
}

impl<T> Shared<T> {
    /// Creates the handle without starting a server. `name` is the one that `REQUIRE` uses.
    pub fn new(
        name: &'static str,
        start: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Self {
        Self { name, servers: Arc::new(LazyLock::new(Box::new(start))) }
    }

    /// Returns the running servers.
    ///
    /// # Errors
    /// If they are not available on this machine.
    pub fn get(&self) -> Result<&T, String> {
        (**self.servers).as_ref().map_err(String::clone)
    }

    /// Runs `body` with the servers, or ignores the test if they are not available.
    ///
    /// # Errors
    /// If they are not available and `REQUIRE` lists them.
    pub fn run(&self, body: impl FnOnce(&T)) -> Outcome {
        completion(self.name, self.get().map(body))
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self { name: self.name, servers: Arc::clone(&self.servers) }
    }
}
