//! Opens HTTP/1.1 connections. With HTTP/2, one dead connection would stall all requests.

use std::error::Error as StdError;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use leasehold_engine::raw::Env;
use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::{connect_within_limit, run_unless};
use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use leasehold_net::{Resolver, TlsOptions, tcp, tls};
use leasehold_record::Traffic;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio_rustls::TlsConnector;

use crate::Endpoint;

pub(crate) type Connection = SendRequest<Full<Bytes>>;
pub(crate) type Cause = Box<dyn StdError + Send + Sync>;

/// How to secure a connection to an `https` endpoint.
#[derive(Clone)]
pub enum Tls {
    /// With files, which are read for each new connection.
    Files(TlsOptions),
    /// With a configuration, and the name to expect if that is not the endpoint's host.
    Config(Arc<ClientConfig>, Option<String>),
}

/// Connects to `endpoint`. The connection is driven by the thread that `traffic` belongs to.
pub(crate) async fn open(
    env: &Env,
    endpoint: &Endpoint,
    tls: &Tls,
    resolver: &Arc<Resolver>,
    preferred_address: &Arc<AtomicUsize>,
    traffic: Traffic,
) -> Result<Connection> {
    let tls = if endpoint.uses_tls() { Some(tls.resolve(endpoint).await?) } else { None };
    let (mut sender, receiver) = oneshot::channel();
    let address = (endpoint.host(), endpoint.port());
    let preferred = Arc::clone(preferred_address);
    let resolver = Arc::clone(resolver);
    let client_env = env.clone();
    let task = Box::pin(async move {
        let connect = async {
            let host = resolver.resolve(&address.0, traffic == Traffic::Renewals).await?;
            let socket = tcp::connect(host, address.1, &preferred).await?;
            // A new client then waits for this server or the next, instead of suspecting its URL.
            client_env.record_server_reply();
            match tls {
                Some((connector, name)) => handshake(connector.connect(name, socket).await?).await,
                None => handshake(socket).await,
            }
        };
        let connect = async {
            let connected = connect_within_limit(&client_env, REQUEST_TIMEOUT, connect).await;
            connected.unwrap_or_else(|| Err("the server did not respond".into()))
        };
        match run_unless(sender.closed(), connect).await {
            Ok(Ok((connection, driver))) => {
                let _ = sender.send(Ok(connection));
                driver.await;
            }
            Ok(Err(cause)) => drop(sender.send(Err(cause))),
            Err(()) => {}
        }
    });
    match traffic {
        Traffic::Requests => env.spawn(task),
        Traffic::Renewals => env.spawn_watchdog(task),
    }
    let connected = receiver.await.map_err(|_| Error::closed())?;
    connected.map_err(|cause| transport_error(&format!("cannot connect to {endpoint}"), cause))
}

/// Returns the connection, and the future that does its I/O until it is dropped.
async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<(Connection, BoxFuture<'static, ()>), Cause> {
    let (connection, driver) = http1::handshake(TokioIo::new(stream)).await?;
    // A request that is in flight gets the error too.
    Ok((connection, Box::pin(async move { drop(driver.await) })))
}

pub(crate) fn transport_error(what: &str, cause: Cause) -> Error {
    let error = match tls::handshake_advice(&*cause) {
        Some(advice) => Error::new(ErrorKind::StoreFailed, format!("{what}: {advice}")),
        None => Error::new(ErrorKind::StoreUnavailable, what),
    };
    error.with_source(cause)
}

impl Tls {
    async fn resolve(&self, endpoint: &Endpoint) -> Result<(TlsConnector, ServerName<'static>)> {
        let (config, name) = match self {
            Self::Files(options) => (Arc::new(tls::client_config(options).await?), None),
            Self::Config(config, name) => (Arc::clone(config), name.clone()),
        };
        let name = name.unwrap_or_else(|| endpoint.host());
        let invalid = Error::invalid_input(format!("{name:?} is not a host name for TLS"));
        Ok((TlsConnector::from(config), ServerName::try_from(name).map_err(|_| invalid)?))
    }
}
