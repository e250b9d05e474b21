//! Converts the API server's responses to JSON or to errors.

use http::StatusCode;
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::{Response, parse_json};
use serde_json::Value;

/// Returns the object in a successful response to a request with the RBAC `verb`.
pub(crate) fn object(response: &Response, verb: &str, namespace: &str) -> Result<Value> {
    let body = json(response);
    let status = response.status;
    if status.is_success() && body.is_object() {
        return Ok(body);
    }
    let reason = body["message"].as_str().unwrap_or("the response is not from an API server");
    let fix = match status {
        StatusCode::UNAUTHORIZED => {
            "; the credentials are invalid or have expired, or the server lacks https://".to_owned()
        }
        StatusCode::FORBIDDEN if reason.contains(&format!("cannot {verb} resource")) => {
            format!("; {}", role_fix(verb, namespace))
        }
        StatusCode::NOT_FOUND if body["details"]["kind"] == "namespaces" => {
            format!("; create it with `kubectl create namespace {namespace}`")
        }
        _ => String::new(),
    };
    let may_have_been_applied = response.is_transient_failure() || status.is_success();
    Err(Error::new(
        if may_have_been_applied { ErrorKind::StoreUnavailable } else { ErrorKind::StoreFailed },
        format!("Kubernetes refused to {verb} a Lease ({status}): {reason}{fix}"),
    ))
}

/// Like [`object`], for a Lease. A server that accepts every request would otherwise grant every lock.
pub(crate) fn lease_object(response: &Response, verb: &str, namespace: &str) -> Result<Value> {
    let lease = object(response, verb, namespace)?;
    let metadata = &lease["metadata"];
    let has_version = metadata["uid"].is_string() && metadata["resourceVersion"].is_string();
    let maps = [&lease["spec"], &metadata["labels"], &metadata["annotations"]];
    if lease["kind"] == "Lease"
        && has_version
        && maps.iter().all(|map| map.is_object() || map.is_null())
    {
        return Ok(lease);
    }
    // A write may have been applied.
    let kind = if verb == "get" { ErrorKind::StoreFailed } else { ErrorKind::StoreUnavailable };
    let message =
        "the response is not a Lease: check that the URL leads to a Kubernetes API server";
    Err(Error::new(kind, message))
}

/// Returns whether the server says that the Lease does not exist. Another server may send 404 as well.
pub(crate) fn is_missing(response: &Response) -> bool {
    response.status == StatusCode::NOT_FOUND && json(response)["details"]["kind"] == "leases"
}

pub(crate) fn role_fix(verb: &str, namespace: &str) -> String {
    format!(
        "bind a Role in namespace {namespace} that has the verb \"{verb}\" for \
         leases.coordination.k8s.io"
    )
}

pub(crate) fn json(response: &Response) -> Value {
    parse_json(&response.body)
}
