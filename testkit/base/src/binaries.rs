//! Builds the binaries that tests start: the test kit's helpers and the `leasehold` CLI.
//!
//! Cargo only provides a test with the binaries of its own package. This module builds the others
//! on demand, with the profile and target directory of the running test.

use std::collections::HashMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Returns the path of the binary `name` of `package`, building it if it is out of date.
///
/// # Panics
/// If the build fails.
#[must_use]
pub fn binary(package: &str, name: &str) -> PathBuf {
    static BUILT: Mutex<Option<HashMap<String, PathBuf>>> = Mutex::new(None);
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    let built = built.get_or_insert_default();
    built.entry(format!("{package}/{name}")).or_insert_with(|| build(package, name)).clone()
}

fn build(package: &str, name: &str) -> PathBuf {
    // `make test` has already built the binaries. Building one separately selects different
    // features, and takes about a minute.
    if let Some(dir) = std::env::var_os("LEASEHOLD_PROGRAMS") {
        let program = PathBuf::from(dir).join(name);
        assert!(program.exists(), "{} is missing: add it to a build target", program.display());
        return program;
    }
    // The test is target/<profile>/deps/<test>, and the binaries are in target/<profile>.
    let test = std::env::current_exe().expect("path of the test executable");
    let dir = test.parent().and_then(|deps| deps.parent()).expect("profile directory");
    let target = dir.parent().expect("target directory");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["build", "--quiet", "--package", package, "--bin", name]);
    if cfg!(feature = "etcd") && ["leasehold-testkit", "leasehold-cli"].contains(&package) {
        command.arg("--features=etcd");
    }
    command.arg("--target-dir").arg(target).current_dir(env!("CARGO_MANIFEST_DIR"));
    // Cargo set these variables for the test's package. Passing them on would rerun the build
    // scripts that read them, and rebuild their dependents.
    for (name, _) in std::env::vars_os() {
        let has_prefix = |prefix| name.to_str().is_some_and(|name| name.starts_with(prefix));
        if has_prefix("CARGO_PKG_") || has_prefix("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    if !cfg!(debug_assertions) {
        command.arg("--release");
    }
    let status = command.status().expect("run cargo");
    assert!(status.success(), "failed to build {name} of {package}");
    dir.join(name)
}
