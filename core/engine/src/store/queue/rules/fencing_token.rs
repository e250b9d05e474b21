//! Allocation of fencing tokens.
//!
//! A fencing token increases with every grant of a lock. A resource can therefore reject writes
//! from a holder that has lost its lease without noticing. See Kleppmann, "How to do distributed
//! locking" (2016).
//!
//! The next token is `max(previous + 1, wall clock in µs)`. The clock keeps tokens increasing after
//! a store has deleted an idle lock's records. The previous token keeps them increasing when the
//! clock steps back.

use crate::{Error, ErrorKind, Result};

/// The largest fencing token, 2^53 − 1. JavaScript and Lua represent integers exactly up to it.
pub const MAX_FENCING_TOKEN: u64 = (1 << 53) - 1;

/// The maximum number of fencing tokens that one lease can reserve.
///
/// That many local hand-offs take roughly as many microseconds, so tokens rarely run ahead of the
/// clock. If they do, a store must keep the last token until its clock has passed it.
pub const MAX_TOKEN_BLOCK: u32 = 1024;

/// Returns the token after `previous`, given the store's wall clock in microseconds.
///
/// # Errors
/// [`StoreFailed`](ErrorKind::StoreFailed) if the token would exceed [`MAX_FENCING_TOKEN`]. This
/// means that the store's clock is past the year 2255, or that its data was modified externally.
pub fn next_token(previous: u64, wall_us: u64) -> Result<u64> {
    next_token_block(previous, 1, wall_us)
}

/// Reserves a block of `count` tokens after `previous`, and returns the last one.
///
/// A cohort uses one token of the block for each local hand-off (see `acquire/cohort.rs`). The
/// store records only the last token. The others are directly below it, and are unused because it
/// is at least `count` above `previous`. The clock alone would not be enough: after grants within
/// one microsecond, or a backward clock step, two blocks would overlap.
///
/// If the store has deleted `previous`, the block starts up to `count` microseconds before the
/// clock. This is safe because no store deletes a token and grants the lock again in that time.
///
/// # Errors
/// The same as for [`next_token`].
pub fn next_token_block(previous: u64, count: u32, wall_us: u64) -> Result<u64> {
    let next = previous.saturating_add(u64::from(count.max(1))).max(wall_us);
    if next > MAX_FENCING_TOKEN {
        return Err(Error::new(
            ErrorKind::StoreFailed,
            format!("the next fencing token, {next}, would exceed 2^53-1: check the store's clock"),
        ));
    }
    Ok(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_increases_regardless_of_the_clock() {
        assert_eq!(next_token(0, 1_000).unwrap(), 1_000);
        assert_eq!(next_token(1_000, 1_000).unwrap(), 1_001);
        assert_eq!(next_token(5_000, 10).unwrap(), 5_001, "the clock stepped back");
        assert_eq!(next_token(MAX_FENCING_TOKEN - 1, 0).unwrap(), MAX_FENCING_TOKEN);
    }

    #[test]
    fn block_does_not_overlap_adjacent_tokens() {
        for wall in [0, 1_000, 1_001, 1_015, 1_016, 9_000] {
            let last = next_token_block(1_000, 16, wall).unwrap();
            assert!(last - 15 > 1_000 && last >= wall, "{last} at {wall}");
            assert!(next_token(last, wall).unwrap() > last);
        }
        assert_eq!(next_token_block(MAX_FENCING_TOKEN - 16, 16, 0).unwrap(), MAX_FENCING_TOKEN);
        next_token_block(MAX_FENCING_TOKEN - 15, 16, 0).unwrap_err();
    }

    #[test]
    fn token_above_the_maximum_is_rejected() {
        assert_eq!(
            MAX_FENCING_TOKEN, 9_007_199_254_740_991,
            "JavaScript's Number.MAX_SAFE_INTEGER"
        );
        for (previous, wall) in
            [(MAX_FENCING_TOKEN, 0), (0, MAX_FENCING_TOKEN + 1), (u64::MAX, u64::MAX)]
        {
            assert_eq!(next_token(previous, wall).unwrap_err().kind(), ErrorKind::StoreFailed);
        }
    }
}
