//! Checks an etcd cluster's members, and the user's permissions. No check writes a key.

use std::collections::BTreeSet;

use etcd_client::{Compare, CompareOp, GetOptions, StatusResponse, Txn, TxnOp};
use futures_util::future::join_all;
use leasehold_engine::raw::{Store, parse_version};
use leasehold_engine::{ErrorKind, Finding, Result, Severity};

use super::connection::Pool;
use super::keys::revision;
use super::{EtcdStore, EtcdUrl};

const SKIPPED_FIX: &str = "repeat the checks as a user with the role root";

/// A cluster with fewer revisions may simply be new.
const MIN_REVISION_TO_COMPACT: i64 = 1000;

/// Bugs that affect locks, each with the first patch releases of 3.4, 3.5 and 3.6 that are free of
/// it, according to etcd's changelogs.
const KNOWN_BUGS: [(&str, [u32; 3]); 3] = [
    ("a former leader can revoke live leases (etcd#15247)", [31, 13, 0]),
    ("a revoked lease can be reported as renewed (etcd#20590)", [38, 23, 5]),
    ("a paused member can serve stale reads (etcd#20418)", [42, 28, 9]),
];

impl EtcdStore {
    pub(super) async fn run_checks(&self, findings: &mut Vec<Finding>) -> Result<()> {
        self.ping().await?;
        self.check_endpoints(findings).await;
        findings.extend(self.check_member_count().await);
        let key = self.keys.tombstone(self.env.attempt_id());
        findings.extend(self.check_compaction(&key).await);
        // etcd checks the permissions for both branches, and this condition is never true.
        let never = Compare::version(key.as_str(), CompareOp::Less, 0);
        let write = Txn::new().when([never]).and_then([TxnOp::put(key, "", None)]);
        self.requests.txn(&write).await.map(drop)
    }

    async fn check_endpoints(&self, findings: &mut Vec<Finding>) {
        let endpoints = &self.requests.url.endpoints;
        let statuses = join_all(endpoints.iter().map(|endpoint| self.status(endpoint))).await;
        let mut clusters = BTreeSet::new();
        for (endpoint, status) in endpoints.iter().zip(statuses) {
            findings.extend(match status {
                Ok(status) => {
                    clusters.extend(status.header().map(|header| header.cluster_id()));
                    [known_bugs(endpoint, status.version()), alarms(endpoint, &status)]
                        .into_iter()
                        .flatten()
                        .collect()
                }
                Err(error) if error.kind() == ErrorKind::StoreUnavailable => {
                    let fix = "restore the member, or remove it from the cluster and the URL";
                    vec![Finding::new(
                        Severity::Warning,
                        "MEMBER_UNAVAILABLE",
                        error.message(),
                        fix,
                    )]
                }
                Err(error) => vec![Finding::skipped("the version and alarms", error, SKIPPED_FIX)],
            });
        }
        if clusters.len() > 1 {
            let message = format!(
                "the URL's endpoints belong to {} clusters, each of which grants the same lock",
                clusters.len()
            );
            let fix = "list only members of one cluster";
            findings.push(Finding::new(Severity::Error, "MIXED_CLUSTERS", message, fix));
        }
    }

    async fn status(&self, endpoint: &str) -> Result<StatusResponse> {
        let url = EtcdUrl { endpoints: vec![endpoint.to_owned()], ..self.requests.url.clone() };
        let pool = Pool::for_requests(&url, &self.env);
        pool.call(|mut client| async move { client.status().await }).await
    }

    /// The first revision can be read only until the first compaction.
    async fn check_compaction(&self, key: &str) -> Option<Finding> {
        let read = TxnOp::get(key, Some(GetOptions::new().with_revision(1)));
        let revisions = revision(&self.requests.txn(&Txn::new().and_then([read])).await.ok()?);
        (revisions >= MIN_REVISION_TO_COMPACT).then(|| {
            let message = format!(
                "none of the cluster's {revisions} revisions has been compacted; each acquire and \
                 release adds one, until the quota is reached and all writes fail"
            );
            let fix = "start the members with --auto-compaction-retention=1h, unless they have it";
            Finding::new(Severity::Warning, "NO_COMPACTION", message, fix)
        })
    }

    async fn check_member_count(&self) -> Option<Finding> {
        let list = self.requests.call(|mut client| async move { client.member_list().await });
        let voters = match list.await {
            Ok(list) => list.members().iter().filter(|member| !member.is_learner()).count(),
            Err(error) => return Some(Finding::skipped("the members", error, SKIPPED_FIX)),
        };
        (voters < 3).then(|| {
            let message = format!(
                "the cluster has fewer than three voting members ({voters}), so all leases are lost \
                 if one stays down"
            );
            Finding::new(Severity::Warning, "TOO_FEW_MEMBERS", message, "run three or five members")
        })
    }
}

fn known_bugs(endpoint: &str, version: &str) -> Option<Finding> {
    let running = parse_version(version)?;
    let minor = running[1].clamp(4, 6);
    let fixed_in = |patches: &[u32; 3]| [3, minor, patches[minor as usize - 4]];
    let bugs: Vec<_> =
        KNOWN_BUGS.iter().filter(|(_, patches)| running < fixed_in(patches)).collect();
    let [_, _, patch] = bugs.iter().map(|(_, patches)| fixed_in(patches)).max()?;
    let bugs = bugs.iter().map(|(bug, _)| *bug).collect::<Vec<_>>().join(", and ");
    let message = format!("{endpoint} runs etcd {version}, in which {bugs}");
    let fix = format!("upgrade to 3.{minor}.{patch} or later");
    Some(Finding::new(Severity::Warning, "SERVER_VERSION", message, fix))
}

fn alarms(endpoint: &str, status: &StatusResponse) -> Option<Finding> {
    let alarms = status.errors().iter().filter(|error| error.contains("alarm"));
    let alarms: Vec<_> = alarms.map(|alarm| alarm.trim()).collect();
    (!alarms.is_empty()).then(|| {
        let message = format!("{endpoint} rejects writes because of {}", alarms.join(", "));
        let fix = "for NOSPACE, compact and defragment; for CORRUPT, replace the member; then run \
                   `etcdctl alarm disarm`";
        Finding::new(Severity::Error, "ALARM", message, fix)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_release_line_has_its_own_fixes() {
        for (version, bugs, upgrade) in [
            ("3.3.27", 3, "3.4.42"),
            ("3.4.23", 3, "3.4.42"),
            ("3.5.13", 2, "3.5.28"),
            ("3.6.5", 1, "3.6.9"),
        ] {
            let finding = known_bugs("host", version).unwrap();
            assert_eq!(finding.message.matches("etcd#").count(), bugs, "{finding:?}");
            assert!(finding.fix.contains(upgrade), "{finding:?}");
        }
        for version in ["3.4.42", "3.5.28", "3.6.9", "3.7.0-rc.1", "4.0.0"] {
            assert_eq!(known_bugs("host", version), None);
        }
    }
}
