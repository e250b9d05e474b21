//! Terminal output and escaping.
//!
//! Lock names, notes and host names are untrusted input. Control characters in them must not move
//! the cursor, and direction marks must not reorder a table.

use std::io::{self, Write};

pub(crate) use leasehold::internal::needs_escaping;

use crate::exit::{Failure, code};

/// Escapes control and invisible characters in a message. Backslashes are left unchanged, because
/// the message may already contain escapes.
pub(crate) fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if needs_escaping(c) { out.extend(c.escape_default()) } else { out.push(c) }
    }
    out
}

/// Formats a table cell, quoting and escaping it if necessary. Distinct values never look
/// identical, and one value never looks like two columns.
pub(crate) fn quote(text: &str) -> String {
    let is_safe = |c: char| !needs_escaping(c) && !c.is_whitespace() && c != '"' && c != '\\';
    if !text.is_empty() && text != "-" && text.chars().all(is_safe) {
        return text.to_owned();
    }
    let mut out = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            c if needs_escaping(c) || (c.is_whitespace() && c != ' ') => {
                out.extend(c.escape_default())
            }
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

/// Writes `bytes` to stdout. Returns `false`, not an error, if the reader has closed the pipe.
pub(crate) fn write_stdout(bytes: &[u8]) -> Result<bool, Failure> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::new(code::IO_ERROR, format!("failed to write to stdout: {error}")))
        }
        written => Ok(written.is_ok()),
    }
}

/// Prints a failure's message and its causes to stderr.
pub(crate) fn print_failure(failure: &Failure) {
    print_error(failure.message());
    for cause in failure.causes() {
        print_error(&format!("  caused by: {cause}"));
    }
}

/// Writes a line of already escaped text to stderr, ignoring write errors.
pub(crate) fn write_stderr(text: &str) {
    let _ = writeln!(io::stderr().lock(), "{text}");
}

/// Escapes `message`, hides any credentials, and writes it to stderr after the command's name.
pub(crate) fn print_error(message: &str) {
    write_stderr(&format!("leasehold: {}", escape(&leasehold::internal::redact::message(message))));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoting_is_unambiguous() {
        for (text, expected) in [
            ("invoice:42", "invoice:42"),
            ("größe", "größe"),
            ("", "\"\""),
            ("-", "\"-\""),
            ("a b", "\"a b\""),
            ("a\nb", "\"a\\nb\""),
            ("a\\nb", "\"a\\\\nb\""),
            ("\u{1b}[2J", "\"\\u{1b}[2J\""),
            ("\u{9b}2J", "\"\\u{9b}2J\""),
            ("a\u{202e}b", "\"a\\u{202e}b\""),
            ("a\u{3000}b", "\"a\\u{3000}b\""),
            ("say \"x\"", "\"say \\\"x\\\"\""),
        ] {
            assert_eq!(quote(text), expected);
        }
    }

    #[test]
    fn escape_preserves_existing_escapes() {
        assert_eq!(escape("name \"a\\nb\"\u{7}"), "name \"a\\nb\"\\u{7}");
    }
}
