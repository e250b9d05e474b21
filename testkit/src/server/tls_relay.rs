//! Accepts plain connections, and forwards them to a server with TLS.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use leasehold::raw::runtime::run_unless;
use leasehold_net::{TlsOptions, TlsVerify};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio_rustls::TlsConnector;

use super::ports::free_port;

/// It stops when it is dropped.
#[derive(Debug)]
pub(super) struct TlsRelay {
    pub(super) address: SocketAddr,
    _stop: oneshot::Sender<()>,
}

impl TlsRelay {
    pub(super) fn start(target: SocketAddr) -> Self {
        let bind = || std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, free_port())).ok();
        let listener = std::iter::repeat_with(bind).flatten().next().expect("a free port");
        let address = listener.local_addr().expect("the listener has an address");
        listener.set_nonblocking(true).expect("configure the listener");
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
            let serve = run_unless(stopped, serve(listener, target));
            let _ = runtime.expect("start a runtime").block_on(serve);
        };
        leasehold::raw::sys::thread("tls-relay", run).expect("start the relay");
        Self { address, _stop: stop }
    }
}

async fn serve(listener: std::net::TcpListener, target: SocketAddr) {
    let listener = TcpListener::from_std(listener).expect("register the listener");
    let options = TlsOptions { verify: TlsVerify::None, ..TlsOptions::default() };
    let config = leasehold_net::tls::client_config(&options).await.expect("configure TLS");
    let connector = TlsConnector::from(Arc::new(config));
    while let Ok((client, _)) = listener.accept().await {
        let relay = relay(client, target, connector.clone());
        leasehold::raw::runtime::spawn_here(async move { drop(relay.await) });
    }
}

async fn relay(
    mut client: TcpStream,
    target: SocketAddr,
    tls: TlsConnector,
) -> std::io::Result<()> {
    let server = TcpStream::connect(target).await?;
    server.set_nodelay(true)?;
    client.set_nodelay(true)?;
    let mut server = tls.connect(target.ip().into(), server).await?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
}
