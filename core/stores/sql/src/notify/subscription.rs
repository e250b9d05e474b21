//! The connection on which a client of PostgreSQL listens.
//!
//! Each `NOTIFY` wakes every listening session of the database, whatever its channel. A client therefore
//! stops listening soon after its last wait.

use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::BootTime;
use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::{run_unless, timeout_at, within_limit};
use leasehold_engine::raw::sys::lock;
use tokio::sync::mpsc;

use super::{Notifier, RETRY_DELAY};
use crate::connector::{Connector, HostConnection, Role};
use crate::request::{Request, Urgency};
use crate::statements::Statements;

const TEST_MESSAGE: &str = "test";
const TEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a client listens after its last wait. It covers several heartbeats.
const LINGER: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq, Default)]
pub(super) enum Subscription {
    #[default]
    Idle,
    Starting,
    Active,
    /// The connection is open, but does not listen.
    Paused,
    Unsupported,
}

impl Notifier {
    pub(super) async fn subscribe(self: Arc<Self>) {
        let next = self.listen().await.unwrap_or(Subscription::Idle);
        if next == Subscription::Idle && lock(&self.state).subscription == Subscription::Starting {
            let env = &self.connector.env;
            env.sleep_until(env.now() + env.jitter(RETRY_DELAY)).await;
        }
        let previous = std::mem::replace(&mut lock(&self.state).subscription, next);
        if let (Subscription::Active, Some(listener)) = (previous, self.listener()) {
            listener.on_disconnect();
        }
    }

    /// Receives notifications until the connection ends or is idle, or the primary changes. Returns the
    /// next state.
    async fn listen(&self) -> Option<Subscription> {
        let Connector { env, sql, .. } = &*self.connector;
        // With a channel, a watch is a write, which would create the tables.
        self.pool.read(Urgency::Normal, sql.ping(&sql.tables())).await.ok()?.pop()?;
        let (sender, mut messages) = mpsc::unbounded_channel();
        let forward = move |message: Option<&str>| drop(sender.send(message.map(str::to_owned)));
        let HostConnection { mut connection, host } =
            self.connector.connect(Role::Requests, Some(Arc::new(forward))).await.ok()?;
        let listen = Statements::listen(self.own_channel.0);
        within_limit(env, REQUEST_TIMEOUT, connection.run(&listen)).await?.ok()?;
        self.pool.query(Request::new(sql.notify(self.own_channel.0, TEST_MESSAGE))).await.ok()?;
        let Some(test) = within_limit(env, TEST_TIMEOUT, messages.recv()).await else {
            let url = sql.url.to_string();
            env.log(move || tracing::info!(%url, "notifications do not arrive; waiters poll"));
            within_limit(env, REQUEST_TIMEOUT, connection.run(&format!("UN{listen}"))).await;
            return Some(Subscription::Unsupported);
        };
        test??;
        let follow_waits = async {
            loop {
                self.stay_active_while_waiting().await;
                within_limit(env, REQUEST_TIMEOUT, connection.run(&format!("UN{listen}")))
                    .await?
                    .ok()?;
                let idle_at = lock(&self.state).waited_until + sql.url.idle_timeout;
                if timeout_at(env, idle_at, self.resume.notified()).await.is_none() {
                    return Some(());
                }
                within_limit(env, REQUEST_TIMEOUT, connection.run(&listen)).await?.ok()?;
            }
        };
        let receive = async {
            while let Some(message) = messages.recv().await.flatten() {
                self.dispatch(&message);
            }
        };
        let _ = run_unless(run_unless(self.connector.replaced(host), follow_waits), receive).await;
        None
    }

    /// Gives out the channel until the client has not waited for [`LINGER`], and then pauses.
    async fn stay_active_while_waiting(&self) {
        lock(&self.state).subscription = Subscription::Active;
        while let Some(needed_until) = self.pause_unless_needed() {
            self.connector.env.sleep_until(needed_until).await;
        }
        // A waiter whose heartbeat is late sends it now.
        if let Some(listener) = self.listener() {
            listener.on_disconnect();
        }
    }

    /// Returns until when the channel is needed, or pauses the subscription.
    fn pause_unless_needed(&self) -> Option<BootTime> {
        let mut state = lock(&self.state);
        let needed_until = state.waited_until + LINGER;
        if self.connector.env.now() < needed_until {
            return Some(needed_until);
        }
        state.subscription = Subscription::Paused;
        // A request that is in flight has the channel as its address, and may yet be queued.
        state.waiters.values_mut().for_each(|waiter| waiter.polled = true);
        None
    }
}
