//! The endpoints that describe locks. `docs/dashboard.md` documents them.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::error::ApiResult;
use super::{ApiError, App};
use crate::json::{ClientJson, millis};
use crate::monitor::{self, Holder, LockState, Sort, Waiter, mode_name};
use crate::table::format_timestamp;

const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1000;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct LocksQuery {
    search: String,
    sort: Sort,
    reverse: bool,
    offset: usize,
    limit: Option<usize>,
}

/// The name is not a path segment, because browsers and proxies rewrite names such as `..`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LockQuery {
    name: String,
}

/// It needs no token, so it does not reveal the reason for a failure.
pub(super) async fn health(State(app): State<Arc<App>>) -> (StatusCode, &'static str) {
    match app.snapshot() {
        Ok(_) => (StatusCode::OK, "ok\n"),
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "the store is unreachable\n"),
    }
}

pub(super) async fn overview(State(app): State<Arc<App>>) -> Json<Value> {
    let (writable, error) = (app.access.allows_writes(), app.latest.borrow().clone().err());
    Json(json!({
        "stores": app.stores,
        "reachable": error.is_none(),
        "error": error,
        "can_request_release": writable,
        "can_force_release": writable && app.manager.config().permissions.force_release,
        "history": app.history.to_json(),
    }))
}

pub(super) async fn locks(
    State(app): State<Arc<App>>,
    query: Result<Query<LocksQuery>, QueryRejection>,
) -> ApiResult {
    let Query(LocksQuery { search, sort, reverse, offset, limit }) = query?;
    let limit = limit.unwrap_or(DEFAULT_LIMIT);
    if limit > MAX_LIMIT {
        return Err(ApiError::invalid_input(format!(
            "limit is {limit}; the maximum is {MAX_LIMIT}"
        )));
    }
    let snapshot = app.snapshot()?;
    let found = monitor::select(&snapshot, &search, sort, reverse);
    let page: Vec<_> = found.iter().skip(offset).take(limit).map(|it| lock_json(it, 1)).collect();
    Ok(Json(json!({
        "scanned_at": format_timestamp(snapshot.at),
        "total": found.len(),
        "locks": page,
    })))
}

pub(super) async fn lock(
    State(app): State<Arc<App>>,
    query: Result<Query<LockQuery>, QueryRejection>,
) -> ApiResult {
    let Query(LockQuery { name }) = query?;
    Ok(Json(match app.snapshot()?.get(&name) {
        Some(lock) => lock_json(lock, usize::MAX),
        None => json!({
            "name": name, "holder_count": 0, "holders": [], "waiter_count": 0, "waiters": [],
        }),
    }))
}

/// Describes `lock`, with at most `listed` holders and as many waiters.
pub(super) fn lock_json(lock: &LockState, listed: usize) -> Value {
    json!({
        "name": lock.name.as_str(),
        "holder_count": lock.holder_count,
        "holders": lock.holders.iter().take(listed).map(holder_json).collect::<Value>(),
        "waiter_count": lock.waiter_count,
        "waiters": lock.waiters.iter().take(listed).map(waiter_json).collect::<Value>(),
    })
}

fn holder_json(Holder { info, held_for, .. }: &Holder) -> Value {
    json!({
        "client": ClientJson::new(&info.client_info),
        "mode": mode_name(info.mode),
        "fencing_token": info.fencing_token,
        "held_ms": millis(*held_for),
        "remaining_ttl_ms": millis(info.remaining_ttl),
    })
}

fn waiter_json(Waiter { info, waiting_for }: &Waiter) -> Value {
    json!({
        "client": ClientJson::new(&info.client_info),
        "mode": mode_name(info.mode),
        "waiting_ms": millis(*waiting_for),
    })
}
