//! `/api/alerts`: the jobs that are overdue, and the alerts that fired in the last day according to
//! Prometheus's `ALERTS` series.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use leasehold::raw::sys::wall_time::to_micros;
use reqwest::{Client, Url};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::App;
use crate::exit::{Failure, code};
use crate::monitor;

/// The name of the rule in `ops/prometheus/alerts.yml`.
const JOB_OVERDUE: &str = "LeaseholdJobOverdue";
const RANGE_SECS: u64 = 24 * 3600;
const STEP_SECS: u64 = 60;
const MAX_ALERTS: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(10);

/// A client for Prometheus's HTTP API.
pub(crate) struct Prometheus {
    client: Client,
    query_url: Url,
}

#[derive(Deserialize)]
struct Response {
    data: Matrix,
}

#[derive(Deserialize)]
struct Matrix {
    result: Vec<Series>,
}

#[derive(Deserialize)]
struct Series {
    metric: BTreeMap<String, String>,
    /// The Unix times at which the alert was firing.
    values: Vec<(f64, IgnoredAny)>,
}

/// One uninterrupted period in which an alert fired.
#[derive(Debug, Serialize)]
struct Alert {
    name: String,
    labels: BTreeMap<String, String>,
    started_ms: u64,
    /// `None` if it is still firing.
    ended_ms: Option<u64>,
}

impl Prometheus {
    /// Creates a client. A user and password in `url` are sent with basic authentication.
    pub(crate) fn new(url: &str) -> Result<Self, Failure> {
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        // The message omits the URL, which may contain a password.
        let mut query_url = url.ok_or_else(|| {
            Failure::new(code::USAGE, "the Prometheus URL is invalid: expected http[s]://host:port")
        })?;
        let path = format!("{}/api/v1/query_range", query_url.path().trim_end_matches('/'));
        query_url.set_path(&path);
        // reqwest needs a process-wide provider. This fails only if there already is one.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let mut builder = Client::builder().timeout(TIMEOUT);
        if query_url.scheme() == "http" {
            // Otherwise the client cannot be created in a container without root certificates.
            builder = builder.tls_certs_only([]);
        }
        let client = builder.build().map_err(|it| {
            Failure::system("failed to create the Prometheus client", describe(it))
        })?;
        Ok(Self { client, query_url })
    }

    async fn firing(&self, end: u64) -> reqwest::Result<Vec<Series>> {
        // The range selector finds alerts that fired only between two steps.
        let selector = r#"ALERTS{alertname=~"(?i)leasehold.*",alertstate="firing"}"#;
        let request = (self.client.get(self.query_url.clone()))
            .query(&[("query", format!("max_over_time({selector}[{STEP_SECS}s])"))])
            .query(&[("start", end.saturating_sub(RANGE_SECS)), ("end", end), ("step", STEP_SECS)]);
        Ok(request.send().await?.error_for_status()?.json::<Response>().await?.data.result)
    }
}

impl Alert {
    /// Returns whether this alert is firing for the same reason as `other`, which may have fewer labels.
    fn covers(&self, other: &Self) -> bool {
        self.ended_ms.is_none()
            && self.name == other.name
            && other.labels.iter().all(|(key, value)| self.labels.get(key) == Some(value))
    }
}

pub(super) async fn get(State(app): State<Arc<App>>) -> Json<Value> {
    let (mut alerts, history_error) = match history(&app).await {
        Ok(alerts) => (alerts, None),
        Err(message) => (Vec::new(), Some(message)),
    };
    let mut overdue = overdue_jobs(&app);
    overdue.retain(|job| !alerts.iter().any(|alert| alert.covers(job)));
    alerts.extend(overdue);
    alerts.sort_by_key(|alert| (alert.ended_ms.is_some(), Reverse(alert.started_ms)));
    alerts.truncate(MAX_ALERTS);
    Json(json!({ "alerts": alerts, "history_error": history_error }))
}

async fn history(app: &App) -> Result<Vec<Alert>, String> {
    let prometheus = (app.prometheus.as_ref())
        .ok_or("there is no alert history: start the server with --prometheus URL")?;
    let now = app.monitor.env.timestamp().wall_us / 1_000_000;
    let series = (prometheus.firing(now).await)
        .map_err(|cause| format!("failed to query Prometheus: {}", describe(cause)))?;
    Ok(series.into_iter().flat_map(|series| periods(series, now)).collect())
}

fn overdue_jobs(app: &App) -> Vec<Alert> {
    let scans = app.jobs.borrow();
    let alerts = monitor::items(&scans).filter_map(|(store, job)| {
        let started_ms = to_micros(job.overdue_since?) / 1000;
        let labels = [("store", store), ("job_name", job.name.as_str())];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        Some(Alert { name: JOB_OVERDUE.to_owned(), labels, started_ms, ended_ms: None })
    });
    alerts.collect()
}

/// Splits a series at its gaps. `end` is the Unix time of the last step.
fn periods(Series { metric: mut labels, values }: Series, end: u64) -> Vec<Alert> {
    let name = labels.remove("alertname").unwrap_or_default();
    labels.remove("alertstate");
    let times: Vec<u64> = values.iter().map(|(time, _)| *time as u64).collect();
    let runs = times.chunk_by(|time, next| next.saturating_sub(*time) <= STEP_SECS);
    runs.map(|run| Alert {
        name: name.clone(),
        labels: labels.clone(),
        started_ms: run[0].saturating_mul(1000),
        ended_ms: run.last().filter(|last| **last < end).map(|last| last * 1000),
    })
    .collect()
}

/// Returns the error and its causes, without the URL.
fn describe(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn Error), |&cause| cause.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_firing_alert_for_the_same_job_replaces_the_servers_own() {
        let alert = |labels: &[(&str, &str)], ended_ms| {
            let labels = labels.iter().map(|&(key, value)| (key.into(), value.into())).collect();
            Alert { name: JOB_OVERDUE.to_owned(), labels, started_ms: 0, ended_ms }
        };
        let own = alert(&[("job_name", "a")], None);
        assert!(alert(&[("job_name", "a"), ("severity", "warning")], None).covers(&own));
        assert!(!alert(&[("job_name", "a")], Some(1)).covers(&own));
        assert!(!alert(&[("job_name", "b")], None).covers(&own));
    }

    #[test]
    fn gap_ends_a_period_and_the_last_step_is_still_firing() {
        let values = [60.0, 120.0, 240.0, 540.0, 600.0].map(|time| (time, IgnoredAny)).to_vec();
        let found = periods(Series { metric: BTreeMap::new(), values }, 600);
        let found: Vec<_> = found.iter().map(|it| (it.started_ms, it.ended_ms)).collect();
        assert_eq!(found, [(60_000, Some(120_000)), (240_000, Some(240_000)), (540_000, None)]);
    }
}
