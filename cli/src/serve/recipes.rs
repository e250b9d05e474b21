//! `/api/jobs` and `/api/sagas`.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use serde_json::{Value, json};

use super::App;
use super::api::stores_json;
use crate::json;
use crate::monitor;

/// Items that need attention come first, so the limit drops the others.
const MAX_LISTED: usize = 500;

pub(super) async fn jobs(State(app): State<Arc<App>>) -> Json<Value> {
    let scans = app.jobs.borrow().clone();
    let mut jobs: Vec<_> = monitor::items(&scans).collect();
    jobs.sort_by_key(|(_, job)| (!job.needs_attention(), &job.name));
    let listed = describe(&jobs, json::job);
    Json(json!({ "stores": stores_json(&app, &scans), "total": jobs.len(), "jobs": listed }))
}

pub(super) async fn sagas(State(app): State<Arc<App>>) -> Json<Value> {
    let scans = app.sagas.borrow().clone();
    let mut sagas: Vec<_> = monitor::items(&scans).collect();
    sagas.sort_by_key(|(_, saga)| (!saga.needs_attention(), saga.started_at));
    let listed = describe(&sagas, json::saga);
    Json(json!({ "stores": stores_json(&app, &scans), "total": sagas.len(), "sagas": listed }))
}

fn describe<T>(items: &[(&str, &T)], to_json: fn(&T) -> Value) -> Value {
    let with_store = |&(store, item): &(&str, &T)| {
        let mut value = to_json(item);
        value["store"] = store.into();
        value
    };
    items.iter().take(MAX_LISTED).map(with_store).collect()
}
