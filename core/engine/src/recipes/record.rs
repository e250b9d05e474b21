//! The KV record in which a recipe keeps its state: a type tag, one line of JSON, then the caller's
//! bytes.
//!
//! The tag detects two applications that use one name for different recipes. The second gets a
//! clear error, instead of reporting the first one's state as corrupt or overwriting it.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::{KvClient, UpdateAction};
use crate::lease::ReleaseRequestWatcher;
use crate::runtime::run_unless;
use crate::store::KvEntry;
use crate::{Error, ErrorKind, Lease, Name, Result};

/// How long a participant's record outlives its lease, at least. This is longer than a request can
/// be delayed.
const MIN_RETENTION: Duration = Duration::from_secs(60);
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const MAX_REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Encodes `state` and `value` as a record.
pub(super) fn write(tag: &str, state: &impl Serialize, value: &[u8]) -> Result<Vec<u8>> {
    let mut bytes = format!("{tag} ").into_bytes();
    serde_json::to_writer(&mut bytes, state).map_err(|cause| {
        Error::new(ErrorKind::Internal, format!("cannot serialize {tag} state")).with_source(cause)
    })?;
    bytes.push(b'\n');
    bytes.extend_from_slice(value);
    Ok(bytes)
}

/// Decodes the state and the value in `entry`. Returns `None` if there is no entry.
///
/// # Errors
/// [`InvalidInput`](ErrorKind::InvalidInput) if another recipe uses the name, and
/// [`StoreFailed`](ErrorKind::StoreFailed) if the entry is not a valid record.
pub(super) fn read<T: DeserializeOwned>(
    tag: &str,
    name: &Name,
    entry: Option<&KvEntry>,
) -> Result<Option<(T, Vec<u8>)>> {
    let Some(KvEntry { value, .. }) = entry else { return Ok(None) };
    let end = value.iter().position(|byte| *byte == b'\n').unwrap_or(value.len());
    let line = std::str::from_utf8(&value[..end]).unwrap_or_default();
    let (found_tag, state) = line.split_once(' ').unwrap_or_default();
    if found_tag != tag && super::RECORD_TAGS.contains(&found_tag) {
        return Err(Error::invalid_input(format!(
            "{name} is in use as \"{found_tag}\" but was requested as \"{tag}\"; use another name"
        )));
    }
    let malformed = || {
        let message = format!("the stored value of {name} is not a valid {tag} record");
        Error::new(ErrorKind::StoreFailed, message)
    };
    if found_tag != tag {
        return Err(malformed());
    }
    let state = serde_json::from_str(state).map_err(|cause| malformed().with_source(cause))?;
    Ok(Some((state, value.get(end + 1..).unwrap_or_default().to_vec())))
}

/// Lists the entries whose keys start with `namespace` and then `prefix`. Each comes with the rest of its
/// key after `namespace`, and with the whole key. `kind` names the entries in an error.
pub(super) async fn list(
    kv_client: &KvClient,
    kind: &str,
    namespace: &str,
    prefix: &str,
) -> Result<Vec<(String, Name, KvEntry)>> {
    crate::misuse::reject_store_url("prefix", prefix)?;
    if let Err(error) = kv_client.kv() {
        let message = format!("{}, so it cannot keep {kind}", error.message());
        return Err(Error::new(ErrorKind::Unsupported, message));
    }
    let entries = kv_client.list(&format!("{namespace}{prefix}")).await?;
    let split = |(key, entry): (Name, KvEntry)| {
        Some((key.as_str().strip_prefix(namespace)?.to_owned(), key, entry))
    };
    Ok(entries.into_iter().filter_map(split).collect())
}

/// Returns the error for a record that the caller had seen and that the store no longer has.
pub(super) fn vanished(tag: &str, name: &Name) -> Error {
    let message = format!(
        "the outcome of {tag} {name} is unknown: its state expired, or the store lost its data"
    );
    Error::new(ErrorKind::StateLost, message)
}

/// Returns the ttl with which a participant whose lease has `lease_ttl` replaces `current`.
///
/// A write never shortens a record's ttl, so a record that disappears early was lost by the store.
pub(super) fn ttl(lease_ttl: Duration, current: Option<&KvEntry>) -> Duration {
    let remaining = current.and_then(|entry| entry.remaining_ttl).unwrap_or_default();
    remaining.max(3 * lease_ttl + MIN_RETENTION)
}

/// Returns whether `current` needs no refresh yet. Every write wakes the record's watchers, so it is
/// refreshed only when a third of its ttl has elapsed.
pub(super) fn is_fresh(lease_ttl: Duration, current: Option<&KvEntry>) -> bool {
    let remaining = current.and_then(|entry| entry.remaining_ttl);
    remaining.is_some_and(|remaining| remaining > ttl(lease_ttl, None) * 2 / 3)
}

/// Refreshes the record of `lease`'s name for as long as the lease is held. The records of crashed
/// participants therefore expire.
///
/// `value` returns what to write in place of the current record, or `None` to leave it alone.
pub(super) fn keep_alive(
    lease: &Lease,
    value: impl Fn(Option<&KvEntry>) -> Result<Option<Vec<u8>>> + Send + Sync + 'static,
) {
    refresh_while_held(lease, lease.name().clone(), move |lease_ttl, current| {
        if is_fresh(lease_ttl, current) {
            return Ok(UpdateAction::Done(()));
        }
        let new_ttl = Some(ttl(lease_ttl, current));
        Ok(value(current)?
            .map_or(UpdateAction::Done(()), |value| UpdateAction::Write(value, new_ttl, ())))
    });
}

/// Periodically updates the record `name` for as long as `lease` is held. `refresh` receives the
/// lease's ttl and the current record.
pub(super) fn refresh_while_held(
    lease: &Lease,
    name: Name,
    refresh: impl Fn(Duration, Option<&KvEntry>) -> Result<UpdateAction<()>> + Send + Sync + 'static,
) {
    let Some(ReleaseRequestWatcher { state, context, released, .. }) =
        lease.release_request_watcher()
    else {
        return;
    };
    let kv_client = KvClient::new(context);
    lease.runtime().env.spawn(Box::pin(async move {
        let env = &kv_client.runtime.env;
        let refresh = |current: Option<&KvEntry>| refresh(state.ttl(), current);
        let refresh_forever = async {
            loop {
                let interval = (state.ttl() / 3).clamp(MIN_REFRESH_INTERVAL, MAX_REFRESH_INTERVAL);
                env.sleep_until(env.now() + env.jitter(interval)).await;
                if let Err(error) = kv_client.update(&name, &refresh).await {
                    let name = name.clone();
                    env.log_debug(move || {
                        tracing::debug!(%name, %error, "could not refresh the record; retrying");
                    });
                }
            }
        };
        let _: std::result::Result<(), ()> =
            run_unless(state.ended(&released), refresh_forever).await;
    }));
}
