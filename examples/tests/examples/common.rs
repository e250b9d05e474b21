//! Locates the executables that the examples need, and builds commands that run the examples.

#![allow(dead_code, reason = "each test binary uses only some helpers")]

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Returns the `examples` directory.
pub(crate) fn examples_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns a Python interpreter that has the package installed. `make test` sets the variable.
pub(crate) fn python() -> PathBuf {
    program("LEASEHOLD_PYTHON", examples_dir().join("../.venv/bin/python"))
}

/// Returns the `leasehold` executable. `make test` sets the variable.
pub(crate) fn leasehold() -> PathBuf {
    program("LEASEHOLD_CLI", Path::new(env!("CARGO_BIN_EXE_first")).with_file_name("leasehold"))
}

fn program(variable: &str, default: PathBuf) -> PathBuf {
    let path = std::env::var_os(variable).map_or(default, PathBuf::from);
    assert!(path.is_file(), "{} is missing: run `make build`", path.display());
    path
}

/// Returns PATH with the directory of the `leasehold` executable prepended.
pub(crate) fn search_path() -> std::ffi::OsString {
    let dir = leasehold().parent().expect("the executable has a parent directory").to_owned();
    let rest = std::env::var_os("PATH").unwrap_or_default();
    let all = std::iter::once(dir).chain(std::env::split_paths(&rest));
    std::env::join_paths(all).expect("no PATH entry contains a colon")
}

/// Returns the URL of a SQLite store in `dir`.
pub(crate) fn url(dir: &Path) -> String {
    format!("sqlite://{}/locks.db", dir.display())
}

/// Returns commands that run the README's first programs against the store at `url`.
pub(crate) fn first_programs(url: &str) -> Vec<(&'static str, Command)> {
    let mut rust = Command::new(env!("CARGO_BIN_EXE_first"));
    let mut python = Command::new(python());
    python.arg(examples_dir().join("first.py"));
    let mut shell = Command::new("sh");
    shell.arg(examples_dir().join("first.sh")).env("PATH", search_path());
    rust.env("LEASEHOLD_URL", url);
    python.env("LEASEHOLD_URL", url);
    shell.env("LEASEHOLD_URL", url);
    vec![("first.rs", rust), ("first.py", python), ("first.sh", shell)]
}

/// Asserts that a program succeeded, and returns its stdout.
pub(crate) fn stdout_of(name: &str, output: &Output) -> String {
    assert!(output.status.success(), "{name}: {output:?}");
    String::from_utf8(output.stdout.clone()).expect("the programs write UTF-8")
}
