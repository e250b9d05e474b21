//! Decides when a request gets a connection, and how long it may wait on it for a row.
//!
//! Another session can keep a row locked for any time, and requests that wait for it must not fill the
//! pool. So only some connections may wait in the server. On the others, a request for a locked row fails
//! soon, and is repeated after a pause in which it holds no connection and no row.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::OptionFuture;
use leasehold_engine::raw::runtime::Backoff;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::{Error, Result};
use tokio::sync::OwnedMutexGuard;

use super::Pool;
use super::execution::{Decide, Job, Permits, STALL_THRESHOLD};
use crate::driver::{Failure, Row, SqlError};
use crate::request::{Access, Patience, Request, Response, Urgency};
use crate::script::RowWait;

/// The pauses between the tries of a request that may not wait for its row in the server.
const MIN_BLOCKED_DELAY: Duration = Duration::from_millis(2);
const MAX_BLOCKED_DELAY: Duration = Duration::from_millis(500);
/// For this long after a row was found blocked, requests skip even the short wait, because those of many
/// blocked rows would add up. At other times it keeps mere contention out of the server's error log.
const BLOCKED_MEMORY: Duration = Duration::from_secs(5);

impl Pool {
    /// Runs statements that change nothing. Returns no rows if the tables do not exist.
    pub(crate) async fn read(
        self: &Arc<Self>,
        urgency: Urgency,
        sql: String,
    ) -> Result<Vec<Row>, SqlError> {
        let sql = self.connector.sql.on_primary(sql);
        let request = Request { access: Access::Read, urgency, ..Request::new(sql) };
        Ok(self.query(request).await?.value)
    }

    /// Checks that the server responds. It does so also if it reports that one of `tables` is locked.
    pub(crate) async fn ping(self: &Arc<Self>, tables: &[&str]) -> Result<()> {
        match self.read(Urgency::High, self.connector.sql.ping(tables)).await {
            Ok(_) | Err(SqlError { failure: Failure::Blocked, .. }) => Ok(()),
            Err(failed) => Err(failed.error),
        }
    }

    /// Runs a request of one round trip.
    pub(crate) async fn query(
        self: &Arc<Self>,
        request: Request,
    ) -> Result<Response<Vec<Row>>, SqlError> {
        self.transact(request, |rows| Ok((rows, None))).await
    }

    /// Runs `request`, and then the statements that `decide` returns.
    pub(crate) async fn transact<T: Send + 'static>(
        self: &Arc<Self>,
        request: Request,
        decide: impl Decide<T>,
    ) -> Result<Response<T>, SqlError> {
        let env = &self.connector.env;
        let rows = Arc::new(self.row_mutexes[request.urgency as usize].lock(&request.rows).await);
        let job = Arc::new(Job { request, decide, resent: AtomicBool::new(false) });
        let Request { patience, script, .. } = &job.request;
        let mut backoff = Backoff::new(MIN_BLOCKED_DELAY, MAX_BLOCKED_DELAY);
        let mut blocked_since = None;
        loop {
            let turn = OptionFuture::from(blocked_since.map(|_| self.repeats.acquire())).await;
            let permits = self.take_permits(&job.request, Arc::clone(&rows)).await?;
            drop(turn);
            let wait = permits.wait;
            let sent = env.now();
            match self.spawn_try(Arc::clone(&job), permits).await {
                Err(failed) if failed.failure == Failure::Blocked && script.waits_for_rows() => {
                    if wait != RowWait::None {
                        lock(&self.state).blocked_until = env.now() + BLOCKED_MEMORY;
                    }
                    let waited = env.now().since(*blocked_since.get_or_insert(sent));
                    if waited >= STALL_THRESHOLD {
                        self.connector.suspect_primary(self.role);
                    }
                    if waited >= patience.limit() {
                        return Err(failed);
                    }
                    env.sleep_until(backoff.next(env)).await;
                }
                result => {
                    let resent = job.resent.load(Ordering::Relaxed);
                    return result.map(|value| Response { value, resent });
                }
            }
        }
    }

    async fn take_permits(
        &self,
        request: &Request,
        rows: Arc<Vec<OwnedMutexGuard<()>>>,
    ) -> Result<Permits> {
        let normal = (request.urgency == Urgency::Normal).then_some(&self.normal_permits);
        let mut connection = Vec::with_capacity(2);
        for semaphore in normal.into_iter().chain([&self.permits]) {
            let permit = Arc::clone(semaphore).acquire_owned().await;
            connection.push(permit.map_err(|_| Error::closed())?);
        }
        // A request for several rows would keep the others locked while it waits for one.
        let may_wait = request.patience == Patience::Full
            && request.rows.len() <= 1
            && request.script.waits_for_rows();
        let permit =
            may_wait.then(|| Arc::clone(&self.wait_permits).try_acquire_owned().ok()).flatten();
        let wait = match permit {
            Some(_) => RowWait::Long,
            None if self.connector.env.now() < lock(&self.state).blocked_until => RowWait::None,
            None => RowWait::Short,
        };
        Ok(Permits { connection, wait, _wait_permit: permit, _rows: rows })
    }
}
