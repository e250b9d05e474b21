//! What a kind keeps in the cell of its name: its own word, a line of JSON, then bytes of the caller's.
//!
//! The word is there for two programs that use one name for different kinds: the second must be told,
//! and not take the first one's state for damage, or worse, write over it.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::UpdateAction;
use crate::lease::ReleaseRequestWatcher;
use crate::runtime::run_unless;
use crate::store::KvEntry;
use crate::sys::{MaybeSend, MaybeSync};
use crate::{Error, ErrorKind, Lease, Name, Result};

/// How long a participant's record outlives its lease, at least. This is longer than a request can
/// be delayed.
const MIN_RETENTION: Duration = Duration::from_secs(60);
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const MAX_REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// What `state` and `value` look like in a cell.
pub(super) fn write(kind: &str, state: &impl Serialize, value: &[u8]) -> Result<Vec<u8>> {
    let mut bytes = format!("{kind} ").into_bytes();
    serde_json::to_writer(&mut bytes, state).map_err(|cause| {
        Error::new(ErrorKind::Internal, "a state can't be written").with_source(cause)
    })?;
    bytes.push(b'\n');
    bytes.extend_from_slice(value);
    Ok(bytes)
}

/// The state and the value in `entry`, if there is one.
///
/// # Errors
/// [`InvalidInput`](ErrorKind::InvalidInput) where another kind uses the name,
/// [`StoreFailed`](ErrorKind::StoreFailed) for what is no state at all.
pub(super) fn read<T: DeserializeOwned>(
    kind: &str,
    name: &Name,
    entry: Option<&KvEntry>,
) -> Result<Option<(T, Vec<u8>)>> {
    let Some(KvEntry { value, .. }) = entry else { return Ok(None) };
    let end = value.iter().position(|byte| *byte == b'\n').unwrap_or(value.len());
    let line = std::str::from_utf8(&value[..end]).unwrap_or_default();
    let (word, state) = line.split_once(' ').unwrap_or_default();
    if word != kind && super::WITH_STATE.contains(&word) {
        let what = format!("{name} is in use as a kind \"{word}\" and was asked for as \"{kind}\"");
        return Err(Error::invalid_input(what));
    }
    let broken =
        || Error::new(ErrorKind::StoreFailed, format!("what is kept for {name} is not ours"));
    if word != kind {
        return Err(broken());
    }
    let state = serde_json::from_str(state).map_err(|cause| broken().with_source(cause))?;
    Ok(Some((state, value.get(end + 1..).unwrap_or_default().to_vec())))
}

/// Returns the error for a record that the caller had seen and that the store no longer has.
pub(super) fn vanished(kind: &str, name: &Name) -> Error {
    let message = format!(
        "the outcome of {kind} {name} is unknown: its state expired, or the store lost its data"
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

/// Refreshes the record of `lease`'s name for as long as the lease is held. The records of crashed
/// participants therefore expire.
///
/// `value` returns what to write in place of the current record, or `None` to leave it alone.
pub(super) fn keep_alive(
    lease: &Lease,
    value: impl Fn(Option<&KvEntry>) -> Result<Option<Vec<u8>>> + MaybeSend + MaybeSync + 'static,
) {
    let Some(ReleaseRequestWatcher { held, context, released, .. }) = lease.ear() else { return };
    let kv_client = crate::client::KvClient::new(context);
    lease.runtime().env.spawn(Box::pin(async move {
        let (env, name) = (&kv_client.runtime.env, &held.lease_ref().name);
        let refresh = |current: Option<&KvEntry>| {
            // Every write wakes the record's watchers, so write only when a third has elapsed.
            let threshold = ttl(held.ttl(), None) * 2 / 3;
            if current.is_some_and(|entry| entry.remaining_ttl.is_some_and(|left| left > threshold))
            {
                return Ok(UpdateAction::Done(()));
            }
            let keep = Some(ttl(held.ttl(), current));
            Ok(value(current)?
                .map_or(UpdateAction::Done(()), |value| UpdateAction::Write(value, keep, ())))
        };
        let refresh_forever = async {
            loop {
                let interval = (held.ttl() / 3).clamp(MIN_REFRESH_INTERVAL, MAX_REFRESH_INTERVAL);
                env.sleep_until(env.now() + env.jitter(interval)).await;
                if let Err(error) = kv_client.update(name, &refresh).await {
                    tracing::debug!(%name, %error, "could not refresh the record; retrying");
                }
            }
        };
        let _: std::result::Result<(), ()> =
            run_unless(held.over(&released), refresh_forever).await;
    }));
}
