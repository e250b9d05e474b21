//! Sharding: one group of stores shares a set of names, and each name belongs to exactly one store.

mod fingerprint;
mod hash;
mod reshard;
mod shard;

pub(super) use hash::shard_of;
pub(super) use reshard::reshard;
pub(super) use shard::Shard;
