//! Implements [`RecordBackend`] on a table. An item has the key `id`, the `record`, its `write_id`, and
//! `expires_at` for the table's time to live.

use std::time::Duration;

use leasehold_engine::raw::Env;
use leasehold_engine::{BoxFuture, Error, ErrorKind, Finding, Result};
use leasehold_record::{
    Dated, Key, Kind, ListQuery, Page, RETENTION, Record, RecordBackend, Stored, Traffic, Version,
};
use serde_json::{Value, json};

use super::DynamoDbUrl;
use super::table::{TTL_ATTRIBUTE, Table};
use crate::probe::Probe;

pub(super) const PROBE_ID: &str = "probe/conditions";

pub(crate) struct DynamoDbBackend {
    pub(super) table: Table,
    probe: Probe,
}

impl DynamoDbBackend {
    pub(crate) fn new(url: &DynamoDbUrl, env: &Env) -> Result<Self> {
        Ok(Self { table: Table::new(url, env)?, probe: Probe::new(url.options.endpoint.clone()) })
    }

    fn id(&self, kind: Kind, name: &str) -> String {
        format!("{}/{}{name}", kind.name(), self.table.url.prefix)
    }

    pub(super) async fn get(&self, id: &str, traffic: Traffic) -> Result<Dated<Value>> {
        let request = json!({"Key": {"id": {"S": id}}, "ConsistentRead": true});
        let mut response = self.table.call("GetItem", request, traffic).await?;
        let item = response.value.take().unwrap_or_default()["Item"].take();
        Ok(response.with(item))
    }

    /// Returns whether the item was at `expected`.
    async fn put(
        &self,
        item: Value,
        expected: Option<&Version>,
        traffic: Traffic,
    ) -> Result<Dated<bool>> {
        let mut request = condition(expected);
        request["Item"] = item;
        let response = self.table.call("PutItem", request, traffic).await?;
        Ok(response.with(response.value.is_some()))
    }

    pub(super) async fn put_probe(&self, expected: Option<Version>) -> Result<bool> {
        let item = json!({"id": {"S": PROBE_ID}, "write_id": {"S": "probe"}});
        Ok(self.put(item, expected.as_ref(), Traffic::Requests).await?.value)
    }

    pub(super) async fn ensure_conditional_writes(&self) -> Result<()> {
        self.probe.ensure_passed(|expected| self.put_probe(expected)).await
    }

    pub(crate) fn parse_page(&self, result: &Value) -> Result<Page> {
        let items = result["Items"].as_array().ok_or_else(|| {
            Error::new(ErrorKind::StoreFailed, "the response to dynamodb:Scan has no list of items")
        })?;
        // One damaged item does not hide the others. Its own lock reports it.
        let records = items.iter().filter_map(|item| self.parse(item).ok()).collect();
        let next = result["LastEvaluatedKey"]["id"]["S"].as_str().map(str::to_owned);
        Ok(Page { records, next })
    }

    fn parse(&self, item: &Value) -> Result<Stored> {
        let text = |attribute: &str| item[attribute]["S"].as_str().unwrap_or_default();
        let location = format!("the item {:?} of table {}", text("id"), self.table.url.table);
        let mut record = Record::decode(text("record").as_bytes(), &location)?;
        record.strip_prefix(&self.table.url.prefix);
        Ok(Stored { record, version: Version(text("write_id").into()) })
    }
}

impl RecordBackend for DynamoDbBackend {
    fn read<'a>(
        &'a self,
        key: &'a Key,
        traffic: Traffic,
    ) -> BoxFuture<'a, Result<Dated<Option<Stored>>>> {
        Box::pin(async move {
            let response = self.get(&self.id(key.kind, key.name.as_str()), traffic).await?;
            let item = Some(&response.value).filter(|item| !item.is_null());
            Ok(response.with(item.map(|item| self.parse(item)).transpose()?))
        })
    }

    fn write<'a>(
        &'a self,
        key: &'a Key,
        expected: Option<&'a Version>,
        record: &'a Record,
        traffic: Traffic,
    ) -> BoxFuture<'a, Result<Dated<Option<Version>>>> {
        Box::pin(async move {
            self.ensure_conditional_writes().await?;
            let mut item = json!({
                "id": {"S": self.id(key.kind, key.name.as_str())},
                "record": {"S": record.encode(&self.table.url.prefix)},
                "write_id": {"S": record.write_id()},
            });
            if let Some(micros) = record.deletable_at(RETENTION) {
                item[TTL_ATTRIBUTE] = json!({"N": micros.div_ceil(1_000_000).to_string()});
            }
            let response = self.put(item, expected, traffic).await?;
            Ok(response.with(response.value.then(|| Version(record.write_id().into()))))
        })
    }

    fn delete<'a>(&'a self, key: &'a Key, expected: &'a Version) -> BoxFuture<'a, Result<()>> {
        let mut request = condition(Some(expected));
        request["Key"] = json!({"id": {"S": self.id(key.kind, key.name.as_str())}});
        Box::pin(async move {
            self.table.call("DeleteItem", request, Traffic::Requests).await.map(drop)
        })
    }

    fn list<'a>(
        &'a self,
        query: &'a ListQuery<'a>,
        cursor: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Dated<Page>>> {
        Box::pin(async move {
            let mut request = json!({
                "ConsistentRead": true,
                "FilterExpression": "begins_with(id, :prefix)",
                "ExpressionAttributeValues": {":prefix": {"S": self.id(query.kind, query.prefix)}},
            });
            if let Some(id) = cursor {
                request["ExclusiveStartKey"] = json!({"id": {"S": id}});
            }
            let mut response = self.table.call("Scan", request, Traffic::Requests).await?;
            let result = response.value.take().unwrap_or_default();
            Ok(response.with(self.parse_page(&result)?))
        })
    }

    fn login_timeout(&self) -> Duration {
        self.table.url.options.login_timeout()
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(super::diagnose::run(self, findings))
    }

    fn close(&self) {
        self.table.connection.close();
    }
}

/// Returns a request that applies only to an item at `expected`.
fn condition(expected: Option<&Version>) -> Value {
    match expected {
        None => json!({"ConditionExpression": "attribute_not_exists(id)"}),
        Some(version) => json!({
            "ConditionExpression": "write_id = :expected",
            "ExpressionAttributeValues": {":expected": {"S": &*version.0}},
        }),
    }
}
