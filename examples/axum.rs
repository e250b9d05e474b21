//! An axum service with a lock per invoice, which shuts down gracefully. See `docs/rust.md`.

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use leasehold::{Client, ErrorKind, Lease};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let client = leasehold::connect_default()?;
    client.ping().await?; // fails at startup if the URL is wrong

    let app = Router::new().route("/invoices/{id}/send", post(send)).with_state(client.clone());
    let address = std::env::var("ADDRESS").unwrap_or_else(|_| "127.0.0.1:3000".to_owned());
    let listener = TcpListener::bind(address).await?;
    let stop = stop_signal()?;
    println!("listening on {}", listener.local_addr()?);

    // The requests in flight finish first, and then any background work that holds a lease.
    axum::serve(listener, app).with_graceful_shutdown(stop).await?;
    if !client.close(Duration::from_secs(10)).await {
        eprintln!("some work did not finish, so its locks will expire");
    }
    Ok(())
}

async fn send(State(client): State<Client>, Path(id): Path<u64>) -> Result<String, StatusCode> {
    let lock = client.lock(format!("invoice:{id}")).wait(Duration::from_secs(5));
    let sent = lock.with_lock(async move |lease| send_invoice(id, lease).await).await;
    sent.flatten().map_err(|error| match error.kind() {
        ErrorKind::Timeout => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    })
}

/// Replace this with your work, and send the fencing token with each write.
#[allow(clippy::disallowed_methods, reason = "it stands for the application's work")]
async fn send_invoice(id: u64, lease: &Lease) -> leasehold::Result<String> {
    tokio::time::sleep(Duration::from_millis(100)).await;
    Ok(format!("sent invoice {id} with fencing token {}\n", lease.fencing_token()?))
}

/// Returns a future that completes at SIGTERM, or on Windows at Ctrl-C.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut signal = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut signal = tokio::signal::windows::ctrl_c()?;
    Ok(async move {
        signal.recv().await;
        println!("shutting down");
    })
}
