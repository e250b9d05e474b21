//! The lock protocol of stores that have sessions and order their writes: etcd and ZooKeeper.
//!
//! Each holder or waiter creates one record, which ends with its client's session. The store keeps
//! no other state: a contender holds the lock if it is compatible with all older records. Older
//! records can only disappear or be downgraded, so a contender that holds the lock keeps it.
//!
//! This is the recipe of ZooKeeper (Hunt et al., USENIX ATC 2010, section 2.4) and of etcd's
//! `concurrency` package, extended to permits.

mod admission;
mod attempts;

use std::convert::Infallible;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Shared, join_all};
use tokio::sync::oneshot;

use super::{Grant, LockMode, TryAcquire, Wait};
use crate::options::HEARTBEAT_INTERVAL;
use crate::sys::{BootTime, BoxFuture, Env};
use crate::{Error, ErrorKind, Result};

pub use admission::Admission;
pub use attempts::Attempts;

/// The result of a spawned task, which any number of callers can await or abandon.
pub type Task<T> = Shared<BoxFuture<'static, Result<T>>>;

/// Runs `work` through `spawn`.
pub fn spawn_shared<T: Clone + Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
    spawn: impl FnOnce(BoxFuture<'static, ()>),
) -> Task<T> {
    let (sender, receiver) = oneshot::channel();
    spawn(Box::pin(async { drop(sender.send(work.await)) }));
    let panicked = |_| Err(Error::new(ErrorKind::Internal, "a background task panicked"));
    receiver.map(move |result| result.unwrap_or_else(panicked)).boxed().shared()
}

/// Runs the requests of a batch that succeed or fail independently. An error with an unknown outcome
/// fails the whole batch, which the caller must then repeat or release.
pub async fn try_each(
    requests: Vec<impl Future<Output = Result<TryAcquire>>>,
) -> Result<Vec<TryAcquire>> {
    let own_error = |error: Error| {
        if error.kind().is_rejection() { Ok(TryAcquire::Rejected(error)) } else { Err(error) }
    };
    join_all(requests).await.into_iter().map(|result| result.or_else(own_error)).collect()
}

/// Passes each change of a waiter's backlog to `write`, at most once per heartbeat interval. A write
/// that fails is repeated.
pub async fn report_backlog<F: Future<Output = Result<()>>>(
    env: &Env,
    wait: &Wait,
    write: impl Fn(u32) -> F,
) -> Infallible {
    wait.queued.wait().await;
    let mut reported = 0;
    loop {
        let backlog = wait.backlog();
        if backlog == reported {
            wait.backlog_changed.notified().await;
            continue;
        }
        if write(backlog).await.is_ok() {
            reported = backlog;
        }
        env.sleep_until(env.now() + HEARTBEAT_INTERVAL).await;
    }
}

/// Returns how much of its ttl a lease must have left when its wait ends. With less, its session is
/// refreshed first. The slack lets the hand-offs of a busy lock share a refresh.
pub fn min_initial_ttl(ttl: Duration, auto_renew: bool) -> Duration {
    if auto_renew { ttl - ttl / 10 } else { ttl }
}

/// Returns a grant whose session may have been refreshed some time ago. Its renewal is due when two
/// thirds of `ttl` are left, so that it survives the same outage as any other lease.
pub fn new_grant(fencing_token: Option<u64>, valid_until: BootTime, ttl: Duration) -> Grant {
    let renew_by = valid_until.before(ttl * 2 / 3);
    Grant { fencing_token, valid_until, renew_by, in_doubt: false }
}

/// Returns how many of the oldest contenders hold the lock. `modes` is in order of creation.
pub fn holder_count(modes: impl IntoIterator<Item = LockMode>) -> usize {
    let mut modes = modes.into_iter();
    let Some(first) = modes.next() else { return 0 };
    let permits = |mode| match mode {
        LockMode::Permits { count, .. } => u64::from(count),
        _ => 0,
    };
    let mut taken = permits(first);
    let fits = |mode: &LockMode| match first {
        LockMode::Exclusive => false,
        LockMode::Shared => *mode == LockMode::Shared,
        LockMode::Permits { capacity, .. } => {
            taken += permits(*mode);
            mode.is_compatible(first) && taken <= u64::from(capacity)
        }
    };
    1 + modes.take_while(fits).count()
}

/// Returns the index of the predecessor that a blocked contender watches, so that a release wakes
/// only the next in line. A waiter for permits gets `None`, because any release may let it in.
pub fn blocker(predecessors: &[LockMode], mode: LockMode) -> Option<usize> {
    match mode {
        LockMode::Exclusive => predecessors.len().checked_sub(1),
        LockMode::Shared => predecessors.iter().rposition(|it| *it != LockMode::Shared),
        LockMode::Permits { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::LockMode::{Exclusive, Shared};
    use super::*;

    fn permits(count: u32, capacity: u32) -> LockMode {
        LockMode::Permits { count, capacity }
    }

    #[test]
    fn no_contender_overtakes_a_waiter() {
        for (modes, holders) in [
            (vec![], 0),
            (vec![Exclusive, Shared], 1),
            (vec![Shared, Shared, Exclusive, Shared], 2),
            (vec![Shared, permits(1, 2)], 1),
            (vec![permits(1, 3), permits(2, 3), permits(1, 3)], 2),
            (vec![permits(2, 3), permits(2, 3), permits(1, 3)], 1),
            (vec![permits(1, 3), permits(1, 4), permits(1, 3)], 1),
            (vec![permits(1, 3), Exclusive, permits(1, 3)], 1),
            (vec![permits(u32::MAX, u32::MAX), permits(1, u32::MAX)], 1),
        ] {
            assert_eq!(holder_count(modes.iter().copied()), holders, "{modes:?}");
        }
    }

    #[test]
    fn a_waiter_watches_its_youngest_conflicting_predecessor() {
        let predecessors = [Exclusive, Exclusive, Shared];
        assert_eq!(blocker(&predecessors, Exclusive), Some(2));
        assert_eq!(blocker(&predecessors, Shared), Some(1));
    }
}
