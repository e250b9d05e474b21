//! Authentication, and the defences against other web sites.
//!
//! Tokens are sent only in the `Authorization` header, never in a cookie, so a browser does not add
//! them to another site's requests. Reads on loopback need no token. The `Host` check protects them
//! from DNS rebinding, in which an attacker's domain starts to resolve to this server.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use subtle::ConstantTimeEq;

use super::{ApiError, App};
use crate::exit::{Failure, code};

const READ_TOKEN: &str = "LEASEHOLD_READ_TOKEN";
const WRITE_TOKEN: &str = "LEASEHOLD_WRITE_TOKEN";
const MIN_TOKEN_LEN: usize = 16;

const RESPONSE_HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// The tokens and host names that the server accepts.
pub(crate) struct Access {
    read_token: Option<String>,
    write_token: Option<String>,
    hosts: Vec<String>,
}

impl Access {
    /// Reads the tokens from the environment, for a server on `address`.
    ///
    /// # Errors
    /// Fails if a token is weak, or if other hosts could read without one.
    pub(crate) fn from_env(address: SocketAddr, hosts: Vec<String>) -> Result<Self, Failure> {
        let read_token = token(READ_TOKEN)?;
        let write_token = token(WRITE_TOKEN)?;
        let invalid_host =
            hosts.iter().find(|host| host.is_empty() || host.contains([':', '/', '*']));
        let problem = if read_token.is_none() && !address.ip().to_canonical().is_loopback() {
            format!("other hosts can connect to {address}: set {READ_TOKEN}")
        } else if read_token.is_some() && read_token == write_token {
            format!("{READ_TOKEN} and {WRITE_TOKEN} must differ")
        } else if let Some(host) = invalid_host {
            format!(
                "--allow-host {host:?}: expected a host name without a scheme, port or wildcard"
            )
        } else {
            return Ok(Self { read_token, write_token, hosts });
        };
        Err(Failure::new(code::USAGE, problem))
    }

    pub(super) fn allows_writes(&self) -> bool {
        self.write_token.is_some()
    }

    /// An attacker cannot rebind an IP address or `localhost`, so those are always accepted.
    fn check_host(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        let authority = header(headers, "host").and_then(|host| host.parse::<Authority>().ok());
        let host = authority.as_ref().map_or("", Authority::host);
        let mut names = self.hosts.iter().map(String::as_str).chain(["localhost"]);
        if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || names.any(|name| name.eq_ignore_ascii_case(host))
        {
            return Ok(());
        }
        Err(ApiError::forbidden(format!(
            "the host {host:?} is not allowed: pass it to --allow-host"
        )))
    }
}

fn token(variable: &str) -> Result<Option<String>, Failure> {
    let Some(value) = std::env::var_os(variable).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let is_valid =
        |it: &String| it.len() >= MIN_TOKEN_LEN && it.bytes().all(|byte| byte.is_ascii_graphic());
    value.into_string().ok().filter(is_valid).map(Some).ok_or_else(|| {
        let expected = format!("at least {MIN_TOKEN_LEN} ASCII characters without spaces");
        Failure::new(code::USAGE, format!("{variable} must be {expected}"))
    })
}

/// Checks the host of every request, and adds the security headers to every response.
pub(super) async fn protect(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let mut response = match app.access.check_host(request.headers()) {
        Ok(()) => next.run(request).await,
        Err(error) => error.into_response(),
    };
    for (name, value) in RESPONSE_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

pub(super) async fn require_read(
    State(app): State<Arc<App>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let Access { read_token, write_token, .. } = &app.access;
    let headers = request.headers();
    check_origin(headers)?;
    if read_token.is_some() && !read_token.iter().chain(write_token).any(|it| bears(headers, it)) {
        return Err(unauthenticated("the token is missing or wrong"));
    }
    Ok(next.run(request).await)
}

pub(super) async fn require_write(
    State(app): State<Arc<App>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    check_origin(request.headers())?;
    match &app.access.write_token {
        None => Err(ApiError::forbidden(format!("the server is read-only: set {WRITE_TOKEN}"))),
        Some(token) if bears(request.headers(), token) => Ok(next.run(request).await),
        Some(_) => Err(unauthenticated("the write token is missing or wrong")),
    }
}

/// Rejects a request that a browser sent for another origin, as Go's `http.CrossOriginProtection`
/// does. Other clients send neither header.
fn check_origin(headers: &HeaderMap) -> Result<(), ApiError> {
    let is_allowed = match (header(headers, "sec-fetch-site"), header(headers, "origin")) {
        (Some(site), _) => matches!(site, "same-origin" | "none"),
        (None, Some(origin)) => origin.split_once("://").map(|it| it.1) == header(headers, "host"),
        (None, None) => true,
    };
    is_allowed
        .then_some(())
        .ok_or_else(|| ApiError::forbidden("cross-origin requests are rejected"))
}

fn bears(headers: &HeaderMap, token: &str) -> bool {
    let credentials = header(headers, "authorization").and_then(|value| value.split_once(' '));
    credentials.is_some_and(|(scheme, given)| {
        scheme.eq_ignore_ascii_case("bearer") && given.as_bytes().ct_eq(token.as_bytes()).into()
    })
}

/// Returns a header's value, which is empty if it is not ASCII.
fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn unauthenticated(message: &str) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "UNAUTHENTICATED", message)
}
