//! Keeps waiters in their queues.

use leasehold_engine::Result;
use leasehold_engine::raw::queue::{Heartbeat, HeartbeatResponse, rules};

use super::database::Database;
use super::request::Request;
use super::status::{Found, Status};

impl Database {
    /// Refreshes waiters without locking their locks' rows. If a queue must advance, its head is told
    /// to repeat its request.
    ///
    /// Unlike a join, it waits for its commit. That is how a waiter notices a deposed primary.
    pub(super) async fn heartbeat(
        &self,
        heartbeats: &[Heartbeat],
    ) -> Result<Vec<Result<HeartbeatResponse>>> {
        if heartbeats.iter().all(|it| it.waiters.is_empty()) {
            return Ok(Vec::new());
        }
        let address = self.notifier.address();
        let script = self.connector.sql.heartbeat(heartbeats, address);
        let found = Found::parse(&self.requests.query(Request::urgent(script)).await?.value)?;
        self.notifier.on_heartbeats(heartbeats, address);
        let response = |heartbeat: &Heartbeat| {
            let Status { expires_in, head, is_stalled } = found.status(&heartbeat.name);
            let must_repeat =
                |id: &_| !found.waiters.contains_key(id) || (is_stalled && head == Some(*id));
            let is_head = heartbeat.attempts().any(|id| head == Some(id));
            HeartbeatResponse {
                repeat: heartbeat.attempts().filter(must_repeat).collect(),
                is_head,
                retry_after: rules::retry_delay(is_head, expires_in, heartbeat.interval()),
            }
        };
        Ok(heartbeats.iter().map(response).map(Ok).collect())
    }
}
