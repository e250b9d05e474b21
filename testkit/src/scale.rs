//! Distinguishes `make soak`, which runs full matrices and large counts, from `make test`.

/// Whether the environment has `LEASEHOLD_SOAK`, as `make soak` sets it.
#[must_use]
pub fn soak() -> bool {
    std::env::var_os("LEASEHOLD_SOAK").is_some_and(|value| !value.is_empty())
}

/// Returns `full` in a soak run, and `normal` otherwise.
#[must_use]
pub fn scaled(normal: usize, full: usize) -> usize {
    if soak() { full } else { normal }
}
