//! Finds out what the leader has seen of a session.
//!
//! Only the leader expires sessions, and a request that a follower forwards does not refresh one
//! (`LeaderZooKeeperServer.submitLearnerRequest`). The follower reports its active sessions when it
//! answers the leader's next ping (`Learner.ping`). If it fails before that, the leader counts from
//! the previous report, which is arbitrarily old if the client was paused.
//!
//! The link between the two servers is ordered, so three requests in a row prove a refresh:
//!
//! 1. A heartbeat marks the session as active on the follower.
//! 2. The next heartbeat, [`INTERVAL`] later, returns from the leader behind a ping. The follower has
//!    therefore sent its report.
//! 3. A write reaches the leader behind that report. Its commit also shows that a new leader, which
//!    restarts all timeouts, cannot have taken over before the first heartbeat.
//!
//! If the session moves to another server in between, the leader refreshes it at that time
//! (`Leader.revalidateSession`).

use std::time::Duration;

use leasehold_engine::raw::{BootTime, Env};
use tokio::sync::watch;

use super::connection::Connection;

/// Longer than the interval of the leader's pings, which is half a tick, or 1 s by default.
const INTERVAL: Duration = Duration::from_millis(1250);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The usual limit for the age of the last reported heartbeat: two intervals and their round trips.
pub(super) const REPORT_LAG: Duration = Duration::from_secs(3);

/// The heartbeats of one session.
pub(super) struct Heartbeat {
    reported_at: watch::Sender<BootTime>,
}

impl Heartbeat {
    /// `opened_at` must precede the request that created the session on the leader.
    pub(super) fn new(opened_at: BootTime) -> Self {
        Self { reported_at: watch::Sender::new(opened_at) }
    }

    /// Returns when the last reported heartbeat was sent. The session's timeout counts from that
    /// time once a write that is sent after this call has been committed.
    pub(super) fn reported_at(&self) -> BootTime {
        *self.reported_at.borrow()
    }

    /// Waits until [`reported_at`](Self::reported_at) has reached `time`.
    pub(super) async fn await_report(&self, time: BootTime) {
        let _ = self.reported_at.subscribe().wait_for(|reported_at| *reported_at >= time).await;
    }

    /// Sends heartbeats until there is no connection. Each is a `sync`, which needs no disk write.
    pub(super) async fn run(&self, env: &Env, connection: impl Fn() -> Option<Connection>) {
        let mut previous = self.reported_at();
        loop {
            let sent = env.now();
            let result = match connection() {
                Some(connection) => connection.sync().await,
                None => return,
            };
            let delay = if result.is_ok() { INTERVAL } else { RETRY_DELAY };
            if result.is_ok() {
                self.reported_at.send_replace(previous);
                previous = sent;
            }
            env.sleep_until(env.now() + delay).await;
        }
    }
}
