//! Collects the events and metrics of one client, or of all clients of a manager.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::counters::Sample;
use super::events::EventBus;
use super::ledger::Ledger;
use super::{Event, EventKind, Events, Metrics, MetricsOptions, Stats};
use crate::runtime::{default_env, timeout_at};
use crate::store::issued_token;
use crate::sys::{Env, ForkSafeOnce, lock};
use crate::{Name, Result};

/// Creates a [`Monitor`] on first use in each process, so that a forked child counts from zero.
pub struct LazyMonitor {
    options: MetricsOptions,
    env: Option<Env>,
    monitor: ForkSafeOnce<Arc<Monitor>>,
}

impl LazyMonitor {
    /// Without an `env`, the monitor uses the process's default.
    pub(crate) fn new(options: MetricsOptions, env: Option<Env>) -> Result<Arc<Self>> {
        options.validate()?;
        Ok(Arc::new(Self { options, env, monitor: ForkSafeOnce::new() }))
    }

    /// Returns this process's monitor, and creates it on first use.
    pub fn get(&self) -> Result<Arc<Monitor>> {
        let create = || -> Result<_> {
            let env = self.env.clone().map_or_else(default_env, Ok)?;
            Ok(Monitor::start(self.options.clone(), env))
        };
        Ok(Arc::clone(&*self.monitor.get_or_try_init(create)?))
    }

    /// Ends the streams of events and the periodic report. The metrics can still be read.
    pub fn close(&self) {
        if let Ok(monitor) = self.get() {
            monitor.closed.cancel();
        }
    }
}

/// The events and metrics of one process. None of its methods waits for user code.
pub struct Monitor {
    pub(super) env: Env,
    pub(super) options: MetricsOptions,
    pub(super) bus: EventBus,
    ledger: Mutex<Ledger>,
    closed: CancellationToken,
}

impl Monitor {
    fn start(options: MetricsOptions, env: Env) -> Arc<Self> {
        let ledger = Mutex::new(Ledger::new(&options));
        let bus = EventBus::default();
        let closed = CancellationToken::new();
        let monitor = Arc::new(Self { env, options, bus, ledger, closed });
        if let Some(interval) = monitor.options.report_interval {
            let env = monitor.env.clone();
            let closed = monitor.closed.clone();
            monitor.env.spawn(Box::pin(report(Arc::downgrade(&monitor), env, interval, closed)));
        }
        monitor
    }

    /// Subscribes to the events from now on.
    pub fn events(&self) -> Events {
        self.bus.subscribe(self.closed.clone())
    }

    /// Returns a snapshot of the metrics.
    pub fn metrics(&self) -> Metrics {
        Metrics::collect(self)
    }

    /// Returns a snapshot of the statistics.
    pub fn stats(&self) -> Stats {
        self.with_ledger(|ledger| Stats::collect(ledger)).unwrap_or_default().sorted()
    }

    /// Returns `None` if metrics are disabled.
    pub(super) fn with_ledger<T>(&self, access: impl FnOnce(&mut Ledger) -> T) -> Option<T> {
        self.options.enabled.then(|| access(&mut lock(&self.ledger)))
    }

    pub(super) fn publish(&self, event: impl FnOnce() -> Event) {
        self.bus.publish(&self.env, event);
    }

    pub(crate) fn renewal(&self, name: &Name, fencing_token: u64, succeeded: bool) {
        self.with_ledger(|ledger| {
            let group = ledger.group(self.options.group_of(name.as_str()));
            ledger.add(group, name, Sample::Renewal { succeeded });
        });
        if !succeeded {
            self.publish(|| lease_event(EventKind::RenewalFailed, name, fencing_token));
        }
    }

    pub(crate) fn force_released(&self, name: &Name, fencing_token: Option<u64>, reason: &str) {
        self.publish(|| Event {
            detail: Some(reason.to_owned()),
            fencing_token,
            ..Event::new(EventKind::ForceReleased, Some(name))
        });
    }

    pub(crate) fn store_changed(&self, url: Option<&str>, is_up: bool) {
        self.with_ledger(|ledger| ledger.outages += u64::from(!is_up));
        let kind = if is_up { EventKind::StoreUp } else { EventKind::StoreDown };
        self.publish(|| Event { detail: url.map(str::to_owned), ..Event::new(kind, None) });
    }
}

/// A `fencing_token` of 0 means that the lease has none.
pub(super) fn lease_event(kind: EventKind, name: &Name, fencing_token: u64) -> Event {
    let fencing_token = issued_token(fencing_token);
    Event { fencing_token, ..Event::new(kind, Some(name)) }
}

/// Logs the statistics once per `interval`, until the client is closed or dropped.
async fn report(monitor: Weak<Monitor>, env: Env, interval: Duration, closed: CancellationToken) {
    while timeout_at(&env, env.now() + interval, closed.cancelled()).await.is_none() {
        let Some(stats) = monitor.upgrade().map(|monitor| monitor.stats()) else { return };
        env.log(move || tracing::info!("lock statistics: {stats}"));
    }
}
