//! Waits for a lock by watching older keys.

use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{
    Compare, CompareOp, PutOptions, Txn, TxnOp, WatchFilterType, WatchOptions, WatchStream,
};
use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::raw::session::{min_initial_ttl, report_backlog};
use leasehold_engine::raw::{AcquireRequest, BootTime, Grant, LeaseRef, Wait};
use leasehold_engine::{Error, ErrorKind, Result};

use super::acquire::Create;
use super::attempts::Attempt;
use super::connection::Pool;
use super::keys::{Contender, Record, reads};
use super::position::{Position, Scope};
use super::session::Session;
use super::store::EtcdStore;

/// How often the waiters of a short queue check their keys, in case their connection has died without
/// notice.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Each such number of contenders adds one interval, up to a limit.
const CONTENDERS_PER_INTERVAL: usize = 10;
const MAX_RECHECK_INTERVALS: usize = 5;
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
    /// Starts a watch of each of `keys`. Returns `None`, after a delay, if that fails.
    pub(super) async fn open(pool: &Pool, keys: &[Vec<u8>], options: WatchOptions) -> Option<Self> {
        let open = async {
            let connection = pool.connection().await.ok()?;
            let mut client = connection.client.watch_client();
            let mut stream = client.watch(keys[0].clone(), Some(options.clone())).await.ok()?;
            for key in &keys[1..] {
                stream.watch(key.clone(), Some(options.clone())).await.ok()?;
            }
            let mut revision = 0;
            let mut created = 0;
            while created < keys.len() {
                let response = stream.message().await.ok()?.filter(|it| !it.canceled())?;
                created += usize::from(response.created());
                revision = response.header()?.revision().max(revision);
            }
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
        let enqueue = Box::pin(async {
            let sent = self.env.now();
            Ok((sent, self.availability.observe(self.enqueue(request)).await?))
        });
        let (mut sent, mut position) = self.admission.run(&self.env, enqueue).await?;
        let session = Arc::clone(&position.attempt.session);
        if position.fits(request)? != Some(true) {
            let _ = wait.queued.set(());
            let keep_alive = self.keep_alive(request, &session);
            let report = report_backlog(&self.env, wait, |it| self.write_backlog(request, it));
            let held = run_unless(keep_alive, self.wait_until_held(request, &mut position));
            let Ok(held) = run_unless(report, held).await;
            sent = held??;
        }
        // The attempt may also have waited in an earlier call, which ended with an outage.
        let until = sent + min_initial_ttl(request.ttl, session.shared) + request.lock_delay;
        let refresh = self.refresh_unless(&session, || session.expires_at() >= until);
        if wait.queued.initialized() && !refresh.await? {
            return Err(request.cancelled());
        }
        self.grant(request, sent)
    }

    /// Refreshes a waiter's session until that fails.
    async fn keep_alive(&self, request: &AcquireRequest, session: &Session) -> Error {
        let lease = LeaseRef::of(request);
        loop {
            self.env.sleep_until(session.stale_at(&lease)).await;
            match self.refresh_unless(session, || self.env.now() < session.stale_at(&lease)).await {
                Ok(true) => {}
                Ok(false) => return request.cancelled(),
                Err(error) => return error,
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
        let known = self.attempts.get(request.attempt_id);
        let is_new = known.is_none_or(|attempt| attempt.create_revision.is_none());
        let result = async {
            let positions = self.create_keys(from_ref(request), Create::Always).await?;
            let mut position =
                positions.and_then(|mut it| it.pop()).ok_or_else(|| request.cancelled())?;
            let limit = request.wait.map_or(0, |wait| wait.max_queue);
            // Besides its own key, the lock has at least one holder.
            let may_be_full = is_new && position.key_count >= limit as usize + 2;
            if position.fits(request)? == Some(false) && may_be_full {
                position = self.read_position(request, &position.attempt, Scope::All).await?;
                if position.fits(request)? == Some(false)
                    && position.waiters_ahead() >= limit as usize
                {
                    return Err(Error::queue_full(&request.name, limit));
                }
            }
            Ok(position)
        };
        let result = result.await;
        if result.as_ref().is_err_and(|error| error.kind() != ErrorKind::StoreUnavailable) {
            self.delete_keys(&[LeaseRef::of(request)]).await?;
        }
        result
    }

    /// Returns once a read shows that the attempt holds the lock, with the time of that read.
    async fn wait_until_held(
        &self,
        request: &AcquireRequest,
        position: &mut Position,
    ) -> Result<BootTime> {
        let mut watch: Option<(Vec<Vec<u8>>, Watch)> = None;
        loop {
            let blockers = position.blockers(request.mode);
            let keys: Vec<_> = blockers.iter().map(|it| it.key.clone()).collect();
            if watch.as_ref().is_none_or(|(watched, _)| *watched != keys) {
                watch = self.watch_lock(request, &keys).await.map(|watch| (keys, watch));
            }
            if let Some((_, events)) = &mut watch
                && !self.await_change(request, position, events).await?
            {
                watch = None;
                self.env.sleep_until(self.env.now() + WATCH_RETRY_DELAY).await;
            }
            let sent = self.env.now();
            let read = self.read_position(request, &position.attempt, Scope::Page);
            *position = self.availability.observe(read).await?;
            if position.fits(request)? == Some(true) {
                return Ok(sent);
            }
        }
    }

    /// Watches `keys`, or all releases of the lock if there are none.
    ///
    /// The watch starts at the current revision, because etcd delays one that starts earlier by up to
    /// 100 ms.
    async fn watch_lock(&self, request: &AcquireRequest, keys: &[Vec<u8>]) -> Option<Watch> {
        if !keys.is_empty() {
            return Watch::open(&self.requests, keys, WatchOptions::new()).await;
        }
        let releases = WatchOptions::new().with_prefix().with_filters([WatchFilterType::NoPut]);
        Watch::open(&self.requests, &[self.keys.lock(&request.name).into_bytes()], releases).await
    }

    /// Waits until the lock is worth reading again. Returns false if the watch has ended.
    async fn await_change(
        &self,
        request: &AcquireRequest,
        position: &mut Position,
        watch: &mut Watch,
    ) -> Result<bool> {
        let unchanged = if_unchanged(position, request);
        let intervals =
            (1 + position.key_count / CONTENDERS_PER_INTERVAL).min(MAX_RECHECK_INTERVALS);
        // A watch that started after the last read may have missed a change.
        let mut may_have_missed = watch.revision > position.revision;
        loop {
            if may_have_missed {
                let Some(check) = &unchanged else { return Ok(true) };
                if !self.availability.observe(self.requests.txn(check)).await?.succeeded() {
                    return Ok(true);
                }
            }
            let recheck_at = self.env.now() + self.env.jitter(RECHECK_INTERVAL * intervals as u32);
            let change = next_change(request, position, watch, unchanged.is_some());
            if let Some(change) = timeout_at(&self.env, recheck_at, change).await {
                return Ok(change.is_some());
            }
            may_have_missed = true;
        }
    }
}

/// Returns the transaction that succeeds if a waiter's key exists and its blockers have not changed. Unlike
/// a read of the lock, it does not make etcd scan the queue.
fn if_unchanged(position: &Position, request: &AcquireRequest) -> Option<Txn> {
    let Attempt { key, create_revision, .. } = &position.attempt;
    let exists = Compare::create_revision(key.clone(), CompareOp::Equal, (*create_revision)?);
    let blockers = position.blockers(request.mode);
    let is_same =
        |it: &Contender| Compare::mod_revision(it.key.clone(), CompareOp::Equal, it.mod_revision);
    let conditions: Vec<_> = blockers.iter().map(is_same).chain([exists]).collect();
    (!blockers.is_empty()).then(|| Txn::new().when(conditions))
}

/// Waits for an event that may let the attempt in. Returns `None` if the watch has ended.
async fn next_change(
    request: &AcquireRequest,
    position: &mut Position,
    watch: &mut Watch,
    watches_blockers: bool,
) -> Option<()> {
    loop {
        let keys = watch.next().await?;
        // Several waiters for permits see each release, so each counts them instead of reading.
        position.predecessors.retain(|contender| !keys.contains(&contender.key));
        let is_deleted = keys.iter().any(|key| key == position.attempt.key.as_bytes());
        if watches_blockers || is_deleted || !matches!(position.fits(request), Ok(Some(false))) {
            return Some(());
        }
    }
}
