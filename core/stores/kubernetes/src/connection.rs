//! Sends authenticated requests to the API server.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode};
use leasehold_engine::raw::Env;
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::{Endpoint, HttpClient, Refreshed, Response};
use leasehold_record::Traffic;
use serde_json::Value;

use crate::access::Access;
use crate::url::Cluster;

/// A page of the largest entries has 22 MB.
const MAX_BODY_BYTES: usize = 32 << 20;

pub(crate) struct Connection {
    env: Env,
    access: Refreshed<Access>,
    /// It keeps the server that the configuration named first.
    http: OnceLock<HttpClient>,
    is_closed: AtomicBool,
}

impl Connection {
    pub(crate) fn new(env: &Env, cluster: Cluster) -> Self {
        let load_env = env.clone();
        let access = Refreshed::new(env, move || Access::load(load_env.clone(), cluster.clone()));
        Self { env: env.clone(), access, http: OnceLock::new(), is_closed: AtomicBool::new(false) }
    }

    /// Sends a request. It is repeated only if the server has refused its credentials, which may have been
    /// replaced since they were read.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        traffic: Traffic,
    ) -> Result<Response> {
        let body = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
        let mut may_repeat = true;
        loop {
            let access = self.access.get().await?;
            let http = self.http_client(&access.endpoint)?;
            let mut request = Request::builder()
                .method(method.clone())
                .uri(format!("{}{path}", access.endpoint))
                .header(ACCEPT, "application/json")
                .header(CONTENT_TYPE, "application/json");
            if let Some(authorization) = &access.authorization {
                request = request.header(AUTHORIZATION, authorization);
            }
            let invalid =
                |_| Error::invalid_input("the token for Kubernetes is not one line of text");
            let request = request.body(body.clone()).map_err(invalid)?;
            let response = http.send(request, &access.tls, traffic).await?;
            if response.status != StatusCode::UNAUTHORIZED || !std::mem::take(&mut may_repeat) {
                return Ok(response);
            }
            self.access.discard(&access);
            // A connection keeps the client certificate that it was opened with.
            http.reconnect();
        }
    }

    fn http_client(&self, endpoint: &Endpoint) -> Result<&HttpClient> {
        if self.is_closed.load(Ordering::Acquire) {
            return Err(Error::closed());
        }
        let http =
            self.http.get_or_init(|| HttpClient::new(&self.env, endpoint.clone(), MAX_BODY_BYTES));
        if http.endpoint() == endpoint {
            return Ok(http);
        }
        let message = format!(
            "the kubeconfig now names the server {endpoint}, but this client's locks are on {}: \
             create a new client",
            http.endpoint()
        );
        Err(Error::new(ErrorKind::StoreFailed, message))
    }

    /// Returns the server's address, once a request has been sent.
    pub(crate) fn endpoint(&self) -> Option<&Endpoint> {
        self.http.get().map(HttpClient::endpoint)
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.http.get().inspect(|http| http.close());
    }
}
