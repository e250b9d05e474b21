//! Finds the peer programs in `LEASEHOLD_PEERS`, which `make` sets. If the variable is unset,
//! `scripts/peers` builds them or reuses an up-to-date build.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Returns the peer program for `language`, or the reason why it is unavailable.
pub(super) fn locate(language: &'static str) -> Result<PathBuf, String> {
    static CACHE: Mutex<BTreeMap<&str, Result<PathBuf, String>>> = Mutex::new(BTreeMap::new());
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    cache.entry(language).or_insert_with(|| find_or_build(language)).clone()
}

fn find_or_build(language: &str) -> Result<PathBuf, String> {
    if language == "rust" {
        return Ok(crate::binary("leasehold-testkit-peer", "rust-peer"));
    }
    if let Some(cache) = std::env::var_os("LEASEHOLD_PEERS").filter(|dir| !dir.is_empty()) {
        let peer = Path::new(&cache).join(language).join("peer");
        return Some(peer)
            .filter(|peer| peer.is_file())
            .ok_or_else(|| format!("LEASEHOLD_PEERS has no {language} peer; run `make peers`"));
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let cache = root.join(".cache/peers");
    let output = Command::new(root.join("scripts/peers"))
        .arg(&cache)
        .arg(language)
        .output()
        .map_err(|error| format!("cannot run scripts/peers: {error}"))?;
    if output.status.success() {
        return Ok(cache.join(language).join("peer"));
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(stderr.lines().last().unwrap_or("scripts/peers failed without a message").to_owned())
}
