//! Checks each node's configuration, and the user's permissions on it.

use leasehold_engine::{Finding, Result, Severity};

use super::RedlockStore;
use crate::Transport;
use crate::diagnose::{ScriptSet, check_scripts, check_server, read_info, unused_name};

impl RedlockStore {
    pub(super) async fn check_nodes(&self, findings: &mut Vec<Finding>) -> Result<()> {
        let name = unused_name(&self.env)?;
        let keys: Vec<_> =
            self.keys.redlock_keys(&name, &[""]).map(|key| key.to_string()).collect();
        for index in 0..self.nodes.count() {
            let mut found = Vec::new();
            let transport = self.nodes.transport(index);
            let check = async {
                check_server(transport, &self.env, &mut found).await?;
                if self.capabilities.max_ttl.is_some() {
                    found.extend(check_uptime(transport).await);
                }
                check_scripts(transport, &keys, ScriptSet::Redlock, &mut found).await
            };
            if let Err(error) = self.nodes.with_timeout(index, check).await {
                let fix = "check its address and login, and that it is running and accepts writes";
                found.push(Finding::new(
                    Severity::Warning,
                    "MEMBER_UNAVAILABLE",
                    error.message(),
                    fix,
                ));
            }
            // The quarantine makes it safe to restart a node without its data.
            found.retain(|it| it.code != "NOT_DURABLE" || self.capabilities.max_ttl.is_none());
            for finding in &mut found {
                finding.message.insert_str(0, &format!("{}: ", self.nodes.address(index)));
            }
            findings.append(&mut found);
        }
        // Fails unless a majority of distinct nodes runs scripts and is out of quarantine.
        self.lock_info(&name).await.map(drop)
    }
}

/// A server computes its uptime from its wall clock, so a step back lengthens its quarantine.
async fn check_uptime(transport: &dyn Transport) -> Option<Finding> {
    let info = read_info(transport, Some("server")).await.ok()?;
    let uptime: i64 = info.get("uptime_in_seconds")?.parse().ok()?;
    (uptime < 0).then(|| {
        let message = format!(
            "its clock was set back after it started, so it stays in quarantine for over {} s",
            -uptime
        );
        Finding::new(Severity::Warning, "MEMBER_UNAVAILABLE", message, "restart it")
    })
}
