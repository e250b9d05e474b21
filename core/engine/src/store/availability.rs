//! How a client behaves while its store is unavailable.
//!
//! A call that is willing to wait for a lock also waits for the store: it retries transient errors
//! with backoff until its wait expires. The exception is a client to which no server has ever
//! replied. Its URL may simply be wrong, so it fails quickly instead of waiting forever.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::options::{LONG_WAIT, REQUEST_TIMEOUT};
use crate::runtime::{Backoff, run_unless, silence};
use crate::sys::{BootTime, Env, lock};
use crate::{Error, ErrorKind, Name, OnUnavailable, Result, RetryPolicy};

/// How long a call without a wait of its own, such as a latch's count-down, retries.
pub(crate) const MAX_OUTAGE: Duration = Duration::from_secs(15);
/// How long an unbounded wait lasts if servers reply, but no request has ever succeeded. That may be a
/// failover, or a URL that names only a replica.
const MAX_FIRST_FAILOVER: Duration = Duration::from_secs(60);
/// Failures further apart than this belong to separate outages. The machine may have been
/// suspended between them.
const MAX_FAILURE_GAP: Duration = Duration::from_secs(20);
/// A store that leaves all requests unanswered for this long counts as unavailable.
const UNRESPONSIVE_AFTER: Duration = Duration::from_millis(500);
/// A first request that fails this quickly may have found a connection that was closed while idle.
const STALE_CONNECTION_WINDOW: Duration = Duration::from_secs(1);

/// This many consecutive failures are reported as an outage. One may be due to a stale connection.
const OUTAGE_THRESHOLD: u32 = 2;

/// What one client has observed of its store's availability.
pub struct Availability {
    env: Env,
    state: Mutex<State>,
    outages: Mutex<OutageReporter>,
}

/// Reports the start and end of outages. It has no effect on retries.
#[derive(Default)]
struct OutageReporter {
    consecutive_failures: u32,
    /// Is called with whether the store is up.
    listener: Option<Box<dyn Fn(bool) + Send>>,
}

#[derive(Default)]
struct State {
    /// Whether any request has ever succeeded.
    reached: bool,
    /// How long the URL allows the first connection to take, or zero.
    connect_timeout: Duration,
    /// Present if requests were sent after the last response.
    unanswered: Option<Unanswered>,
    /// Whether a warning has been written since the last response.
    has_warned: bool,
}

struct Unanswered {
    first_sent: BootTime,
    last_activity: BootTime,
    last_error: Option<String>,
}

impl Availability {
    /// Creates the record for a store that has not been used yet.
    #[must_use]
    pub fn new(env: Env) -> Self {
        Self { env, state: Mutex::default(), outages: Mutex::default() }
    }

    /// Lets a store that has never replied stay silent for `timeout`, as a suspended database does.
    pub fn set_connect_timeout(&self, timeout: Duration) {
        self.state().connect_timeout = timeout;
    }

    /// Calls `listener` with false when an outage begins, and with true when it ends. It must not block.
    pub(crate) fn on_change(&self, listener: impl Fn(bool) + Send + 'static) {
        lock(&self.outages).listener = Some(Box::new(listener));
    }

    /// Records for the [listener](Self::on_change) whether the store responded to a request.
    pub(crate) fn report(&self, responded: bool) {
        let mut outages = lock(&self.outages);
        let before = outages.consecutive_failures;
        let after = if responded { 0 } else { before.saturating_add(1) };
        outages.consecutive_failures = after;
        if (before < OUTAGE_THRESHOLD) != (after < OUTAGE_THRESHOLD) {
            outages.listener.as_ref().inspect(|listener| listener(responded));
        }
    }

    /// Runs `request` and records its outcome. A request that is dropped counts as unanswered.
    pub async fn observe<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        self.record_unanswered(None);
        let response = request.await;
        match &response {
            Err(error) if error.kind() == ErrorKind::StoreUnavailable => {
                self.record_unanswered(Some(error.to_string()));
                self.report(false);
            }
            response => self.record_response(response.is_ok()),
        }
        response
    }

    /// Runs `request` like [`observe`](Self::observe). It fails once the store has been silent for the
    /// time limit with this `floor`. `last_response_at` keeps a request alive while the store works
    /// through thousands of earlier ones.
    pub async fn request<T>(
        &self,
        floor: Duration,
        last_response_at: impl Fn() -> BootTime,
        request: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let sent = self.env.now();
        let silence = silence(&self.env, floor, || sent.max(last_response_at()));
        let response = run_unless(self.observe(request), silence).await.err();
        response.unwrap_or_else(|| Err(self.record_silence()))
    }

    /// Records that a request has exceeded its time limit, and returns its error.
    pub(crate) fn record_silence(&self) -> Error {
        let error = Error::no_response();
        self.record_unanswered(Some(error.to_string()));
        self.report(false);
        error
    }

    /// Returns the store's own environment, which knows its time limits.
    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    /// Returns how much longer than usual the URL lets the store stay silent, until it is first reached.
    pub fn time_to_wake(&self) -> Duration {
        let state = self.state();
        if state.reached { Duration::ZERO } else { state.connect_timeout }
    }

    /// Returns the time of the next retry, which is not before the store has asked for it.
    pub(crate) fn next_retry(&self, backoff: &mut Backoff) -> BootTime {
        let asked_for = self.env.pace().retry_at;
        backoff.next(&self.env) + asked_for.since(self.env.now())
    }

    /// Returns whether a recent request has failed, and none has had a response since.
    pub(crate) fn is_in_outage(&self) -> bool {
        let has_failed = |it: &Unanswered| it.last_error.is_some() && it.is_current(self.env.now());
        self.state().unanswered.as_ref().is_some_and(has_failed)
    }

    /// Returns how long the store may stay silent before a request of a wait that ends at `deadline`
    /// is sent again.
    ///
    /// A connection can die without notice. Allowing only half of the remaining wait leaves time for
    /// a second request on a new connection. A shorter wait has time for only one.
    pub fn response_timeout(&self, deadline: BootTime) -> Duration {
        const MIN_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
        let remaining = deadline.since(self.env.now());
        if self.was_reached() && remaining > MIN_RESPONSE_TIMEOUT {
            (remaining / 2).clamp(MIN_RESPONSE_TIMEOUT, REQUEST_TIMEOUT)
        } else {
            REQUEST_TIMEOUT
        }
    }

    /// Records that the store responded, successfully or not.
    pub(crate) fn record_response(&self, success: bool) {
        self.report(true);
        let mut state = self.state();
        state.reached |= success;
        state.unanswered = None;
        state.has_warned = false;
    }

    /// Whether any request of this client has ever succeeded.
    pub(crate) fn was_reached(&self) -> bool {
        self.state().reached
    }

    /// Whether a server has shown that the client's URL leads to a store.
    pub fn has_replied(&self) -> bool {
        self.was_reached() || self.env.has_server_replied()
    }

    /// Whether a request has failed since the last response, or has been unanswered for `silence`.
    pub(crate) fn is_failing(&self, silence: Duration) -> bool {
        let now = self.env.now();
        let failing =
            |it: &Unanswered| it.last_error.is_some() || now.since(it.first_sent) >= silence;
        self.state().unanswered.as_ref().is_some_and(failing)
    }

    /// Returns the error for an expired wait: a timeout with `message`, or, during an outage, that
    /// the store is unavailable. A caller must not mistake an outage for a busy lock.
    pub(crate) fn wait_expired(&self, name: &Name, message: String) -> Error {
        let now = self.env.now();
        match self.state().unanswered.as_ref().filter(|it| it.is_current(now)) {
            Some(Unanswered { last_error: Some(cause), .. }) => {
                expired_in_outage(name).with_source(cause.clone())
            }
            Some(it) if now.since(it.first_sent) >= self.env.time_limit(UNRESPONSIVE_AFTER) => {
                self.report(false);
                expired_in_outage(name).with_source("the store did not respond")
            }
            _ => Error::new(ErrorKind::Timeout, message),
        }
    }

    /// Returns the error for a wait that has expired before the store has said whether the lock is busy.
    pub(crate) fn wait_unanswered(&self, name: &Name) -> Error {
        let cause = self.state().unanswered.as_ref().and_then(|it| it.last_error.clone());
        expired_in_outage(name)
            .with_source(cause.unwrap_or_else(|| Error::no_response().to_string()))
    }

    /// Warns, once per outage, that a call for `name` waits for the store.
    pub(crate) fn warn_once(&self, name: &Name, error: &Error) {
        if !std::mem::replace(&mut self.state().has_warned, true) {
            let name = name.clone();
            let error = error.clone();
            self.env.log(move || {
                tracing::warn!(%name, %error, "the store is unavailable; waiting for it to start or fail over");
            });
        }
    }

    /// Returns whether the store has responded to no request for `duration`.
    pub(crate) fn has_been_silent_for(&self, duration: Duration) -> bool {
        let now = self.env.now();
        self.state().unanswered.as_ref().is_some_and(|it| now.since(it.first_sent) >= duration)
    }

    fn record_unanswered(&self, error: Option<String>) {
        let now = self.env.now();
        let mut state = self.state();
        let previous = state.unanswered.take().filter(|it| it.is_current(now));
        state.unanswered = Some(Unanswered {
            first_sent: previous.as_ref().map_or(now, |it| it.first_sent),
            last_activity: now,
            last_error: error.or(previous.and_then(|it| it.last_error)),
        });
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Unanswered {
    fn is_current(&self, now: BootTime) -> bool {
        now.since(self.last_activity) < MAX_FAILURE_GAP
    }
}

/// Records a reply unless `result` is a transport's failure. Only such an error has a cause, whereas
/// a server's own message, for example that it has no leader, is complete.
pub fn record_if_reply<T>(env: &Env, result: &Result<T>) {
    if result.as_ref().err().is_none_or(|error| error.causes().is_empty()) {
        env.record_server_reply();
    }
}

fn log_retry(env: &Env, name: Name, error: Error) {
    env.log_debug(move || tracing::debug!(%name, %error, "the store is unavailable; retrying"));
}

fn expired_in_outage(name: &Name) -> Error {
    let message = format!("the store was unavailable when the wait for {name} expired");
    Error::new(ErrorKind::StoreUnavailable, message)
}

fn expired_in_outage_by(name: &Name, cause: Error) -> Error {
    let error = expired_in_outage(name);
    if cause.message() == error.message() { cause } else { error.with_source(cause) }
}

/// Decides whether and when one call repeats a failed request.
pub(crate) struct Retry {
    /// When the call's wait expires, or `None` if the call does not wait.
    deadline: Option<BootTime>,
    /// Whether the call waits for the store until `deadline`.
    waits: bool,
    started: BootTime,
    /// When the first request was sent, until the first retry.
    first_sent: Option<BootTime>,
    backoff: Backoff,
}

impl Retry {
    pub(crate) fn new(env: &Env, policy: &RetryPolicy, deadline: Option<BootTime>) -> Self {
        Self {
            deadline,
            waits: deadline.is_some(),
            started: env.now(),
            first_sent: Some(env.now()),
            backoff: Backoff::new(policy.initial_delay, policy.max_delay),
        }
    }

    /// Applies a lock's outage policy. `Fail` leaves only the retry for a stale connection.
    pub(crate) fn subject_to(self, policy: OnUnavailable) -> Self {
        Self { waits: self.waits && policy != OnUnavailable::Fail, ..self }
    }

    /// Sleeps until the request may be repeated, or returns the error that ends the call.
    pub(crate) async fn backoff(
        &mut self,
        availability: &Availability,
        name: &Name,
        error: Error,
    ) -> Result<()> {
        let env = &availability.env;
        let first_sent = self.first_sent.take();
        let window = env.time_limit(STALE_CONNECTION_WINDOW).min(REQUEST_TIMEOUT / 2);
        let is_welcome = env.pace().retry_at <= env.now() + STALE_CONNECTION_WINDOW;
        let stale = is_welcome && first_sent.is_some_and(|sent| env.now().since(sent) < window);
        let deadline = self.deadline.unwrap_or(BootTime::NEVER);
        let elapsed = env.now().since(self.started);
        let is_patient = deadline != BootTime::NEVER || elapsed < MAX_FIRST_FAILOVER;
        // A refused connection has a cause, and silence has none.
        let may_be_waking =
            elapsed < availability.state().connect_timeout && error.causes().is_empty();
        let waits = self.waits
            && (availability.was_reached()
                || (availability.has_replied() && is_patient)
                || may_be_waking);
        // Even the shortest wait gets the retry of a call that does not wait.
        let may_retry = stale || (waits && env.now() < deadline);
        if error.kind() == ErrorKind::StoreUnavailable && waits && !may_retry {
            return Err(expired_in_outage_by(name, error));
        }
        if error.kind() != ErrorKind::StoreUnavailable || !may_retry {
            return Err(error);
        }
        // If the store was never reached, the URL may be wrong, and this call will not say so for a while.
        let seems_to_hang =
            !availability.was_reached() || (deadline == BootTime::NEVER && elapsed >= LONG_WAIT);
        if waits && seems_to_hang {
            availability.warn_once(name, &error);
        }
        log_retry(env, name.clone(), error.clone());
        let latest =
            if waits { deadline } else { deadline.min(env.now() + STALE_CONNECTION_WINDOW) };
        env.sleep_until(latest.min(availability.next_retry(&mut self.backoff))).await;
        if env.now() >= deadline && !stale {
            return Err(expired_in_outage_by(name, error));
        }
        Ok(())
    }
}

/// Measures how long requests have failed without interruption.
#[derive(Clone, Copy, Default)]
pub(crate) struct OutageTimer(Option<(BootTime, BootTime)>);

impl OutageTimer {
    /// Records a failure at `now`, and returns whether the outage has exceeded [`MAX_OUTAGE`].
    pub(crate) fn exceeded(&mut self, now: BootTime) -> bool {
        let first = match self.0 {
            Some((first, last)) if now.since(last) < MAX_FAILURE_GAP => first,
            _ => now,
        };
        self.0 = Some((first, now));
        now.since(first) > MAX_OUTAGE
    }
}
