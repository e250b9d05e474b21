//! Exports the five types of `leasehold-ffi` through uniffi. They are documented there.
//!
//! No function is `async`, because uniffi drops the result if the caller is cancelled between
//! completion and delivery. There are no callbacks, because a library thread that entered the JVM
//! would wait for its garbage collector.
//!
//! On the JVM, each string, option or record costs an additional native call that allocates or frees
//! its buffer. The calls of a lock's cycle therefore take one record and return plain values.
#![allow(unsafe_code, reason = "uniffi generates the C functions")]
#![allow(missing_docs, reason = "each item is documented in leasehold-ffi")]

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use leasehold_ffi as ffi;

uniffi::setup_scaffolding!("leasehold_native");

type Result<T> = std::result::Result<T, Failure>;

#[derive(Debug, uniffi::Error)]
pub enum Failure {
    Json { json: String },
}

impl From<ffi::Error> for Failure {
    fn from(error: ffi::Error) -> Self {
        Self::Json { json: ffi::error_json(&error) }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Json { json } = self;
        f.write_str(json)
    }
}

#[derive(uniffi::Record)]
pub struct Payload {
    json: String,
    bytes: Vec<u8>,
}

impl From<ffi::Payload> for Payload {
    fn from(ffi::Payload { json, bytes }: ffi::Payload) -> Self {
        Self { json, bytes }
    }
}

impl From<Payload> for ffi::Payload {
    fn from(Payload { json, bytes }: Payload) -> Self {
        Self { json, bytes }
    }
}

#[derive(uniffi::Record)]
pub struct LockCall {
    name: String,
    options: Option<Arc<Handle>>,
    owner: Option<String>,
    wait: Option<String>,
    try_only: bool,
}

#[derive(Default, uniffi::Object)]
pub struct Handle(ffi::Handle);

#[uniffi::export]
impl Handle {
    #[uniffi::constructor]
    pub fn new() -> Self {
        Self::default()
    }

    pub fn open(&self, name: &str, json: &str) -> Result<Self> {
        Ok(Self(self.0.open(name, json)?))
    }

    pub fn start(&self, name: &str, message: Payload) -> Operation {
        Operation(self.0.start(name, message.into()))
    }

    pub fn acquire(&self, name: &str, message: Payload) -> Operation {
        Operation(self.0.acquire(name, message.into()))
    }

    pub fn lock(&self, call: LockCall) -> Operation {
        Operation(self.0.lock(&ffi::LockCall {
            name: &call.name,
            options: call.options.as_ref().map(|options| &options.0),
            owner: call.owner.as_deref(),
            wait: call.wait.as_deref(),
            try_only: call.try_only,
        }))
    }

    pub fn subscribe(&self, name: &str, json: &str) -> Result<Subscription> {
        Ok(Subscription(self.0.subscribe(name, json)?))
    }

    pub fn join(&self, other: &Self) -> Self {
        Self(self.0.join(&other.0))
    }

    pub fn under(&self, enclosing: Vec<Arc<LeaseHandle>>) -> Self {
        Self(self.0.under(enclosing.iter().map(|lease| lease.0.clone())))
    }

    pub fn traced(&self, tracer: &Self, traceparent: &str) -> Result<Self> {
        Ok(Self(self.0.traced(&tracer.0, traceparent)?))
    }
}

#[derive(uniffi::Object)]
pub struct Operation(ffi::Operation);

#[uniffi::export]
impl Operation {
    pub fn wait_timeout(&self, millis: u32) -> bool {
        self.0.wait_timeout(Duration::from_millis(millis.into()))
    }

    /// `notify` is taken by `java.lang.Object`.
    pub fn notify_done(&self, queue: &CompletionQueue, id: i64) -> bool {
        self.0.notify(&queue.0, id.cast_unsigned())
    }

    pub fn take_response(&self) -> Result<Payload> {
        Ok(self.0.take()?.into_response().into())
    }

    pub fn take_lease(&self) -> Result<Option<Arc<LeaseHandle>>> {
        Ok(self.0.take()?.into_lease().map(|lease| Arc::new(LeaseHandle(lease))))
    }

    /// Like `take_lease`, for an acquisition that waits and therefore has a lease.
    pub fn take_granted(&self) -> Result<LeaseHandle> {
        let busy = || ffi::Error::new(ffi::ErrorKind::Internal, "internal error: expected a lease");
        Ok(LeaseHandle(self.0.take()?.into_lease().ok_or_else(busy)?))
    }

    /// Waits for a release at most for `millis`. Returns the index of its status among the variants
    /// of `ReleaseStatus`, or -1 if it has not finished.
    pub fn wait_for_status(&self, millis: u32) -> Result<i8> {
        Ok(if self.wait_timeout(millis) { self.0.take()?.into_status() as i8 } else { -1 })
    }

    pub fn cancel(&self) {
        self.0.cancel();
    }
}

#[derive(uniffi::Object)]
pub struct LeaseHandle(ffi::LeaseHandle);

#[uniffi::export]
impl LeaseHandle {
    /// `handle` is taken by uniffi's base class.
    pub fn to_handle(&self) -> Handle {
        Handle(self.0.handle())
    }

    pub fn parts(&self) -> Vec<Arc<LeaseHandle>> {
        self.0.parts().into_iter().map(Self).map(Arc::new).collect()
    }

    pub fn name(&self) -> String {
        self.0.name()
    }

    pub fn fencing_token(&self) -> Result<i64> {
        Ok(self.0.fencing_token()?.cast_signed())
    }

    pub fn is_held(&self) -> bool {
        self.0.is_held()
    }

    pub fn any_held(&self) -> bool {
        self.0.any_held()
    }

    pub fn set_scoped(&self) {
        self.0.set_scoped();
    }

    pub fn remaining_seconds(&self) -> f64 {
        self.0.remaining().as_secs_f64()
    }

    pub fn lost_reason(&self) -> Option<String> {
        self.0.lost_reason().map(str::to_owned)
    }

    pub fn notify_lost(&self, queue: &CompletionQueue, id: i64) {
        self.0.notify_lost(&queue.0, id.cast_unsigned());
    }

    pub fn release(&self) -> Operation {
        Operation(self.0.release())
    }
}

#[derive(uniffi::Object)]
pub struct Subscription(ffi::Subscription);

#[uniffi::export]
impl Subscription {
    pub fn ready(&self) -> Operation {
        Operation(self.0.ready())
    }

    pub fn try_next(&self) -> Option<Payload> {
        self.0.try_next().map(Payload::from)
    }
}

#[derive(uniffi::Object)]
pub struct CompletionQueue(ffi::CompletionQueue);

#[uniffi::export]
impl CompletionQueue {
    #[uniffi::constructor]
    pub fn new() -> Result<Self> {
        Ok(Self(ffi::CompletionQueue::new()?))
    }

    pub fn wait_for_ids(&self) -> Vec<i64> {
        self.0.wait().into_iter().map(u64::cast_signed).collect()
    }
}
