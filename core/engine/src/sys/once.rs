//! A lazily created value that a forked child creates again.

use std::sync::Arc;

use once_cell::race::OnceBox;

use super::fork::ForkLocal;

/// A value that is created once per process.
///
/// It never blocks, because a lock could have been held by another thread at the moment of a fork.
/// The parent's value is leaked in the child, which appends its own to the list.
#[derive(Debug)]
pub struct ForkSafeOnce<T>(OnceBox<Generation<T>>);

#[derive(Debug)]
struct Generation<T> {
    value: ForkLocal<Arc<T>>,
    next: ForkSafeOnce<T>,
}

impl<T> ForkSafeOnce<T> {
    /// Creates an empty cell.
    #[must_use]
    pub const fn new() -> Self {
        Self(OnceBox::new())
    }

    /// Returns the value if this process has created it.
    #[must_use]
    pub fn get(&self) -> Option<Arc<T>> {
        self.current().get().map(|generation| Arc::clone(&generation.value))
    }

    /// Returns the value, creating it if necessary. If several threads race, each runs `create`
    /// and all but one result are dropped.
    ///
    /// # Errors
    /// The error of `create`.
    pub fn get_or_try_init<E>(&self, create: impl FnOnce() -> Result<T, E>) -> Result<Arc<T>, E> {
        let generation = self.current().get_or_try_init(|| {
            let value = ForkLocal::new(Arc::new(create()?));
            Ok(Box::new(Generation { value, next: Self::new() }))
        })?;
        Ok(Arc::clone(&generation.value))
    }

    fn current(&self) -> &OnceBox<Generation<T>> {
        match self.0.get() {
            Some(generation) if generation.value.forked() => generation.next.current(),
            _ => &self.0,
        }
    }
}

impl<T> Default for ForkSafeOnce<T> {
    fn default() -> Self {
        Self::new()
    }
}
