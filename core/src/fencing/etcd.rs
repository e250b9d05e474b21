//! Makes a write to etcd conditional on a lock in the same cluster.

use crate::{Error, ErrorKind, Lease, Result};

/// The comparison that is true only while etcd has a lease: the create revision of `key` equals
/// `create_revision`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Condition {
    /// The holder's key.
    pub key: String,
    /// The revision at which the key was created.
    pub create_revision: u64,
}

/// Returns the condition for `lease`, for a transaction of any etcd client.
///
/// # Errors
/// As [`Lease::check`] if the lease has ended, and [`Unsupported`](ErrorKind::Unsupported) if it is
/// from another store.
pub fn condition(lease: &Lease) -> Result<Condition> {
    let key = lease.holder_key();
    lease.check(std::time::Duration::ZERO)?;
    let (key, create_revision) = key.ok_or_else(|| {
        Error::new(ErrorKind::Unsupported, format!("lock {} is not stored in etcd", lease.name()))
    })?;
    Ok(Condition { key, create_revision })
}

/// Returns a comparison that is true only while etcd has `lease`, for use in your own transaction.
///
/// etcd evaluates it atomically with the transaction, so a holder that was paused cannot write
/// late. It corresponds to `Mutex.IsOwner` in etcd's Go client.
///
/// ```no_run
/// # async fn example(lease: leasehold::Lease, mut etcd: etcd_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// use etcd_client::{Txn, TxnOp};
///
/// let held = leasehold::fencing::etcd::is_held(&lease)?;
/// let write = Txn::new().when([held]).and_then([TxnOp::put("balance", "42", None)]);
/// if !etcd.txn(write).await?.succeeded() {
///     println!("the lock was lost, and nothing was written");
/// }
/// # Ok(()) }
/// ```
///
/// # Errors
/// As [`condition`].
#[cfg(feature = "etcd")]
pub fn is_held(lease: &Lease) -> Result<etcd_client::Compare> {
    use etcd_client::{Compare, CompareOp};

    let Condition { key, create_revision } = condition(lease)?;
    Ok(Compare::create_revision(key, CompareOp::Equal, create_revision.cast_signed()))
}
