//! In-process fencing, for resources that have no transactions of their own.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use super::validate_token;
use crate::{Error, Result};

/// A value that rejects writes whose fencing token is lower than one it has already seen.
///
/// ```
/// let account = leasehold::fencing::Fenced::new("account:42", 100_i64);
/// assert_eq!(account.write(7, |balance| { *balance -= 30; *balance }).unwrap(), 70);
/// let late = account.write(6, |balance| *balance = 0).unwrap_err();
/// assert_eq!(late.kind(), leasehold::ErrorKind::Lost);
/// assert_eq!(account.read(|balance| *balance), 70);
/// ```
#[derive(Debug)]
pub struct Fenced<T> {
    resource: String,
    state: Mutex<(u64, T)>,
}

impl<T> Fenced<T> {
    /// Wraps a value that has seen no token yet. `resource` names it in error messages.
    pub fn new(resource: impl Into<String>, value: T) -> Self {
        Self { resource: resource.into(), state: Mutex::new((0, value)) }
    }

    /// Runs `write` on the value, unless a higher token has been seen. The comparison and the write
    /// happen under one mutex, so `write` must not block.
    ///
    /// # Errors
    /// [`Lost`](crate::ErrorKind::Lost) if the token is stale, and
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if it fails [`validate_token`]. In both
    /// cases `write` does not run.
    pub fn write<R>(&self, fencing_token: u64, write: impl FnOnce(&mut T) -> R) -> Result<R> {
        let fencing_token = validate_token(fencing_token)?;
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.0 > fencing_token {
            return Err(stale(&self.resource, fencing_token, state.0));
        }
        state.0 = fencing_token;
        Ok(write(&mut state.1))
    }

    /// Runs `read` on the value. Reading needs no token.
    pub fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.state.lock().unwrap_or_else(PoisonError::into_inner).1)
    }
}

/// Tracks the highest fencing token seen for each of many resources.
///
/// Use it in a task that performs all writes sequentially: validate the token, write, and only then
/// handle the next request. Otherwise use [`Fenced`], or check the token in the database.
#[derive(Debug, Default)]
pub struct FencingValidator(Mutex<HashMap<String, u64>>);

impl FencingValidator {
    /// Creates an empty validator. Its state is lost when the process exits; use
    /// [`sql`](super::sql) if it must persist.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Accepts and records the token, unless a higher one has been accepted for `resource`.
    ///
    /// # Errors
    /// [`Lost`](crate::ErrorKind::Lost) if the token is stale, and
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if it fails [`validate_token`].
    pub fn validate(&self, resource: &str, fencing_token: u64) -> Result<()> {
        let fencing_token = validate_token(fencing_token)?;
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match seen.get_mut(resource) {
            Some(highest) if *highest > fencing_token => {
                return Err(stale(resource, fencing_token, *highest));
            }
            Some(highest) => *highest = fencing_token,
            None => {
                seen.insert(resource.to_owned(), fencing_token);
            }
        }
        Ok(())
    }

    /// Removes the token of a resource that no longer exists.
    pub fn remove(&self, resource: &str) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(resource);
    }
}

/// Returns the error for a write with a stale token.
pub(super) fn stale(resource: &str, fencing_token: u64, seen: u64) -> Error {
    Error::superseded(format!(
        "rejected a write to {resource}: fencing token {fencing_token} is lower than {seen}"
    ))
}
