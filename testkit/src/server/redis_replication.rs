//! Controls the replication between two Redis servers.

use super::daemon::poll_until;
use super::{RedisServer, RedisSetup, Reply};

impl RedisServer {
    /// Starts a replica of this server, and waits until it is in sync.
    ///
    /// # Errors
    /// If the server is not available on this machine.
    pub fn start_replica(&self, setup: &RedisSetup) -> Result<Self, String> {
        let replica =
            Self::start(&setup.clone().line(&format!("replicaof 127.0.0.1 {}", self.port())))?;
        self.await_replica();
        Ok(replica)
    }

    /// Waits until a replica has acknowledged all writes so far.
    pub fn await_replica(&self) {
        self.admin(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
        let offset = self.admin(&["ROLE"]).list()[1].integer();
        let in_sync =
            |replica: &Reply| replica.list()[2].text().parse().is_ok_and(|it| offset <= it);
        poll_until("a replica is in sync", || {
            self.admin(&["ROLE"]).list()[2].list().iter().any(in_sync)
        });
    }

    /// Makes this replica miss all later writes.
    pub fn stop_replicating(&self) {
        self.admin(&["CONFIG", "SET", "masterauth", "wrong"]);
        self.admin(&["CLIENT", "KILL", "TYPE", "master"]);
    }

    /// Undoes [`Self::stop_replicating`].
    pub fn resume_replicating(&self) {
        self.admin(&["CONFIG", "SET", "masterauth", ""]);
    }
}
