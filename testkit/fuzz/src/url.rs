//! Fuzz targets for store URLs.

use leasehold::{ErrorKind, parse_url};
use leasehold_engine::fuzz::canary;

/// A displayed URL names the same store with the same settings, apart from its credentials.
pub(super) fn parse(input: &str) -> bool {
    let url = match parse_url(input) {
        Ok(url) => url,
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error:?}");
            return false;
        }
    };
    let shown = url.to_string();
    let text = match url.store() {
        // These stores reject a user without a password.
        "etcd" | "zookeeper" | "s3" | "dynamodb" if !shown.contains("password_file=") => {
            shown.replacen("://***@", "://u:p@", 1)
        }
        _ => shown.clone(),
    };
    let again = parse_url(&text).unwrap_or_else(|error| panic!("{shown}: {error:?}"));
    assert_eq!(again.to_string(), shown);
    // The credentials of the Sentinels are not displayed at all.
    let is_sentinel =
        shown.split_once("://").is_some_and(|(scheme, _)| scheme.ends_with("+sentinel"));
    if !shown.contains("://***@") && !is_sentinel {
        assert!(again == url, "{shown} omits a setting");
    }
    true
}

/// No output shows any part of a password, even if its delimiters are not escaped.
///
/// The input's lines are the scheme, the password, and the text after the `@`. Each `$` in the password
/// stands for a secret.
pub(super) fn password(input: &str) -> bool {
    let [scheme, password, rest] = input.splitn(3, '\n').collect::<Vec<_>>()[..] else {
        return false;
    };
    let (scheme, canary) = (scheme.replace(':', ""), canary(input));
    let password = password.replace('$', &canary);
    // In a query, an unescaped `&` starts another parameter by definition.
    let in_query = password.replace('&', "");
    let urls = [
        format!("{scheme}://user:{password}@{rest}"),
        format!("{scheme}://:{password}@{rest}"),
        format!("{scheme}://host/0?password={in_query}"),
        format!("{scheme}://user@a,b,c/0?password={in_query}"),
        format!("{scheme}://host/service?sentinel_password={in_query}"),
    ];
    let results = urls.map(|url| {
        let result = parse_url(&url);
        let output = format!("{result:?}");
        assert!(!output.contains(&canary), "{url:?} gives {output}");
        result
    });
    results[0].is_ok()
}
