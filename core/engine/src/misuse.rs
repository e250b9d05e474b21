//! Recognizes names that result from a mistake, and under which a lock would protect nothing.

use crate::name::quote_truncated;
use crate::store::scheme::is_store_scheme;
use crate::{Error, Result, redact};

/// Fails if a name or prefix starts with a store URL, or contains one that has credentials.
///
/// The caller probably meant to select that store, and would lock in the default store instead. The
/// name would also show the password to everyone who lists the locks.
pub(crate) fn reject_store_url(what: &str, text: &str) -> Result<()> {
    let Some((start, _)) = text.split_once("://") else { return Ok(()) };
    let start = start.trim_start().to_ascii_lowercase();
    let start = start.strip_prefix("jdbc:").unwrap_or(&start);
    let scheme = start.rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '+').next();
    let scheme = scheme.unwrap_or_default();
    if is_store_scheme(scheme) && (scheme == start || redact::value(text) != text) {
        return Err(Error::invalid_input(format!(
            "the {what} is a store URL ({scheme}://…): pass the URL when connecting, or to the \
             command with --store or LEASEHOLD_URL; to name a lock after a URL, add a prefix and \
             omit the credentials"
        )));
    }
    Ok(())
}

/// Fails if a name or key contains the default text of an object, as `"user:" + user` produces.
///
/// In Python and on the JVM, that text differs between two objects for one resource, so their locks
/// would not exclude each other. In JavaScript it is the same for all, so they would share a cache key.
pub(crate) fn reject_object_text(what: &str, text: &str) -> Result<()> {
    if has_python_address(text) || has_jvm_identity(text) || has_javascript_tag(text) {
        return Err(Error::invalid_input(format!(
            "the {what} {} contains an object's default text, which does not identify a \
             resource: format a field instead, such as the object's id",
            quote_truncated(text)
        )));
    }
    Ok(())
}

/// Recognizes `<app.User object at 0x7f3a5c1d2e50>`.
fn has_python_address(text: &str) -> bool {
    text.split(" at 0x").skip(1).any(|rest| {
        let (digits, after) = split_hex(rest);
        digits >= 6 && after.starts_with('>')
    })
}

/// Recognizes `com.example.User@1b6d3586`. It requires a package and a capitalized class, so that an
/// email address or `repository@commit` does not match. An array looks like `[B@1b6d3586`.
fn has_jvm_identity(text: &str) -> bool {
    text.match_indices('@').any(|(at, _)| {
        let (digits, after) = split_hex(&text[at + 1..]);
        let continues = after.starts_with(|c: char| c.is_alphanumeric() || c == '.' || c == '-');
        let path = text[..at].rsplit(|c: char| !c.is_alphanumeric() && !"._$".contains(c)).next();
        let mut segments = path.unwrap_or_default().rsplit('.');
        let is_class = segments.next().is_some_and(|class| class.starts_with(char::is_uppercase));
        let has_package = segments.next().is_some_and(|name| name.starts_with(char::is_lowercase));
        let is_array = ["[B", "[C", "[I", "[J"].iter().any(|code| text[..at].ends_with(code))
            || (text[..at].ends_with(';') && text[..at].contains("[L"));
        (6..=8).contains(&digits) && !continues && (is_array || (is_class && has_package))
    })
}

/// Recognizes an object, and a promise that was not awaited.
fn has_javascript_tag(text: &str) -> bool {
    text.contains("[object Object]") || text.contains("[object Promise]")
}

/// Returns the number of hexadecimal digits at the start of `text`, and the text after them.
fn split_hex(text: &str) -> (usize, &str) {
    let after = text.trim_start_matches(|c: char| c.is_ascii_hexdigit());
    (text.len() - after.len(), after)
}

#[cfg(test)]
mod tests {
    use crate::Name;

    #[test]
    fn mistaken_names_are_rejected() {
        for (name, expected) in [
            ("redis://host", "store URL"),
            ("jdbc:postgresql://host/db?password=canary", "store URL"),
            ("migrate:postgresql+psycopg://app:canary@host/db", "store URL"),
            ("user:<app.User object at 0x7f3a5c1d2e50>", "default text"),
            ("[<function pay at 0x7f3a5c1d2e50>]", "default text"),
            ("user:com.example.Shop$User@1b6d3586:cart", "default text"),
            ("key:[B@2fea7088", "default text"),
            ("user:[object Object]", "default text"),
            ("user:[object Promise]", "default text"),
        ] {
            let message = Name::from_caller(name).unwrap_err().to_string();
            assert!(message.contains(expected) && !message.contains("canary"), "{message}");
        }
    }

    #[test]
    fn similar_names_are_accepted() {
        for name in [
            "https://example.com/page",
            "migrate:postgres://host/db",
            "block at 0x7f3a5c1d2e50",
            "jane.Doe@facade.example",
            "Newtonsoft.Json@1b6d358",
            "github.com/org/Repo@1b6d358",
            "@",
        ] {
            Name::from_caller(name).unwrap();
        }
    }
}
