//! Exports the five types of `leasehold-ffi` to JavaScript, with the interface of Node's native
//! module. They are documented in that crate. `under` and `traced` are left out, because the package
//! has neither an asynchronous context nor tracing.
//!
//! A failure is thrown as an `Error` whose message is the error's JSON.
#![cfg(target_arch = "wasm32")]
#![allow(missing_docs, reason = "each item is documented in leasehold-ffi")]

mod host;
mod transport;

use js_sys::{Function, Object, Reflect, Uint8Array};
use leasehold_ffi as ffi;
use send_wrapper::SendWrapper;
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

    pub fn start(&self, name: &str, json: String, bytes: Option<Vec<u8>>) -> Operation {
        Operation(self.0.start(name, to_payload(json, bytes)))
    }

    pub fn acquire(&self, name: &str, json: String, bytes: Option<Vec<u8>>) -> Operation {
        Operation(self.0.acquire(name, to_payload(json, bytes)))
    }

    pub fn lock(
        &self,
        name: &str,
        options: &Handle,
        owner: Option<String>,
        try_only: bool,
    ) -> Operation {
        let options = Some(&options.0);
        let owner = owner.as_deref();
        Operation(self.0.lock(&ffi::LockCall { name, options, owner, wait: None, try_only }))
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
pub struct Operation(ffi::Operation);

#[wasm_bindgen]
impl Operation {
    pub fn notify(&self, queue: &CompletionQueue, id: f64) -> bool {
        self.0.notify(&queue.0, id as u64)
    }

    #[wasm_bindgen(js_name = takeResponse)]
    pub fn take_response(&self) -> Result<Object> {
        Ok(from_payload(self.0.take().map_err(throw)?.into_response()))
    }

    #[wasm_bindgen(js_name = takeStatus)]
    pub fn take_status(&self) -> Result<JsValue> {
        Ok(self.0.take().map_err(throw)?.into_status().code().into())
    }

    #[wasm_bindgen(js_name = takeLease)]
    pub fn take_lease(&self) -> Result<JsValue> {
        Ok(nullable(self.0.take().map_err(throw)?.into_lease().map(LeaseHandle)))
    }

    pub fn cancel(&self) {
        self.0.cancel();
    }
}

#[wasm_bindgen]
pub struct LeaseHandle(ffi::LeaseHandle);

#[wasm_bindgen]
impl LeaseHandle {
    pub fn handle(&self) -> Handle {
        Handle(self.0.handle())
    }

    pub fn parts(&self) -> Vec<LeaseHandle> {
        self.0.parts().into_iter().map(Self).collect()
    }

    pub fn name(&self) -> String {
        self.0.name()
    }

    /// A token is at most 2^53 - 1, so a JavaScript number represents it exactly.
    #[wasm_bindgen(js_name = fencingToken)]
    pub fn fencing_token(&self) -> Result<f64> {
        self.0.fencing_token().map(|token| token as f64).map_err(throw)
    }

    #[wasm_bindgen(js_name = isHeld)]
    pub fn is_held(&self) -> bool {
        self.0.is_held()
    }

    #[wasm_bindgen(js_name = anyHeld)]
    pub fn any_held(&self) -> bool {
        self.0.any_held()
    }

    #[wasm_bindgen(js_name = setScoped)]
    pub fn set_scoped(&self) {
        self.0.set_scoped();
    }

    #[wasm_bindgen(js_name = remainingSeconds)]
    pub fn remaining_seconds(&self) -> f64 {
        self.0.remaining().as_secs_f64()
    }

    #[wasm_bindgen(js_name = lostReason)]
    pub fn lost_reason(&self) -> JsValue {
        nullable(self.0.lost_reason())
    }

    #[wasm_bindgen(js_name = notifyLost)]
    pub fn notify_lost(&self, queue: &CompletionQueue, id: f64) {
        self.0.notify_lost(&queue.0, id as u64);
    }

    pub fn release(&self) -> Operation {
        Operation(self.0.release())
    }
}

#[wasm_bindgen]
pub struct Subscription(ffi::Subscription);

#[wasm_bindgen]
impl Subscription {
    pub fn ready(&self) -> Operation {
        Operation(self.0.ready())
    }

    #[wasm_bindgen(js_name = tryNext)]
    pub fn try_next(&self) -> JsValue {
        nullable(self.0.try_next().map(from_payload))
    }
}

#[wasm_bindgen]
pub struct CompletionQueue(ffi::CompletionQueue);

#[wasm_bindgen]
impl CompletionQueue {
    /// Creates a queue. `wake` is called in a later task or microtask when there are ids.
    #[wasm_bindgen(constructor)]
    pub fn new(wake: Function) -> Self {
        let wake = SendWrapper::new(wake);
        Self(ffi::CompletionQueue::with_callback(move || host::defer(&wake)))
    }

    pub fn drain(&self) -> Vec<f64> {
        self.0.drain().into_iter().map(|id| id as f64).collect()
    }
}

/// The TypeScript layer expects `null`, but wasm-bindgen turns `None` into `undefined`.
fn nullable(value: Option<impl Into<JsValue>>) -> JsValue {
    value.map_or(JsValue::NULL, Into::into)
}
