//! Parses a configuration from TOML or JSON.
//!
//! Parser errors quote the offending line or value, which may be a URL with a password. The errors
//! here give the position and what was expected, but omit the string that was found.

use super::Config;
use crate::internal::redact::has_secret_parameter;
use crate::{Error, Result};

impl Config {
    /// Parses a TOML configuration. This checks only syntax and types. The rest is checked by
    /// [`validate`](Self::validate), which [`Manager::new`](super::Manager::new) calls.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput), with the line and column, for invalid
    /// TOML, an unknown key or a value of the wrong type.
    pub fn from_toml(text: &str) -> Result<Self> {
        ::toml::from_str(text).map_err(|error| {
            let location = error.span().map_or(String::new(), |span| position(text, span.start));
            Error::invalid_input(format!(
                "the configuration{location}: {}",
                redact(error.message())
            ))
        })
    }

    /// Parses a JSON configuration with the same structure as the TOML one. The language bindings
    /// pass their configuration in this form.
    ///
    /// # Errors
    /// The errors of [`from_toml`](Self::from_toml). Where possible they give the key, such as
    /// `defaults.ttl`, instead of a position, because the caller may never have seen the JSON text.
    pub fn from_json(text: &str) -> Result<Self> {
        let mut json = serde_json::Deserializer::from_str(text);
        let config = serde_path_to_error::deserialize(&mut json)
            .map_err(|error| json_error(&error.path().to_string(), error.inner()))?;
        json.end().map_err(|error| json_error(".", &error))?;
        Ok(config)
    }

    /// Reads and parses the TOML file at `path`.
    ///
    /// # Errors
    /// [`StoreFailed`](crate::ErrorKind::StoreFailed) if the file cannot be read, and the errors of
    /// [`from_toml`](Self::from_toml).
    #[cfg(feature = "native")]
    pub fn from_file(path: impl AsRef<std::path::Path>) -> Result<Self> {
        let path = path.as_ref();
        let text = std::fs::read_to_string(path).map_err(|cause| {
            let message = format!("cannot read the configuration file {}", path.display());
            Error::new(crate::ErrorKind::StoreFailed, message).with_source(cause)
        })?;
        Self::from_toml(&text).map_err(|error| {
            Error::invalid_input(format!("{}: {}", path.display(), error.message()))
        })
    }
}

/// Converts a JSON error. `key` is the path of the invalid value, or `.` if there is none.
fn json_error(key: &str, error: &serde_json::Error) -> Error {
    let location = match key {
        "." => format!("line {}, column {}", error.line(), error.column()),
        key => redact(key),
    };
    let message = error.to_string();
    // Remove the position that serde_json appends.
    let message = message.rsplit_once(" at line ").map_or(&*message, |(before, _)| before);
    Error::invalid_input(format!("the configuration, {location}: {}", redact(message)))
}

/// Formats a byte offset as `, line 3, column 7`.
fn position(text: &str, offset: usize) -> String {
    let before = text.get(..offset).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    format!(", line {line}, column {column}")
}

/// Removes string values from `message`, and masks any word that looks like a URL or a password.
/// Serde quotes a value as `string "…"`, with inner quotes escaped.
fn redact(message: &str) -> String {
    let mut rest = message;
    let mut redacted = String::new();
    while let Some((before, found)) = rest.split_once("string \"") {
        redacted.push_str(before);
        redacted.push_str("text");
        let mut escaped = false;
        let end = found.find(|c: char| {
            let ends = c == '"' && !escaped;
            escaped = c == '\\' && !escaped;
            ends
        });
        rest = end.map_or("", |end| &found[end + 1..]);
    }
    redacted.push_str(rest);
    let may_be_secret =
        |word: &str| word.contains("://") || word.contains('@') || has_secret_parameter(word);
    let words: Vec<&str> = redacted
        .lines()
        .flat_map(|line| line.split(' '))
        .map(|word| if may_be_secret(word) { "***" } else { word })
        .collect();
    words.join(" ")
}

#[cfg(test)]
#[test]
fn a_misplaced_connection_string_is_not_quoted() {
    let error = Config::from_toml("'host=db password=canary' = 1").unwrap_err();
    assert!(!error.message().contains("canary"), "{error}");
}
