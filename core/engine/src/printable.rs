//! Makes text from a server, a file or a program safe for a log or a terminal.

use crate::redact;

/// Our own longest messages, which include commands to run, have about half of this.
const MAX_BYTES: usize = 1500;
/// Text is redacted before it is shortened, because a part of a URL would not be recognized.
const MAX_REDACTED_BYTES: usize = 64 << 10;

/// Returns `text` as one line of bounded length, without control characters or a URL's credentials.
pub(crate) fn line(text: &str) -> String {
    let redacted = redact::message(&text[..text.floor_char_boundary(MAX_REDACTED_BYTES)]);
    let mut line = String::with_capacity(redacted.len().min(MAX_BYTES));
    for c in redacted.chars() {
        if line.len() >= MAX_BYTES {
            line.push('…');
            break;
        }
        if needs_escaping(c) { line.extend(c.escape_default()) } else { line.push(c) }
    }
    line
}

/// Returns whether `c` is a control character or an invisible formatting character.
pub fn needs_escaping(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}'
            | '\u{e0000}'..='\u{e007f}')
}
