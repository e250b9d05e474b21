//! Keeps the failure of one lease from affecting the others of its batch.

use futures_util::future::join;

use super::LeaseRef;
use crate::Result;
use crate::sys::{BoxFuture, Env};

/// Combines the results for `leases`. An error is logged and becomes the response `failed`, unless all
/// results are errors.
///
/// # Errors
/// The first error, if no result is a response.
pub fn isolate_failures<T: Copy>(
    env: &Env,
    leases: &[LeaseRef],
    results: impl IntoIterator<Item = Result<T>>,
    failed: T,
) -> Result<Vec<T>> {
    let mut first_failure = None;
    let mut failures = 0_usize;
    let mut responses = Vec::with_capacity(leases.len());
    for (lease, result) in leases.iter().zip(results) {
        responses.push(result.unwrap_or_else(|error| {
            failures += 1;
            first_failure.get_or_insert((lease.name.clone(), error));
            failed
        }));
    }
    let Some((name, error)) = first_failure else { return Ok(responses) };
    if failures == responses.len() {
        return Err(error);
    }
    env.log(move || tracing::warn!(%name, %error, failures, "part of a batch failed; retrying"));
    Ok(responses)
}

/// Like [`isolate_failures`], for consecutive parts of `leases`, each with its length.
///
/// # Errors
/// The first error, if every part has failed.
pub fn join_parts<T: Copy>(
    env: &Env,
    leases: &[LeaseRef],
    parts: impl IntoIterator<Item = (usize, Result<Vec<T>>)>,
    failed: T,
) -> Result<Vec<T>> {
    let results = parts.into_iter().flat_map(|(len, part)| match part {
        Ok(responses) => responses.into_iter().map(Ok).collect(),
        Err(error) => vec![Err(error); len],
    });
    isolate_failures(env, leases, results, failed)
}

/// Sends a batch that the store may reject as a whole because of one lease, such as one whose row is
/// damaged. The two halves of a rejected batch are sent separately.
pub(crate) async fn bisect_rejections<'a, T: Copy + Send + 'a>(
    env: &'a Env,
    leases: &'a [LeaseRef],
    failed: T,
    send: impl Fn(&'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<T>>> + Copy + Send + 'a,
) -> Result<Vec<T>> {
    match send(leases).await {
        Err(error) if leases.len() > 1 && error.kind().is_rejection() && !error.is_transient() => {
            send_halves(env, leases, failed, send).await
        }
        result => result,
    }
}

fn send_halves<'a, T: Copy + Send + 'a>(
    env: &'a Env,
    leases: &'a [LeaseRef],
    failed: T,
    send: impl Fn(&'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<T>>> + Copy + Send + 'a,
) -> BoxFuture<'a, Result<Vec<T>>> {
    let (first, second) = leases.split_at(leases.len() / 2);
    let half = move |half| bisect_rejections(env, half, failed, send);
    Box::pin(async move {
        let results = join(half(first), half(second)).await;
        join_parts(env, leases, [(first.len(), results.0), (second.len(), results.1)], failed)
    })
}
