//! Fencing token checks for the resources that a lock protects.
//!
//! Any amount of time can pass between a holder's check of its lease and the arrival of its write.
//! A resource therefore stores the highest fencing token that it has seen, and rejects writes with
//! a lower one (Kleppmann, "How to do distributed locking", 2016).
//!
//! The comparison and the write must be atomic, or a holder that is paused between them can still
//! write late. The [`sql`] helpers use one transaction, [`redis`] uses one script, and [`Fenced`]
//! uses a mutex. [`FencingValidator`] only compares, so its caller must serialize the writes.

pub mod etcd;
pub mod http;
pub mod redis;
pub mod sql;
mod validator;

pub use validator::{Fenced, FencingValidator};

use leasehold_engine::raw::queue::rules::MAX_FENCING_TOKEN;

use crate::{Error, Result};

/// Returns `fencing_token` if a lock could have issued it.
///
/// The validators in this module call this themselves.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the token is 0 or above 2^53 − 1. No lock
/// issues 0, which is often the default of a missing value, so accepting it would protect nothing. A
/// token above the maximum would block all later holders.
pub fn validate_token(fencing_token: u64) -> Result<u64> {
    match fencing_token {
        0 => Err(Error::invalid_input(
            "fencing token 0 is invalid: it comes from a store that does not issue fencing tokens",
        )),
        1..=MAX_FENCING_TOKEN => Ok(fencing_token),
        _ => Err(Error::invalid_input(format!(
            "fencing token {fencing_token} is invalid: the maximum is {MAX_FENCING_TOKEN}"
        ))),
    }
}
