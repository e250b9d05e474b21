//! Closes clients without freeing a lock under which code may still run.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::oneshot;

use super::Client;
use crate::LostReason;
use crate::lease::{ClientContext, Closing, Scope};
use crate::runtime::timeout_at;
use crate::sys::BootTime;
use crate::watchdog::{LeaseState, Runtime};

impl Client {
    /// Closes this client and its clones, after running work has finished.
    ///
    /// 1. New work is rejected with [`ShutDown`](crate::ErrorKind::ShutDown): jobs claim no more
    ///    ticks, and campaigns and waiters are cancelled. Service registrations end. Work that holds
    ///    a lease may still acquire further locks; see [`Lease::scope`](crate::Lease::scope).
    /// 2. Holders that listen for [release requests](crate::Lease::release_requests) get one. Other
    ///    leaders are told of a loss (`shutdown`), but their lock stays held until they resign.
    /// 3. Leases are renewed until their holders release them, for at most `timeout`. Those of the
    ///    caller's own [scope](crate::Lease::scope) are not waited for.
    /// 4. The remaining leases are reported as lost (`shutdown`) and no longer renewed. Each lock is
    ///    freed when its holder releases it, or else when it expires.
    ///
    /// Returns whether every lease was released within `timeout`. The store's connections and files
    /// are closed once all have ended. Dropping the future skips to the last step.
    pub async fn close(&self, timeout: Duration) -> bool {
        let done = close_together(&[self], timeout).await;
        if self.shared.owns_monitor {
            self.shared.monitor.close();
        }
        done
    }
}

/// Like [`Client::close`], for clients of one runtime whose work may use each other's locks.
pub async fn close_together(clients: &[&Client], timeout: Duration) -> bool {
    let was_open = clients.iter().any(|client| !client.shared.closed.load(Ordering::Acquire));
    let group = Group::new(clients);
    let Some(runtime) = group.runtime().cloned() else { return true };
    let env = &runtime.env;
    let own = Scope::current();
    let deadline = env.now() + timeout;
    if was_open {
        group.begin(deadline, &own);
        timeout_at(env, deadline, group.work_finished(&own)).await;
        for context in &group.contexts {
            // A lease that is being detached has ended here, but its transfer must not be cancelled.
            runtime.reaper.idle(Some(&context.store), deadline).await;
        }
        group.reject_all();
        // A lease may have been delivered just before that.
        timeout_at(env, deadline, group.work_finished(&own)).await;
    }
    let contexts = group.contexts.clone();
    drop(group);
    let closes = contexts.into_iter().map(|context| close_store(context, deadline));
    !join_all(closes).await.contains(&false)
}

/// Clients that are closing. Dropping it ends their attempts and leases.
struct Group<'a> {
    clients: &'a [&'a Client],
    contexts: Vec<Arc<ClientContext>>,
    ids: Arc<[usize]>,
}

impl<'a> Group<'a> {
    fn new(clients: &'a [&'a Client]) -> Self {
        let mut opened = clients.iter().filter_map(|client| client.opened());
        if opened.any(|context| !running(&context.runtime, &[context.id()]).is_empty()) {
            // Running work may yet use the others, which must then know that they are closing.
            clients.iter().for_each(|client| drop(client.context()));
        }
        let contexts: Vec<_> = clients.iter().filter_map(|client| client.opened()).collect();
        let ids = contexts.iter().map(|context| context.id()).collect();
        Self { clients, contexts, ids }
    }

    fn runtime(&self) -> Option<&Arc<Runtime>> {
        self.contexts.first().map(|context| &context.runtime)
    }

    fn running(&self) -> Vec<Arc<LeaseState>> {
        self.runtime().map(|runtime| running(runtime, &self.ids)).unwrap_or_default()
    }

    fn begin(&self, deadline: BootTime, own: &Scope) {
        // The caller is not going to acquire anything under its own leases while it waits here.
        own.leases().iter().for_each(|lease| lease.set_anonymous(false));
        for context in &self.contexts {
            let _ = context.closing.set(Closing { deadline, clients: Arc::clone(&self.ids) });
        }
        self.running().iter().for_each(|lease| self.contexts[0].notify_closing(lease));
    }

    /// Waits until no lease is left but the caller's `own`.
    async fn work_finished(&self, own: &Scope) {
        let attempt_id = |lease: &Arc<LeaseState>| lease.lease_ref().attempt_id;
        let own: HashSet<_> = own.leases().iter().map(attempt_id).collect();
        loop {
            let mut others = self.running();
            others.retain(|lease| !own.contains(&attempt_id(lease)));
            if others.is_empty() {
                return;
            }
            for lease in others {
                lease.finished().await;
            }
        }
    }

    /// Cancels all calls, and rejects later ones.
    fn reject_all(&self) {
        for client in self.clients {
            client.shared.closed.store(true, Ordering::SeqCst);
            // Another thread may have opened the client meanwhile.
            client.opened().inspect(|context| context.attempts.cancel_all(true));
        }
    }
}

impl Drop for Group<'_> {
    fn drop(&mut self) {
        self.reject_all();
        for context in self.clients.iter().filter_map(|client| client.opened()) {
            context.breaker.close(LostReason::Shutdown);
            let watchdog = &context.runtime.watchdog;
            for lease in watchdog.leases(|lease| Arc::ptr_eq(lease.store(), &context.store)) {
                if lease.withhold() {
                    watchdog.lose(&lease, LostReason::Shutdown);
                    watchdog.release_in_background(&lease);
                } else {
                    lease.stop_renewing();
                    lease.lose_but_keep();
                }
            }
        }
    }
}

/// Returns the leases that callers of `clients` have, including those whose locks are only kept.
fn running(runtime: &Runtime, clients: &[usize]) -> Vec<Arc<LeaseState>> {
    let mut leases = runtime.watchdog.leases(|lease| lease.belongs_to(clients));
    // A lease ends a moment before it leaves the watchdog.
    leases.retain(|lease| lease.is_held_or_kept());
    leases
}

/// Closes the store after its last release. Returns false if that is not before `deadline`, and then
/// continues in the background.
async fn close_store(context: Arc<ClientContext>, deadline: BootTime) -> bool {
    let runtime = Arc::clone(&context.runtime);
    let store = Arc::clone(&context.store);
    let kept = running(&runtime, &[context.id()]);
    let is_kept = !kept.is_empty();
    let (sender, closed) = oneshot::channel();
    // A task of its own, because the caller may be cancelled by the loss of its own lease.
    runtime.env.spawn(Box::pin(async move {
        // Closing a store also ends its session, which would free the locks.
        for lease in kept {
            lease.finished().await;
        }
        context.runtime.reaper.idle(Some(&context.store), BootTime::NEVER).await;
        context.store.close().await;
        let _ = sender.send(());
    }));
    let done = runtime.reaper.idle(Some(&store), deadline).await && !is_kept;
    if done {
        timeout_at(&runtime.env, deadline, closed).await;
    }
    done
}
