//! The keys of objects, below the URL's prefix.
//!
//! They have only characters that no server or signature treats specially. Some servers store an object
//! as a file, whose name has at most 255 bytes.

use leasehold_http::sha256_hex;
use leasehold_record::{Key, Kind};

/// A longer name is cut off, and gets a hash.
const MAX_READABLE_BYTES: usize = 180;
const HASH_DIGITS: usize = 32;

/// Returns the key of a record, such as `lock/orders_3A17.json`.
pub(super) fn object_key(key: &Key) -> String {
    let name = key.name.as_str();
    let start = list_prefix(key.kind, name);
    if encode(name).len() <= MAX_READABLE_BYTES {
        return format!("{start}.json");
    }
    format!("{start}~{}.json", &sha256_hex(name.as_bytes())[..HASH_DIGITS])
}

/// Returns the start of the keys of all records whose names start with `prefix`.
pub(super) fn list_prefix(kind: Kind, prefix: &str) -> String {
    format!("{}/{:.MAX_READABLE_BYTES$}", kind.name(), encode(prefix))
}

fn encode(name: &str) -> String {
    let encode = |byte: u8| match byte {
        b'-' | b'.' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(byte).to_string(),
        _ => format!("_{byte:02X}"),
    };
    match name.strip_prefix('.') {
        // MinIO refuses to list the prefixes `.` and `..`.
        Some(rest) => format!("_2E{}", rest.bytes().map(encode).collect::<String>()),
        None => name.bytes().map(encode).collect(),
    }
}

#[cfg(test)]
mod tests {
    use leasehold_engine::Name;

    use super::*;

    #[test]
    fn keys_are_distinct_and_short_and_keep_their_prefix() {
        let key = |name: &str| object_key(&Key::lock(&Name::new(name).unwrap()));
        assert_eq!(key("../orders:17"), "lock/_2E._2Forders_3A17.json");
        assert_ne!(key("a:"), key("a_3A"));
        let long = "é".repeat(500);
        assert_ne!(key(&format!("{long}1")), key(&format!("{long}2")));
        assert!(key(&long).len() < 255);
        assert!(key(&format!("{long}1")).starts_with(&list_prefix(Kind::Lock, &long)));
    }
}
