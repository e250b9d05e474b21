//! What the stores' URLs have in common: hosts, credentials, parameters and redaction.
//!
//! Parsing is strict, and credentials never appear in output or error messages.

use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS};
use url::{Url, form_urlencoded};

use crate::name::quote_truncated;
use crate::redact::has_secret_parameter;
use crate::{Error, Result};

/// The characters that are percent-encoded when a path is displayed.
pub const PATH_ESCAPES: &AsciiSet = &CONTROLS.add(b'%').add(b'?').add(b'#').add(b' ');

/// Returns the error "the `store` URL `problem`".
pub fn invalid(store: &str, problem: &str) -> Error {
    Error::invalid_input(format!("the {store} URL {problem}"))
}

/// Returns the error for a URL that cannot be split into its parts.
fn malformed(text: &str, problem: &str) -> Error {
    let hint = if text.contains('@') {
        ": in the user and the password write / as %2F, ? as %3F, # as %23 and % as %25, and after \
         the host write @ as %40"
    } else {
        ""
    };
    Error::invalid_input(format!("{} {problem}{hint}", quote_truncated(&redacted(text))))
}

fn no_host(text: &str) -> Error {
    Error::invalid_input(format!("the store URL {} has no host", quote_truncated(&redacted(text))))
}

/// Parses a URL that must have a host.
fn parse_with_host(text: &str) -> Result<Url> {
    match Url::parse(text) {
        Err(cause) => Err(malformed(text, "is not a URL").with_source(cause)),
        Ok(url) if url.host_str().is_none_or(str::is_empty) => Err(no_host(text)),
        Ok(url) => Ok(url),
    }
}

/// Parses a URL with comma-separated hosts into one URL per host.
///
/// Its checks use the text, because the `url` crate removes line breaks and resolves `..`.
pub fn split_hosts(text: &str) -> Result<Vec<Url>> {
    let colon = text.find(':').filter(|colon| text[*colon..].starts_with("://"));
    let start = colon.ok_or_else(|| no_host(text))? + "://".len();
    let end = text[start..].find(['/', '?', '#']).map_or(text.len(), |index| start + index);
    let start = text[start..end].rfind('@').map_or(start, |index| start + index + 1);
    if text[end..].contains('@') {
        // An unescaped delimiter ends the authority early. Parts of the password would then be
        // parsed as the host, path or query, and appear in later messages.
        return Err(malformed(text, "is ambiguous"));
    }
    // Appending `?b=2` to a URL that ends with `?a=1` would make it a part of that value.
    let starts_parameter = |rest: &str| rest.split('&').next().is_some_and(|it| it.contains('='));
    if text[end..].split('?').skip(2).any(starts_parameter) {
        let problem = "has a second ?: separate parameters with &, and in a value write ? as %3F";
        return Err(Error::invalid_input(format!(
            "{} {problem}",
            quote_truncated(&redacted(text))
        )));
    }
    let with_host = |host| parse_with_host(&[&text[..start], host, &text[end..]].concat());
    text[start..end].split(',').map(with_host).collect()
}

/// Returns the decoded user and password of a URL of `store`.
pub fn credentials(url: &Url, store: &str) -> Result<(Option<String>, Option<String>)> {
    let decode =
        |what: &str, text: &str| match percent_encoding::percent_decode_str(text).decode_utf8() {
            Ok(text) => Ok(text.into_owned()),
            Err(_) => Err(Error::invalid_input(format!(
                "the {what} in the {store} URL is not UTF-8 when decoded"
            ))),
        };
    let user = Some(decode("user", url.username())?).filter(|user| !user.is_empty());
    Ok((user, url.password().map(|text| decode("password", text)).transpose()?))
}

/// Pairs two settings that are useless alone. `names` completes the sentence "needs both …".
pub fn both_or_neither<A, B>(
    first: Option<A>,
    second: Option<B>,
    store: &str,
    names: &str,
) -> Result<Option<(A, B)>> {
    if first.is_some() != second.is_some() {
        return Err(invalid(store, &format!("needs both {names}, or neither")));
    }
    Ok(first.zip(second))
}

/// Returns a URL's `host:port`.
pub fn endpoint(url: &Url, default_port: u16) -> String {
    format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(default_port))
}

/// Returns the last value of each parameter in `names`, and rejects all other parameters.
pub fn parameters<const N: usize>(
    url: &Url,
    store: &str,
    names: [&str; N],
) -> Result<[Option<String>; N]> {
    let mut values = [const { None }; N];
    for (name, value) in url.query_pairs() {
        let Some(index) = names.iter().position(|known| *known == name) else {
            let name = quote_truncated(&redacted(&name));
            let known = names.join(", ");
            return Err(invalid(
                store,
                &format!("has the unknown parameter {name}; it takes {known}"),
            ));
        };
        values[index] = Some(value.into_owned());
    }
    Ok(values)
}

/// Parses the value of the parameter `name`, which must be `yes` or `no` if it is present.
pub fn flag(store: &str, name: &str, value: Option<&str>) -> Result<Option<bool>> {
    match value {
        None => Ok(None),
        Some("yes") => Ok(Some(true)),
        Some("no") => Ok(Some(false)),
        Some(_) => {
            Err(invalid(store, &format!("has an invalid value for {name}; write yes or no")))
        }
    }
}

/// Returns what is displayed in place of the credentials.
pub fn hidden_credentials(are_present: bool) -> &'static str {
    if are_present { "***@" } else { "" }
}

/// Writes the parameters that have a value as a query string, or nothing if there are none.
pub fn write_query<'a>(
    f: &mut fmt::Formatter<'_>,
    parameters: impl IntoIterator<Item = (&'a str, Option<impl AsRef<str>>)>,
) -> fmt::Result {
    let present = parameters.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(present).finish();
    if query.is_empty() { Ok(()) } else { write!(f, "?{query}") }
}

/// Returns `text` for an error message, with everything after the scheme hidden if it could contain
/// a credential. A malformed URL cannot be split reliably, because an unescaped password may
/// contain any delimiter.
pub fn redacted(text: &str) -> String {
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme, _)) if is_scheme(scheme) => text.split_at(scheme.len() + 3),
        _ => ("", text),
    };
    let may_be_secret = rest.contains([':', '@', '?', '#', '=']) || has_secret_parameter(rest);
    let rest = if may_be_secret { "***" } else { rest };
    format!("{scheme}{rest}")
}

/// Returns whether `text` has only characters that a URL scheme may have.
pub fn is_scheme(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_question_mark_does_not_hide_a_parameter() {
        let error = split_hosts("redis://h?prefix=a?password=secret").unwrap_err();
        assert!(error.message().contains("second ?") && !error.message().contains("secret"));
        assert!(split_hosts("redis://h?prefix=a?&db=1").is_ok());
    }
}
