//! Hides what may be a secret in the messages of programs and services that supply credentials.

const HIDDEN: &str = "***";
/// The length of an AWS access key's id. Secrets and tokens are longer.
const MIN_KEY_BYTES: usize = 20;
const MAX_LINES: usize = 20;
const MAX_WORDS: usize = 100;

/// Returns the prose of `text`, such as "log in first", without documents, assigned values and keys.
#[must_use]
pub fn redact_diagnostic(text: &str) -> String {
    let prose = hide_after(text, &['{', '<']);
    let lines = prose.lines().take(MAX_LINES).map(|line| hide_after(line, &['=']));
    let lines: Vec<_> = lines.collect();
    let words = lines.iter().flat_map(|line| line.split_whitespace()).take(MAX_WORDS);
    let words: Vec<_> = words.map(|word| if may_be_key(word) { HIDDEN } else { word }).collect();
    words.join(" ")
}

fn hide_after(text: &str, delimiters: &[char]) -> String {
    match text.find(delimiters) {
        Some(index) => format!("{}{HIDDEN}", &text[..=index]),
        None => text.to_owned(),
    }
}

fn may_be_key(word: &str) -> bool {
    let is_location = word.starts_with("\"/") || word.contains("://");
    word.len() >= MIN_KEY_BYTES && word.contains(|c: char| c.is_ascii_digit()) && !is_location
}
