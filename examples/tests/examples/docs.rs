//! Checks the documentation against the project: links and paths must exist, and the tables of error
//! codes and features must be complete.

use std::fs;
use std::path::{Path, PathBuf};

use leasehold::{ErrorKind, LostReason};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the paths of all Markdown files, except those in hidden, generated and downloaded directories.
fn pages() -> Vec<String> {
    let (mut pages, mut dirs) = (Vec::new(), vec![String::new()]);
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(root().join(&dir)).expect("a directory").flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with('.') || ["target", "dist", "node_modules"].contains(&&*name) {
                continue;
            }
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                dirs.push(format!("{dir}{name}/"));
            } else if name.ends_with(".md") {
                pages.push(format!("{dir}{name}"));
            }
        }
    }
    assert!(pages.len() > 40, "only these pages were found: {pages:?}");
    pages
}

fn page(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|cause| panic!("{name}: {cause}"))
}

/// Returns the text between each `open` and the next `close`.
fn between<'a>(text: &'a str, open: &'static str, close: char) -> impl Iterator<Item = &'a str> {
    text.split(open).skip(1).filter_map(move |rest| rest.split_once(close).map(|(inner, _)| inner))
}

#[test]
fn relative_links_resolve() {
    for name in &pages() {
        // In a code block, a call of a generic Go function looks like a link.
        let text: String = page(name).split("\n```").step_by(2).collect();
        let dir = root().join(name).parent().expect("a page has a parent directory").to_owned();
        for link in between(&text, "](", ')').filter(|link| !link.contains("://")) {
            let file = link.split('#').next().unwrap_or_default();
            assert!(dir.join(file).exists(), "{name} links to {link}, which does not exist");
        }
    }
}

#[test]
fn mentioned_paths_exist() {
    let top_dirs = [
        "core/",
        "bindings/",
        "python/",
        "node/",
        "cli/",
        "testkit/",
        "bench/",
        "examples/",
        "docs/",
        "packaging/",
        "scripts/",
        ".ci/",
    ];
    let mut mentioned = 0;
    for name in &pages() {
        for path in page(name).split('`').skip(1).step_by(2) {
            let template = path.contains(['<', ' ', '*']);
            if !template && top_dirs.iter().any(|top| path.starts_with(top)) {
                mentioned += 1;
                assert!(root().join(path).exists(), "{name} mentions {path}, which does not exist");
            }
        }
    }
    assert!(mentioned > 20, "only {mentioned} paths were found in the pages");
}

#[test]
fn the_index_links_to_every_page() {
    let index = page("docs/README.md");
    for name in pages().iter().filter_map(|name| name.strip_prefix("docs/")) {
        let is_guide = name != "README.md" && !name.starts_with("site/");
        assert!(!is_guide || index.contains(&format!("]({name})")), "the index lacks {name}");
    }
}

/// Maven compiles these files with the tests, so the READMEs must quote them verbatim.
#[test]
fn kotlin_and_java_snippets_match_compiled_sources() {
    let files = [
        ("README.md", "kotlin", "bindings/kotlin/src/test/kotlin/First.kt"),
        ("bindings/kotlin/README.md", "kotlin", "bindings/kotlin/src/test/kotlin/First.kt"),
        ("bindings/kotlin/README.md", "java", "bindings/kotlin/src/test/java/First.java"),
    ];
    for (name, language, path) in files {
        let shown = format!("```{language}\n{}```", page(path));
        assert!(page(name).contains(&shown), "{name} does not show {path}");
    }
}

/// Returns the cells of the table row whose first cell is `first` in backticks.
fn row(text: &str, first: &str) -> Option<Vec<String>> {
    let start = format!("| `{first}` |");
    let line = text.lines().find(|line| line.starts_with(&start))?;
    Some(line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned()).collect())
}

#[test]
fn every_error_code_and_lost_reason_is_documented() {
    let text = page("docs/concepts/errors.md");
    for &kind in ErrorKind::ALL {
        let cells = row(&text, kind.code()).unwrap_or_else(|| panic!("no row for {kind:?}"));
        assert_eq!(cells[2] == "yes", kind.is_retryable(), "{kind:?} in {cells:?}");
        assert_eq!(cells[3], format!("`{kind:?}`"), "{cells:?}");
    }
    for &reason in LostReason::ALL {
        assert!(row(&text, reason.code()).is_some(), "no row for {reason:?}");
    }
    let rows = text.lines().filter(|line| line.starts_with("| `")).count();
    assert_eq!(rows, ErrorKind::ALL.len() + LostReason::ALL.len(), "unexpected extra rows");
}

#[test]
fn every_feature_has_one_row_with_a_state() {
    let text = page("FEATURES.md");
    let names = (1..=32).map(|n| format!("F{n:02}")).chain((1..=9).map(|n| format!("N{n}")));
    for name in names {
        let rows: Vec<&str> =
            text.lines().filter(|line| line.starts_with(&format!("| {name} |"))).collect();
        assert_eq!(rows.len(), 1, "{name} has {} rows", rows.len());
        let cells: Vec<&str> = rows[0].trim_matches('|').split('|').map(str::trim).collect();
        assert_eq!(cells.len(), 5, "{name}: {cells:?}");
        let (shown, state) = (cells[3], cells[4]);
        let known = state == "yes" || state == "not yet" || state.starts_with("part: ");
        assert!(known, "{name} has the state {state:?}");
        assert_eq!(
            shown.is_empty(),
            state == "not yet",
            "{name}: test {shown:?} does not fit state {state}"
        );
    }
}
