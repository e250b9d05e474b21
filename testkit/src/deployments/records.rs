//! What the deployments of record stores have in common.

use std::time::Duration;

use leasehold::{Name, Result, block_on};
use leasehold_record::{Key, Kind, ListQuery, RecordBackend};

/// Deletes all records. A lock leaves its record behind.
pub(super) fn remove_records(backend: &dyn RecordBackend) -> Result<()> {
    for kind in [Kind::Lock, Kind::Entry] {
        let query = ListQuery { kind, prefix: "", min_age: Duration::ZERO };
        let mut cursor = None;
        loop {
            let page = block_on(backend.list(&query, cursor.as_deref()))?.value;
            for stored in page.records {
                let key = Key { kind, name: Name::new(stored.record.name())? };
                block_on(backend.delete(&key, &stored.version))?;
            }
            cursor = page.next;
            if cursor.is_none() {
                break;
            }
        }
    }
    backend.close();
    Ok(())
}

/// Returns the text that only a write of the record `name` contains, where that is a string in JSON. A
/// test that drops the response to a read would test nothing.
pub(super) fn quoted_write_of(name: &str) -> String {
    format!(r#"{name}\",\"write_id"#)
}
