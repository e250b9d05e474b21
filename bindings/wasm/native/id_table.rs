//! The operations and leases of the module.

use js_sys::{Function, Object};
use leasehold_ffi as ffi;
use send_wrapper::SendWrapper;
use wasm_bindgen::prelude::*;

use crate::{Handle, Result, Subscription, from_payload, host, nullable, throw, to_payload};

/// An operation, a lease or a loss listener. The ids count up from 2, so they stay exact.
type Id = f64;

#[wasm_bindgen]
pub struct IdTable(ffi::IdTable);

#[wasm_bindgen]
impl IdTable {
    /// Creates a table. `wake` is called in a later task or microtask when there are ids to drain.
    #[wasm_bindgen(constructor)]
    pub fn new(wake: Function) -> Self {
        let wake = SendWrapper::new(wake);
        Self(ffi::IdTable::new(ffi::CompletionQueue::with_callback(move || host::defer(&wake))))
    }

    pub fn drain(&self) -> Vec<Id> {
        self.0.drain().into_iter().map(|id| id as Id).collect()
    }

    pub fn size(&self) -> f64 {
        self.0.size() as f64
    }

    pub fn start(&self, handle: &Handle, name: &str, json: String, bytes: Option<Vec<u8>>) -> Id {
        self.add(handle.0.start(name, to_payload(json, bytes)))
    }

    pub fn acquire(&self, handle: &Handle, name: &str, json: String, bytes: Option<Vec<u8>>) -> Id {
        self.add(handle.0.acquire(name, to_payload(json, bytes)))
    }

    pub fn lock(
        &self,
        handle: &Handle,
        name: &str,
        options: &Handle,
        owner: Option<String>,
        try_only: bool,
    ) -> Id {
        let options = Some(&options.0);
        let owner = owner.as_deref();
        self.add(handle.0.lock(&ffi::LockCall { name, options, owner, wait: None, try_only }))
    }

    pub fn ready(&self, subscription: &Subscription) -> Id {
        self.add(subscription.0.ready())
    }

    pub fn cancel(&self, operation: Id) {
        self.0.cancel(operation as u64);
    }

    #[wasm_bindgen(js_name = takeResponse)]
    pub fn take_response(&self, operation: Id) -> Result<Object> {
        Ok(from_payload(self.take(operation)?.into_response()))
    }

    #[wasm_bindgen(js_name = finishRelease)]
    pub fn finish_release(&self, release: Id, lease: Id) -> Result<String> {
        self.0.finish_release(release as u64, lease as u64).map_err(throw)
    }

    #[wasm_bindgen(js_name = takeLease)]
    pub fn take_lease(&self, operation: Id) -> Result<JsValue> {
        let lease = self.take(operation)?.into_lease();
        Ok(nullable(lease.map(|lease| self.0.add_lease(lease) as Id)))
    }

    pub fn handle(&self, lease: Id) -> Result<Handle> {
        Ok(Handle(self.lease(lease)?.handle()))
    }

    pub fn parts(&self, lease: Id) -> Result<Vec<Id>> {
        Ok(self
            .lease(lease)?
            .parts()
            .into_iter()
            .map(|part| self.0.add_lease(part) as Id)
            .collect())
    }

    pub fn name(&self, lease: Id) -> Result<String> {
        Ok(self.lease(lease)?.name())
    }

    /// A token is at most 2^53 - 1, so a JavaScript number represents it exactly.
    #[wasm_bindgen(js_name = fencingToken)]
    pub fn fencing_token(&self, lease: Id) -> Result<f64> {
        self.lease(lease)?.fencing_token().map(|token| token as f64).map_err(throw)
    }

    #[wasm_bindgen(js_name = isHeld)]
    pub fn is_held(&self, lease: Id) -> Result<bool> {
        Ok(self.lease(lease)?.is_held())
    }

    #[wasm_bindgen(js_name = anyHeld)]
    pub fn any_held(&self, lease: Id) -> Result<bool> {
        Ok(self.lease(lease)?.any_held())
    }

    #[wasm_bindgen(js_name = setScoped)]
    pub fn set_scoped(&self, lease: Id) -> Result<()> {
        self.lease(lease).map(|lease| lease.set_scoped())
    }

    #[wasm_bindgen(js_name = remainingSeconds)]
    pub fn remaining_seconds(&self, lease: Id) -> Result<f64> {
        Ok(self.lease(lease)?.remaining().as_secs_f64())
    }

    #[wasm_bindgen(js_name = lostReason)]
    pub fn lost_reason(&self, lease: Id) -> Result<JsValue> {
        Ok(nullable(self.lease(lease)?.lost_reason()))
    }

    #[wasm_bindgen(js_name = notifyLost)]
    pub fn notify_lost(&self, lease: Id) -> Result<Id> {
        self.0.notify_lost(lease as u64).map(|id| id as Id).map_err(throw)
    }

    pub fn release(&self, lease: Id) -> Result<Id> {
        Ok(self.add(self.lease(lease)?.release()))
    }

    pub fn forget(&self, lease: Id) {
        self.0.forget(lease as u64);
    }

    pub fn restore(&self, record: &str) -> Result<Id> {
        self.0.restore(record).map(|id| id as Id).map_err(throw)
    }
}

impl IdTable {
    fn add(&self, operation: ffi::Operation) -> Id {
        self.0.add_operation(operation) as Id
    }

    fn take(&self, operation: Id) -> Result<ffi::Output> {
        self.0.take(operation as u64).map_err(throw)
    }

    fn lease(&self, lease: Id) -> Result<ffi::LeaseHandle> {
        self.0.lease(lease as u64).map_err(throw)
    }
}
