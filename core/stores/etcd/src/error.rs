//! Classifies the errors of `etcd-client`.

use std::error::Error as _;

use leasehold_engine::{Error, ErrorKind};
use tonic::{Code, Status};

/// A token could not be refreshed, or a login was rejected.
const WRONG_PASSWORD: &str = "authentication failed";
/// Errors that a new login or another member resolves, although their codes say otherwise (etcd's
/// `api/v3rpc/rpctypes/error.go`).
const RETRYABLE: [&str; 7] = [
    WRONG_PASSWORD,
    "revision of auth store is old",
    "invalid auth token",
    "too many requests",
    "not leader",
    "not capable",
    "not supported for learner",
];

/// Turns the error for an etcd lease that has ended into `None`.
pub(super) fn if_lease_exists<T>(
    result: Result<T, etcd_client::Error>,
) -> Result<Option<T>, etcd_client::Error> {
    match result {
        Err(etcd_client::Error::LeaseKeepAliveError(_)) => Ok(None),
        Err(etcd_client::Error::GRpcStatus(status)) if status.code() == Code::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Converts an error from `endpoint`. `hint` is added if the connection failed.
pub(super) fn convert(endpoint: &str, hint: &str, error: &etcd_client::Error) -> Error {
    let cause = match error {
        // A status has a source only if the transport produced it.
        etcd_client::Error::GRpcStatus(status) if status.source().is_none() => {
            return status_error(endpoint, status);
        }
        etcd_client::Error::GRpcStatus(status) => root_cause(status),
        etcd_client::Error::TransportError(error) => root_cause(error),
        error => error.to_string(),
    };
    let message = format!("the connection to etcd at {endpoint} failed{hint}");
    Error::new(ErrorKind::StoreUnavailable, message).with_source(cause)
}

/// Like [`convert`], for a new connection, which has used the current password.
pub(super) fn convert_login(endpoint: &str, hint: &str, error: &etcd_client::Error) -> Error {
    match convert(endpoint, hint, error) {
        error if error.message().contains(WRONG_PASSWORD) => {
            Error::new(ErrorKind::StoreFailed, error.message())
        }
        error => error,
    }
}

fn status_error(endpoint: &str, status: &Status) -> Error {
    let kind = match status.code() {
        _ if RETRYABLE.iter().any(|text| status.message().contains(text)) => {
            ErrorKind::StoreUnavailable
        }
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => ErrorKind::StoreUnavailable,
        // The outcome of such a request is unknown.
        Code::Unknown | Code::Internal | Code::Aborted => ErrorKind::StoreUnavailable,
        _ => ErrorKind::StoreFailed,
    };
    let hint = match status.code() {
        Code::PermissionDenied => "; the user needs readwrite permission for the key prefix",
        Code::Unimplemented => "; check that this is etcd's client port",
        _ if status.message().contains("user name is empty") => "; add user:password@ to the URL",
        _ => "",
    };
    Error::new(kind, format!("etcd at {endpoint} replied: {}{hint}", status.message()))
}

/// Returns the innermost error. The outer ones only say "transport error".
pub(super) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    chain.last().map(ToString::to_string).unwrap_or_default()
}
