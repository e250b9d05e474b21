//! The URL of a table: `dynamodb://[KEY:SECRET@]TABLE?region=REGION[&parameters]`.

use std::fmt;
use std::sync::Arc;

use leasehold_engine::Result;
use leasehold_engine::raw::url::{hidden_credentials, invalid, parameters};
use leasehold_engine::raw::{Env, OpenContext, ParsedUrl, Store};
use leasehold_record::{RecordBackend, RecordStore, Settings};

use super::backend::DynamoDbBackend;
use crate::options::{AwsOptions, endpoint_of, region_from_variables, split};

const STORE: &str = "dynamodb";
const MAX_PREFIX_BYTES: usize = 256;

/// A parsed DynamoDB URL. It is never displayed with its credentials.
#[derive(Clone, PartialEq)]
pub struct DynamoDbUrl {
    pub(super) table: String,
    /// The start of every name: `?prefix=`.
    pub(super) prefix: String,
    /// It has a region.
    pub(super) options: AwsOptions,
}

impl DynamoDbUrl {
    /// Parses the URL. An error names the invalid part, and contains no credentials.
    pub fn parse(text: &str) -> Result<Self> {
        let (url, table) = split(text, STORE, "table")?;
        if !matches!(url.path(), "" | "/") {
            return Err(invalid(STORE, "has a path; for a prefix of the names, write prefix="));
        }
        let endpoint = endpoint_of(&url, STORE)?;
        let names = ["prefix", "region", "endpoint", "profile", "ca", "clock_skew"];
        let [prefix, values @ ..] = parameters(&url, STORE, names)?;
        let options = AwsOptions::parse(&url, STORE, endpoint, values)?;
        let prefix = prefix.unwrap_or_default();
        if prefix.len() > MAX_PREFIX_BYTES {
            let problem = format!("has a prefix of more than {MAX_PREFIX_BYTES} bytes");
            return Err(invalid(STORE, &problem));
        }
        let mut parsed = Self { table, prefix, options };
        if parsed.options.region.is_none() {
            parsed.options.region = region_from_variables().or_else(|| Some("REGION".to_owned()));
            let problem = format!("needs a region, because each has its own tables: use {parsed}");
            return Err(invalid(STORE, &problem));
        }
        Ok(parsed)
    }

    /// Returns the store's records without the protocol, for tests and maintenance.
    pub fn backend(&self, env: &Env) -> Result<Arc<dyn RecordBackend>> {
        let url_with = |options| Self { options, ..self.clone() }.to_string();
        self.options.ensure_server_is_selected("DYNAMODB", url_with)?;
        Ok(Arc::new(DynamoDbBackend::new(self, env)?))
    }
}

impl ParsedUrl for DynamoDbUrl {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        let backend = self.backend(&context.env)?;
        // The table's time to live deletes unused items, for free. A sweep would be a scan.
        let settings = Settings { sweep: None, ..self.options.settings };
        Ok(Arc::new(RecordStore::new(STORE, backend, settings, &context.env)))
    }
}

impl fmt::Display for DynamoDbUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = hidden_credentials(self.options.access_key.is_some());
        write!(f, "dynamodb://{user}{}", self.table)?;
        self.options.write_query(f, &self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_displayed_with_its_settings() {
        let text = "dynamodb://Team_Locks?region=eu-west-1&prefix=a%3A&clock_skew=0ms";
        assert_eq!(DynamoDbUrl::parse(text).unwrap().to_string(), text);
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, fragment) in [
            ("dynamodb://locks", "use dynamodb://locks?region="),
            ("dynamodb://locks/a?region=r", "write prefix="),
            ("dynamodb://localhost:8000/locks", "endpoint=http://HOST:PORT"),
        ] {
            let error = DynamoDbUrl::parse(text).err().expect(text);
            assert!(error.message().contains(fragment), "{text}: {error}");
        }
    }
}
