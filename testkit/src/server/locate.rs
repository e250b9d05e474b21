//! Locates server binaries. The Makefile installs them and sets `LEASEHOLD_SERVERS`. Without that
//! variable, they are installed on demand.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Returns the directory that contains the binaries of `server`.
///
/// # Errors
/// If the server is not available on this machine.
pub fn bin_dir(server: &'static str) -> Result<PathBuf, String> {
    type Found = HashMap<&'static str, Result<PathBuf, String>>;
    static FOUND: Mutex<Option<Found>> = Mutex::new(None);
    let mut found = FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    found.get_or_insert_default().entry(server).or_insert_with(|| find(server)).clone()
}

fn find(server: &str) -> Result<PathBuf, String> {
    if let Some(servers) = std::env::var_os("LEASEHOLD_SERVERS") {
        let bin = Path::new(&servers).join(server).join("bin");
        return if bin.is_dir() {
            Ok(bin)
        } else {
            Err(format!("LEASEHOLD_SERVERS has no {server}: scripts/servers could not install it"))
        };
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("repository root");
    let cache = root.join(".cache/servers");
    let output = Command::new(root.join("scripts/servers")).arg(&cache).arg(server).output();
    let output = output.map_err(|error| format!("scripts/servers: {error}"))?;
    if output.status.success() {
        return Ok(cache.join(server).join("bin"));
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(stderr.lines().last().unwrap_or("scripts/servers failed").to_owned())
}
