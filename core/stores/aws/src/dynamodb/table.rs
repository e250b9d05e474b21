//! Calls the DynamoDB API on one table.

use http::Method;
use leasehold_engine::raw::Env;
use leasehold_engine::{Error, Result};
use leasehold_http::{Response, parse_json};
use leasehold_record::{Dated, Traffic};
use serde_json::Value;

use super::DynamoDbUrl;
use crate::connection::{Call, Connection};
use crate::error::Failure;
use crate::options::aws_endpoint;

/// The attribute that the table's time to live should name.
pub(super) const TTL_ATTRIBUTE: &str = "expires_at";

pub(super) struct Table {
    pub(super) url: DynamoDbUrl,
    pub(super) connection: Connection,
}

impl Table {
    pub(super) fn new(url: &DynamoDbUrl, env: &Env) -> Result<Self> {
        let region = url.options.region.as_deref().unwrap_or_default();
        let endpoint = match &url.options.endpoint {
            Some(endpoint) => endpoint.clone(),
            None => aws_endpoint("dynamodb", region)?,
        };
        let connection = Connection::new(env, &url.options, "dynamodb", region, endpoint);
        Ok(Self { url: url.clone(), connection })
    }

    /// Calls `action`, and returns its result, or `None` if its condition has failed.
    pub(super) async fn call(
        &self,
        action: &str,
        mut request: Value,
        traffic: Traffic,
    ) -> Result<Dated<Option<Value>>> {
        request["TableName"] = self.url.table.as_str().into();
        let target = format!("DynamoDB_20120810.{action}");
        let headers = [("content-type", "application/x-amz-json-1.0"), ("x-amz-target", &target)];
        let body = request.to_string().into();
        let call = Call { method: Method::POST, path: "/", headers: &headers, body, traffic };
        let response = self.connection.send(call).await?;
        match parse_json(&response.body) {
            result @ Value::Object(_) if response.status.is_success() => {
                response.dated(Some(result))
            }
            _ if Failure::of(&response).code == "ConditionalCheckFailedException" => {
                response.dated(None)
            }
            _ => Err(self.error(&response, action)),
        }
    }

    fn error(&self, response: &Response, action: &str) -> Error {
        let failure = Failure::of(response);
        let has_other_key =
            failure.code == "ValidationException" && failure.message.contains("key");
        let fix = if failure.code == "ResourceNotFoundException" {
            Some(format!("create the table with {}", self.create_commands()))
        } else {
            has_other_key.then(|| {
                format!(
                    "the table needs the string `id` as its only key: {}",
                    self.create_commands()
                )
            })
        };
        failure.into_error(&format!("dynamodb:{action}"), fix)
    }

    fn create_commands(&self) -> String {
        format!(
            "`aws dynamodb create-table {} --attribute-definitions AttributeName=id,AttributeType=S \
             --key-schema AttributeName=id,KeyType=HASH --billing-mode PAY_PER_REQUEST`, and then {}",
            self.cli_options(),
            self.ttl_command()
        )
    }

    pub(super) fn ttl_command(&self) -> String {
        format!(
            "`aws dynamodb update-time-to-live {} --time-to-live-specification \
             Enabled=true,AttributeName={TTL_ATTRIBUTE}`",
            self.cli_options()
        )
    }

    fn cli_options(&self) -> String {
        let place = self.url.options.cli_options(&self.connection.region);
        format!("--table-name {} {place}", self.url.table)
    }
}
