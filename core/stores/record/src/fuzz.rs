//! The fuzz target for a record's JSON.

use leasehold_engine::Name;

use crate::clock::from_micros;
use crate::{RETENTION, Record, table};

/// A record that is loaded and saved gains no lease, keeps its fencing token, and round-trips.
pub fn record(input: &str) -> bool {
    let Ok(mut record) = Record::decode(input.as_bytes(), "the input") else { return false };
    let name = Name::new("lock").expect("a valid name");
    let now = from_micros(record.written_at);
    let holders = record.holders().count();
    let last_token = record.last_token;
    assert!(record.deletable_at(RETENTION).is_none_or(|time| time >= record.written_at));
    let Ok(mut locks) = table::load(&record, &name, now) else { return false };
    drop(locks.snapshot(&name, now));
    table::save(&mut locks, &mut record, &name, now).expect("a loaded record is saved");
    assert!(record.leases.len() <= holders && record.last_token == last_token);
    let json = record.encode("");
    let again = Record::decode(json.as_bytes(), "the output").expect("a valid record");
    assert_eq!(again.encode(""), json);
    true
}
