//! Checks whether the primary can be confirmed, and what a replaced primary would still accept.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_engine::{Finding, Result, Severity};

use super::service::Service;
use super::witnesses::Witness;
use crate::Transport;
use crate::diagnose::{SKIPPED_FIX, read_setting};

pub(super) async fn check_service(
    service: &Arc<Service>,
    primary: &dyn Transport,
    findings: &mut Vec<Finding>,
) -> Result<()> {
    let witnesses = service.state().witnesses.all();
    let checks = witnesses.iter().map(|witness| check_witness(service, witness));
    findings.extend(join_all(checks).await.into_iter().flatten());
    let has_replicas = service.state().witnesses.has_replicas();
    if has_replicas {
        findings.extend(check_min_replicas(primary, service.settings.confirm_primary).await);
    }
    if service.settings.confirm_primary {
        service.confirm(Duration::ZERO).await?;
    }
    Ok(())
}

async fn check_witness(service: &Service, witness: &Witness) -> Option<Finding> {
    let error = service.ask(witness).await.err()?;
    let fix = match witness {
        Witness::Listed(_) => "check its address, and that it is running and reachable",
        Witness::Primary(_) => "allow the URL's user to run INFO",
        _ => {
            "make it reachable with the URL's credentials, allow INFO on a replica, translate its address with address_map, \
             or run SENTINEL RESET on each Sentinel if it is gone for good"
        }
    };
    Some(Finding::new(Severity::Warning, "MEMBER_UNAVAILABLE", format!("{witness}: {error}"), fix))
}

async fn check_min_replicas(primary: &dyn Transport, confirms: bool) -> Option<Finding> {
    match read_setting(primary, "min-replicas-to-write").await {
        Ok(count) if count == "0" => {}
        Ok(_) => return None,
        Err(error) => {
            let subject = "min-replicas-to-write with CONFIG GET";
            return Some(Finding::skipped(subject, error, SKIPPED_FIX));
        }
    }
    let (severity, consequence) = if confirms {
        (Severity::Info, "accepts writes other than leases, including other libraries' locks")
    } else {
        (Severity::Warning, "grants and renews leases, because the URL has confirm_primary=no")
    };
    let message = format!(
        "min-replicas-to-write is 0, so a primary that is replaced during a partition still \
         {consequence}"
    );
    let fix = "with two or more replicas, set min-replicas-to-write to 1 on every server";
    Some(Finding::new(severity, "SPLIT_BRAIN", message, fix))
}
