//! The user's own store, at the URL in `LEASEHOLD_TEST_URL`.
//!
//! It may hold other locks. Each case therefore runs in a namespace with a random name, and none
//! gets control of the servers.

use super::{ALL, Deployment, Kind};
use crate::suite::Need;
use crate::tier::Tier;

/// The environment variable with the URL of the user's store.
pub const URL_VARIABLE: &str = "LEASEHOLD_TEST_URL";
pub(super) const NAME: &str = "external";

/// Returns the URL of the user's store, if there is one.
#[must_use]
pub fn external_url() -> Option<String> {
    std::env::var(URL_VARIABLE).ok().filter(|url| !url.is_empty())
}

/// Returns the deployment for the user's store, if there is one. No error contains the URL.
pub(super) fn kind() -> Result<Option<Kind>, String> {
    let Some(url) = external_url() else { return Ok(None) };
    leasehold::parse_url(&url).map_err(|error| format!("{URL_VARIABLE}: {error}"))?;
    // These layouts have keys or tables that no prefix moves.
    if parameters(&url).any(|name| name == "dual" || name == "dialect") {
        return Err(format!(
            "{URL_VARIABLE} has dual or dialect, so the tests could touch other libraries' locks: \
             remove that parameter"
        ));
    }
    let scheme = url.split([':', '+']).next().unwrap_or_default().to_lowercase();
    let kind = ALL.iter().find(|kind| kind.schemes.contains(&scheme.as_str()));
    let kind = kind.ok_or(format!("{URL_VARIABLE} has a scheme that the tests cannot isolate"))?;
    let tier = if Tier::Basic.is_selected() { Tier::Basic } else { Tier::Rest };
    let start = || Ok(Box::new(External(external_url().unwrap_or_default())) as _);
    Ok(Some(Kind { name: NAME, tier, start, ..*kind }))
}

/// Returns the decoded names of the query's parameters.
fn parameters(url: &str) -> impl Iterator<Item = String> {
    let query = url.split_once('?').map_or("", |(_, query)| query);
    form_urlencoded::parse(query.as_bytes()).map(|(name, _)| name.into_owned())
}

struct External(String);

impl External {
    fn has_password(&self) -> bool {
        let after_scheme = self.0.split_once("://").map_or("", |(_, rest)| rest);
        let user_info = after_scheme.rsplit_once('@').map(|(user_info, _)| user_info);
        // In a Redis URL, a single word before the `@` can be the password.
        let is_redis = self.0.starts_with("red") || self.0.starts_with("valkey");
        let is_secret = |text: &str| text.contains(':') || is_redis;
        user_info.is_some_and(is_secret)
            || parameters(&self.0).any(|name| name.ends_with("password"))
    }
}

impl Deployment for External {
    fn url_with(&self, _: &str) -> String {
        self.0.clone()
    }

    fn offers(&self) -> &[Need] {
        if self.0.starts_with("memory:") {
            &[]
        } else if self.has_password() {
            // Other processes get the URL on their command line, which all users can read.
            &[Need::Persistence]
        } else {
            &[Need::Persistence, Need::Processes]
        }
    }

    fn pause(&self, client: &crate::Process, url: &str) {
        super::sqlite::pause(client, url);
    }
}
