//! Connections to the members of a cluster, with failover.
//!
//! tonic's balancer would keep sending requests to a member that is partitioned or paused. A [`Pool`]
//! instead uses one member until a request fails or times out there, and then moves to the next.
//! Once that member has responded, the client's other pool follows without a timeout of its own.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Channel, Client, ConnectOptions, Txn, TxnResponse};
use futures_util::StreamExt;
use futures_util::future::Shared;
use futures_util::stream::FuturesUnordered;
use hyper_util::rt::TokioIo;
use leasehold_engine::raw::limits::MAX_RESPONSE_BYTES;
use leasehold_engine::raw::runtime::{
    connect_within_limit, read_file, run_unless, silence, within_limit,
};
use leasehold_engine::raw::session::{Task, spawn_shared};
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{Env, record_if_reply};
use leasehold_engine::{Error, ErrorKind, Result};
use leasehold_net::tls::{handshake_advice, system_certificates};
use leasehold_net::{Resolver, TlsOptions, tcp};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity, Uri};

use super::EtcdUrl;
use super::error::{convert, convert_login, root_cause};

/// How long a fast member may be silent before the next one is tried. The second try gets twice as long.
const REQUEST_SILENCE: Duration = Duration::from_millis(1500);
/// Shorter, because a short lease has time for few tries.
const RENEWAL_SILENCE: Duration = Duration::from_millis(750);
/// The time for a request over all its tries, if some member has only been silent.
const LATE_RESPONSE_TIMEOUT: Duration = REQUEST_SILENCE.saturating_mul(3);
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
    resolver: Arc<Resolver>,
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
        Self::new(url, env, Role::Requests, Arc::new(Resolver::new(env)), Arc::default())
    }

    /// Creates the same client's pool for renewals.
    pub(super) fn for_renewals(&self) -> Self {
        Self::new(
            &self.url,
            &self.env,
            Role::Renewal,
            Arc::clone(&self.resolver),
            Arc::clone(&self.responsive),
        )
    }

    fn new(
        url: &EtcdUrl,
        env: &Env,
        role: Role,
        resolver: Arc<Resolver>,
        responsive: Arc<AtomicUsize>,
    ) -> Self {
        let state = Mutex::new(State { generation: 0, connection: None, closed: false });
        Self { env: env.clone(), url: url.clone(), role, resolver, responsive, state }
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

    /// A request whose member is silent stays in flight beside the next try, and the first response wins.
    async fn call_with<T, F>(&self, resend: bool, request: impl Fn(Client) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, etcd_client::Error>>,
    {
        let floor = if self.role == Role::Renewal { RENEWAL_SILENCE } else { REQUEST_SILENCE };
        let started = self.env.now();
        let mut overdue = FuturesUnordered::new();
        let mut error = None;
        // A single member is tried twice, because its connection may have been closed while idle.
        for index in 0..self.url.endpoints.len().max(2) {
            let (generation, connecting) = self.current()?;
            let mut sent = None;
            let try_member = async {
                let connection = connecting.await?;
                // A gRPC call's future is large. Nested in those of its callers, it can overflow the
                // stack of a binding's thread.
                let request = Box::pin(request(connection.client.clone()));
                let response =
                    Box::pin(self.response(generation, Arc::clone(&connection), request));
                let floor = if index == 0 { floor } else { 2 * floor };
                Ok(self.unless_silent(&connection, floor, sent.insert(response)).await)
            };
            let outcome = run_unless(first_success(&mut overdue), try_member).await;
            let may_go_on = resend || sent.is_none();
            let failure = match outcome {
                Err(late_response) => return Ok(late_response),
                Ok(Err(failure)) => failure,
                Ok(Ok(Some(Err(failure)))) if failure.kind() == ErrorKind::StoreUnavailable => {
                    failure
                }
                Ok(Ok(Some(result))) => return result,
                Ok(Ok(None)) => {
                    overdue.extend(sent);
                    let message = format!("etcd at {} did not respond", self.endpoint(generation));
                    Error::new(ErrorKind::StoreUnavailable, message)
                }
            };
            self.fail_over(generation, &failure);
            if error.insert(failure).kind() != ErrorKind::StoreUnavailable || !may_go_on {
                break;
            }
        }
        let error = error.unwrap_or_else(Error::no_response);
        if overdue.is_empty() {
            return Err(error);
        }
        let limit = silence(&self.env, LATE_RESPONSE_TIMEOUT, || started);
        run_unless(limit, first_success(&mut overdue)).await.map_err(|()| error)
    }

    async fn response<T>(
        &self,
        generation: usize,
        connection: Arc<Connection>,
        request: impl Future<Output = Result<T, etcd_client::Error>>,
    ) -> Result<T> {
        let sent = self.env.now();
        let result = request.await;
        if result.is_ok() {
            self.env.record_response(sent);
            connection.responses.fetch_add(1, Ordering::Relaxed);
            self.responsive.fetch_max(generation, Ordering::Relaxed);
        }
        let has_responded = connection.responses.load(Ordering::Relaxed) > 0;
        let hint = if has_responded { "" } else { tls_hint(&self.url) };
        let result = result.map_err(|error| convert(self.endpoint(generation), hint, &error));
        record_if_reply(&self.env, &result);
        result
    }

    /// Waits for `response` as long as the member keeps answering other requests.
    async fn unless_silent<F: Future + Unpin>(
        &self,
        connection: &Connection,
        floor: Duration,
        mut response: F,
    ) -> Option<F::Output> {
        /// A member can respond to some requests and lose others, for example in an election.
        const MAX_ROUNDS: u32 = 4;
        for _ in 0..MAX_ROUNDS {
            let responses = connection.responses.load(Ordering::Relaxed);
            let result = within_limit(&self.env, floor, &mut response).await;
            if result.is_some() || connection.responses.load(Ordering::Relaxed) == responses {
                return result;
            }
        }
        None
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
            self.spawn(connect(
                self.url.clone(),
                endpoint,
                self.role,
                self.env.clone(),
                Arc::clone(&self.resolver),
            ))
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

/// Never completes if all `requests` fail.
async fn first_success<T>(requests: &mut FuturesUnordered<impl Future<Output = Result<T>>>) -> T {
    loop {
        match requests.next().await {
            Some(Ok(response)) => return response,
            Some(Err(_)) => {}
            None => std::future::pending().await,
        }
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

async fn connect(
    url: EtcdUrl,
    endpoint: String,
    role: Role,
    env: Env,
    resolver: Arc<Resolver>,
) -> Result<Arc<Connection>> {
    let target = target(&url, &endpoint).await?;
    // Without a leader, a member would keep watches open and deliver nothing.
    let mut options = ConnectOptions::new().with_require_leader(true).with_auto_token_refresh(true);
    if let Some(login) = &url.credentials {
        options = options.with_user(&login.user, login.password().await?);
    }
    let connector = tower::service_fn(move |uri| open_socket(Arc::clone(&resolver), role, uri));
    let open = async {
        let channel = target.connect_with_connector(connector).await.map_err(|error| {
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
    let client = connect_within_limit(&env, CONNECT_TIMEOUT, open).await.ok_or_else(|| {
        Error::new(
            ErrorKind::StoreUnavailable,
            format!("timed out connecting to etcd at {endpoint}"),
        )
    })??;
    let (abandoned, responses) = Default::default();
    Ok(Arc::new(Connection { client, abandoned, responses }))
}

async fn open_socket(
    resolver: Arc<Resolver>,
    role: Role,
    uri: Uri,
) -> std::io::Result<TokioIo<tcp::Socket>> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or_default();
    let host = resolver.resolve(host, role == Role::Renewal).await?;
    tcp::connect(host, port, &AtomicUsize::new(0)).await.map(TokioIo::new)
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
