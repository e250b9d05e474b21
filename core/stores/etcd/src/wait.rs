//! Waits for a lock by watching older keys.

use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{
    Compare, CompareOp, PutOptions, Txn, TxnOp, WatchFilterType, WatchOptions, WatchStream,
};
use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::raw::session::{blocker, min_initial_ttl, report_backlog};
use leasehold_engine::raw::{AcquireRequest, BootTime, Grant, LeaseRef, Wait};
use leasehold_engine::{Error, ErrorKind, Result};

use super::acquire::{Create, Position};
use super::connection::Pool;
use super::keys::{Contender, Record, reads};
use super::session::Session;
use super::store::EtcdStore;

/// How often the first waiters read the lock, in case their connection has died without notice.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Each such number of predecessors adds one interval, because a read returns all of them.
const PREDECESSORS_PER_INTERVAL: usize = 10;
/// The delay after a failed watch, which prevents a busy loop.
const WATCH_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A watch that the server has confirmed.
pub(super) struct Watch {
    stream: WatchStream,
    abandoned: tokio_util::sync::CancellationToken,
    /// Events after this revision are delivered, unless the options name another.
    revision: i64,
}

impl Watch {
    /// Starts a watch. Returns `None`, after a delay, if that fails.
    pub(super) async fn open(pool: &Pool, key: Vec<u8>, options: WatchOptions) -> Option<Self> {
        let open = async {
            let connection = pool.connection().await.ok()?;
            let mut stream =
                connection.client.watch_client().watch(key, Some(options)).await.ok()?;
            let created = stream.message().await.ok()?.filter(|it| !it.canceled())?;
            let revision = created.header()?.revision();
            Some(Self { stream, abandoned: connection.abandoned.clone(), revision })
        };
        let watch = timeout_at(&pool.env, pool.env.now() + RECHECK_INTERVAL, open).await.flatten();
        if watch.is_none() {
            pool.env.sleep_until(pool.env.now() + WATCH_RETRY_DELAY).await;
        }
        watch
    }

    /// Returns the next changed keys, or `None` if the watch has ended. That happens if its revision
    /// is compacted, its member loses the leader, or its connection fails.
    pub(super) async fn next(&mut self) -> Option<Vec<Vec<u8>>> {
        let response = run_unless(self.abandoned.cancelled(), self.stream.message()).await;
        let response = response.ok()?.ok()?.filter(|it| !it.canceled())?;
        Some(response.events().iter().filter_map(|it| Some(it.kv()?.key().to_vec())).collect())
    }
}

impl EtcdStore {
    /// Waits until the lock is granted.
    pub(super) async fn acquire_waiting(
        &self,
        request: &AcquireRequest,
        wait: &Wait,
    ) -> Result<Grant> {
        self.capabilities.ensure_supported(from_ref(request))?;
        let mut sent = self.env.now();
        let mut position = self.availability.observe(self.enqueue(request)).await?;
        let session = Arc::clone(&position.attempt.session);
        if !position.fits(request)? {
            let _ = wait.queued.set(());
            let keep_alive = self.keep_alive(request, &session);
            let report = report_backlog(&self.env, wait, |it| self.write_backlog(request, it));
            let held = run_unless(keep_alive, self.wait_until_held(request, &mut position));
            let Ok(held) = run_unless(report, held).await;
            sent = held??;
        }
        // The attempt may also have waited in an earlier call, which ended with an outage.
        let until = sent + min_initial_ttl(request.ttl, session.shared) + request.lock_delay;
        if wait.queued.initialized()
            && session.expires_at() < until
            && !self.availability.observe(self.refresh(&self.requests, &session)).await?
        {
            return Err(request.cancelled());
        }
        self.grant(request, sent)
    }

    /// Refreshes a waiter's session until that fails.
    async fn keep_alive(&self, request: &AcquireRequest, session: &Session) -> Error {
        let lease = LeaseRef::of(request);
        loop {
            self.env.sleep_until(session.stale_at(&lease)).await;
            if self.env.now() >= session.stale_at(&lease) {
                match self.availability.observe(self.refresh(&self.requests, session)).await {
                    Ok(true) => {}
                    Ok(false) => return request.cancelled(),
                    Err(error) => return error,
                }
            }
        }
    }

    /// Updates the backlog in a waiter's record, unless that has been changed or deleted.
    async fn write_backlog(&self, request: &AcquireRequest, backlog: u32) -> Result<()> {
        let Some(attempt) = self.attempts.get(request.attempt_id) else { return Ok(()) };
        let read = Txn::new().and_then([TxnOp::get(attempt.key, None)]);
        let found = reads(&self.requests.txn(&read).await?).flatten().next();
        let own =
            found.as_ref().map(Contender::parse).filter(|it| it.belongs_to(request.attempt_id));
        let Some(Contender { key, mod_revision, record: Some(record), .. }) = own else {
            return Ok(());
        };
        let unchanged = Compare::mod_revision(key.clone(), CompareOp::Equal, mod_revision);
        let value = Record { backlog, ..record }.encode();
        let put = TxnOp::put(key, value, Some(PutOptions::new().with_ignore_lease()));
        self.requests.txn(&Txn::new().when([unchanged]).and_then([put])).await.map(drop)
    }

    /// Creates the attempt's key. If the request is rejected, it leaves none.
    async fn enqueue(&self, request: &AcquireRequest) -> Result<Position> {
        let result = async {
            let position = self.create_key(request, Create::IfUnused).await?;
            let fits = position.fits(request)?;
            if position.index().is_some() {
                return Ok(position);
            }
            let limit = request.wait.map_or(0, |wait| wait.max_queue);
            if !fits && position.contenders.split().1.len() >= limit as usize {
                return Err(Error::queue_full(&request.name, limit));
            }
            let position = self.create_key(request, Create::Always).await?;
            position.fits(request).map(|_| position)
        };
        let result = result.await;
        if result.as_ref().is_err_and(|error| error.kind() != ErrorKind::StoreUnavailable) {
            self.delete_keys(&[LeaseRef::of(request)]).await?;
        }
        result
    }

    async fn create_key(&self, request: &AcquireRequest, when: Create) -> Result<Position> {
        let positions = self.create_keys(from_ref(request), when).await?;
        positions.into_iter().flatten().next().ok_or_else(|| request.cancelled())
    }

    /// Returns once a read shows that the attempt holds the lock, with the time of that read.
    async fn wait_until_held(
        &self,
        request: &AcquireRequest,
        position: &mut Position,
    ) -> Result<BootTime> {
        let mut watch: Option<(Option<Vec<u8>>, Watch)> = None;
        loop {
            let index = position.index().unwrap_or_default();
            let predecessors: Vec<_> = position.contenders.modes().take(index).collect();
            let target = blocker(&predecessors, request.mode)
                .map(|it| position.contenders.0[it].key.clone());
            if watch.as_ref().is_none_or(|(watched, _)| *watched != target) {
                watch = self.watch_lock(request, target.clone()).await.map(|watch| (target, watch));
            }
            // A watch that started after the last read may have missed a change.
            if let Some((target, events)) =
                watch.as_mut().filter(|it| it.1.revision <= position.revision)
            {
                let intervals = u32::try_from(1 + index / PREDECESSORS_PER_INTERVAL).unwrap_or(1);
                let recheck_at = self.env.now() + self.env.jitter(RECHECK_INTERVAL * intervals);
                let change = await_change(request, position, events, target.is_some());
                if timeout_at(&self.env, recheck_at, change).await == Some(None) {
                    watch = None;
                    self.env.sleep_until(self.env.now() + WATCH_RETRY_DELAY).await;
                }
            }
            let sent = self.env.now();
            let read = self.read_lock(&request.name, position.attempt.create_revision);
            (position.contenders, position.revision) = self.availability.observe(read).await?;
            if position.fits(request)? {
                return Ok(sent);
            }
        }
    }

    /// Watches one predecessor, or all releases of the lock.
    ///
    /// The watch starts at the current revision, because etcd delays one that starts earlier by up to
    /// 100 ms.
    async fn watch_lock(
        &self,
        request: &AcquireRequest,
        predecessor: Option<Vec<u8>>,
    ) -> Option<Watch> {
        let options = match predecessor {
            Some(_) => WatchOptions::new(),
            None => WatchOptions::new().with_prefix().with_filters([WatchFilterType::NoPut]),
        };
        let key = predecessor.unwrap_or_else(|| self.keys.lock(&request.name).into_bytes());
        Watch::open(&self.requests, key, options).await
    }
}

/// Waits until the lock is worth reading again. Returns `None` if the watch has ended.
async fn await_change(
    request: &AcquireRequest,
    position: &mut Position,
    watch: &mut Watch,
    watches_predecessor: bool,
) -> Option<()> {
    loop {
        let keys = watch.next().await?;
        // Every waiter for permits sees every release, so each counts them instead of reading.
        position.contenders.0.retain(|contender| !keys.contains(&contender.key));
        if watches_predecessor || !matches!(position.fits(request), Ok(false)) {
            return Some(());
        }
    }
}
