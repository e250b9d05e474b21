//! The four requests of the S3 API that the store uses.

use bytes::Bytes;
use http::{Method, StatusCode};
use leasehold_engine::raw::Env;
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::Response;
use leasehold_record::{Dated, Traffic, Version};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::S3Url;
use crate::connection::{Call, Connection};
use crate::error::{Failure, element};
use crate::options::{AwsOptions, aws_endpoint, region_from_variables};

const QUERY_ESCAPES: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// The objects of a page are read before the next is listed.
const PAGE_SIZE: usize = 250;
/// The most that S3 lists, even if the page size is ignored.
const MAX_PAGE_SIZE: usize = 1000;

pub(super) struct Bucket {
    pub(super) url: S3Url,
    pub(super) connection: Connection,
    /// The path of the bucket. It is empty if the host names the bucket.
    root: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Listing {
    #[serde(default)]
    pub(super) contents: Vec<Listed>,
    is_truncated: bool,
    pub(super) next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Listed {
    /// Without the URL's prefix.
    pub(super) key: String,
    pub(super) last_modified: String,
    pub(super) e_tag: Option<String>,
}

impl Listing {
    pub(crate) fn parse(xml: &[u8]) -> Option<Self> {
        let mut listing: Self = quick_xml::de::from_reader(xml).ok()?;
        listing.next_continuation_token.take_if(|_| !listing.is_truncated);
        let is_complete = listing.is_truncated == listing.next_continuation_token.is_some();
        (is_complete && listing.contents.len() <= MAX_PAGE_SIZE).then_some(listing)
    }
}

impl Bucket {
    pub(super) fn new(url: &S3Url, env: &Env) -> Result<Self> {
        let S3Url { bucket, options, .. } = url;
        // A bucket's name is global, so a variable can only cause an error, and select no other locks.
        let region = options.region.clone().or_else(region_from_variables);
        let region = region.as_deref().unwrap_or("us-east-1");
        // The certificate for `*.s3` does not cover a name with a dot.
        let is_host_name = bucket.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'));
        let (endpoint, root) = match &options.endpoint {
            Some(endpoint) => (endpoint.clone(), format!("/{bucket}")),
            None if is_host_name => (aws_endpoint(&format!("{bucket}.s3"), region)?, String::new()),
            None => (aws_endpoint("s3", region)?, format!("/{bucket}")),
        };
        let connection = Connection::new(env, options, "s3", region, endpoint);
        Ok(Self { url: url.clone(), connection, root })
    }

    pub(super) fn location(&self, key: &str) -> String {
        format!("the object s3://{}/{}{key}", self.url.bucket, self.url.prefix)
    }

    pub(super) async fn get(
        &self,
        key: &str,
        traffic: Traffic,
    ) -> Result<Dated<Option<(Bytes, Version)>>> {
        let response = self.send(Method::GET, key, &[], Bytes::new(), traffic).await?;
        if response.status == StatusCode::OK {
            return response.dated(Some((response.body.clone(), version_of(&response)?)));
        }
        if Failure::of(&response).code == "NoSuchKey" {
            return response.dated(None);
        }
        Err(self.error(&response, "s3:GetObject"))
    }

    /// Returns `None` if the object is not at `expected`.
    pub(super) async fn put(
        &self,
        key: &str,
        expected: Option<&Version>,
        json: String,
        traffic: Traffic,
    ) -> Result<Dated<Option<Version>>> {
        let condition =
            expected.map_or(("if-none-match", "*"), |version| ("if-match", &*version.0));
        let headers = [condition, ("content-type", "application/json")];
        let response = self.send(Method::PUT, key, &headers, json.into(), traffic).await?;
        match response.status {
            StatusCode::OK => response.dated(Some(version_of(&response)?)),
            _ if is_conflict(&response) => response.dated(None),
            _ => Err(self.error(&response, "s3:PutObject")),
        }
    }

    /// Returns false if the server says that the object is not at `expected`.
    pub(super) async fn delete(&self, key: &str, expected: &Version) -> Result<bool> {
        let headers = [("if-match", &*expected.0)];
        let response =
            self.send(Method::DELETE, key, &headers, Bytes::new(), Traffic::Requests).await?;
        if response.status.is_success() || is_conflict(&response) {
            return Ok(response.status.is_success());
        }
        Err(self.error(&response, "s3:DeleteObject"))
    }

    pub(super) async fn list(&self, prefix: &str, cursor: Option<&str>) -> Result<Dated<Listing>> {
        let escape = |text: &str| utf8_percent_encode(text, QUERY_ESCAPES).to_string();
        let prefix = escape(&format!("{}{prefix}", self.url.prefix));
        let root = if self.root.is_empty() { "/" } else { &self.root };
        let mut path = format!("{root}?list-type=2&max-keys={PAGE_SIZE}&prefix={prefix}");
        path.extend(cursor.map(|cursor| format!("&continuation-token={}", escape(cursor))));
        let traffic = Traffic::Requests;
        let call =
            Call { method: Method::GET, path: &path, headers: &[], body: Bytes::new(), traffic };
        let response = self.connection.send(call).await?;
        let parsed = Listing::parse(&response.body);
        let (StatusCode::OK, Some(mut listing)) = (response.status, parsed) else {
            return Err(self.error(&response, "s3:ListBucket"));
        };
        for object in &mut listing.contents {
            object.key = object.key.strip_prefix(&self.url.prefix).unwrap_or_default().to_owned();
        }
        response.dated(listing)
    }

    async fn send(
        &self,
        method: Method,
        key: &str,
        headers: &[(&str, &str)],
        body: Bytes,
        traffic: Traffic,
    ) -> Result<Response> {
        let path = format!("{}/{}{key}", self.root, self.url.prefix);
        self.connection.send(Call { method, path: &path, headers, body, traffic }).await
    }

    fn error(&self, response: &Response, action: &str) -> Error {
        let S3Url { bucket, options, .. } = &self.url;
        let own_region = self.connection.region.as_str();
        let failure = Failure::of(response);
        if response.status == StatusCode::NOT_IMPLEMENTED {
            let message = format!(
                "the server at {} does not support conditions on {action}: upgrade it, or use \
                 another store",
                self.connection.endpoint()
            );
            return Error::new(ErrorKind::Unsupported, message);
        }
        let region = response.header("x-amz-bucket-region").or_else(|| element(response, "Region"));
        let fix = if let Some(region) = region.filter(|region| *region != own_region) {
            let moved = AwsOptions { region: Some(region.to_owned()), ..options.clone() };
            Some(format!("the bucket is in {region}, so use {}", self.url.with_options(moved)))
        } else if failure.code == "NoSuchBucket" {
            let place = options.cli_options(own_region);
            Some(format!("create it with `aws s3 mb s3://{bucket} {place}`"))
        } else if failure.is_access_denied() && action == "s3:GetObject" {
            // Without it, S3 does not reveal that an object is missing.
            Some(
                "allow s3:GetObject, and s3:ListBucket on the bucket, in the IAM policy".to_owned(),
            )
        } else {
            None
        };
        failure.into_error(action, fix)
    }
}

/// S3 sends 409 if two conditional writes overlap, and 404 for a condition on a missing object.
fn is_conflict(response: &Response) -> bool {
    matches!(response.status, StatusCode::PRECONDITION_FAILED | StatusCode::CONFLICT)
        || (response.status == StatusCode::NOT_FOUND && Failure::of(response).code == "NoSuchKey")
}

fn version_of(response: &Response) -> Result<Version> {
    let message = "the server's response has no ETag: check that the endpoint is an S3 server";
    // It is not a rejection, because a write may have been applied.
    let missing = || Error::new(ErrorKind::StoreUnavailable, message);
    response.header("etag").map(|etag| Version(etag.into())).ok_or_else(missing)
}
