//! Assigns names to shards by rendezvous hashing (Thaler and Ravishankar, 1998).
//!
//! It spreads names evenly without virtual nodes, and a change of the list moves only the names of
//! the added or removed shard. Clients of all versions must agree on the result, so any change here
//! needs a new [`VERSION`].

use sha1_smol::Sha1;

use crate::Name;

/// Identifies the hash function in a fingerprint.
pub(super) const VERSION: u32 = 1;

/// Returns the shard with the highest `SHA-1(shard, 0xFF, name)`, or `None` if there are no shards.
pub(in crate::manager) fn shard_of<'s>(shards: &'s [String], name: &Name) -> Option<&'s str> {
    shards.iter().map(String::as_str).max_by_key(|shard| {
        let mut hash = Sha1::from(shard);
        // This byte does not occur in UTF-8.
        hash.update(&[0xFF]);
        hash.update(name.as_str().as_bytes());
        hash.digest().bytes()
    })
}
