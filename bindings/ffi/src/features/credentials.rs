//! A credentials provider that is written in another language.
//!
//! The language opens a channel, opens a client from the channel's handle, and responds to the
//! channel's requests. That handle does not refer to the client, so serving the requests does not
//! keep the client alive.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use leasehold::raw::sys::ForkSafeOnce;
use leasehold::{BoxFuture, Credentials, CredentialsProvider, Error, ErrorKind, Result};
use macro_rules_attribute::apply;
use tokio::sync::{Notify, oneshot};

use crate::message::{EventSource, Request, Spec, Topic, Visitor, input, record};
use crate::{Handle, lock};

pub(super) fn visit(visitor: &mut impl Visitor) {
    visitor.spec::<OpenCredentialsChannel>();
    visitor.topic::<CredentialsRequests>();
    visitor.request::<ProvideCredentials>();
    visitor.request::<FailCredentials>();
}

/// The requests that wait for the language's response. A forked child starts with none.
#[derive(Default)]
pub(super) struct CredentialsChannel {
    closed: AtomicBool,
    process: ForkSafeOnce<(Mutex<Requests>, Notify)>,
}

#[derive(Default)]
struct Requests {
    pending: BTreeMap<u64, oneshot::Sender<Result<Credentials>>>,
    last_id: u64,
    last_emitted_id: u64,
}

impl CredentialsChannel {
    /// Returns the provider for one client. Dropping it closes the channel.
    pub(super) fn provider(self: &Arc<Self>) -> Arc<dyn CredentialsProvider> {
        Arc::new(Provider(Arc::clone(self)))
    }

    /// Fails the pending requests, and ends the stream.
    pub(super) fn close(&self) {
        let (requests, changed) = &*self.state();
        self.closed.store(true, Ordering::SeqCst);
        lock(requests).pending.clear();
        changed.notify_waiters();
    }

    fn request(&self) -> oneshot::Receiver<Result<Credentials>> {
        let (requests, changed) = &*self.state();
        let (sender, receiver) = oneshot::channel();
        let mut requests = lock(requests);
        if !self.closed.load(Ordering::SeqCst) {
            requests.pending.retain(|_, sender| !sender.is_closed());
            requests.last_id += 1;
            let id = requests.last_id;
            requests.pending.insert(id, sender);
            changed.notify_waiters();
        }
        receiver
    }

    /// Ignores the response if the request has timed out.
    fn respond(&self, id: u64, response: Result<Credentials>) {
        let sender = lock(&self.state().0).pending.remove(&id);
        if let Some(sender) = sender {
            let _ = sender.send(response);
        }
    }

    fn state(&self) -> Arc<(Mutex<Requests>, Notify)> {
        let Ok(state) = self.process.get_or_try_init(|| Ok::<_, Infallible>(Default::default()));
        state
    }
}

impl Requests {
    /// Returns the oldest request that the language has not seen and that has not timed out.
    fn emit(&mut self) -> Option<CredentialsRequest> {
        let mut unseen = self.pending.range(self.last_emitted_id + 1..);
        let (&id, _) = unseen.find(|(_, sender)| !sender.is_closed())?;
        self.last_emitted_id = id;
        Some(CredentialsRequest { id })
    }
}

impl EventSource<CredentialsRequest> for Arc<CredentialsChannel> {
    async fn next(&mut self) -> Result<Option<CredentialsRequest>> {
        let (requests, changed) = &*self.state();
        loop {
            let notified = changed.notified();
            let request = lock(requests).emit();
            if request.is_some() || self.closed.load(Ordering::SeqCst) {
                return Ok(request);
            }
            notified.await;
        }
    }
}

struct Provider(Arc<CredentialsChannel>);

impl CredentialsProvider for Provider {
    fn credentials(&self) -> BoxFuture<'_, Result<Credentials>> {
        let closed = |_| Err(Error::new(ErrorKind::ShutDown, "the client is closed"));
        Box::pin(async move { self.0.request().await.unwrap_or_else(closed) })
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Provider")
    }
}

/// Creates a channel. The client that is opened from it gets its credentials through the channel.
#[apply(input)]
struct OpenCredentialsChannel {}

impl Spec for OpenCredentialsChannel {
    fn open(self, parent: &Handle) -> Result<Handle> {
        if cfg!(not(feature = "native")) {
            let message = "WebAssembly cannot use a credentials provider, because the transport \
                owns the connection: give the credentials to the transport or its Redis client";
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        Ok(parent.with(Arc::<CredentialsChannel>::default()))
    }
}

/// A request for the credentials of a new connection.
#[apply(record)]
#[schemars(extend("internal" = true))]
struct CredentialsRequest {
    id: u64,
}

/// The requests of a channel, until its client is closed or dropped.
#[apply(input)]
struct CredentialsRequests {}

impl Topic for CredentialsRequests {
    type Event = CredentialsRequest;

    fn subscribe(self, handle: &Handle) -> Result<impl EventSource<CredentialsRequest> + use<>> {
        handle.get::<Arc<CredentialsChannel>>().cloned()
    }
}

/// Responds to a request with the provider's result.
#[apply(input)]
struct ProvideCredentials {
    id: u64,
    password: String,
    username: Option<String>,
}

impl Request for ProvideCredentials {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        let Self { id, password, username } = self;
        let mut credentials = Credentials::new(password);
        credentials.username = username;
        handle.get::<Arc<CredentialsChannel>>()?.respond(id, Ok(credentials));
        Ok(())
    }
}

/// Responds to a request with the type of the provider's exception, whose message may contain a secret.
#[apply(input)]
struct FailCredentials {
    id: u64,
    error_type: String,
}

impl Request for FailCredentials {
    type Response = ();

    async fn run(self, handle: Handle) -> Result<()> {
        let message = format!(
            "{} (its message is omitted, because it may contain a secret)",
            self.error_type
        );
        let error = Error::new(ErrorKind::StoreUnavailable, message);
        handle.get::<Arc<CredentialsChannel>>()?.respond(self.id, Err(error));
        Ok(())
    }
}
