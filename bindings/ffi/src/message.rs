//! The four kinds of message that a [`Handle`] accepts. A message's name is that of its type.

use leasehold::Result;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Handle, LeaseHandle};

/// A value that a language sends.
pub trait Input: DeserializeOwned + JsonSchema + Send + 'static {}
impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for T {}

/// A value that a language receives.
pub trait Record: Serialize + JsonSchema + 'static {}
impl<T: Serialize + JsonSchema + 'static> Record for T {}

/// Creates a handle, without contacting the store.
pub trait Spec: Input {
    /// Returns the new handle.
    fn open(self, parent: &Handle) -> Result<Handle>;
}

/// A call that returns a value.
pub trait Request: Input {
    /// The value.
    type Response: Record;
    /// Whether cancelling stops the call. Otherwise it runs to completion.
    const CANCELLABLE: bool = false;

    /// Runs the call.
    fn run(self, handle: Handle) -> impl Future<Output = Result<Self::Response>> + Send;
}

/// A call that returns a lease. It is always cancellable.
pub trait Acquisition: Input {
    /// Returns the lease, or `None` if the lock is busy and the call does not wait.
    fn acquire(self, handle: Handle) -> impl Future<Output = Result<Option<LeaseHandle>>> + Send;
}

/// Creates a stream of events.
pub trait Topic: Input {
    /// An event.
    type Event: Record;

    /// Returns the stream.
    fn subscribe(self, handle: &Handle) -> Result<impl EventSource<Self::Event> + use<Self>>;
}

/// A stream of events that can continue after an error.
pub trait EventSource<T>: Send + 'static {
    /// Returns the next event, or `None` at the end. Dropping the future must lose no event.
    fn next(&mut self) -> impl Future<Output = Result<Option<T>>> + Send;
}

/// Is called with each message type, to dispatch a call or to generate stubs.
pub trait Visitor {
    /// Visits a [`Spec`].
    fn spec<T: Spec>(&mut self) {}
    /// Visits a [`Request`].
    fn request<T: Request>(&mut self) {}
    /// Visits an [`Acquisition`].
    fn acquisition<T: Acquisition>(&mut self) {}
    /// Visits a [`Topic`].
    fn topic<T: Topic>(&mut self) {}
    /// Visits a record that no message returns.
    fn record<T: Record>(&mut self) {}
}

/// Derives [`Input`].
macro_rules! input {
    ($item:item) => {
        #[derive(serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields, rename_all = "snake_case")]
        $item
    };
}

/// Derives [`Record`]. The type and its doc comments become public in every language, unless it has
/// `#[schemars(extend("internal" = true))]`.
macro_rules! record {
    ($item:item) => {
        #[derive(Clone, serde::Serialize, schemars::JsonSchema)]
        #[serde(rename_all = "snake_case")]
        $item
    };
}

pub(crate) use {input, record};
