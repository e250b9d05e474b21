//! Connecting and closing.

use std::sync::Arc;

use leasehold::manager::{Manager, RetryConfig};
use leasehold::observability::AuditSink;
use leasehold::raw::CustomTransport;
use leasehold::{Client, ErrorKind, Result};
use macro_rules_attribute::apply;

use super::audit::AuditBuffer;
use super::credentials::CredentialsChannel;
use super::metrics::MetricsSpec;
use crate::Handle;
use crate::message::{Request, Spec, Visitor, input, record};
use crate::subscription::EventBuffer;
use crate::values::{DurationText, optional};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<Connect>();
    visitor.request::<DefaultUrl>();
    visitor.request::<ClientUrl>();
    visitor.request::<NewOwner>();
    visitor.request::<Ping>();
    visitor.request::<Close>();
    visitor.request::<GetDeadlockStats>();
    visitor.request::<ErrorCodes>();
}

/// The options of a client or a manager.
#[apply(input)]
pub(super) struct ClientSpec {
    /// The name of the caller's language, which is shown when a lock is inspected.
    language: String,
    deadlock_search_depth: Option<u32>,
    /// Appends audit events to this file.
    audit_file: Option<String>,
    /// Buffers audit events for the topic `AuditEvents`.
    audit_events: Option<bool>,
    retry: Option<RetrySpec>,
    metrics: Option<MetricsSpec>,
}

/// A retry policy. A field that is absent has its default.
#[apply(input)]
struct RetrySpec {
    initial_delay: Option<DurationText>,
    max_delay: Option<DurationText>,
    breaker_threshold: Option<u32>,
    probe_interval: Option<DurationText>,
}

impl RetrySpec {
    fn parse(&self) -> Result<RetryConfig> {
        let mut config = RetryConfig::default();
        config.initial_delay = optional("retry.initial_delay", self.initial_delay.as_ref())?;
        config.max_delay = optional("retry.max_delay", self.max_delay.as_ref())?;
        config.breaker_threshold = self.breaker_threshold;
        config.probe_interval = optional("retry.probe_interval", self.probe_interval.as_ref())?;
        Ok(config)
    }
}

impl ClientSpec {
    /// Returns the options, and `parent` with the objects that they refer to.
    pub(super) fn resolve(self, parent: &Handle) -> Result<(leasehold::ClientOptions, Handle)> {
        let mut options = leasehold::ClientOptions::default();
        let mut handle = parent.clone();
        options.language = Some(self.language);
        options.deadlock_search_depth = self.deadlock_search_depth;
        if let Some(retry) = &self.retry {
            options.retry = retry.parse()?.policy(&options.retry);
        }
        if let Some(metrics) = self.metrics {
            options.metrics = metrics.parse()?;
        }
        options.transport = parent.find::<CustomTransport>().cloned();
        options.credentials =
            parent.find::<Arc<CredentialsChannel>>().map(CredentialsChannel::provider);
        if let Some(path) = self.audit_file {
            options.audit = Some(open_audit_file(&path)?);
        } else if self.audit_events == Some(true) {
            let buffer = AuditBuffer(Arc::new(EventBuffer::new()));
            options.audit = Some(Arc::new(buffer.clone()));
            handle = handle.with(buffer);
        }
        Ok((options, handle))
    }
}

fn open_audit_file(path: &str) -> Result<Arc<dyn AuditSink>> {
    cfg_select! {
        feature = "native" => Ok(Arc::new(leasehold::observability::AuditFile::open(path)?)),
        _ => Err(crate::error::no_files(&format!("the audit file {path:?}"))),
    }
}

/// Creates a client.
#[apply(input)]
struct Connect {
    url: String,
    client: ClientSpec,
}

impl Spec for Connect {
    fn open(self, parent: &Handle) -> Result<Handle> {
        let (options, handle) = self.client.resolve(parent)?;
        Ok(handle.with(leasehold::connect_with(&self.url, options)?))
    }
}

/// Returns `LEASEHOLD_URL`, or else the URL of the user's SQLite file.
#[apply(input)]
struct DefaultUrl {
    /// Skips the variable, for a runtime whose threads have their own environment.
    ignore_environment: bool,
}

impl Request for DefaultUrl {
    type Response = String;

    async fn run(self, _: Handle) -> Result<String> {
        cfg_select! {
            feature = "native" => {
                if self.ignore_environment {
                    leasehold::internal::default_sqlite_url()
                } else {
                    leasehold::default_url()
                }
            }
            _ => {
                let _ = self.ignore_environment;
                Err(crate::error::no_files("the default store: pass a transport or memory://"))
            }
        }
    }
}

/// Returns a client's URL without credentials. A client of a test store has none.
#[apply(input)]
struct ClientUrl {}

impl Request for ClientUrl {
    type Response = Option<String>;

    async fn run(self, handle: Handle) -> Result<Option<String>> {
        Ok(handle.get::<Client>()?.url().map(ToString::to_string))
    }
}

/// Returns the id of a new owner, as 32 hexadecimal digits.
#[apply(input)]
struct NewOwner {}

impl Request for NewOwner {
    type Response = String;

    async fn run(self, handle: Handle) -> Result<String> {
        Ok(format!("{:032x}", handle.get::<Client>()?.new_owner()?.id()))
    }
}

/// Checks that a client's store responds.
#[apply(input)]
struct Ping {}

impl Request for Ping {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        handle.get::<Client>()?.ping().await
    }
}

/// Closes a client or a manager, and returns whether its leases were released in time. It does not
/// wait for the leases of the handle, which are the caller's own.
#[apply(input)]
struct Close {
    timeout: DurationText,
}

impl Request for Close {
    type Response = bool;

    async fn run(self, handle: Handle) -> Result<bool> {
        let timeout = self.timeout.parse("timeout")?;
        let done = match handle.find::<Manager>() {
            Some(manager) => handle.scope().run(manager.close(timeout)).await,
            None => handle.scope().run(handle.get::<Client>()?.close(timeout)).await,
        };
        // Releases that continue in the background may need a new connection.
        if done && let Some(channel) = handle.find::<Arc<CredentialsChannel>>() {
            channel.close();
        }
        Ok(done)
    }
}

/// The counters of one client's deadlock detection in this process.
#[apply(record)]
struct DeadlockStats {
    /// The number of checks that were started.
    checks: u64,
    /// The number of times a check found a cycle, whichever wait was its victim.
    cycles_found: u64,
    /// The number of this client's waits that failed as deadlock victims.
    victims: u64,
    /// The number of owners in the longest cycle found.
    max_cycle_len: u64,
    /// The number of owners in the longest chain of waits, whether or not it was a cycle.
    max_chain_len: u64,
    /// The most waiters that were blocked by a deadlock whose victim belonged to this client.
    max_blocked_waiters: u64,
    /// The number of checks that were abandoned after 5 s or at the search depth.
    truncated_checks: u64,
}

/// Returns a client's deadlock counters.
#[apply(input)]
struct GetDeadlockStats {}

impl Request for GetDeadlockStats {
    type Response = DeadlockStats;

    async fn run(self, handle: Handle) -> Result<DeadlockStats> {
        let stats = handle.get::<Client>()?.deadlock_stats()?;
        Ok(DeadlockStats {
            checks: stats.checks,
            cycles_found: stats.cycles_found,
            victims: stats.victims,
            max_cycle_len: stats.max_cycle_len,
            max_chain_len: stats.max_chain_len,
            max_blocked_waiters: stats.max_blocked_waiters,
            truncated_checks: stats.truncated_checks,
        })
    }
}

/// Returns every error code, for the test that each has an exception.
#[apply(input)]
struct ErrorCodes {}

impl Request for ErrorCodes {
    type Response = Vec<&'static str>;

    async fn run(self, _: Handle) -> Result<Vec<&'static str>> {
        Ok(ErrorKind::ALL.iter().map(|kind| kind.code()).collect())
    }
}
