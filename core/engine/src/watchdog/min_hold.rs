//! Releases leases, some of which must stay in the store until their `min_hold` has passed.

use std::time::Duration;

use futures_util::future::{join, join_all};

use crate::Result;
use crate::store::batch::isolate_failures;
use crate::store::{LeaseRef, ReleaseResponse, Store, TransferRequest};
use crate::sys::{AttemptId, BootTime, Env};

/// Like [`Store::release`], but the store keeps each lease until its time in `keep_until`.
///
/// Such a lease moves to a new attempt id, so that a renewal in flight cannot extend it again.
pub(crate) async fn release_or_keep(
    store: &dyn Store,
    env: &Env,
    leases: &[LeaseRef],
    keep_until: &[BootTime],
    in_doubt: bool,
) -> Result<Vec<ReleaseResponse>> {
    let now = env.now();
    if keep_until.iter().all(|until| *until <= now) {
        return store.release(leases, in_doubt).await;
    }
    let is_kept = |(_, until): &(&LeaseRef, &BootTime)| now < **until;
    let (kept, released): (Vec<_>, Vec<_>) = leases.iter().zip(keep_until).partition(is_kept);
    let keep = async |(lease, until): (&LeaseRef, &BootTime)| {
        // Derived from the old id, so that a retry recognizes its own earlier transfer.
        let attempt_id = AttemptId::from_bytes(lease.attempt_id.as_bytes().map(|byte| !byte));
        let ttl = until.since(now);
        let lock_delay = Duration::ZERO;
        let to = LeaseRef { attempt_id, ttl, lock_delay, ..lease.clone() };
        match store.transfer(&TransferRequest { from: lease.attempt_id, to, resumer: None }).await?
        {
            Some(_) => Ok(ReleaseResponse::Released),
            None => store.release(std::slice::from_ref(lease), in_doubt).await.map(|it| it[0]),
        }
    };
    let released: Vec<_> = released.into_iter().map(|(lease, _)| lease.clone()).collect();
    let release = store.release(&released, in_doubt);
    let (kept, responses) = join(join_all(kept.into_iter().map(keep)), release).await;
    let mut kept = kept.into_iter();
    let mut released = (0..released.len()).map(|index| match &responses {
        Ok(responses) => Ok(responses[index]),
        Err(error) => Err(error.clone()),
    });
    let next = |until: &BootTime| if now < *until { kept.next() } else { released.next() };
    isolate_failures(env, leases, keep_until.iter().filter_map(next), ReleaseResponse::Failed)
}
