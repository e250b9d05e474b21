//! Several locks asked for in one request, each for itself.
//!
//! The trap: a store may refuse the request for what is wrong with one lock, its keys or its permits, when it
//! has granted others already. Taken for the answer to all, that would end the waits for locks that are well,
//! and leave those that were granted held for nobody.

use std::sync::Arc;

use super::attempt::is_definite_failure;
use crate::runtime::all;
use crate::store::{AcquireRequest, AcquireResponse, BatchMode, Store};
use crate::{Error, ErrorKind, Result};

/// What each of `requests` is answered. Where the store refuses them together, each is asked by itself: to ask
/// again is safe.
///
/// # Errors
/// As the store fails for all of them.
pub(super) async fn acquire(
    store: &Arc<dyn Store>,
    requests: &[AcquireRequest],
) -> Result<Vec<Result<AcquireResponse>>> {
    match store.acquire(requests, BatchMode::Independent).await {
        Ok(responses) if responses.len() == requests.len() => {
            Ok(responses.into_iter().map(Ok).collect())
        }
        Ok(_) => Err(left_out()),
        Err(error)
            if requests.len() > 1 && is_definite_failure(error.kind()) && !error.is_transient() =>
        {
            let each = requests.iter().map(async |request| {
                let response =
                    store.acquire(std::slice::from_ref(request), BatchMode::Independent).await;
                Ok(vec![response.and_then(|one| one.into_iter().next().ok_or_else(left_out))])
            });
            all(each).await
        }
        Err(error) => Err(error),
    }
}

fn left_out() -> Error {
    Error::new(ErrorKind::Internal, "the store left answers out")
}
