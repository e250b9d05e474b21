//! Generates each language's record types and message encoders. Run it with `make stubs`.

mod go;
mod kotlin;
mod model;
mod python;
mod swift;
mod typescript;

use std::path::{Path, PathBuf};

use model::Model;

const NOTICE: &str = "Generated from bindings/ffi/src/features by `make stubs`. Do not edit.";

fn files() -> [(PathBuf, String); 10] {
    let model = Model::collect();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    [
        ("python/python/leasehold/records.py", python::records(&model)),
        ("python/python/leasehold/_protocol.py", python::protocol(&model)),
        ("node/src/records.ts", typescript::records(&model)),
        ("node/src/protocol.ts", typescript::protocol(&model)),
        ("bindings/kotlin/src/main/kotlin/leasehold/Records.kt", kotlin::records(&model)),
        ("bindings/kotlin/src/main/kotlin/leasehold/Protocol.kt", kotlin::protocol(&model)),
        ("bindings/swift/Sources/Leasehold/Records.swift", swift::records(&model)),
        ("bindings/swift/Sources/Leasehold/Protocol.swift", swift::protocol(&model)),
        ("bindings/go/records.go", go::records(&model)),
        ("bindings/go/protocol.go", go::protocol(&model)),
    ]
    .map(|(path, text)| (root.join(path), text))
}

fn main() -> std::io::Result<()> {
    files().into_iter().try_for_each(|(path, text)| std::fs::write(path, text))
}

/// Returns a `/** … */` comment with its line break, or nothing for an empty text.
fn block_comment(indent: &str, text: &str) -> String {
    match text.lines().count() {
        0 => String::new(),
        1 => format!("{indent}/** {text} */\n"),
        _ => {
            let lines = join(text.lines(), "", |line| format!("{indent} * {line}\n"));
            format!("{indent}/**\n{lines}{indent} */\n")
        }
    }
}

fn join<T>(
    items: impl IntoIterator<Item = T>,
    separator: &str,
    format: impl FnMut(T) -> String,
) -> String {
    items.into_iter().map(format).collect::<Vec<_>>().join(separator)
}

#[test]
fn the_generated_files_are_current() {
    for (path, text) in files() {
        let current = std::fs::read_to_string(&path).is_ok_and(|found| found == text);
        assert!(current, "{} is stale: run `make stubs`", path.display());
    }
}
