//! The connections to a service's Sentinels and replicas, and the requests to them.
//!
//! Each request runs in a task of its own, so a server that hangs delays no other. The tasks run on
//! the watchdog thread, because renewals depend on them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_engine::raw::runtime::{run_unless, silence, timeout_at, within_limit};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env};
use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::report::{Report, read_replication, read_view};
use super::witnesses::{HEDGE_DELAY, Witness, Witnesses};
use crate::discovery::{Discovery, REFRESH_INTERVAL, REFRESH_TIMEOUT, Refresh};
use crate::url::format_address;
use crate::{
    Address, Protocol, RedisConfig, RedisUrl, SentinelService, ServerMode, Standalone, Subscriber,
    TcpConnector, Transport,
};

/// The range of the interval between background confirmations.
const MIN_CONFIRM_INTERVAL: Duration = Duration::from_millis(250);
const MAX_CONFIRM_INTERVAL: Duration = Duration::from_secs(1);
/// A client that has needed no confirmation for this long only looks for failovers.
const IDLE_AFTER: Duration = Duration::from_secs(60);

/// One client's access to the Sentinels of a service.
pub(super) struct Service {
    pub(super) env: Env,
    pub(super) settings: SentinelService,
    url: RedisUrl,
    /// The settings of the primary, which the replicas share because each can replace it.
    config: RedisConfig,
    discovery: Arc<Discovery>,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) witnesses: Witnesses,
    transports: BTreeMap<Witness, Arc<Standalone>>,
    connector: Option<Arc<TcpConnector>>,
    /// Cancelled when that connector's primary is replaced.
    replaced: CancellationToken,
    /// When a confirmation was last needed, and how old it was allowed to be.
    demand: Option<(BootTime, Duration)>,
    closed: bool,
}

impl Service {
    pub(super) fn new(
        url: &RedisUrl,
        sentinels: &[Address],
        settings: &SentinelService,
        env: &Env,
        config: &RedisConfig,
    ) -> Self {
        Self {
            env: env.clone(),
            settings: settings.clone(),
            url: url.clone(),
            config: config.clone(),
            discovery: Discovery::new(env),
            state: Mutex::new(State { witnesses: Witnesses::new(sentinels), ..State::default() }),
            changed: Notify::new(),
        }
    }

    /// Returns the connector of the current primary.
    pub(super) async fn connector(self: &Arc<Self>) -> Result<Arc<TcpConnector>> {
        // The previous connection may have been lost in a failover.
        self.discovery.request_refresh();
        self.discover().await
    }

    /// Returns a token that is cancelled when the current primary is replaced.
    pub(super) fn replaced(&self) -> CancellationToken {
        self.state().replaced.clone()
    }

    /// Returns how long ago the primary was confirmed, which is at most `max_age`. It waits only if
    /// the background confirmation is older.
    pub(super) async fn confirm(self: &Arc<Self>, max_age: Duration) -> Result<Duration> {
        let started = self.env.now();
        self.discover().await?;
        if !max_age.is_zero() {
            self.state().demand = Some((started, max_age));
        }
        let since = started.before(max_age);
        let confirmed = |witnesses: &Witnesses| witnesses.confirmed_at().filter(|at| *at >= since);
        let confirmed_at = self.poll_until(since, confirmed).await?;
        let age = started.since(confirmed_at.ok_or_else(|| self.unconfirmed_error())?);
        if age > max_age / 2 {
            self.discovery.request_refresh();
        }
        Ok(age)
    }

    /// Fails while the Sentinels are about to replace the primary, because a lease that it granted now
    /// would probably not reach its successor.
    pub(super) fn ensure_no_failover_expected(&self) -> Result<()> {
        if !self.settings.confirm_primary
            || !self.state().witnesses.expects_failover(self.env.now())
        {
            return Ok(());
        }
        self.discovery.request_refresh();
        let message = format!(
            "a majority of the Sentinels cannot reach the primary of {:?}, so a failover is likely \
             (see confirm_primary in docs/stores/redis-failover.md)",
            self.settings.name
        );
        Err(Error::new(ErrorKind::StoreUnavailable, message))
    }

    pub(super) fn close(&self) {
        self.discovery.stop();
        let mut state = self.state();
        state.closed = true;
        state.transports.values().for_each(|transport| transport.close());
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Sends one request to a witness.
    pub(super) async fn ask(&self, witness: &Witness) -> Result<Report> {
        let transport = self.transport(witness)?;
        let connected = within_limit(&self.env, REFRESH_TIMEOUT, transport.connect()).await;
        connected.ok_or_else(Error::no_response)??;
        let request = async {
            match witness {
                Witness::Listed(_) | Witness::Discovered(_) => {
                    read_view(&*transport, &self.settings.name).await.map(Report::Sentinel)
                }
                Witness::Primary(_) | Witness::Replica(_) => {
                    read_replication(&*transport, !witness.is_replica()).await.map(Report::Server)
                }
            }
        };
        // This limit is fixed, because it bounds the age of a report.
        let response = timeout_at(&self.env, self.env.now() + REFRESH_TIMEOUT, request).await;
        response.unwrap_or_else(|| Err(Error::no_response()))
    }

    async fn discover(self: &Arc<Self>) -> Result<Arc<TcpConnector>> {
        loop {
            if let Some(connector) = &self.state().connector {
                return Ok(Arc::clone(connector));
            }
            self.discovery.refresh(self).await?;
        }
    }

    /// Asks the witnesses for reports no older than `since`, until `check` returns a value. Returns
    /// `None` if all have responded without that result, or after a timeout.
    async fn poll_until<T>(
        self: &Arc<Self>,
        since: BootTime,
        check: impl Fn(&Witnesses) -> Option<T>,
    ) -> Result<Option<T>> {
        let started = self.env.now();
        let mut limit = pin!(silence(&self.env, REFRESH_TIMEOUT, || started));
        let mut timed_out = false;
        loop {
            let changed = self.changed.notified();
            {
                let state = self.state();
                if state.closed {
                    return Err(Error::closed());
                }
                let value = check(&state.witnesses);
                if value.is_some() || timed_out || state.witnesses.all_completed(started) {
                    return Ok(value);
                }
            }
            self.poll(since);
            let changed = timeout_at(&self.env, self.env.now() + HEDGE_DELAY, changed);
            timed_out = run_unless(&mut limit, changed).await.is_err();
        }
    }

    /// Starts the requests that are due.
    fn poll(self: &Arc<Self>, since: BootTime) {
        let sent = self.env.now();
        let selected = |witness: &Witness| self.settings.confirm_primary || witness.is_sentinel();
        let witnesses = self.state().witnesses.begin_requests(sent, since, selected);
        for witness in witnesses {
            let service = Arc::clone(self);
            self.env.spawn_watchdog(Box::pin(async move {
                let result = service.ask(&witness).await;
                service.record(&witness, sent, result);
            }));
        }
    }

    /// Applies a response. The connections to a replaced primary are closed in the same step, so that
    /// no request reaches it with its successor's confirmation.
    fn record(&self, witness: &Witness, sent: BootTime, result: Result<Report>) {
        let mut guard = self.state();
        let State { witnesses, transports, connector, replaced, .. } = &mut *guard;
        let previous = witnesses.primary().map(|primary| primary.address.clone());
        witnesses.record(witness, sent, self.env.now(), result);
        transports.retain(|witness, _| witnesses.contains(witness));
        let current = witnesses.primary().map(|primary| &primary.address);
        if let Some(address) = current.filter(|_| current != previous.as_ref()) {
            *connector = Some(Arc::new(TcpConnector::new(self.url.server(address), &self.env)));
            if previous.is_some() {
                std::mem::take(replaced).cancel();
                let service = self.settings.name.clone();
                let address = format_address(address);
                self.env.log(move || tracing::info!(service, address, "the primary has changed"));
            }
        }
        drop(guard);
        self.changed.notify_waiters();
    }

    fn transport(&self, witness: &Witness) -> Result<Arc<Standalone>> {
        let mut state = self.state();
        if state.closed {
            return Err(Error::closed());
        }
        let create = || Arc::new(self.create_transport(witness));
        Ok(Arc::clone(state.transports.entry(witness.clone()).or_insert_with(create)))
    }

    fn create_transport(&self, witness: &Witness) -> Standalone {
        let url = self.url.server(witness.address());
        let redacted_url = url.to_string();
        let connector = Arc::new(TcpConnector::new(url, &self.env));
        if !witness.is_sentinel() {
            let mode = ServerMode::Replica;
            let config = RedisConfig { mode, database: 0, redacted_url, ..self.config.clone() };
            return Standalone::new(connector, &self.env, &config);
        }
        let config = RedisConfig {
            username: self.settings.username.clone(),
            password: self.settings.password.clone(),
            mode: ServerMode::Sentinel,
            protocol: Some(Protocol::Resp3),
            redacted_url,
            ..RedisConfig::default()
        };
        let sentinel = Standalone::new(connector, &self.env, &config);
        sentinel.subscribe("+switch-master", Arc::clone(&self.discovery) as _);
        sentinel
    }

    fn undiscovered_error(&self) -> Error {
        let state = self.state();
        let errors = state.witnesses.failures(self.env.now()).map(|(_, error)| error);
        // A configuration error says more than an unreachable Sentinel.
        let cause = errors.min_by_key(|error| error.kind() == ErrorKind::StoreUnavailable);
        let cause = cause.unwrap_or_else(Error::no_response);
        let message = format!("no Sentinel named the primary of {:?}: {cause}", self.settings.name);
        Error::new(cause.kind(), message).with_source(cause)
    }

    fn unconfirmed_error(&self) -> Error {
        let state = self.state();
        let mut message = format!(
            "the primary of {:?} may have been replaced, because neither a majority of the {} \
             Sentinels nor all replicas confirm it (see confirm_primary in docs/stores/redis-failover.md)",
            self.settings.name,
            state.witnesses.sentinel_count(),
        );
        for (witness, error) in state.witnesses.failures(self.env.now()) {
            message += &format!("; {witness}: {error}");
        }
        Error::new(ErrorKind::StoreUnavailable, message)
    }
}

impl Refresh for Service {
    fn refresh(self: Arc<Self>) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let now = self.env.now();
            self.poll(now);
            let found = self.poll_until(now, |witnesses| witnesses.primary().map(drop)).await?;
            found.ok_or_else(|| self.undiscovered_error())
        })
    }

    fn interval(&self) -> Duration {
        match self.state().demand {
            Some((at, max_age)) if self.env.now() < at + IDLE_AFTER => {
                (max_age / 2).clamp(MIN_CONFIRM_INTERVAL, MAX_CONFIRM_INTERVAL)
            }
            _ => REFRESH_INTERVAL,
        }
    }
}

/// A Sentinel announces each failover, of any service.
impl Subscriber for Discovery {
    fn on_message(&self, _: &[u8]) {
        self.request_refresh();
    }

    fn on_disconnect(&self) {
        self.request_refresh();
    }
}
