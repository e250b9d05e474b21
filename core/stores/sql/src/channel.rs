//! A client's identity in the rows of its waiters and watches.

use leasehold_engine::raw::Env;

/// The number of the channel on which a client listens. It is odd, and fits a BIGINT.
///
/// A waiter's row has its client's *address*: the channel, or one less while the client polls.
#[derive(Clone, Copy)]
pub(super) struct Channel(pub(super) u64);

impl Channel {
    pub(super) fn random(env: &Env) -> Self {
        Self((u128::from_be_bytes(*env.attempt_id().as_bytes()) as u64 >> 1) | 1)
    }

    pub(super) fn address(self, is_listening: bool) -> u64 {
        self.0 - u64::from(!is_listening)
    }

    /// Returns whether `address` is one of this client's.
    pub(super) fn is_at(self, address: u64) -> bool {
        address | 1 == self.0
    }
}

/// Returns whether the client at `address` receives notifications.
pub(super) fn is_listening(address: u64) -> bool {
    address & 1 == 1
}
