//! No-op replacements for the items of `unix/fork.rs`, for hosts that cannot fork.

use std::ops::Deref;

/// Always returns 0.
#[must_use]
pub fn generation() -> u64 {
    0
}

/// Does nothing.
pub fn before_fork(_quiesce: fn()) {}

/// Blocks nothing.
pub struct ForkBlocker;

/// Does nothing.
pub fn block_fork() -> ForkBlocker {
    ForkBlocker
}

/// Closes nothing.
pub struct CloseOnForkGuard;

impl CloseOnForkGuard {
    /// Does nothing.
    pub fn new<S>(_socket: &S) -> Self {
        Self
    }
}

/// A transparent wrapper around a value.
#[derive(Debug)]
pub struct ForkLocal<T>(T);

impl<T> ForkLocal<T> {
    /// Wraps `value`.
    #[must_use]
    pub fn new(value: T) -> Self {
        Self(value)
    }

    /// Always returns `false`.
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
