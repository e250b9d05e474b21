//! The hash for signatures, and for names that a store cannot take as they are.

use ring::digest::{SHA256, digest};

/// Returns the SHA-256 of `bytes` as 64 lowercase hexadecimal digits.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    digest(&SHA256, bytes).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
