//! The parts of a URL that S3 and DynamoDB have in common.

use std::fmt;
use std::time::Duration;

use leasehold_engine::raw::url::{both_or_neither, credentials, invalid, split_hosts, write_query};
use leasehold_engine::{Error, Result};
use leasehold_http::{Endpoint, LOAD_TIMEOUT, Tls};
use leasehold_net::TlsOptions;
use leasehold_record::Settings;
use url::Url;

#[derive(Clone, PartialEq)]
pub(crate) struct AwsOptions {
    /// An access key's id and secret, which replace the credential chain.
    pub(crate) access_key: Option<(String, String)>,
    pub(crate) profile: Option<String>,
    pub(crate) region: Option<String>,
    /// A server other than AWS's own.
    pub(crate) endpoint: Option<Endpoint>,
    pub(crate) ca: Option<String>,
    pub(crate) settings: Settings,
}

/// Parses a URL whose host is the name of one `resource`, and returns it with that name.
pub(crate) fn split(text: &str, store: &str, resource: &str) -> Result<(Url, String)> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    match &split_hosts(text)?[..] {
        [url] if url.port().is_none() && url.fragment().is_none() => {
            let name = url.host_str().filter(|name| name.chars().all(is_allowed));
            name.map(|name| (url.clone(), name.to_owned()))
        }
        _ => None,
    }
    .ok_or_else(|| {
        let problem = format!(
            "must start with the name of one {resource}; name a server with ?endpoint=http://HOST:PORT"
        );
        invalid(store, &problem)
    })
}

pub(crate) fn endpoint_of(url: &Url, store: &str) -> Result<Option<Endpoint>> {
    Endpoint::from_query(url, store, "http://host:9000")
}

impl AwsOptions {
    /// Takes the values of the parameters `region`, `endpoint`, `profile`, `ca` and `clock_skew`.
    pub(crate) fn parse(
        url: &Url,
        store: &str,
        endpoint: Option<Endpoint>,
        values: [Option<String>; 5],
    ) -> Result<Self> {
        let [region, _, profile, ca, clock_skew] = values;
        let (id, secret) = credentials(url, store)?;
        let access_key = both_or_neither(id, secret, store, "an access key and its secret")?;
        if access_key.is_some() && profile.is_some() {
            return Err(invalid(store, "has both an access key and a profile"));
        }
        if region.as_deref().is_some_and(|region| !is_region(region)) {
            return Err(invalid(store, "has an invalid region; write it as in region=eu-west-1"));
        }
        let settings = Settings::parse(store, clock_skew.as_deref())?;
        Ok(Self { access_key, profile, region, endpoint, ca, settings })
    }

    /// Rejects a variable that sends the application's other requests to another server, unless the URL
    /// names its own. `url_with` displays the URL with other options.
    pub(crate) fn ensure_server_is_selected(
        &self,
        service: &str,
        url_with: impl FnOnce(Self) -> String,
    ) -> Result<()> {
        let ignores_variables = variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let names = [format!("AWS_ENDPOINT_URL_{service}"), "AWS_ENDPOINT_URL".to_owned()];
        let found = names.into_iter().find_map(|name| Some((variable(&name)?, name)));
        let Some((value, name)) = found.filter(|_| self.endpoint.is_none() && !ignores_variables)
        else {
            return Ok(());
        };
        let url = url_with(Self { endpoint: Endpoint::parse(&value), ..self.clone() });
        Err(Error::invalid_input(format!(
            "{name} is set, but only the store URL selects the server of the locks: use {url}, or \
             unset the variable to use AWS"
        )))
    }

    pub(crate) fn login_timeout(&self) -> Duration {
        if self.access_key.is_some() { Duration::ZERO } else { LOAD_TIMEOUT }
    }

    pub(crate) fn tls(&self) -> Tls {
        let ca = self.ca.clone().or_else(|| variable("AWS_CA_BUNDLE"));
        Tls::Files(TlsOptions { ca, ..TlsOptions::default() })
    }

    /// Returns the options of the AWS CLI that select the same place.
    pub(crate) fn cli_options(&self, region: &str) -> String {
        let endpoint = self.endpoint.iter().map(|endpoint| format!(" --endpoint-url {endpoint}"));
        let profile = self.profile.iter().map(|profile| format!(" --profile {profile}"));
        [format!("--region {region}")].into_iter().chain(endpoint).chain(profile).collect()
    }

    pub(crate) fn write_query(&self, f: &mut fmt::Formatter<'_>, prefix: &str) -> fmt::Result {
        let query = [
            ("region", self.region.clone()),
            ("endpoint", self.endpoint.as_ref().map(Endpoint::to_string)),
            ("profile", self.profile.clone()),
            ("ca", self.ca.clone()),
            ("prefix", Some(prefix.to_owned()).filter(|prefix| !prefix.is_empty())),
            ("clock_skew", self.settings.clock_skew_parameter()),
        ];
        write_query(f, query)
    }
}

/// Returns the address of an AWS service, such as `dynamodb`, in `region`.
pub(crate) fn aws_endpoint(service: &str, region: &str) -> Result<Endpoint> {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    let text = format!("https://{service}.{region}.{domain}");
    Endpoint::parse(&text).ok_or_else(|| Error::invalid_input(format!("{text} is not a valid URL")))
}

pub(crate) fn region_from_variables() -> Option<String> {
    variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")).filter(|it| is_region(it))
}

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn is_region(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}
