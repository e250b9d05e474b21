//! Implements [`RecordBackend`] on a bucket.

use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_engine::raw::Env;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::{BoxFuture, Finding, Result};
use leasehold_record::{
    Dated, Key, ListQuery, Page, Record, RecordBackend, Stored, Traffic, Version,
};
use reqsign_core::time::Timestamp;
use tokio::sync::OnceCell;

use super::S3Url;
use super::bucket::{Bucket, Listed};
use super::cache::ListedObjects;
use super::keys::{list_prefix, object_key};
use crate::probe::{Probe, WRONG_VERSION};

pub(super) const PROBE_KEY: &str = "probe/conditions.json";
/// A listing leaves half of the connections to locks.
const READ_BATCH: usize = 8;

pub(super) struct S3Backend {
    pub(super) env: Env,
    pub(super) bucket: Bucket,
    probe: Probe,
    can_sweep: OnceCell<bool>,
    listed: Mutex<ListedObjects>,
}

impl S3Backend {
    pub(super) fn new(url: &S3Url, env: &Env) -> Result<Self> {
        let probe = Probe::new(url.options.endpoint.clone());
        let bucket = Bucket::new(url, env)?;
        Ok(Self {
            env: env.clone(),
            bucket,
            probe,
            can_sweep: OnceCell::new(),
            listed: Mutex::default(),
        })
    }

    pub(super) async fn ensure_conditional_writes(&self) -> Result<()> {
        let write = async |expected: Option<Version>| {
            Ok(self.put_marker(PROBE_KEY, expected.as_ref()).await?.is_some())
        };
        self.probe.ensure_passed(write).await
    }

    async fn enforces_conditions_of_deletion(&self) -> Result<bool> {
        let key = format!("probe/{}.json", self.env.attempt_id().to_hex());
        let Some(version) = self.put_marker(&key, None).await? else { return Ok(false) };
        if self.bucket.delete(&key, &Version(WRONG_VERSION.into())).await? {
            return Ok(false);
        }
        self.bucket.delete(&key, &version).await?;
        match self.put_marker(&key, Some(&version)).await? {
            Some(recreated) => self.bucket.delete(&key, &recreated).await.map(|_| false),
            None => Ok(true),
        }
    }

    async fn put_marker(&self, key: &str, expected: Option<&Version>) -> Result<Option<Version>> {
        Ok(self.bucket.put(key, expected, "{}".to_owned(), Traffic::Requests).await?.value)
    }

    /// Returns `None` for an object that is gone, or that is not the record that its key stands for.
    async fn read_listed(&self, object: &Listed) -> Result<Option<Stored>> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./~".contains(c);
        if object.key.matches('/').count() != 1 || !object.key.chars().all(is_plain) {
            return Ok(None);
        }
        let mut found = lock(&self.listed).get_unchanged(object);
        if found.is_none() {
            found = self.bucket.get(&object.key, Traffic::Requests).await?.value;
            found.as_ref().inspect(|found| lock(&self.listed).insert(&object.key, found));
        }
        Ok(found.and_then(|(json, version)| {
            Some(Stored { record: Record::decode(&json, &object.key).ok()?, version })
        }))
    }
}

impl RecordBackend for S3Backend {
    fn read<'a>(
        &'a self,
        key: &'a Key,
        traffic: Traffic,
    ) -> BoxFuture<'a, Result<Dated<Option<Stored>>>> {
        Box::pin(async move {
            let key = object_key(key);
            let response = self.bucket.get(&key, traffic).await?;
            let Some((json, version)) = response.value.clone() else {
                return Ok(response.with(None));
            };
            let record = Record::decode(&json, &self.bucket.location(&key))?;
            Ok(response.with(Some(Stored { record, version })))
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
            self.bucket.put(&object_key(key), expected, record.encode(""), traffic).await
        })
    }

    fn delete<'a>(&'a self, key: &'a Key, expected: &'a Version) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.bucket.delete(&object_key(key), expected).await.map(drop) })
    }

    fn list<'a>(
        &'a self,
        query: &'a ListQuery<'a>,
        cursor: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Dated<Page>>> {
        Box::pin(async move {
            let mut response =
                self.bucket.list(&list_prefix(query.kind, query.prefix), cursor).await?;
            let newest = response.date.saturating_sub(query.min_age.as_secs());
            let is_recent = |object: &Listed| {
                let modified = object.last_modified.parse().map(Timestamp::as_second);
                !query.min_age.is_zero() && modified.is_ok_and(|time| time.unsigned_abs() > newest)
            };
            response.value.contents.retain(|object| !is_recent(object));
            let mut records = Vec::new();
            for batch in response.value.contents.chunks(READ_BATCH) {
                let found =
                    try_join_all(batch.iter().map(|object| self.read_listed(object))).await?;
                records.extend(found.into_iter().flatten());
            }
            let next = response.value.next_continuation_token.take();
            Ok(response.with(Page { records, next }))
        })
    }

    fn can_sweep(&self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let is_aws = self.bucket.url.options.endpoint.is_none();
            let check = || self.enforces_conditions_of_deletion();
            Ok(is_aws || *self.can_sweep.get_or_try_init(check).await?)
        })
    }

    fn login_timeout(&self) -> Duration {
        self.bucket.url.options.login_timeout()
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(super::diagnose::run(self, findings))
    }

    fn close(&self) {
        self.bucket.connection.close();
    }
}
