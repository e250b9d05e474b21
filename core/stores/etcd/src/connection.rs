//! Connections to the members of a cluster, with failover.
//!
//! tonic's balancer would keep sending requests to a member that is partitioned or paused. A [`Pool`]
//! instead uses one member until a request fails or times out there, and then moves to the next.
//! Once that member has responded, the client's other pool follows without a timeout of its own.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Channel, Client, ConnectOptions, Txn, TxnResponse};
use futures_util::future::Shared;
use leasehold_engine::raw::limits::MAX_RESPONSE_BYTES;
use leasehold_engine::raw::runtime::{read_file, timeout_at};
use leasehold_engine::raw::session::{Task, spawn_shared};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{Env, record_if_reply};
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_net::TlsOptions;
use leasehold_net::tls::{handshake_advice, system_certificates};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use super::EtcdUrl;
use super::error::{convert, convert_login, root_cause};

/// How long a member may be silent before the next one is tried. The second try gets twice as long.
const REQUEST_SILENCE: Duration = Duration::from_millis(1500);
/// Shorter, because a short lease has time for few tries.
const RENEWAL_SILENCE: Duration = Duration::from_millis(750);
/// Includes the login, for which etcd computes a slow password hash.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Which thread drives a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Requests,
    /// The watchdog thread, so that other traffic cannot delay renewals.
    Renewal,
}

/// Holds the current connection of one role.
pub(super) struct Pool {
    pub(super) env: Env,
    pub(super) url: EtcdUrl,
    role: Role,
    /// The latest generation in which either of the client's pools got a response.
    responsive: Arc<AtomicUsize>,
    state: Mutex<State>,
}

struct State {
    /// Increases with each failover. Modulo the number of endpoints, it selects the member.
    generation: usize,
    connection: Option<Task<Arc<Connection>>>,
    closed: bool,
}

/// A connection to one member. Its socket closes when its last request has ended.
pub(super) struct Connection {
    pub(super) client: Client,
    /// Cancelled when the pool stops using the connection, which must end its watches.
    pub(super) abandoned: CancellationToken,
    responses: AtomicU64,
}

impl Pool {
    /// Creates a client's pool for requests, which starts with the first member.
    pub(super) fn for_requests(url: &EtcdUrl, env: &Env) -> Self {
        Self::new(url, env, Role::Requests, Arc::default())
    }

    /// Creates the same client's pool for renewals.
    pub(super) fn for_renewals(&self) -> Self {
        Self::new(&self.url, &self.env, Role::Renewal, Arc::clone(&self.responsive))
    }

    fn new(url: &EtcdUrl, env: &Env, role: Role, responsive: Arc<AtomicUsize>) -> Self {
        let state = Mutex::new(State { generation: 0, connection: None, closed: false });
        Self { env: env.clone(), url: url.clone(), role, responsive, state }
    }

    /// Sends a request that is safe to repeat, to each member in turn until one responds.
    pub(super) async fn call<T, F>(&self, request: impl Fn(Client) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, etcd_client::Error>>,
    {
        self.call_with(true, request).await
    }

    /// Like [`call`](Self::call), but never sends the request twice.
    pub(super) async fn call_once<T, F>(&self, request: impl Fn(Client) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, etcd_client::Error>>,
    {
        self.call_with(false, request).await
    }

    /// Runs a transaction that is safe to repeat.
    pub(super) async fn txn(&self, txn: &Txn) -> Result<TxnResponse> {
        self.call(|client| send_txn(client, txn.clone())).await
    }

    async fn call_with<T, F>(&self, resend: bool, request: impl Fn(Client) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, etcd_client::Error>>,
    {
        let silence = if self.role == Role::Renewal { RENEWAL_SILENCE } else { REQUEST_SILENCE };
        // A single member is tried twice, because its connection may have been closed while idle.
        let mut tries_left = self.url.endpoints.len().max(2);
        let mut timeout = silence;
        loop {
            let (generation, connecting) = self.current()?;
            let (error, sent) = match connecting.await {
                Err(error) => (error, false),
                Ok(connection) => {
                    // A gRPC call's future is large. Nested in those of its callers, it can
                    // overflow the stack of a binding's thread.
                    let request = Box::pin(request(connection.client.clone()));
                    match self.response(generation, &connection, timeout, request).await {
                        Err(error) if error.kind() == ErrorKind::StoreUnavailable => (error, true),
                        result => return result,
                    }
                }
            };
            self.fail_over(generation, &error);
            (tries_left, timeout) = (tries_left - 1, 2 * silence);
            if tries_left == 0 || (sent && !resend) || error.kind() != ErrorKind::StoreUnavailable {
                return Err(error);
            }
        }
    }

    /// Waits for `request` as long as the member keeps answering other requests.
    async fn response<T>(
        &self,
        generation: usize,
        connection: &Connection,
        timeout: Duration,
        request: impl Future<Output = Result<T, etcd_client::Error>>,
    ) -> Result<T> {
        /// A member can respond to some requests and lose others, for example in an election.
        const MAX_ROUNDS: u32 = 4;
        let mut request = pin!(request);
        let endpoint = self.endpoint(generation);
        for _ in 0..MAX_ROUNDS {
            let responses = connection.responses.load(Ordering::Relaxed);
            if let Some(result) =
                timeout_at(&self.env, self.env.now() + timeout, &mut request).await
            {
                let hint = if responses == 0 { tls_hint(&self.url) } else { "" };
                if result.is_ok() {
                    connection.responses.fetch_add(1, Ordering::Relaxed);
                    self.responsive.fetch_max(generation, Ordering::Relaxed);
                }
                let result = result.map_err(|error| convert(endpoint, hint, &error));
                record_if_reply(&self.env, &result);
                return result;
            }
            if connection.responses.load(Ordering::Relaxed) == responses {
                break;
            }
        }
        Err(Error::new(ErrorKind::StoreUnavailable, format!("etcd at {endpoint} did not respond")))
    }

    /// Returns the current connection, for a watch.
    pub(super) async fn connection(&self) -> Result<Arc<Connection>> {
        self.current()?.1.await
    }

    fn current(&self) -> Result<(usize, Task<Arc<Connection>>)> {
        let mut state = lock(&self.state);
        if state.closed {
            return Err(Error::closed());
        }
        let generation = state.generation.max(self.responsive.load(Ordering::Relaxed));
        // Even with one endpoint, whose name may lead to another server now.
        if generation != state.generation {
            abandon(state.connection.take());
        }
        state.generation = generation;
        let connection = state.connection.get_or_insert_with(|| {
            let endpoint = self.endpoint(generation).to_owned();
            self.spawn(connect(self.url.clone(), endpoint, self.env.clone()))
        });
        Ok((generation, connection.clone()))
    }

    /// Runs `work` on this pool's thread.
    pub(super) fn spawn<T: Clone + Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Task<T> {
        spawn_shared(work, |task| match self.role {
            Role::Requests => self.env.spawn(task),
            Role::Renewal => self.env.spawn_watchdog(task),
        })
    }

    fn endpoint(&self, generation: usize) -> &str {
        &self.url.endpoints[generation % self.url.endpoints.len()]
    }

    /// Moves to the next member, unless another request has done so already.
    fn fail_over(&self, generation: usize, error: &Error) {
        let mut state = lock(&self.state);
        if state.generation == generation {
            state.generation += 1;
            let error = error.clone();
            let next = self.endpoint(state.generation).to_owned();
            self.env.log(move || tracing::info!(%error, next, "request failed; reconnecting"));
            abandon(state.connection.take());
        }
    }

    pub(super) fn close(&self) {
        let mut state = lock(&self.state);
        state.closed = true;
        abandon(state.connection.take());
    }
}

fn abandon(connection: Option<Task<Arc<Connection>>>) {
    if let Some(Ok(connection)) = connection.as_ref().and_then(Shared::peek) {
        connection.abandoned.cancel();
    }
}

/// Sends a transaction. The response may exceed tonic's default limit of 4 MB.
pub(super) async fn send_txn(client: Client, txn: Txn) -> Result<TxnResponse, etcd_client::Error> {
    client.kv_client().max_decoding_message_size(MAX_RESPONSE_BYTES).txn(txn).await
}

async fn connect(url: EtcdUrl, endpoint: String, env: Env) -> Result<Arc<Connection>> {
    let target = target(&url, &endpoint).await?;
    // Without a leader, a member would keep watches open and deliver nothing.
    let mut options = ConnectOptions::new().with_require_leader(true).with_auto_token_refresh(true);
    if let Some(login) = &url.credentials {
        options = options.with_user(&login.user, login.password().await?);
    }
    let open = async {
        let channel = target.connect().await.map_err(|error| {
            let hint = match handshake_advice(&error) {
                Some(advice) => format!(": {advice}"),
                None => tls_hint(&url).to_owned(),
            };
            let message = format!("cannot connect to etcd at {endpoint}{hint}");
            Error::new(ErrorKind::StoreUnavailable, message).with_source(root_cause(&error))
        })?;
        let login = Client::from_channel(Channel::Tonic(channel), Some(options));
        login.await.map_err(|error| convert_login(&endpoint, tls_hint(&url), &error))
    };
    let client = timeout_at(&env, env.now() + CONNECT_TIMEOUT, open).await.ok_or_else(|| {
        Error::new(
            ErrorKind::StoreUnavailable,
            format!("timed out connecting to etcd at {endpoint}"),
        )
    })??;
    let (abandoned, responses) = Default::default();
    Ok(Arc::new(Connection { client, abandoned, responses }))
}

/// A server closes the connection without an explanation if the TLS settings do not match its own.
fn tls_hint(url: &EtcdUrl) -> &'static str {
    match &url.tls {
        None => "; check the address, and add tls=yes if the port uses TLS",
        Some(TlsOptions { identity: None, .. }) => {
            "; check the address and ca=, that the port uses TLS, and whether it requires cert= and key="
        }
        Some(_) => "; check the address and the certificates, and that the port uses TLS",
    }
}

async fn target(url: &EtcdUrl, endpoint: &str) -> Result<Endpoint> {
    let invalid = |what: &str, error: tonic::transport::Error| {
        Error::invalid_input(format!("invalid {what} for etcd at {endpoint}"))
            .with_source(root_cause(&error))
    };
    let scheme = if url.tls.is_some() { "https" } else { "http" };
    let target = Endpoint::from_shared(format!("{scheme}://{endpoint}"));
    let target = target.map_err(|error| invalid("address", error))?;
    let Some(TlsOptions { ca, identity, .. }) = &url.tls else { return Ok(target) };
    let read = async |path: &String| {
        read_file(path).await.map_err(|cause| {
            Error::invalid_input(format!("cannot read {path:?}, named in the etcd URL"))
                .with_source(cause)
        })
    };
    let mut config = match ca {
        Some(ca) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read(ca).await?)),
        None => {
            let mut roots = rustls::RootCertStore::empty();
            roots.add_parsable_certificates(system_certificates()?.iter().cloned());
            ClientTlsConfig::new().trust_anchors(roots.roots)
        }
    };
    if let Some((cert, key)) = identity {
        config = config.identity(Identity::from_pem(read(cert).await?, read(key).await?));
    }
    target.tls_config(config).map_err(|error| invalid("certificate or key", error))
}
