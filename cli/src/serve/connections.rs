//! Accepts connections, and limits what a client without a token can occupy.
//!
//! `axum::serve` has no timeouts, so this uses hyper directly.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use axum::serve::Listener;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::ApiError;

/// The time allowed for a request's header, and again for its body.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_BODY_BYTES: usize = 64 << 10;
const MAX_CONNECTIONS: usize = 1024;

/// Serves each connection in its own task.
pub(super) async fn accept(mut listener: TcpListener, router: Router) -> Infallible {
    let limit = connection_limit();
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= limit {
            connections.join_next().await;
        }
        // Unlike tokio's method, this one retries after an error, such as a lack of descriptors.
        let (stream, peer) = Listener::accept(&mut listener).await;
        connections.spawn(serve(stream, peer, router.clone()));
    }
}

/// Leaves half of the process's file descriptors for the stores and the audit log.
fn connection_limit() -> usize {
    let descriptors = crate::supervise::descriptor_limit().unwrap_or(u64::MAX);
    usize::try_from(descriptors / 2).unwrap_or(usize::MAX).clamp(1, MAX_CONNECTIONS)
}

async fn serve(stream: TcpStream, peer: SocketAddr, router: Router) {
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(ConnectInfo(peer));
        router.call(request)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(READ_TIMEOUT)
        // Otherwise a client could keep its connection by sending requests and reading no response.
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = connection.await {
        tracing::debug!(%peer, %error, "the connection failed");
    }
}

/// Reads the whole body before the handler runs. The handler itself has no time limit, because a
/// release request waits for its grace period.
pub(super) async fn read_body(request: Request, next: Next) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    let read = tokio::time::timeout(READ_TIMEOUT, axum::body::to_bytes(body, MAX_BODY_BYTES));
    let Ok(body) = read.await else {
        let message = format!("the request's body did not arrive within {READ_TIMEOUT:?}");
        return Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, "REQUEST_TIMEOUT", message));
    };
    let body = body.map_err(|cause| {
        ApiError::invalid_input(format!("cannot read the request's body: {cause}"))
    })?;
    Ok(next.run(Request::from_parts(parts, body.into())).await)
}
