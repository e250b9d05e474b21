//! Fences enforced where a write takes effect. A lease is a belief: between the moment at which a holder
//! asks it and the moment at which its write arrives, any time may pass. What a guard keeps is the
//! largest fence that it has seen of each resource; a write with a smaller one is refused, whatever its
//! sender believes (Kleppmann, "How to do distributed locking", 2016).
//!
//! The trap is to compare first and write later: a holder that is paused between the two writes late
//! all the same. So the guards of a database, of Redis and of a [`Fenced`] value do both in one step of what
//! keeps the data: one SQL transaction, one Redis script, one mutex. A [`FencingValidator`] only compares; that no
//! other write comes between is up to the one task that asks it.

#[cfg(feature = "etcd")]
pub mod etcd;
pub mod http;
pub mod redis;
pub mod sql;
pub mod validator;

pub use validator::{Fenced, FencingValidator};

use crate::store::queue::rules::MAX_FENCING_TOKEN;
use crate::{Error, Result};

/// The fence, if a lock can have it. The guards here ask this themselves; before the statements of
/// [`sql`], which you run, do it yourself.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) for 0, which every lease of a store without fences
/// has (Redis with `lua=no`): all would be admitted, for ever. And above 2^53 − 1: one such number would
/// shut out all that come after it.
pub fn validate_token(fencing_token: u64) -> Result<u64> {
    match fencing_token {
        0 => Err(Error::invalid_input(
            "fence 0 guards nothing: it is that of a store without fences",
        )),
        1..=MAX_FENCING_TOKEN => Ok(fencing_token),
        _ => Err(Error::invalid_input(format!(
            "fence {fencing_token} is no lock's: at most {MAX_FENCING_TOKEN} is"
        ))),
    }
}
