//! Checks each node's configuration, and the user's permissions on it.

use leasehold_engine::{Finding, Result, Severity};

use super::RedlockStore;
use crate::diagnose::{ScriptSet, check_scripts, check_server, unused_name};

impl RedlockStore {
    pub(super) async fn check_nodes(&self, findings: &mut Vec<Finding>) -> Result<()> {
        let name = unused_name(&self.env)?;
        let keys = self.keys.redlock_keys(&name).map(|key| key.to_string());
        for index in 0..self.nodes.count() {
            let mut found = Vec::new();
            let transport = self.nodes.transport(index);
            let check = async {
                check_server(transport, &self.env, &mut found).await?;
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
