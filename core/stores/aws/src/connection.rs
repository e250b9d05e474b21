//! Sends signed requests to one AWS service.

use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use http::{Method, Request};
use leasehold_engine::raw::Env;
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_http::{Endpoint, HttpClient, Refreshed, Response, Tls, sha256_hex};
use leasehold_record::Traffic;
use reqsign_aws_core::signing::{SigV4SigningOptions, sign_request_parts};
use reqsign_aws_core::{Credential, PercentEncodingMode};
use reqsign_core::time::Timestamp;

use crate::context::Ring;
use crate::credentials;
use crate::error::Failure;
use crate::options::AwsOptions;

/// A page of DynamoDB has 1 MB before it is escaped, and no other response is larger.
pub(crate) const MAX_BODY_BYTES: usize = 4 << 20;

pub(crate) struct Connection {
    env: Env,
    service: &'static str,
    pub(crate) region: String,
    http: HttpClient,
    tls: Tls,
    credentials: Refreshed<Credential>,
    /// The server's time minus this host's, in seconds. A signature's time must be within minutes of the
    /// server's, and no client's wall clock may matter.
    clock_offset: AtomicI64,
}

/// A request before it is signed.
pub(crate) struct Call<'a> {
    pub(crate) method: Method,
    /// The path and the query, percent-encoded.
    pub(crate) path: &'a str,
    pub(crate) headers: &'a [(&'a str, &'a str)],
    pub(crate) body: Bytes,
    pub(crate) traffic: Traffic,
}

impl Connection {
    pub(crate) fn new(
        env: &Env,
        options: &AwsOptions,
        service: &'static str,
        region: &str,
        endpoint: Endpoint,
    ) -> Self {
        let source = (env.clone(), options.clone());
        let load = move || credentials::load(source.0.clone(), source.1.clone());
        Self {
            env: env.clone(),
            service,
            region: region.to_owned(),
            http: HttpClient::new(env, endpoint, MAX_BODY_BYTES),
            tls: options.tls(),
            credentials: Refreshed::new(env, load),
            clock_offset: AtomicI64::new(0),
        }
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        self.http.endpoint()
    }

    /// Sends a request. It is repeated only if the server has refused its signature, whose credentials or
    /// time may have been out of date.
    pub(crate) async fn send(&self, call: Call<'_>) -> Result<Response> {
        let mut may_repeat = true;
        loop {
            let credential = self.credentials.get().await?;
            let request = self.sign(&call, &credential)?;
            let response = self.http.send(request, &self.tls, call.traffic).await?;
            if let Some(date) = response.date().and_then(|date| i64::try_from(date).ok()) {
                self.clock_offset.store(date - self.wall_seconds(), Ordering::Relaxed);
            }
            let is_refused =
                response.status.is_client_error() && Failure::of(&response).concerns_signature();
            if !is_refused || !std::mem::take(&mut may_repeat) {
                return Ok(response);
            }
            self.credentials.discard(&credential);
        }
    }

    fn sign(&self, call: &Call<'_>, credential: &Credential) -> Result<Request<Bytes>> {
        let cannot_sign = || Error::new(ErrorKind::StoreFailed, "cannot sign the request to AWS");
        let mut request = Request::builder()
            .method(call.method.clone())
            .uri(format!("{}{}", self.endpoint(), call.path))
            .header("x-amz-content-sha256", sha256_hex(&call.body));
        for (name, value) in call.headers {
            request = request.header(*name, *value);
        }
        let request = request.body(()).map_err(|cause| cannot_sign().with_source(cause))?;
        let (mut parts, ()) = request.into_parts();
        let options = SigV4SigningOptions {
            service: self.service,
            region: &self.region,
            percent_encoding_mode: PercentEncodingMode::Single,
            uses_s3_express_session_token: false,
        };
        Timestamp::from_second(self.wall_seconds() + self.clock_offset.load(Ordering::Relaxed))
            .and_then(|now| sign_request_parts(&Ring, &mut parts, credential, None, now, options))
            .map_err(|cause| cannot_sign().with_source(cause))?;
        Ok(Request::from_parts(parts, call.body.clone()))
    }

    fn wall_seconds(&self) -> i64 {
        i64::try_from(self.env.timestamp().wall_us / 1_000_000).unwrap_or_default()
    }

    pub(crate) fn close(&self) {
        self.http.close();
    }
}
