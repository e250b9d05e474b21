//! An HTTP client for one server. It sends each request once, and follows no redirect.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use http::header::{DATE, HOST, RETRY_AFTER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use leasehold_engine::raw::limits::{MAX_SEPARATE_RENEWALS, REQUEST_TIMEOUT};
use leasehold_engine::raw::runtime::within_limit;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{BootTime, Env};
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_net::Resolver;
use leasehold_record::{Dated, Traffic};
use tokio::sync::Semaphore;

use crate::connection::{self, Cause, Connection, transport_error};
use crate::{Endpoint, Tls};

/// The most connections for requests other than renewals.
const MAX_CONNECTIONS: usize = 16;
/// S3 closes a connection that has been idle for about 20 s.
const MAX_IDLE_TIME: Duration = Duration::from_secs(15);
/// If a request is given up after this long, its connection may have died without notice.
const SUSPICIOUS_SILENCE: Duration = Duration::from_millis(250);
/// The longest pause for a server that throttles without a `Retry-After`.
const MAX_THROTTLE_DELAY: Duration = Duration::from_secs(2);

/// The connections of one store to its server.
pub struct HttpClient {
    env: Env,
    endpoint: Endpoint,
    max_body_bytes: usize,
    resolver: Arc<Resolver>,
    preferred_address: Arc<AtomicUsize>,
    /// Since when the server has throttled every request.
    throttled_since: Mutex<Option<BootTime>>,
    requests: Pool,
    renewals: Pool,
}

struct Pool {
    permits: Semaphore,
    /// The most recently used is last.
    idle: Mutex<Vec<(Connection, BootTime)>>,
}

/// A complete response.
#[derive(Debug)]
pub struct Response {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
    sent: BootTime,
    received: BootTime,
}

impl HttpClient {
    /// Creates a client that connects at its first request. A longer body than `max_body_bytes` is an error.
    #[must_use]
    pub fn new(env: &Env, endpoint: Endpoint, max_body_bytes: usize) -> Self {
        let pool = |size| Pool { permits: Semaphore::new(size), idle: Mutex::default() };
        let preferred_address = Arc::default();
        Self {
            env: env.clone(),
            endpoint,
            max_body_bytes,
            resolver: Arc::new(Resolver::new(env)),
            preferred_address,
            throttled_since: Mutex::default(),
            requests: pool(MAX_CONNECTIONS),
            renewals: pool(MAX_SEPARATE_RENEWALS),
        }
    }

    /// Returns the server's address.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Sends `request`, whose URL is absolute. `tls` applies if a new connection is needed. A renewal
    /// waits for its response until the caller gives up.
    ///
    /// # Errors
    /// `StoreUnavailable` without a response in time; `StoreFailed` if TLS cannot be negotiated.
    pub async fn send(
        &self,
        request: Request<Bytes>,
        tls: &Tls,
        traffic: Traffic,
    ) -> Result<Response> {
        let pool = if traffic == Traffic::Renewals { &self.renewals } else { &self.requests };
        let permit = pool.permits.acquire().await.map_err(|_| Error::closed())?;
        let started = self.env.now();
        let address = self.preferred_address.load(Ordering::Relaxed);
        let mut guard = SilenceGuard { client: self, address, since: Some(started) };
        let exchange = async {
            let mut connection = match pool.take(started).await {
                Some(connection) => connection,
                None => {
                    let preferred = &self.preferred_address;
                    connection::open(
                        &self.env,
                        &self.endpoint,
                        tls,
                        &self.resolver,
                        preferred,
                        traffic,
                    )
                    .await?
                }
            };
            let response = self.exchange(&mut connection, request).await.map_err(|cause| {
                self.reconnect();
                transport_error(&format!("lost the connection to {}", self.endpoint), cause)
            })?;
            self.note_throttling(&response);
            if response.status.is_server_error() {
                self.leave_address(address);
            }
            // MinIO closes the connection after this status, without saying so.
            if response.status != StatusCode::PRECONDITION_FAILED
                && self.preferred_address.load(Ordering::Relaxed) == address
                && !pool.permits.is_closed()
            {
                lock(&pool.idle).push((connection, response.received));
            }
            Ok(response)
        };
        let mut exchange = pin!(exchange);
        if let Some(response) = within_limit(&self.env, REQUEST_TIMEOUT, &mut exchange).await {
            guard.since = None;
            return response;
        }
        drop((guard, permit));
        match traffic {
            Traffic::Renewals => exchange.await,
            Traffic::Requests => Err(Error::no_response()),
        }
    }

    /// Without a `Retry-After`, the pause grows for as long as the throttling lasts.
    fn note_throttling(&self, response: &Response) {
        let mut since = lock(&self.throttled_since);
        if ![StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE]
            .contains(&response.status)
        {
            return *since = None;
        }
        let duration = response.received.since(*since.get_or_insert(response.received));
        self.env.delay_retries(
            response.retry_after().unwrap_or((duration / 2).min(MAX_THROTTLE_DELAY)),
        );
    }

    async fn exchange(
        &self,
        connection: &mut Connection,
        request: Request<Bytes>,
    ) -> Result<Response, Cause> {
        const AGENT: &str = concat!("leasehold/", env!("CARGO_PKG_VERSION"));
        let (mut parts, body) = request.into_parts();
        let authority = parts.uri.authority().map_or("", |authority| authority.as_str());
        parts.headers.insert(HOST, authority.parse()?);
        parts.headers.insert(USER_AGENT, HeaderValue::from_static(AGENT));
        parts.uri = parts.uri.path_and_query().map_or("/", |path| path.as_str()).parse()?;
        let sent = self.env.now();
        let response = connection.send_request(Request::from_parts(parts, Full::new(body))).await?;
        let (parts, body) = response.into_parts();
        let body = self.read_body(body).await?;
        let received = self.env.now();
        self.env.record_response(sent);
        Ok(Response { status: parts.status, headers: parts.headers, body, sent, received })
    }

    /// Copies each chunk, because a list of tiny ones would take far more memory than their bytes.
    async fn read_body(&self, mut body: Incoming) -> Result<Bytes, Cause> {
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            let chunk = frame?.into_data().unwrap_or_default();
            if bytes.len() + chunk.len() > self.max_body_bytes {
                return Err(format!("the response exceeds {} bytes", self.max_body_bytes).into());
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes.into())
    }

    /// Moves on to the host's next address, unless another request has done so. A server that is cut off
    /// from its database still accepts connections.
    fn leave_address(&self, address: usize) {
        let next = address.wrapping_add(1);
        let relaxed = Ordering::Relaxed;
        if self.preferred_address.compare_exchange(address, next, relaxed, relaxed).is_ok() {
            self.reconnect();
        }
    }

    /// Closes the idle connections, so that the next requests open new ones.
    pub fn reconnect(&self) {
        lock(&self.requests.idle).clear();
        lock(&self.renewals.idle).clear();
    }

    /// Closes the idle connections, and fails later requests.
    pub fn close(&self) {
        self.requests.permits.close();
        self.renewals.permits.close();
        self.reconnect();
    }
}

impl Pool {
    async fn take(&self, now: BootTime) -> Option<Connection> {
        lock(&self.idle).retain(|(_, since)| now.since(*since) < MAX_IDLE_TIME);
        loop {
            let (mut connection, _) = lock(&self.idle).pop()?;
            if connection.ready().await.is_ok() {
                return Some(connection);
            }
        }
    }
}

/// Leaves the server if a request ends in silence. The idle connections most likely share its fate, and
/// each would cost a retry another timeout.
struct SilenceGuard<'a> {
    client: &'a HttpClient,
    address: usize,
    since: Option<BootTime>,
}

impl Drop for SilenceGuard<'_> {
    fn drop(&mut self) {
        let now = self.client.env.now();
        let limit = || self.client.env.time_limit(SUSPICIOUS_SILENCE);
        if self.since.is_some_and(|since| now.since(since) >= limit()) {
            self.client.leave_address(self.address);
        }
    }
}

impl Response {
    /// Parses a fuzzer's input: a status, a space and the body.
    #[cfg(feature = "fuzz")]
    #[doc(hidden)]
    pub fn from_fuzz_input(input: &str) -> Option<Self> {
        let (status, body) = input.split_once(' ')?;
        Some(Self {
            status: status.parse().ok()?,
            headers: HeaderMap::new(),
            body: body.to_owned().into(),
            sent: BootTime::default(),
            received: BootTime::default(),
        })
    }

    /// Returns a header's value.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the `Date` header, in seconds since the epoch.
    #[must_use]
    pub fn date(&self) -> Option<u64> {
        let date = httpdate::parse_http_date(self.header(DATE.as_str())?).ok()?;
        Some(date.duration_since(UNIX_EPOCH).ok()?.as_secs())
    }

    /// The header has seconds or a date (RFC 9110, section 10.2.3).
    fn retry_after(&self) -> Option<Duration> {
        let value = self.header(RETRY_AFTER.as_str())?;
        if let Ok(seconds) = value.parse() {
            return Some(Duration::from_secs(seconds));
        }
        let now = UNIX_EPOCH + Duration::from_secs(self.date()?);
        httpdate::parse_http_date(value).ok()?.duration_since(now).ok()
    }

    /// Returns `value` with the times of this response.
    ///
    /// # Errors
    /// `StoreUnavailable` if it has no `Date`. That is not a rejection, because a write has been applied.
    pub fn dated<T>(&self, value: T) -> Result<Dated<T>> {
        let message = "the server's response has no valid Date header, by which leases expire: \
            connect without the proxy that removes it";
        let date = self.date().ok_or_else(|| Error::new(ErrorKind::StoreUnavailable, message))?;
        Ok(Dated { value, date, sent: self.sent, received: self.received })
    }

    /// Returns whether the server is overloaded or failing, so that the request may succeed later.
    #[must_use]
    pub fn is_transient_failure(&self) -> bool {
        let status = self.status;
        matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT)
            || (status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED)
    }
}
