//! Runs tests that need a server. A test is reported as ignored if its server is not available.

use std::sync::{Arc, Mutex, PoisonError};

use libtest_mimic::{Completion, Failed};

use super::{RedisServer, RedisSetup, SqlKind, SqlServer};
use crate::contract::required;

/// Runs `body` with a new server, as the body of a `Trial::ignorable_test`.
///
/// # Errors
/// If the server is not available and `REQUIRE` names it.
pub fn on_redis(setup: &RedisSetup, body: impl FnOnce(&RedisServer)) -> Result<Completion, Failed> {
    completion(setup.kind.name(), RedisServer::start(setup).map(|server| body(&server)))
}

/// A database server that tests share, because starting one takes seconds. It starts on first use,
/// and stops when this value is dropped. Drop it before calling `process::exit`.
#[derive(Debug)]
pub struct SharedSqlServer {
    kind: SqlKind,
    state: Mutex<Option<Result<Arc<SqlServer>, String>>>,
}

impl SharedSqlServer {
    /// Creates the handle without starting the server.
    #[must_use]
    pub fn new(kind: SqlKind) -> Self {
        Self { kind, state: Mutex::new(None) }
    }

    /// Runs `body` with the server's URL, as the body of a `Trial::ignorable_test`. Calls may run
    /// concurrently.
    ///
    /// # Errors
    /// If the server is not available and `REQUIRE` names it.
    pub fn run(&self, body: impl FnOnce(&str)) -> Result<Completion, Failed> {
        completion(self.kind.name(), self.get().map(|server| body(&server.url())))
    }

    /// Returns the server, which offers TLS.
    ///
    /// # Errors
    /// If the server is not available.
    pub fn get(&self) -> Result<Arc<SqlServer>, String> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.get_or_insert_with(|| SqlServer::start_with_tls(self.kind).map(Arc::new)).clone()
    }
}

/// Converts an unavailable server into an ignored test, or into a failure if `REQUIRE` names it.
///
/// # Errors
/// If `result` is an error and `REQUIRE` names the server.
pub fn completion(name: &str, result: Result<(), String>) -> Result<Completion, Failed> {
    match result {
        Ok(()) => Ok(Completion::Completed),
        Err(reason) if required(name) => {
            Err(format!("{name} is listed in REQUIRE, but is not available: {reason}").into())
        }
        Err(reason) => Ok(Completion::ignored_with(reason)),
    }
}
