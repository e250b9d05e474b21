//! Runs a request to completion, and repeats it after a conflict or on a new connection.
//!
//! A request runs in a task of its own. If its caller is cancelled, it still commits, instead
//! of leaving a row locked or costing a connection.
//!
//! Closing a connection does not end a backend that waits for a standby. A connection whose request
//! has timed out is therefore kept, and counted, until the server responds.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::{run_unless, timeout_at};
use leasehold_engine::{Error, ErrorKind, Result};
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, oneshot};

use super::Pool;
use crate::driver::{Connection, Failure, Row, SqlError, schema_advice};
use crate::request::{Access, Request};
use crate::script::{RowWait, Script};

/// A request that takes longer may be waiting for a deposed primary.
pub(super) const STALL_THRESHOLD: Duration = Duration::from_secs(1);
/// How long a connection that does not respond is kept at most. A proxy may have swallowed it.
const MAX_STALL: Duration = Duration::from_secs(600);
const MAX_RETRIES: u32 = 5;

/// Maps the rows of a request's first round trip to its result, and to the statements that end its
/// transaction.
pub(crate) trait Decide<T>:
    Fn(Vec<Row>) -> Result<(T, Option<Script>), SqlError> + Send + Sync + 'static
{
}

impl<T, F> Decide<T> for F where
    F: Fn(Vec<Row>) -> Result<(T, Option<Script>), SqlError> + Send + Sync + 'static
{
}

/// A request that has been admitted, over all its tries.
pub(super) struct Job<D> {
    pub(super) request: Request,
    pub(super) decide: D,
    /// Whether it was sent again after its connection was lost.
    pub(super) resent: AtomicBool,
}

/// What one try of a request holds until it ends.
pub(super) struct Permits {
    pub(super) connection: Vec<OwnedSemaphorePermit>,
    pub(super) wait: RowWait,
    pub(super) _wait_permit: Option<OwnedSemaphorePermit>,
    pub(super) _rows: Arc<Vec<OwnedMutexGuard<()>>>,
}

impl Pool {
    pub(super) async fn spawn_try<T: Send + 'static>(
        self: &Arc<Self>,
        job: Arc<Job<impl Decide<T>>>,
        permits: Permits,
    ) -> Result<T, SqlError> {
        let pool = Arc::clone(self);
        let (sender, result) = oneshot::channel();
        let task = async move {
            let env = &pool.connector.env;
            let start = env.now();
            let deadline = start + pool.timeout(job.request.access);
            let mut run = pin!(pool.run(&job, permits.wait, deadline));
            let mut response = timeout_at(env, start + STALL_THRESHOLD, &mut run).await;
            if response.is_none() {
                pool.connector.suspect_primary(pool.role);
                response = timeout_at(env, deadline, &mut run).await;
            }
            if let Some(response) = response {
                drop(permits);
                return drop(sender.send(response));
            }
            pool.record_silence(start);
            // Beyond the client's allowance, a stalled connection keeps its place in the pool.
            let allowance = pool.connector.stalled.try_acquire();
            let _place = allowance.is_err().then_some({ permits }.connection);
            drop(sender);
            let stalled = timeout_at(env, start + MAX_STALL, run);
            drop(run_unless(pool.connector.closed.cancelled(), stalled).await);
        };
        self.connector.spawn(self.role, Box::pin(task));
        result.await.unwrap_or_else(|_| Err(Error::no_response().into()))
    }

    /// A write gets no extra time for connecting, because it must not outlive its tombstone. The
    /// connection that it has begun to open then serves its retry.
    fn timeout(&self, access: Access) -> Duration {
        match self.connector.sql.url.connect_timeout {
            Some(connect) if access == Access::Read && !self.has_connection() => {
                connect + REQUEST_TIMEOUT
            }
            _ => REQUEST_TIMEOUT,
        }
    }

    /// Sends nothing after `deadline`, but waits for the response to what it has sent.
    async fn run<T>(
        self: &Arc<Self>,
        job: &Job<impl Decide<T>>,
        wait: RowWait,
        deadline: BootTime,
    ) -> Result<T, SqlError> {
        let env = &self.connector.env;
        let mut created = false;
        let mut retries = 0;
        loop {
            let (mut taken, reused, in_use) = self.take_connection(deadline).await?;
            let mut committing = false;
            let exchange =
                self.exchange(&mut *taken.connection, job, wait, deadline, &mut committing);
            let result = run_unless(self.connector.replaced(taken.host), exchange).await;
            let replaced = result.is_err();
            let failed = match result.unwrap_or_else(|()| Err(self.abandoned())) {
                Err(failed) if !failed.failure.spares_connection() => failed,
                // This happens once, because the client then stops preparing.
                Err(SqlError { failure: Failure::Unprepared, .. }) => {
                    self.put_back(taken);
                    continue;
                }
                result => {
                    self.put_back(taken);
                    return result;
                }
            };
            if failed.failure == Failure::ReadOnly && !reused {
                self.connector.skip(taken.host);
            }
            drop((taken, in_use));
            if matches!(failed.failure, Failure::Disconnected | Failure::ReadOnly) {
                self.close_idle();
            }
            retries += 1;
            let may_resend =
                (reused || replaced) && !committing && job.request.access != Access::Acquire;
            match failed.failure {
                _ if retries > MAX_RETRIES || env.now() >= deadline => return Err(failed),
                Failure::Conflict => {}
                Failure::Disconnected | Failure::ReadOnly if may_resend => {
                    job.resent.store(true, Ordering::Relaxed);
                }
                Failure::MissingTable if !std::mem::replace(&mut created, true) => {
                    self.create_tables(deadline).await?
                }
                _ => return Err(failed),
            }
        }
    }

    /// Runs the one or two round trips of a request, and sets `committing` before the second. After a
    /// success or a failure that spares it, the connection has no open transaction.
    async fn exchange<T>(
        &self,
        connection: &mut dyn Connection,
        job: &Job<impl Decide<T>>,
        wait: RowWait,
        deadline: BootTime,
        committing: &mut bool,
    ) -> Result<T, SqlError> {
        let rows = match run_script(connection, &job.request.script, wait).await {
            // To a read, missing tables are empty.
            Err(SqlError { failure: Failure::MissingTable, .. })
                if job.request.access == Access::Read =>
            {
                connection.run("ROLLBACK").await?
            }
            result => result?,
        };
        let (value, last) = (job.decide)(rows)?;
        if let Some(last) = last {
            if self.connector.env.now() >= deadline {
                return Err(Error::no_response().into());
            }
            *committing = true;
            // While it waits for a holder's check, it keeps that holder from renewing.
            run_script(connection, &last, wait.min(RowWait::Short)).await?;
        }
        Ok(value)
    }

    fn abandoned(&self) -> SqlError {
        SqlError::disconnected(&self.connector.sql.url, "another host became the primary".into())
    }

    async fn create_tables(self: &Arc<Self>, deadline: BootTime) -> Result<()> {
        let sql = &self.connector.sql;
        let (mut taken, _, _in_use) = self.take_connection(deadline).await?;
        match taken.connection.run(&sql.create_tables()).await {
            Ok(_) => {
                self.put_back(taken);
                Ok(())
            }
            Err(SqlError { error, .. }) if error.kind() == ErrorKind::StoreUnavailable => {
                Err(error)
            }
            Err(SqlError { error, .. }) => {
                let message = format!(
                    "the table {} does not exist in {} and could not be created: run `leasehold migrate` \
                     as a user that may create tables, or apply the output of `leasehold migrate --print`{}",
                    sql.locks,
                    sql.url,
                    schema_advice(&sql.url)
                );
                Err(Error::new(ErrorKind::StoreFailed, message).with_source(error))
            }
        }
    }
}

/// Runs `script`, and ends its transaction after a failure that spares the connection.
async fn run_script(
    connection: &mut dyn Connection,
    script: &Script,
    wait: RowWait,
) -> Result<Vec<Row>, SqlError> {
    let result = connection.run_script(script, wait).await;
    if let (Err(failed), Some(rollback)) = (&result, script.rollback)
        && failed.failure.spares_connection()
    {
        connection.run(rollback).await?;
    }
    result
}
