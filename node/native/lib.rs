//! Exports the five types of `leasehold-ffi` to Node. They are documented there.
//!
//! A failure is thrown as an `Error` whose message is the error's JSON. The TypeScript layer turns it
//! into an error with a class, a code and a stack.
#![allow(missing_docs, reason = "each item is documented in leasehold-ffi")]

pub mod exit;

use leasehold_ffi as ffi;
use napi::bindgen_prelude::{Env, Function, Result, Uint8Array};
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi_derive::napi;

fn throw(error: ffi::Error) -> napi::Error {
    napi::Error::from_reason(ffi::error_json(&error))
}

#[napi(object)]
pub struct Payload {
    pub json: String,
    /// Absent if there are none, because an array is expensive to create.
    pub bytes: Option<Uint8Array>,
}

impl From<ffi::Payload> for Payload {
    fn from(ffi::Payload { json, bytes }: ffi::Payload) -> Self {
        Self { json, bytes: (!bytes.is_empty()).then(|| bytes.into()) }
    }
}

fn to_payload(json: String, bytes: Option<Uint8Array>) -> ffi::Payload {
    ffi::Payload { json, bytes: bytes.map(|bytes| bytes.to_vec()).unwrap_or_default() }
}

#[napi]
#[derive(Default)]
pub struct Handle(ffi::Handle);

#[napi]
impl Handle {
    #[napi(constructor)]
    pub fn new() -> Self {
        Self::default()
    }

    #[napi]
    pub fn open(&self, name: String, json: String) -> Result<Handle> {
        self.0.open(&name, &json).map(Self).map_err(throw)
    }

    #[napi]
    pub fn start(&self, name: String, json: String, bytes: Option<Uint8Array>) -> Operation {
        Operation(self.0.start(&name, to_payload(json, bytes)))
    }

    #[napi]
    pub fn acquire(&self, name: String, json: String, bytes: Option<Uint8Array>) -> Operation {
        Operation(self.0.acquire(&name, to_payload(json, bytes)))
    }

    #[napi]
    pub fn lock(
        &self,
        name: String,
        options: &Handle,
        owner: Option<String>,
        try_only: bool,
    ) -> Operation {
        Operation(self.0.lock(&ffi::LockCall {
            name: &name,
            options: Some(&options.0),
            owner: owner.as_deref(),
            wait: None,
            try_only,
        }))
    }

    #[napi]
    pub fn subscribe(&self, name: String, json: String) -> Result<Subscription> {
        self.0.subscribe(&name, &json).map(Subscription).map_err(throw)
    }

    #[napi]
    pub fn join(&self, other: &Handle) -> Handle {
        Self(self.0.join(&other.0))
    }

    #[napi]
    pub fn traced(&self, tracer: &Handle, traceparent: String) -> Result<Handle> {
        self.0.traced(&tracer.0, &traceparent).map(Self).map_err(throw)
    }
}

#[napi]
pub struct Operation(ffi::Operation);

#[napi]
impl Operation {
    #[napi]
    pub fn notify(&self, queue: &CompletionQueue, id: i64) -> bool {
        self.0.notify(&queue.0, id.cast_unsigned())
    }

    #[napi]
    pub fn take_response(&self) -> Result<Payload> {
        Ok(self.0.take().map_err(throw)?.into_response().into())
    }

    #[napi]
    pub fn take_status(&self) -> Result<&'static str> {
        Ok(self.0.take().map_err(throw)?.into_status().code())
    }

    #[napi]
    pub fn take_lease(&self) -> Result<Option<LeaseHandle>> {
        let lease = self.0.take().map_err(throw)?.into_lease();
        Ok(lease.inspect(exit::release_with_thread).map(LeaseHandle))
    }

    #[napi]
    pub fn cancel(&self) {
        self.0.cancel();
    }
}

#[napi]
pub struct LeaseHandle(ffi::LeaseHandle);

#[napi]
impl LeaseHandle {
    #[napi]
    pub fn handle(&self) -> Handle {
        Handle(self.0.handle())
    }

    #[napi]
    pub fn parts(&self) -> Vec<LeaseHandle> {
        self.0.parts().into_iter().map(Self).collect()
    }

    #[napi]
    pub fn name(&self) -> String {
        self.0.name()
    }

    /// A token is at most 2^53 - 1, so a JavaScript number represents it exactly.
    #[napi]
    pub fn fencing_token(&self) -> Result<f64> {
        self.0.fencing_token().map(|token| token as f64).map_err(throw)
    }

    #[napi]
    pub fn is_held(&self) -> bool {
        self.0.is_held()
    }

    #[napi]
    pub fn any_held(&self) -> bool {
        self.0.any_held()
    }

    #[napi]
    pub fn set_scoped(&self) {
        self.0.set_scoped();
    }

    #[napi]
    pub fn remaining_seconds(&self) -> f64 {
        self.0.remaining().as_secs_f64()
    }

    #[napi]
    pub fn lost_reason(&self) -> Option<&'static str> {
        self.0.lost_reason()
    }

    #[napi]
    pub fn notify_lost(&self, queue: &CompletionQueue, id: i64) {
        self.0.notify_lost(&queue.0, id.cast_unsigned());
    }

    #[napi]
    pub fn release(&self) -> Operation {
        Operation(self.0.release())
    }
}

#[napi]
pub struct Subscription(ffi::Subscription);

#[napi]
impl Subscription {
    #[napi]
    pub fn ready(&self) -> Operation {
        Operation(self.0.ready())
    }

    #[napi]
    pub fn try_next(&self) -> Option<Payload> {
        self.0.try_next().map(Payload::from)
    }
}

#[napi]
pub struct CompletionQueue(ffi::CompletionQueue);

#[napi]
impl CompletionQueue {
    /// Creates the queue of this thread. `wake` is called on its event loop when there are ids, and
    /// does not keep the loop alive.
    #[napi(constructor)]
    pub fn new(env: Env, wake: Function<'_, (), ()>) -> Result<Self> {
        let wake =
            wake.build_threadsafe_function().callee_handled::<false>().weak::<true>().build()?;
        exit::register(&env)?;
        // The call fails only if the thread has ended.
        let wake = move || _ = wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
        Ok(Self(ffi::CompletionQueue::with_callback(wake)))
    }

    #[napi]
    pub fn drain(&self) -> Vec<i64> {
        self.0.drain().into_iter().map(u64::cast_signed).collect()
    }
}
