//! Remembers the objects that listings have read. A listing has no contents, and each read is billed.

use std::collections::HashMap;

use bytes::Bytes;
use leasehold_record::Version;

use super::bucket::Listed;

/// Enough for about 50,000 unused locks.
const MAX_BYTES: usize = 16 << 20;

type Object = (Bytes, Version);

#[derive(Default)]
pub(super) struct ListedObjects {
    by_key: HashMap<String, Object>,
    bytes: usize,
}

impl ListedObjects {
    /// Returns the object if it still has the version that was read.
    pub(super) fn get_unchanged(&self, listed: &Listed) -> Option<Object> {
        let object = self.by_key.get(&listed.key)?;
        (listed.e_tag.as_deref() == Some(&*object.1.0)).then(|| object.clone())
    }

    /// Starts over when it is full, which forgets the objects that have been deleted.
    pub(super) fn insert(&mut self, key: &str, object: &Object) {
        let size = |(json, version): &Object| key.len() + json.len() + version.0.len();
        if self.bytes + size(object) > MAX_BYTES {
            *self = Self::default();
        }
        self.bytes += size(object);
        if let Some(replaced) = self.by_key.insert(key.to_owned(), object.clone()) {
            self.bytes -= size(&replaced);
        }
    }
}
