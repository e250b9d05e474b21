//! Reports the table that a URL leads to, and checks its settings.

use leasehold_engine::{ErrorKind, Finding, Result, Severity};
use leasehold_record::{Traffic, Version};
use serde_json::{Value, json};

use super::backend::{DynamoDbBackend, PROBE_ID};
use super::table::{TTL_ATTRIBUTE, Table};
use crate::probe::WRONG_VERSION;

pub(super) async fn run(backend: &DynamoDbBackend, findings: &mut Vec<Finding>) -> Result<()> {
    let table = &backend.table;
    backend.get(PROBE_ID, Traffic::Requests).await?;
    if let Some(result) = describe(table, "DescribeTable", "the account", findings).await? {
        let arn = result["Table"]["TableArn"].as_str().unwrap_or(&table.url.table);
        findings.push(Finding::reached(&format!("{arn} at {}", table.connection.endpoint())));
        if result["Table"]["Replicas"].as_array().is_some_and(|replicas| !replicas.is_empty()) {
            let message = "the table is global, and clients in two regions can hold one lock";
            let fix = "give every client the same region=";
            findings.push(Finding::new(Severity::Warning, "MULTIPLE_PRIMARIES", message, fix));
        }
    }
    backend.ensure_conditional_writes().await?;
    // It needs the permission to write, but its condition fails.
    backend.put_probe(Some(Version(WRONG_VERSION.into()))).await?;
    if let Some(result) =
        describe(table, "DescribeTimeToLive", "the time to live", findings).await?
        && result["TimeToLiveDescription"]["AttributeName"] != TTL_ATTRIBUTE
    {
        let message = format!(
            "the items of locks that are no longer used stay: the table has no time to live on \
             {TTL_ATTRIBUTE}"
        );
        let fix = format!("run {}", table.ttl_command());
        findings.push(Finding::new(Severity::Info, "NO_SWEEP", message, fix));
    }
    Ok(())
}

/// Calls an action that locks do not need, and so may not be allowed.
async fn describe(
    table: &Table,
    action: &str,
    subject: &str,
    findings: &mut Vec<Finding>,
) -> Result<Option<Value>> {
    match table.call(action, json!({}), Traffic::Requests).await {
        Err(error) if error.kind() == ErrorKind::StoreFailed => {
            findings.push(Finding::skipped(subject, error, &format!("allow dynamodb:{action}")));
            Ok(None)
        }
        response => Ok(response?.value),
    }
}
