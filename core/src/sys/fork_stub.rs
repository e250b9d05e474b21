//! No-op replacements for the items of `fork.rs`, for hosts that cannot fork.

use std::ops::Deref;

/// Always returns 0.
#[must_use]
pub fn generation() -> u64 {
    0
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
