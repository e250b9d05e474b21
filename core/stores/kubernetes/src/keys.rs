//! The names of Lease objects.

use leasehold_http::sha256_hex;
use leasehold_record::{Key, Kind};

const MAX_NAME_BYTES: usize = 253;
const MAX_HINT_CHARS: usize = 40;
const HASH_DIGITS: usize = 32;

/// Returns the name of a record's Lease. A lock keeps its name if Kubernetes accepts that, so that other
/// electors can share it. Any other is `leasehold-KIND-HINT-HASH`.
pub(crate) fn lease_name(prefix: &str, key: &Key) -> String {
    let name = format!("{prefix}{}", key.name.as_str());
    let is_valid = name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label);
    let looks_hashed =
        ["leasehold-lock-", "leasehold-entry-"].iter().any(|it| name.starts_with(it));
    if key.kind == Kind::Lock && is_valid && !looks_hashed {
        return name;
    }
    let readable = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let hint: String = name.chars().take(MAX_HINT_CHARS).map(readable).collect();
    let hash = sha256_hex(name.as_bytes());
    format!("leasehold-{}-{hint}-{}", key.kind.name(), &hash[..HASH_DIGITS])
}

/// Returns whether `text` has the characters of a label of RFC 1123.
pub(crate) fn is_label(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    !text.is_empty() && text.chars().all(is_allowed) && text.trim_matches('-') == text
}

#[cfg(test)]
mod tests {
    use leasehold_engine::Name;

    use super::*;

    #[test]
    fn different_records_have_different_valid_names() {
        let lock = |name: &str| lease_name("", &Key::lock(&Name::new(name).unwrap()));
        assert_eq!(lock("billing.eu-1"), "billing.eu-1");
        let entry = lease_name("", &Key::entry(&Name::new("a").unwrap()));
        let long = "a".repeat(254);
        let names = ["a", "A", "a:", "a_", "-a", "a.", "é", &long, &lock("A"), &entry];
        let mut leases: Vec<_> = names.into_iter().map(lock).chain([entry.clone()]).collect();
        assert!(leases.iter().all(|name| is_label(name) && name.len() <= MAX_NAME_BYTES));
        leases.sort();
        leases.dedup();
        assert_eq!(leases.len(), names.len() + 1);
    }
}
