//! The operations and leases of one JavaScript thread.

use leasehold_ffi as ffi;
use napi::bindgen_prelude::{Env, Function, Result, Uint8Array};
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi_derive::napi;

use crate::{Handle, Payload, Subscription, exit, throw, to_payload};

/// An operation, a lease or a loss listener. The ids count up from 2, so they stay exact.
type Id = f64;

#[napi]
pub struct IdTable(ffi::IdTable);

#[napi]
impl IdTable {
    /// Creates the table of this thread. `wake` is called on its event loop when there are ids to drain,
    /// and does not keep the loop alive.
    #[napi(constructor)]
    pub fn new(env: Env, wake: Function<'_, (), ()>) -> Result<Self> {
        let wake =
            wake.build_threadsafe_function().callee_handled::<false>().weak::<true>().build()?;
        exit::register(&env)?;
        // The call fails only if the thread has ended.
        let wake = move || _ = wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
        Ok(Self(ffi::IdTable::new(ffi::CompletionQueue::with_callback(wake))))
    }

    #[napi]
    pub fn drain(&self) -> Vec<Id> {
        self.0.drain().into_iter().map(|id| id as Id).collect()
    }

    #[napi]
    pub fn size(&self) -> f64 {
        self.0.size() as f64
    }

    #[napi]
    pub fn start(
        &self,
        handle: &Handle,
        name: String,
        json: String,
        bytes: Option<Uint8Array>,
    ) -> Id {
        self.add(handle.0.start(&name, to_payload(json, bytes)))
    }

    #[napi]
    pub fn acquire(
        &self,
        handle: &Handle,
        name: String,
        json: String,
        bytes: Option<Uint8Array>,
    ) -> Id {
        self.add(handle.0.acquire(&name, to_payload(json, bytes)))
    }

    #[napi]
    pub fn lock(
        &self,
        handle: &Handle,
        name: String,
        options: &Handle,
        owner: Option<String>,
        try_only: bool,
    ) -> Id {
        let options = Some(&options.0);
        let owner = owner.as_deref();
        self.add(handle.0.lock(&ffi::LockCall {
            name: &name,
            options,
            owner,
            wait: None,
            try_only,
        }))
    }

    #[napi]
    pub fn ready(&self, subscription: &Subscription) -> Id {
        self.add(subscription.0.ready())
    }

    #[napi]
    pub fn cancel(&self, operation: Id) {
        self.0.cancel(operation as u64);
    }

    #[napi]
    pub fn take_response(&self, operation: Id) -> Result<Payload> {
        Ok(self.take(operation)?.into_response().into())
    }

    #[napi]
    pub fn finish_release(&self, release: Id, lease: Id) -> Result<String> {
        self.0.finish_release(release as u64, lease as u64).map_err(throw)
    }

    #[napi]
    pub fn take_lease(&self, operation: Id) -> Result<Option<Id>> {
        let lease = self.take(operation)?.into_lease().inspect(exit::release_with_thread);
        Ok(lease.map(|lease| self.0.add_lease(lease) as Id))
    }

    #[napi]
    pub fn handle(&self, lease: Id) -> Result<Handle> {
        Ok(Handle(self.lease(lease)?.handle()))
    }

    #[napi]
    pub fn parts(&self, lease: Id) -> Result<Vec<Id>> {
        Ok(self
            .lease(lease)?
            .parts()
            .into_iter()
            .map(|part| self.0.add_lease(part) as Id)
            .collect())
    }

    #[napi]
    pub fn name(&self, lease: Id) -> Result<String> {
        Ok(self.lease(lease)?.name())
    }

    /// A token is at most 2^53 - 1, so a JavaScript number represents it exactly.
    #[napi]
    pub fn fencing_token(&self, lease: Id) -> Result<f64> {
        self.lease(lease)?.fencing_token().map(|token| token as f64).map_err(throw)
    }

    #[napi]
    pub fn is_held(&self, lease: Id) -> Result<bool> {
        Ok(self.lease(lease)?.is_held())
    }

    #[napi]
    pub fn any_held(&self, lease: Id) -> Result<bool> {
        Ok(self.lease(lease)?.any_held())
    }

    #[napi]
    pub fn set_scoped(&self, lease: Id) -> Result<()> {
        self.lease(lease).map(|lease| lease.set_scoped())
    }

    #[napi]
    pub fn remaining_seconds(&self, lease: Id) -> Result<f64> {
        Ok(self.lease(lease)?.remaining().as_secs_f64())
    }

    #[napi]
    pub fn lost_reason(&self, lease: Id) -> Result<Option<&'static str>> {
        Ok(self.lease(lease)?.lost_reason())
    }

    #[napi]
    pub fn notify_lost(&self, lease: Id) -> Result<Id> {
        self.0.notify_lost(lease as u64).map(|id| id as Id).map_err(throw)
    }

    #[napi]
    pub fn release(&self, lease: Id) -> Result<Id> {
        Ok(self.add(self.lease(lease)?.release()))
    }

    #[napi]
    pub fn forget(&self, lease: Id) {
        self.0.forget(lease as u64);
    }

    #[napi]
    pub fn restore(&self, record: String) -> Result<Id> {
        self.0.restore(&record).map(|id| id as Id).map_err(throw)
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
