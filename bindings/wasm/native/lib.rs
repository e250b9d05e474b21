//! Exports `leasehold-ffi` to JavaScript, with the interface of Node's native module. The types are
//! documented in that crate. `traced` is left out, because the package has no tracing.
//!
//! A failure is thrown as an `Error` whose message is the error's JSON.
#![cfg(target_arch = "wasm32")]
#![allow(missing_docs, reason = "each item is documented in leasehold-ffi")]

mod host;
pub mod id_table;
mod transport;

use js_sys::{Object, Reflect, Uint8Array};
use leasehold_ffi as ffi;
use wasm_bindgen::prelude::*;

type Result<T> = std::result::Result<T, JsError>;

fn throw(error: ffi::Error) -> JsError {
    JsError::new(&ffi::error_json(&error))
}

fn to_payload(json: String, bytes: Option<Vec<u8>>) -> ffi::Payload {
    ffi::Payload { json, bytes: bytes.unwrap_or_default() }
}

fn from_payload(payload: ffi::Payload) -> Object {
    let object = Object::new();
    // Setting a property of a new object cannot fail.
    let _ = Reflect::set(&object, &"json".into(), &payload.json.into());
    let _ = Reflect::set(&object, &"bytes".into(), &Uint8Array::from(&payload.bytes[..]));
    object
}

#[wasm_bindgen(start)]
pub fn start() {
    std::panic::set_hook(Box::new(|panic| host::report_panic(&panic.to_string())));
    leasehold::raw::set_default_env(host::env);
}

#[wasm_bindgen]
#[derive(Default)]
pub struct Handle(ffi::Handle);

#[wasm_bindgen]
impl Handle {
    #[wasm_bindgen(constructor)]
    pub fn new() -> Self {
        Self::default()
    }

    pub fn open(&self, name: &str, json: &str) -> Result<Handle> {
        self.0.open(name, json).map(Self).map_err(throw)
    }

    pub fn subscribe(&self, name: &str, json: &str) -> Result<Subscription> {
        self.0.subscribe(name, json).map(Subscription).map_err(throw)
    }

    pub fn join(&self, other: &Handle) -> Handle {
        Self(self.0.join(&other.0))
    }

    /// Returns a handle whose clients reach Redis through the connections of `connector`.
    #[wasm_bindgen(js_name = withConnector)]
    pub fn with_connector(&self, connector: transport::Connector) -> Handle {
        Self(self.0.with(leasehold::raw::redis::transport(transport::Factory::new(connector))))
    }
}

#[wasm_bindgen]
pub struct Subscription(ffi::Subscription);

#[wasm_bindgen]
impl Subscription {
    #[wasm_bindgen(js_name = tryNext)]
    pub fn try_next(&self) -> JsValue {
        nullable(self.0.try_next().map(from_payload))
    }
}

/// The TypeScript layer expects `null`, but wasm-bindgen turns `None` into `undefined`.
fn nullable(value: Option<impl Into<JsValue>>) -> JsValue {
    value.map_or(JsValue::NULL, Into::into)
}
