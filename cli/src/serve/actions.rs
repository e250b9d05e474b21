//! The write endpoints. Each needs the fencing token that the operator saw, so that it cannot affect
//! a holder that acquired the lock while the operator was deciding.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{ConnectInfo, State};
use leasehold::observability::AuditOutcome;
use leasehold::recipes::{RequestReleaseOptions, RequestReleaseResult};
use leasehold::{ForceReleaseOptions, ForceReleaseResult};
use serde::Deserialize;
use serde_json::json;

use super::error::ApiResult;
use super::{ApiError, App};

/// Leaves room for the caller's address within the 256 bytes of a release request's reason.
const MAX_REASON_BYTES: usize = 200;
const DEFAULT_GRACE_PERIOD_MS: u64 = 5_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Action {
    name: String,
    fencing_token: u64,
    reason: String,
    grace_period_ms: Option<u64>,
}

impl Action {
    /// Returns the reason to audit. It includes `peer`, because the event's actor is this server.
    fn reason(&self, peer: SocketAddr) -> Result<String, ApiError> {
        let reason = self.reason.trim();
        if !(1..=MAX_REASON_BYTES).contains(&reason.len()) {
            let message = format!("the reason must have 1 to {MAX_REASON_BYTES} bytes");
            return Err(ApiError::invalid_input(message));
        }
        Ok(format!("{reason} (from {})", peer.ip()))
    }
}

pub(super) async fn request_release(
    State(app): State<Arc<App>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    action: Result<Json<Action>, JsonRejection>,
) -> ApiResult {
    let Json(action) = action?;
    let options = RequestReleaseOptions::new(
        action.reason(peer)?,
        Duration::from_millis(action.grace_period_ms.unwrap_or(DEFAULT_GRACE_PERIOD_MS)),
    )
    .fencing_token(action.fencing_token);
    let manager = app.monitor.manager.clone();
    complete(app, async move {
        Ok(match manager.request_release(&action.name, &options).await? {
            RequestReleaseResult::NotHeld => AuditOutcome::NotHeld,
            RequestReleaseResult::Released { .. } => AuditOutcome::Released,
            RequestReleaseResult::StillHeld { .. } => AuditOutcome::StillHeld,
            other => unreachable!("unknown result {other:?}"),
        })
    })
    .await
}

pub(super) async fn force_release(
    State(app): State<Arc<App>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    action: Result<Json<Action>, JsonRejection>,
) -> ApiResult {
    let Json(action) = action?;
    if action.grace_period_ms.is_some() {
        return Err(ApiError::invalid_input("a force release is immediate: omit grace_period_ms"));
    }
    let options =
        ForceReleaseOptions::because(action.reason(peer)?).fencing_token(action.fencing_token);
    let manager = app.monitor.manager.clone();
    complete(app, async move {
        Ok(match manager.force_release(&action.name, &options).await? {
            ForceReleaseResult::NotHeld => AuditOutcome::NotHeld,
            ForceReleaseResult::Released { .. } => AuditOutcome::ForceReleased,
            other => unreachable!("unknown result {other:?}"),
        })
    })
    .await
}

/// Runs `action` in its own task, so that its outcome is audited even if the caller disconnects.
#[allow(clippy::disallowed_methods, reason = "auditing blocks, which the shared pool must not")]
async fn complete(
    app: Arc<App>,
    action: impl Future<Output = leasehold::Result<AuditOutcome>> + Send + 'static,
) -> ApiResult {
    let outcome = tokio::spawn(action).await;
    app.monitor.rescan();
    let outcome = outcome.map_err(|cause| ApiError::internal(cause.to_string()))??;
    Ok(Json(json!({ "outcome": outcome })))
}
