//! The simulated store. Like S3, it uses a record's content as its version.

use std::collections::BTreeMap;

use leasehold_record::{Key, Record, Stored, Version};

#[derive(Default)]
pub(crate) struct Server {
    pub(crate) records: BTreeMap<Key, Version>,
    /// Every write that was applied.
    pub(crate) history: Vec<(Key, Version)>,
}

impl Server {
    pub(crate) fn read(&self, key: &Key) -> Option<Stored> {
        let version = self.records.get(key)?.clone();
        let record = Record::decode(version.0.as_bytes(), "a record").expect("a client wrote it");
        Some(Stored { record, version })
    }

    pub(crate) fn write(
        &mut self,
        key: &Key,
        expected: Option<&Version>,
        json: &str,
    ) -> Option<Version> {
        if self.records.get(key) != expected {
            return None;
        }
        let version = Version(json.into());
        self.records.insert(key.clone(), version.clone());
        self.history.push((key.clone(), version.clone()));
        Some(version)
    }

    pub(crate) fn delete(&mut self, key: &Key, expected: &Version) -> bool {
        self.records.get(key) == Some(expected) && self.records.remove(key).is_some()
    }
}
