//! The receiver of messages.

use std::any::{Any, type_name};
use std::sync::Arc;

use leasehold::internal::Scope;
use leasehold::{Error, ErrorKind, Result};

use crate::message::{Acquisition, Input, Request, Spec, Topic, Visitor};
use crate::operation::Output;
use crate::{LeaseHandle, Operation, Payload, Subscription, visit_messages};

/// A client, manager, latch or other object, together with the objects that it was opened from.
///
/// A message finds the object that it needs by its type. The default handle is empty, and accepts
/// the messages that need none.
#[derive(Clone, Default)]
pub struct Handle(Arc<[Object]>);

type Object = Arc<dyn Any + Send + Sync>;

impl Handle {
    /// Sends a [`Spec`].
    ///
    /// # Errors
    /// `INVALID_INPUT` for a malformed message, or the errors of the spec.
    pub fn open(&self, name: &str, json: &str) -> Result<Self> {
        self.dispatch(name, json.into())
    }

    /// Sends a [`Request`].
    #[must_use]
    pub fn start(&self, name: &str, message: Payload) -> Operation {
        self.dispatch(name, message).map_or_else(Operation::failed, |Started(operation)| operation)
    }

    /// Sends an [`Acquisition`].
    #[must_use]
    pub fn acquire(&self, name: &str, message: Payload) -> Operation {
        self.dispatch(name, message).unwrap_or_else(Operation::failed)
    }

    /// Sends a [`Topic`].
    ///
    /// # Errors
    /// `INVALID_INPUT` for a malformed message, or the errors of the topic.
    pub fn subscribe(&self, name: &str, json: &str) -> Result<Subscription> {
        self.dispatch(name, json.into())
    }

    /// Returns a handle with the objects of both, for a message that needs two.
    #[must_use]
    pub fn join(&self, other: &Self) -> Self {
        Self(self.0.iter().chain(&*other.0).cloned().collect())
    }

    /// Returns this handle for a caller that runs under the `enclosing` leases. A message that is
    /// about a lease still finds this handle's own.
    #[must_use]
    pub fn under(&self, enclosing: impl IntoIterator<Item = LeaseHandle>) -> Self {
        let enclosing = enclosing.into_iter().map(|lease| Arc::new(lease) as Object);
        Self(enclosing.chain(self.0.iter().cloned()).collect())
    }

    /// Returns this handle with one more object. With a `CustomTransport`, the clients that
    /// are opened from it reach Redis through that factory.
    #[must_use]
    pub fn with(&self, object: impl Any + Send + Sync) -> Self {
        Self(self.0.iter().cloned().chain([Arc::new(object) as Object]).collect())
    }

    pub(crate) fn find<T: Any>(&self) -> Option<&T> {
        self.0.iter().rev().find_map(|object| object.downcast_ref())
    }

    /// Returns the leases under which the sender of a message runs.
    pub(crate) fn scope(&self) -> Scope {
        let enclosing = self.0.iter().filter_map(|object| object.downcast_ref::<LeaseHandle>());
        Scope::default().with(enclosing.flat_map(LeaseHandle::leases))
    }

    pub(crate) fn get<T: Any>(&self) -> Result<&T> {
        self.find().ok_or_else(|| internal(format!("the handle has no {}", type_name::<T>())))
    }

    fn dispatch<'a, R>(&'a self, name: &'a str, message: Payload) -> Result<R>
    where
        Dispatch<'a, R>: Visitor,
    {
        let mut dispatch = Dispatch { handle: self, name, message: Some(message), result: None };
        visit_messages(&mut dispatch);
        dispatch.result.unwrap_or_else(|| Err(internal(format!("unknown message {name}"))))
    }
}

fn internal(problem: String) -> Error {
    Error::new(ErrorKind::Internal, format!("internal error: {problem}"))
}

/// Finds the message with a name. `R` selects the kind of message.
struct Dispatch<'a, R> {
    handle: &'a Handle,
    name: &'a str,
    message: Option<Payload>,
    result: Option<Result<R>>,
}

/// Distinguishes a request's operation from an acquisition's.
struct Started(Operation);

impl<R> Dispatch<'_, R> {
    fn try_message<T: Input>(&mut self, send: impl FnOnce(T, &Handle) -> Result<R>) {
        if let Some(message) = self.message.take_if(|_| T::schema_name() == self.name) {
            self.result = Some(message.decode().and_then(|message| send(message, self.handle)));
        }
    }
}

impl Visitor for Dispatch<'_, Handle> {
    fn spec<T: Spec>(&mut self) {
        self.try_message(T::open);
    }
}

impl Visitor for Dispatch<'_, Started> {
    fn request<T: Request>(&mut self) {
        self.try_message(|request: T, handle| {
            let response = request.run(handle.clone());
            let work = async { Payload::encode(&response.await?).map(Output::Response) };
            Ok(Started(Operation::spawn(T::CANCELLABLE, work)))
        });
    }
}

impl Visitor for Dispatch<'_, Operation> {
    fn acquisition<T: Acquisition>(&mut self) {
        self.try_message(|acquisition: T, handle| {
            Ok(Operation::acquire(handle.scope(), acquisition.acquire(handle.clone())))
        });
    }
}

impl Visitor for Dispatch<'_, Subscription> {
    fn topic<T: Topic>(&mut self) {
        self.try_message(|topic: T, handle| topic.subscribe(handle).map(Subscription::new));
    }
}
