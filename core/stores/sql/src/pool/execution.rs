//! Runs a request to completion, and repeats it after a conflict or on a new connection.
//!
//! A request runs in a task of its own. If its caller is cancelled, it still commits, instead
//! of leaving a row locked or costing a connection.
//!
//! Closing a connection does not end a backend that waits for a standby. A connection whose request
//! has timed out is therefore kept, and counted, until the server responds.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::{run_unless, silence, timeout_at, within_limit};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env};
use leasehold_engine::{Error, ErrorKind, Result};
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, oneshot};

use super::Pool;
use crate::connector::Role;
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

/// The state that one try shares with its timer.
struct Try<T> {
    started: BootTime,
    /// When its latest round trip began.
    sent: Mutex<BootTime>,
    /// `None` once the caller has been given an error.
    caller: Mutex<Option<oneshot::Sender<Result<T, SqlError>>>>,
}

impl<T> Try<T> {
    /// Begins a round trip, unless nobody awaits it and it could arrive after its tombstone has expired.
    fn begin_round_trip(&self, now: BootTime) -> Result<()> {
        let is_awaited = lock(&self.caller).as_ref().is_some_and(|caller| !caller.is_closed());
        if !is_awaited && now >= self.started + REQUEST_TIMEOUT {
            return Err(Error::no_response());
        }
        *lock(&self.sent) = now;
        Ok(())
    }

    fn respond(&self, response: Result<T, SqlError>) {
        if let Some(caller) = lock(&self.caller).take() {
            let _ = caller.send(response);
        }
    }
}

impl Pool {
    pub(super) async fn spawn_try<T: Send + 'static>(
        self: &Arc<Self>,
        job: Arc<Job<impl Decide<T>>>,
        permits: Permits,
    ) -> Result<T, SqlError> {
        let pool = Arc::clone(self);
        let (sender, result) = oneshot::channel();
        let started = self.connector.env.now();
        let state = Try { started, sent: Mutex::new(started), caller: Mutex::new(Some(sender)) };
        let task = async move { pool.supervise(&job, permits, &state).await };
        self.connector.spawn(self.role, Box::pin(task));
        result.await.unwrap_or_else(|_| Err(Error::no_response().into()))
    }

    async fn supervise<T>(
        self: &Arc<Self>,
        job: &Job<impl Decide<T>>,
        permits: Permits,
        state: &Try<T>,
    ) {
        let env = &self.connector.env;
        let silence = silence(env, self.timeout(job.request.access), || *lock(&state.sent));
        let mut run = pin!(self.run(job, permits.wait, state));
        let mut response = within_limit(env, STALL_THRESHOLD, &mut run).await;
        if response.is_none() {
            self.connector.suspect_primary(self.role);
            response = run_unless(&mut run, silence).await.err();
        }
        if let Some(response) = response {
            drop(permits);
            return state.respond(response);
        }
        self.record_silence(state.started);
        // Beyond the client's allowance, a stalled connection keeps its place in the pool.
        let allowance = self.connector.stalled.try_acquire();
        let _place = allowance.is_err().then_some({ permits }.connection);
        // The watchdog tries again by itself, and still uses a late response.
        if self.role == Role::Requests {
            state.respond(Err(Error::no_response().into()));
        }
        let stalled = timeout_at(env, state.started + MAX_STALL, run);
        if let Ok(Some(response)) = run_unless(self.connector.closed.cancelled(), stalled).await {
            state.respond(response);
        }
    }

    /// Returns the floor of a request's time limit. A write's caller retries, on the connection that the
    /// first try has begun to open.
    fn timeout(&self, access: Access) -> Duration {
        match self.connector.sql.url.connect_timeout {
            Some(connect) if access == Access::Read && !self.has_connection() => {
                connect + REQUEST_TIMEOUT
            }
            _ => REQUEST_TIMEOUT,
        }
    }

    async fn run<T>(
        self: &Arc<Self>,
        job: &Job<impl Decide<T>>,
        wait: RowWait,
        state: &Try<T>,
    ) -> Result<T, SqlError> {
        let env = &self.connector.env;
        let mut created = false;
        let mut retries = 0;
        loop {
            let (mut taken, reused, in_use) = self.take_connection().await?;
            if let Err(error) = state.begin_round_trip(env.now()) {
                self.put_back(taken);
                return Err(error.into());
            }
            let mut committing = false;
            let exchange = self.exchange(&mut *taken.connection, job, wait, state, &mut committing);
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
                _ if retries > MAX_RETRIES || state.begin_round_trip(env.now()).is_err() => {
                    return Err(failed);
                }
                Failure::Conflict => {}
                Failure::Disconnected | Failure::ReadOnly if may_resend => {
                    job.resent.store(true, Ordering::Relaxed);
                }
                Failure::MissingTable if !std::mem::replace(&mut created, true) => {
                    self.create_tables().await?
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
        state: &Try<T>,
        committing: &mut bool,
    ) -> Result<T, SqlError> {
        let env = &self.connector.env;
        let rows = match run_script(env, connection, &job.request.script, wait).await {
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
            state.begin_round_trip(env.now())?;
            *committing = true;
            // While it waits for a holder's check, it keeps that holder from renewing.
            run_script(env, connection, &last, wait.min(RowWait::Short)).await?;
        }
        Ok(value)
    }

    fn abandoned(&self) -> SqlError {
        SqlError::disconnected(&self.connector.sql.url, "another host became the primary".into())
    }

    async fn create_tables(self: &Arc<Self>) -> Result<()> {
        let sql = &self.connector.sql;
        let (mut taken, _, _in_use) = self.take_connection().await?;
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
    env: &Env,
    connection: &mut dyn Connection,
    script: &Script,
    wait: RowWait,
) -> Result<Vec<Row>, SqlError> {
    let sent = env.now();
    let result = connection.run_script(script, wait).await.inspect(|_| env.record_response(sent));
    if let (Err(failed), Some(rollback)) = (&result, script.rollback)
        && failed.failure.spares_connection()
    {
        connection.run(rollback).await?;
    }
    result
}
