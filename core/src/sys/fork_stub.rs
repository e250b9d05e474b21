//! The same names as `fork.rs` for a host that can't fork: each is the plain thing.

use std::ops::Deref;

/// Always 0: there is one process.
#[must_use]
pub fn generation() -> u64 {
    0
}

/// A value of this process.
#[derive(Debug)]
pub struct ForkLocal<T>(T);

impl<T> ForkLocal<T> {
    /// Keeps `value`.
    #[must_use]
    pub fn new(value: T) -> Self {
        Self(value)
    }

    /// Never.
    #[must_use]
    pub fn forked(&self) -> bool {
        false
    }
}

impl<T> Deref for ForkLocal<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0
    }
}
