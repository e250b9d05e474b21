//! Generates the code that calls a library: `leasehold-bindgen [--swift] LIBRARY DIRECTORY`.
//!
//! The default language is Kotlin. uniffi's Swift is used unchanged, in a module of its own.
//!
//! uniffi's Kotlin is patched in two ways. Its top-level declarations become `internal`, because they
//! are not part of the public API. Each thread also reuses one call status, because allocating a JNA
//! structure for every call accounts for more than half of the call's cost.

use std::error::Error;
use std::path::Path;
use std::{env, fs, io};

use uniffi_bindgen::bindings::{GenerateOptions, TargetLanguage, generate};

/// The keywords that can start a top-level declaration.
const DECLARATIONS: [&str; 15] = [
    "class",
    "interface",
    "object",
    "fun",
    "val",
    "var",
    "typealias",
    "open",
    "abstract",
    "sealed",
    "data",
    "enum",
    "public",
    "inline",
    "suspend",
];

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (is_swift, library, directory) = match arguments.as_slice() {
        [library, directory] => (false, library, directory),
        [flag, library, directory] if flag == "--swift" => (true, library, directory),
        _ => return Err("usage: leasehold-bindgen [--swift] LIBRARY DIRECTORY".into()),
    };
    let options = GenerateOptions {
        languages: vec![if is_swift { TargetLanguage::Swift } else { TargetLanguage::Kotlin }],
        source: library.into(),
        out_dir: directory.into(),
        ..GenerateOptions::default()
    };
    generate(options).map_err(|error| format!("{error:#}"))?;
    if !is_swift {
        patch(Path::new(directory))?;
    }
    Ok(())
}

/// Patches every file in a directory tree.
fn patch(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            patch(&path)?;
        } else {
            let text: String = fs::read_to_string(&path)?.lines().map(internal).collect();
            fs::write(path, with_one_status(&text)?)?;
        }
    }
    Ok(())
}

/// The line that allocates a call status, from uniffi's template `Helpers.kt`.
const STATUS: &str = "    var status = UniffiRustCallStatus()\n";
/// Reuse is safe, because a call that converts an argument finishes before the outer call starts, and
/// an error is read from the status before the thread makes its next call.
const OF_THREAD: &str =
    "    val status = STATUS_OF_THREAD.get()\n    status.code = UNIFFI_CALL_SUCCESS\n";
const STATUSES: &str =
    "\nprivate val STATUS_OF_THREAD = ThreadLocal.withInitial { UniffiRustCallStatus() }\n";

/// Replaces the status per call with a status per thread.
fn with_one_status(text: &str) -> io::Result<String> {
    if text.matches(STATUS).count() != 1 {
        return Err(io::Error::other(
            "cannot patch the call status: uniffi's template has changed",
        ));
    }
    Ok(text.replace(STATUS, OF_THREAD) + STATUSES)
}

fn internal(line: &str) -> String {
    let first = line.split_whitespace().next().unwrap_or_default();
    if line.starts_with(char::is_whitespace) || !DECLARATIONS.contains(&first) {
        return format!("{line}\n");
    }
    format!("internal {}\n", line.strip_prefix("public ").unwrap_or(line))
}
