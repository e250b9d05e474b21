//! Hides the credentials of a URL that was passed where something else was expected.
//!
//! Such text has not been parsed, and an unescaped password may contain any delimiter. These
//! functions therefore hide too much rather than too little.

const HIDDEN: &str = "***";

/// The endings of the parameters whose values are secret, in a URL or a libpq connection string.
const SECRET_PARAMETERS: [&str; 9] = [
    "password=",
    "passwd=",
    "pwd=",
    "secret=",
    "token=",
    "access_key=",
    "accesskey=",
    "secret_key=",
    "secretkey=",
];

/// The URLs with which our own messages show the syntax.
const EXAMPLES: [&str; 3] = ["://user@host", "://:password@host", "://user:password@host"];

/// Returns one argument with `***` in place of the credentials of any URL in it.
///
/// ```
/// assert_eq!(leasehold::internal::redact::value("redis://app:hunter2@host"), "redis://***@host");
/// ```
#[must_use]
pub fn value(text: &str) -> String {
    hide_parameters(&hide_user_info(text))
}

/// Applies [`value`] to each string in double quotes, and to each other word that contains a URL.
#[must_use]
pub fn message(text: &str) -> String {
    let mut is_escaped = false;
    let pieces = text.split(|c| {
        let is_quote = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_quote
    });
    let pieces = pieces.enumerate().map(|(index, piece)| {
        if index % 2 == 1 {
            value(piece)
        } else {
            piece.split(' ').map(redact_word).collect::<Vec<_>>().join(" ")
        }
    });
    pieces.collect::<Vec<_>>().join("\"")
}

/// Returns whether `text` has a parameter such as `password=`, even if that is percent-encoded.
#[must_use]
pub fn has_secret_parameter(text: &str) -> bool {
    let decoded = percent_encoding::percent_decode_str(text).decode_utf8_lossy();
    hide_parameters(&decoded) != decoded
}

fn redact_word(word: &str) -> String {
    if !word.contains(":/") {
        word.to_owned()
    } else if EXAMPLES.iter().any(|example| word.contains(example)) {
        hide_parameters(word)
    } else {
        value(word)
    }
}

fn hide_user_info(text: &str) -> String {
    // A URL that was taken for a path may have lost one of its slashes.
    let Some(colon) = text.find(":/") else { return text.to_owned() };
    let rest = text[colon + 1..].trim_start_matches('/');
    let start = &text[..text.len() - rest.len()];
    match rest.rsplit_once('@') {
        // In `https://host/@name`, the `@` belongs to the path.
        Some((user_info, host)) if user_info.contains(':') || !user_info.contains('/') => {
            // The `@` may also be inside a parameter's value, whose end would then look like a host.
            let is_in_parameter = hide_parameters(user_info) != user_info;
            let host = if is_in_parameter { HIDDEN } else { host };
            format!("{start}{HIDDEN}@{host}")
        }
        _ => text.to_owned(),
    }
}

fn hide_parameters(text: &str) -> String {
    let lowercase = text.to_ascii_lowercase();
    let values = SECRET_PARAMETERS
        .iter()
        .flat_map(|name| lowercase.match_indices(name).map(|(index, _)| index + name.len()));
    match values.filter(|start| !text[*start..].starts_with(HIDDEN)).min() {
        Some(start) => format!("{}{HIDDEN}", &text[..start]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_hidden_in_values_and_quoted_strings() {
        for text in [
            "redis://:canary@host",
            "redis://canary@host",
            "--stor=postgres://app:a/b c\"d@canary@host/db",
            "/home/app/redis:/app:canary@host",
            "jdbc:postgresql://host/db?user=app&Password=a&canary",
            "redis://host:6379?password=a@canary",
            "host=db password=canary",
        ] {
            assert!(!value(text).contains("canary"), "{}", value(text));
            let redacted = message(&format!("ttl is {text:?}: expected a duration"));
            assert!(!redacted.contains("canary"), "{redacted}");
            assert!(redacted.ends_with("\": expected a duration"), "{redacted}");
        }
        assert_eq!(message("cannot read redis://:canary@h now"), "cannot read redis://***@h now");
    }

    #[test]
    fn other_text_is_unchanged() {
        for text in [
            "user:alice@example.com",
            "https://example.com/@alice?page=2",
            "cannot reach redis://***@host:6379/0?prefix=a: for \"web@2\"",
            "the URL has no user: write postgres://user@host/database",
            "an unbalanced \" quote",
        ] {
            assert_eq!(message(text), text);
        }
        assert_eq!(value("https://example.com/@alice"), "https://example.com/@alice");
    }
}
