//! Expands `${NAME}` in a store's URL, so that a configuration file needs no secrets.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::{Deserialize, Deserializer, Error};

/// A colon is kept, so that one variable can hold both the user and the password.
const CREDENTIAL_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b':');

pub(super) fn deserialize_url<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    expand(&String::deserialize(input)?, |name| std::env::var(name).ok()).map_err(D::Error::custom)
}

/// A variable has no default, because a process that lacks it would silently use other locks. In the
/// place of a credential, its value is percent-encoded.
fn expand(url: &str, lookup: impl Fn(&str) -> Option<String>) -> Result<String, String> {
    let mut expanded = String::new();
    let mut rest = url;
    while let Some((before, variable)) = rest.split_once("${") {
        expanded.push_str(before);
        let (name, after) = variable.split_once('}').filter(|(name, _)| is_name(name)).ok_or(
            "the URL has a ${ that does not start a variable: write ${NAME}, without a default",
        )?;
        let value = lookup(name).filter(|value| !value.is_empty());
        let value = value.ok_or_else(|| format!("the environment variable {name} is not set"))?;
        let is_user_info = expanded.contains("://") && after.contains('@');
        if is_user_info || expanded.ends_with("password=") {
            expanded.extend(utf8_percent_encode(&value, CREDENTIAL_ESCAPES));
        } else {
            expanded.push_str(&value);
        }
        rest = after;
    }
    Ok(expanded + rest)
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| !c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manager::Config;

    fn lookup(name: &str) -> Option<String> {
        let variables =
            [("URL", "redis://:${a}@h"), ("SECRET", "a/b@%"), ("HOST", "h:1"), ("EMPTY", "")];
        variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
    }

    #[test]
    fn only_credentials_are_encoded() {
        for (url, expected) in [
            ("${URL}?prefix=$a", "redis://:${a}@h?prefix=$a"),
            ("redis://:${SECRET}@${HOST}/0", "redis://:a%2Fb%40%25@h:1/0"),
            ("redis://h?password=${SECRET}", "redis://h?password=a%2Fb%40%25"),
        ] {
            assert_eq!(expand(url, lookup).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_missing_variable_is_an_error() {
        for url in ["${OTHER}", "redis://${EMPTY}", "${HOST:-a}", "${HOST", "${}"] {
            expand(url, lookup).expect_err(url);
        }
        let toml = Config::from_toml("stores.main.url = '${LEASEHOLD_UNSET}'");
        let json = Config::from_json(r#"{"stores": {"main": {"url": "${LEASEHOLD_UNSET}"}}}"#);
        for error in [toml.unwrap_err(), json.unwrap_err()] {
            assert!(error.message().contains("LEASEHOLD_UNSET is not set"), "{error}");
        }
    }
}
