//! The endpoints that describe locks. `docs/operations/dashboard.md` documents them.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use serde::Deserialize;
use serde_json::{Value, json};

use super::error::ApiResult;
use super::{ApiError, App};
use crate::json::{ClientJson, millis};
use crate::monitor::{self, Holder, LockState, Scan, Scans, Sort, Waiter, mode_name};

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

/// It does not depend on the stores, because a supervisor must not restart the server in their outage.
pub(super) async fn health() -> &'static str {
    "ok\n"
}

pub(super) async fn overview(State(app): State<Arc<App>>) -> Json<Value> {
    let writable = app.access.allows_writes();
    let stores = stores_json(&app, &app.locks.borrow().stores);
    let jobs = monitor::items(&app.jobs.borrow()).filter(|(_, job)| job.needs_attention()).count();
    let sagas =
        monitor::items(&app.sagas.borrow()).filter(|(_, saga)| saga.needs_attention()).count();
    Json(json!({
        "stores": stores,
        "needs_attention": { "jobs": jobs, "sagas": sagas },
        "can_request_release": writable,
        "can_force_release": writable && app.monitor.manager.config().permissions.force_release,
        "history": app.history.to_json(),
    }))
}

/// Describes each store's latest scan, so that a caller can tell what a response lacks, and its age.
pub(super) fn stores_json<T>(app: &App, scans: &Scans<T>) -> Value {
    let now = app.monitor.env.now();
    let describe = |(name, scan): (&String, &Scan<T>)| {
        json!({
            "name": name,
            "url": app.monitor.stores.get(name),
            "state": scan.state(),
            "error": scan.error.as_ref().map(monitor::describe),
            "age_ms": scan.read_at.map(|read_at| millis(now.since(read_at))),
        })
    };
    scans.iter().map(describe).collect()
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
    let snapshot = app.snapshot().await?;
    let found = monitor::select(&snapshot, &search, sort, reverse);
    let page: Vec<_> = found.iter().skip(offset).take(limit).map(|it| lock_json(it, 1)).collect();
    Ok(Json(json!({
        "stores": stores_json(&app, &snapshot.stores),
        "total": found.len(),
        "locks": page,
    })))
}

pub(super) async fn lock(
    State(app): State<Arc<App>>,
    query: Result<Query<LockQuery>, QueryRejection>,
) -> ApiResult {
    let Query(LockQuery { name }) = query?;
    let snapshot = app.snapshot().await?;
    // A lock in a store that cannot be read must not look free.
    if let Ok(store) = app.monitor.manager.store_of(&name)
        && !snapshot.covers(store)
    {
        let error = snapshot.stores.get(store).and_then(|scan| scan.error.as_ref());
        let reason = error.map_or("it has not responded yet".to_owned(), monitor::describe);
        return Err(ApiError::store_unavailable(format!("store {store:?}: {reason}")));
    }
    Ok(Json(match snapshot.get(&name) {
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
        "store": lock.store,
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
