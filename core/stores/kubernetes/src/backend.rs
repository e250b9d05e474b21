//! Implements [`RecordBackend`] on the Lease API.

use std::time::Duration;

use http::{Method, StatusCode};
use leasehold_engine::raw::Env;
use leasehold_engine::{BoxFuture, Finding, Result};
use leasehold_http::{GracePeriod, LOAD_TIMEOUT, Response};
use leasehold_record::{
    Dated, Key, ListQuery, Page, Record, RecordBackend, Stored, Traffic, Version,
};
use serde_json::{Value, json};
use url::form_urlencoded;

use crate::KubernetesUrl;
use crate::connection::Connection;
use crate::error::{is_missing, lease_object, object};
use crate::keys::lease_name;
use crate::lease::{self, KIND_LABEL, MANAGED_BY_LABEL};
use crate::url::Cluster;

const PAGE_SIZE: &str = "250";

pub(crate) struct KubernetesBackend {
    env: Env,
    connection: Connection,
    /// For reads and for writes. A Role may well permit only the former.
    read_grace: GracePeriod,
    write_grace: GracePeriod,
    namespace: String,
    prefix: String,
    /// Only a kubeconfig can name a program that supplies credentials.
    uses_kubeconfig: bool,
}

impl KubernetesBackend {
    pub(crate) fn new(url: &KubernetesUrl, env: &Env) -> Self {
        let connection = Connection::new(env, url.cluster.clone());
        let uses_kubeconfig = matches!(url.cluster, Cluster::Context { .. });
        Self {
            env: env.clone(),
            connection,
            read_grace: GracePeriod::default(),
            write_grace: GracePeriod::default(),
            namespace: url.namespace.clone(),
            prefix: url.prefix.clone(),
            uses_kubeconfig,
        }
    }

    /// Returns the Lease in a response, or `None` if it is missing or the write had a conflict.
    fn lease_in(&self, response: &Response, verb: &str) -> Result<Option<Value>> {
        let is_read = verb == "get";
        let grace = if is_read { &self.read_grace } else { &self.write_grace };
        let result =
            if is_missing(response) || (!is_read && response.status == StatusCode::CONFLICT) {
                Ok(None)
            } else {
                lease_object(response, verb, &self.namespace).map(Some)
            };
        if matches!(response.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return result.map_err(|error| grace.on_refusal(self.env.now(), error));
        }
        result.inspect(|_| grace.on_success())
    }

    fn collection(&self) -> String {
        format!("/apis/coordination.k8s.io/v1/namespaces/{}/leases", self.namespace)
    }

    fn path(&self, key: &Key) -> String {
        format!("{}/{}", self.collection(), lease_name(&self.prefix, key))
    }
}

impl RecordBackend for KubernetesBackend {
    /// Without a `resourceVersion`, the server does not answer from a stale cache.
    fn read<'a>(
        &'a self,
        key: &'a Key,
        traffic: Traffic,
    ) -> BoxFuture<'a, Result<Dated<Option<Stored>>>> {
        Box::pin(async move {
            let response =
                self.connection.send(Method::GET, &self.path(key), None, traffic).await?;
            let Some(found) = self.lease_in(&response, "get")? else { return response.dated(None) };
            response.dated(lease::parse(found, &self.prefix, Some(&key.name))?)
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
            let (verb, method, path) = match expected {
                Some(_) => ("update", Method::PUT, self.path(key)),
                None => ("create", Method::POST, self.collection()),
            };
            let body = lease::build(&self.prefix, key, expected, record);
            let response = self.connection.send(method, &path, Some(&body), traffic).await?;
            response.dated(self.lease_in(&response, verb)?.map(lease::version_of))
        })
    }

    fn delete<'a>(&'a self, key: &'a Key, expected: &'a Version) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let metadata = &lease::object_of(expected)["metadata"];
            let version = &metadata["resourceVersion"];
            let options =
                json!({"preconditions": {"uid": metadata["uid"], "resourceVersion": version}});
            let path = self.path(key);
            let send =
                self.connection.send(Method::DELETE, &path, Some(&options), Traffic::Requests);
            let response = send.await?;
            if response.status == StatusCode::CONFLICT || is_missing(&response) {
                return Ok(());
            }
            object(&response, "delete", &self.namespace).map(drop)
        })
    }

    fn list<'a>(
        &'a self,
        query: &'a ListQuery<'a>,
        cursor: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Dated<Page>>> {
        Box::pin(async move {
            let mut selector = format!("{KIND_LABEL}={}", query.kind.name());
            if !query.min_age.is_zero() {
                // A sweep. It must not delete a Lease that a chart or another elector has created.
                selector += &format!(",{MANAGED_BY_LABEL}=leasehold");
            }
            let parameters = form_urlencoded::Serializer::new(String::new())
                .extend_pairs([("labelSelector", selector.as_str()), ("limit", PAGE_SIZE)])
                .extend_pairs(cursor.map(|cursor| ("continue", cursor)))
                .finish();
            let path = format!("{}?{parameters}", self.collection());
            let response =
                self.connection.send(Method::GET, &path, None, Traffic::Requests).await?;
            let list = object(&response, "list", &self.namespace)?;
            response.dated(lease::parse_list(list, &self.prefix)?)
        })
    }

    fn login_timeout(&self) -> Duration {
        if self.uses_kubeconfig { LOAD_TIMEOUT } else { Duration::ZERO }
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(crate::diagnose::run(&self.connection, &self.namespace, findings))
    }

    fn close(&self) {
        self.connection.close();
    }
}
