//! Converts between records and Lease objects.
//!
//! client-go's `leaderelection` knows only a Lease's `spec`. It takes over once that has not changed for
//! `leaseDurationSeconds`, or at once if `holderIdentity` is empty.

use std::time::Duration;

use jiff::Timestamp;
use leasehold_engine::{Error, ErrorKind, Name, Result};
use leasehold_record::{ForeignHolder, Key, Page, Record, Stored, Version};
use serde_json::{Value, json};

use crate::keys::lease_name;

const RECORD_ANNOTATION: &str = "leasehold/record";
pub(crate) const KIND_LABEL: &str = "leasehold/kind";
/// Only a Lease that leasehold has created has it, and may be swept.
pub(crate) const MANAGED_BY_LABEL: &str = "app.kubernetes.io/managed-by";
/// client-go's default, for a holder that states no duration.
const DEFAULT_DURATION_SECONDS: u64 = 15;
const MICROS_PER_SECOND: i64 = 1_000_000;

/// Returns the record in a Lease, or an empty one for `name` if it has none. A record of another `prefix`
/// gives `None`.
pub(crate) fn parse(lease: Value, prefix: &str, name: Option<&Name>) -> Result<Option<Stored>> {
    let metadata = &lease["metadata"];
    let mut record = match (metadata["annotations"][RECORD_ANNOTATION].as_str(), name) {
        (Some(json), _) => {
            let location = format!("the annotation of Lease {}", metadata["name"]);
            let mut record = Record::decode(json.as_bytes(), &location)?;
            if !record.strip_prefix(prefix) && name.is_none() {
                return Ok(None);
            }
            record
        }
        (None, Some(name)) => Record::empty(name),
        (None, None) => return Ok(None),
    };
    let spec = &lease["spec"];
    let holder = spec["holderIdentity"].as_str().unwrap_or_default();
    record.is_overruled = holder != identity(&record);
    record.foreign = (record.is_overruled && !holder.is_empty()).then(|| ForeignHolder {
        identity: holder.to_owned(),
        duration: Duration::from_secs(
            spec["leaseDurationSeconds"].as_u64().unwrap_or(DEFAULT_DURATION_SECONDS),
        ),
        renewal: spec.to_string(),
    });
    Ok(Some(Stored { record, version: version_of(lease) }))
}

/// Returns the records of `prefix` in a `LeaseList`.
pub(crate) fn parse_list(mut list: Value, prefix: &str) -> Result<Page> {
    let items = match list["items"].take() {
        Value::Array(items) => items,
        Value::Null if list["kind"] == "LeaseList" => Vec::new(),
        _ => {
            return Err(Error::new(ErrorKind::StoreFailed, "the response is not a list of Leases"));
        }
    };
    // One damaged record does not hide the others. Its own lock reports it.
    let records = items.into_iter().filter_map(|item| parse(item, prefix, None).ok().flatten());
    let next = list["metadata"]["continue"].as_str().filter(|cursor| !cursor.is_empty());
    Ok(Page { records: records.collect(), next: next.map(str::to_owned) })
}

/// The version is the whole object, because an update replaces it and must keep what others have added.
/// It has the `uid`, without which a stale update would recreate a deleted Lease.
pub(crate) fn version_of(mut lease: Value) -> Version {
    // The server keeps them if they are left out.
    lease["metadata"].as_object_mut().map(|metadata| metadata.remove("managedFields"));
    Version(lease.to_string().into())
}

pub(crate) fn object_of(version: &Version) -> Value {
    serde_json::from_str(&version.0).unwrap_or_default()
}

/// Returns the Lease that stores `record`, in place of `previous`.
pub(crate) fn build(prefix: &str, key: &Key, previous: Option<&Version>, record: &Record) -> Value {
    let new = || {
        json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": lease_name(prefix, key), "labels": {MANAGED_BY_LABEL: "leasehold"}},
        })
    };
    let mut lease = previous.map_or_else(new, object_of);
    lease["metadata"]["labels"][KIND_LABEL] = key.kind.name().into();
    lease["metadata"]["annotations"][RECORD_ANNOTATION] = record.encode(prefix).into();
    if record.foreign.is_none() {
        mirror_holders(&mut lease["spec"], record);
    }
    lease
}

fn mirror_holders(spec: &mut Value, record: &Record) {
    let Some(remaining) = record.holders().map(|holder| holder.remaining).max() else {
        spec["holderIdentity"] = Value::Null;
        return;
    };
    let mut renewed = i64::try_from(record.written_at()).unwrap_or_default();
    let mut seconds = remaining.as_secs() + 1;
    let holders = identity(record);
    if spec["holderIdentity"] == holders {
        // client-go compares whole seconds, so a renewal within the same one must change something else.
        let previous = spec["renewTime"].as_str().and_then(|time| time.parse::<Timestamp>().ok());
        if let Some(previous) = previous.filter(|it| it.as_second() >= renewed / MICROS_PER_SECOND)
        {
            renewed = renewed.max(previous.as_microsecond());
            let previous_seconds = spec["leaseDurationSeconds"].as_u64().unwrap_or_default();
            seconds = seconds.max(previous_seconds.saturating_add(1));
        }
    } else {
        let transitions =
            spec["leaseTransitions"].as_i64().map_or(0, |count| count.saturating_add(1));
        spec["leaseTransitions"] = (transitions % i64::from(i32::MAX)).into();
        spec["acquireTime"] = micro_time(renewed);
        spec["holderIdentity"] = holders.into();
    }
    spec["renewTime"] = micro_time(renewed);
    spec["leaseDurationSeconds"] = seconds.into();
}

/// Returns each holder's host and the start of its attempt id, as in `web-2_1f3a9c07`.
fn identity(record: &Record) -> String {
    let holders = record.holders().map(|it| format!("{}_{:.8}", it.client_info.host, it.attempt));
    holders.collect::<Vec<_>>().join(",")
}

/// The server accepts only six decimals.
fn micro_time(micros: i64) -> Value {
    format!("{:.6}", Timestamp::from_microsecond(micros).unwrap_or_default()).into()
}
