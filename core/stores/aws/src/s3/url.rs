//! The URL of a bucket: `s3://[KEY:SECRET@]BUCKET[/PREFIX][?parameters]`.

use std::fmt;
use std::sync::Arc;

use leasehold_engine::Result;
use leasehold_engine::raw::url::{hidden_credentials, invalid, parameters};
use leasehold_engine::raw::{Env, OpenContext, ParsedUrl, Store};
use leasehold_record::{RecordBackend, RecordStore};

use super::backend::S3Backend;
use crate::options::{AwsOptions, endpoint_of, split};

const STORE: &str = "s3";
const MAX_PREFIX_BYTES: usize = 512;

/// A parsed S3 URL. It is never displayed with its credentials.
#[derive(Clone, PartialEq)]
pub struct S3Url {
    pub(super) bucket: String,
    /// The start of every key. It is empty, or ends with a slash.
    pub(super) prefix: String,
    pub(super) options: AwsOptions,
}

impl S3Url {
    /// Parses the URL. An error names the invalid part, and contains no credentials.
    pub fn parse(text: &str) -> Result<Self> {
        let (url, bucket) = split(text, STORE, "bucket")?;
        let endpoint = endpoint_of(&url, STORE)?;
        let values =
            parameters(&url, STORE, ["region", "endpoint", "profile", "ca", "clock_skew"])?;
        let options = AwsOptions::parse(&url, STORE, endpoint, values)?;
        if bucket.ends_with("--x-s3") {
            return Err(invalid(STORE, "names a directory bucket; use a general purpose bucket"));
        }
        let segments = url.path().split('/').filter(|segment| !segment.is_empty());
        let prefix: String = segments.flat_map(|segment| [segment, "/"]).collect();
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
        if !prefix.chars().all(is_allowed) || prefix.len() > MAX_PREFIX_BYTES {
            let problem = format!(
                "has an invalid prefix; write up to {MAX_PREFIX_BYTES} letters, digits, -, _, . and /"
            );
            return Err(invalid(STORE, &problem));
        }
        Ok(Self { bucket, prefix, options })
    }

    /// Returns the store's records without the protocol, for tests and maintenance.
    pub fn backend(&self, env: &Env) -> Result<Arc<dyn RecordBackend>> {
        self.options.ensure_server_is_selected("S3", |options| self.with_options(options))?;
        Ok(Arc::new(S3Backend::new(self, env)?))
    }

    pub(super) fn with_options(&self, options: AwsOptions) -> String {
        Self { options, ..self.clone() }.to_string()
    }
}

impl ParsedUrl for S3Url {
    fn open(&self, context: &OpenContext) -> Result<Arc<dyn Store>> {
        let backend = self.backend(&context.env)?;
        Ok(Arc::new(RecordStore::new(STORE, backend, self.options.settings, &context.env)))
    }
}

impl fmt::Display for S3Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = hidden_credentials(self.options.access_key.is_some());
        let location = format!("{}/{}", self.bucket, self.prefix);
        write!(f, "s3://{user}{}", location.trim_end_matches('/'))?;
        self.options.write_query(f, "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_displayed_with_its_settings() {
        for (text, shown) in [
            ("s3://b/", "s3://b"),
            ("s3://b//a/c/?profile=p&region=eu-west-1", "s3://b/a/c?region=eu-west-1&profile=p"),
            ("s3://k:s@b?endpoint=http://h:9000/", "s3://***@b?endpoint=http%3A%2F%2Fh%3A9000"),
        ] {
            assert_eq!(S3Url::parse(text).unwrap().to_string(), shown);
        }
    }

    #[test]
    fn errors_name_the_invalid_part() {
        for (text, fragment) in [
            ("s3://localhost:9000/bucket", "endpoint=http://HOST:PORT"),
            ("s3://a,b", "one bucket"),
            ("s3://b/a b", "invalid prefix"),
            ("s3://b?prefix=a", "unknown parameter"),
            ("s3://b?region=a.example.com/", "invalid region"),
            ("s3://b?endpoint=localhost:9000", "endpoint=http://"),
            ("s3://key@b", "its secret"),
            ("s3://k:s@b?profile=p", "both"),
            ("s3://b--usw2-az1--x-s3", "directory bucket"),
        ] {
            let error = S3Url::parse(text).err().expect(text);
            assert!(error.message().contains(fragment), "{text}: {error}");
        }
    }
}
