//! Seeded random numbers, so that a failing run can be reproduced. They are not suitable for
//! secrets.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Returns and prints the seed of a random test: `LEASEHOLD_SEED` if it is set, a new one in a soak run,
/// and otherwise 1, so that two runs of the same code give the same verdict.
///
/// # Panics
/// If `LEASEHOLD_SEED` is not a number.
#[must_use]
pub fn seed() -> u64 {
    let seed = match std::env::var("LEASEHOLD_SEED") {
        Ok(text) => text.parse().expect("LEASEHOLD_SEED is a number"),
        Err(_) if crate::soak() => crate::oracle::boot_nanos(),
        Err(_) => 1,
    };
    println!("LEASEHOLD_SEED={seed}");
    seed
}

/// A seeded generator that can be shared between threads.
#[derive(Debug)]
pub struct SeededRandom(Mutex<fastrand::Rng>);

impl SeededRandom {
    /// Creates a generator whose output depends only on `seed`.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self(Mutex::new(fastrand::Rng::with_seed(seed)))
    }

    /// Returns 64 random bits.
    pub fn next(&self) -> u64 {
        self.rng().u64(..)
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    pub fn below(&self, bound: u64) -> u64 {
        self.rng().u64(..bound.max(1))
    }

    /// Returns an independent generator that is seeded from this one.
    pub(crate) fn fork(&self) -> Self {
        Self::new(self.next())
    }

    pub(crate) fn index(&self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// Returns true with a probability of `1 / count`.
    pub(crate) fn one_in(&self, count: u64) -> bool {
        self.below(count) == 0
    }

    /// Returns one of `items`, which must not be empty.
    pub fn choose<T: Copy>(&self, items: &[T]) -> T {
        items[self.index(items.len())]
    }

    /// Puts `items` in a random order.
    pub fn shuffle<T>(&self, items: &mut [T]) {
        self.rng().shuffle(items);
    }

    /// Samples an exponential distribution: most values are below `mean`, and a few are far above.
    pub(crate) fn exponential(&self, mean: u64) -> u64 {
        let uniform = (self.below(1_000_000) + 1) as f64 / 1_000_000.0;
        (mean as f64 * -uniform.ln()) as u64
    }

    fn rng(&self) -> MutexGuard<'_, fastrand::Rng> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl leasehold::raw::Rng for SeededRandom {
    fn fill(&self, bytes: &mut [u8]) {
        self.rng().fill(bytes);
    }
}
