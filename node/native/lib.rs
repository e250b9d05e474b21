//! Exports `leasehold-ffi` to Node, with operations and leases as ids. The types are documented there.
//!
//! A failure is thrown as an `Error` whose message is the error's JSON. The TypeScript layer turns it
//! into an error with a class, a code and a stack.
#![allow(missing_docs, reason = "each item is documented in leasehold-ffi")]

pub mod exit;
pub mod id_table;

use leasehold_ffi as ffi;
use napi::bindgen_prelude::{Result, Uint8Array};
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
pub struct Subscription(ffi::Subscription);

#[napi]
impl Subscription {
    #[napi]
    pub fn try_next(&self) -> Option<Payload> {
        self.0.try_next().map(Payload::from)
    }
}

#[napi]
pub fn begin_write_batch() {
    ffi::WriteBatch::begin();
}

#[napi]
pub fn end_write_batch() {
    ffi::WriteBatch::end();
}
