//! Ends leases that are held for longer than their policy allows.

use std::collections::HashSet;
use std::convert::Infallible;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use leasehold::manager::Policy;
use leasehold::observability::{AuditAction, AuditEvent, AuditFile, AuditOutcome, AuditSink};
use leasehold::recipes::RequestReleaseOptions;
use leasehold::{ClientInfo, LockMode, Name};

use super::next_snapshot;
use crate::monitor::{self, Snapshot};
use crate::output;
use crate::serve::App;

/// Limits the load on the store, and the rate at which a mistaken policy can end leases.
const MAX_CONCURRENT: usize = 16;
/// The delay before a failed action is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// A lease that has been held for too long.
struct Overdue {
    store: String,
    name: Name,
    fencing_token: u64,
    holder: ClientInfo,
    policy: Policy,
    reason: String,
}

/// Acts once on each overdue lease.
pub(super) async fn run(app: &App, audit: &AuditFile) -> Infallible {
    let mut scans = app.locks.subscribe();
    let mut handled: HashSet<(Name, u64)> = HashSet::new();
    let mut actions = FuturesUnordered::new();
    loop {
        tokio::select! {
            snapshot = next_snapshot(&mut scans) => {
                handled.retain(|(name, token)| may_be_held(app, &snapshot, name, *token));
                let new = find(app, &snapshot)
                    .filter(|lease| handled.insert((lease.name.clone(), lease.fencing_token)));
                let new = new.take(MAX_CONCURRENT - actions.len());
                actions.extend(new.map(|lease| lease.handle(app, audit)));
            }
            Some(retry) = actions.next() => if let Some(lease) = retry {
                handled.remove(&lease);
            },
        }
    }
}

fn find<'a>(app: &'a App, snapshot: &'a Snapshot) -> impl Iterator<Item = Overdue> + 'a {
    let config = &app.monitor.manager.config().operations;
    let holders = snapshot.locks.iter().flat_map(|it| it.holders.iter().map(move |one| (it, one)));
    holders.filter_map(|(lock, holder)| {
        let (_, policy) = config.policy(lock.name.as_str())?;
        let limit = policy.release_after?;
        let info = &holder.info;
        // An action must name exactly one lease. Readers share their fencing token with readers
        // that have just arrived, and other libraries' locks have none.
        let fencing_token = info.fencing_token.filter(|_| info.mode != LockMode::Shared)?;
        (holder.observed_for >= limit).then(|| Overdue {
            store: app.monitor.stores.get(&lock.store).cloned().unwrap_or_default(),
            name: lock.name.clone(),
            fencing_token,
            holder: ClientInfo::clone(&info.client_info),
            policy: *policy,
            reason: format!("policy: held for more than {}", humantime::format_duration(limit)),
        })
    })
}

fn may_be_held(app: &App, snapshot: &Snapshot, name: &Name, fencing_token: u64) -> bool {
    // A lease can outlast an outage, and must not be handled again after it.
    if app.monitor.manager.store_of(name.as_str()).is_ok_and(|store| !snapshot.covers(store)) {
        return true;
    }
    let holders = snapshot.get(name.as_str()).map_or(&[][..], |lock| &lock.holders);
    holders.iter().any(|holder| holder.info.fencing_token == Some(fencing_token))
}

impl Overdue {
    /// Applies the policy. Returns the lease if that should be tried again.
    async fn handle(self, app: &App, audit: &AuditFile) -> Option<(Name, u64)> {
        let result = if app.monitor.manager.config().operations.dry_run {
            self.dry_run(app, audit).await
        } else {
            self.release(app).await
        };
        let error = result.err()?;
        let message = monitor::describe(&error);
        output::print_error(&format!("the policy for lock {} failed: {message}", self.name));
        if error.kind() == leasehold::ErrorKind::Unsupported {
            return None;
        }
        tokio::time::sleep(RETRY_DELAY).await;
        Some((self.name, self.fencing_token))
    }

    async fn release(&self, app: &App) -> leasehold::Result<()> {
        let request = RequestReleaseOptions::new(self.reason.clone(), self.policy.grace_period)
            .fencing_token(self.fencing_token);
        if self.policy.force_release {
            app.monitor.manager.revoke(self.name.as_str(), &request).await.map(drop)
        } else {
            app.monitor.manager.request_release(self.name.as_str(), &request).await.map(drop)
        }
    }

    /// Audits what [`release`](Self::release) would do if the holder ignored the request.
    async fn dry_run(&self, app: &App, audit: &AuditFile) -> leasehold::Result<()> {
        audit.record(&self.denied(app, AuditAction::RequestRelease))?;
        if self.policy.force_release {
            tokio::time::sleep(self.policy.grace_period).await;
            let lock = app.monitor.manager.inspect(self.name.as_str()).await?;
            if lock.holders().any(|holder| holder.fencing_token == Some(self.fencing_token)) {
                audit.record(&self.denied(app, AuditAction::ForceRelease))?;
            }
        }
        Ok(())
    }

    fn denied(&self, app: &App, action: AuditAction) -> AuditEvent {
        let now = app.monitor.env.timestamp().wall();
        let mut actor = ClientInfo::default();
        actor.host = leasehold::internal::host_name();
        actor.pid = std::process::id();
        actor.language = "cli".to_owned();
        actor.since = Some(now);
        let mut event = AuditEvent::new(now, actor, action, &self.name);
        event.store = self.store.clone();
        event.fencing_token = Some(self.fencing_token);
        event.reason = self.reason.clone();
        event.holder = Some(self.holder.clone());
        event.outcome = AuditOutcome::Denied;
        event.error = Some("dry run".to_owned());
        event
    }
}
