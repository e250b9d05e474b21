//! Exports the five types of `leasehold-ffi` to Python. They are documented there.
//!
//! No library thread ever takes the GIL, so a call that does not wait may keep it. A call that
//! detaches, runs Python code, or creates a list or an exception must first call [`protect`].

mod context_manager;
mod daemon_threads;
mod exit;

use std::time::Duration;

use leasehold_ffi as ffi;
use pyo3::exceptions::PyException;
use pyo3::marker::Ungil;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyTuple};

use crate::context_manager::ContextManager;
use crate::daemon_threads::protect;

/// The module `leasehold._native`.
#[pymodule]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    // pyo3 detaches while it creates a type.
    protect();
    exit::register();
    module.add_class::<CompletionQueue>()?;
    module.add_class::<ContextManager>()?;
    module.add_class::<Handle>()?;
    module.add_class::<LeaseHandle>()?;
    module.add_class::<Operation>()?;
    module.add_class::<Subscription>()?;
    module.add_function(wrap_pyfunction!(release_all, module)?)?;
    module.add("Failure", module.py().get_type::<Failure>())?;
    module.add("VERSION", env!("CARGO_PKG_VERSION"))
}

pyo3::create_exception!(_native, Failure, PyException, "Its argument is the error's JSON.");

/// Runs `work` without the GIL.
fn detach<T: Ungil>(py: Python<'_>, work: impl FnOnce() -> T + Ungil) -> T {
    protect();
    py.detach(work)
}

fn raise(error: ffi::Error) -> PyErr {
    protect();
    Failure::new_err(ffi::error_json(&error))
}

fn to_payload(json: &str, data: &[u8]) -> ffi::Payload {
    ffi::Payload { json: json.to_owned(), bytes: data.to_vec() }
}

fn from_payload(py: Python<'_>, payload: ffi::Payload) -> PyResult<Bound<'_, PyTuple>> {
    protect();
    (payload.json, PyBytes::new(py, &payload.bytes)).into_pyobject(py)
}

#[pyclass(frozen, module = "leasehold._native")]
struct Handle(ffi::Handle);

#[pymethods]
impl Handle {
    #[new]
    fn new() -> Self {
        Self(ffi::Handle::default())
    }

    fn open(&self, py: Python<'_>, name: &str, json: &str) -> PyResult<Self> {
        detach(py, || self.0.open(name, json)).map(Self).map_err(raise)
    }

    /// Releases the GIL, because a request may write to the audit file.
    fn start(&self, py: Python<'_>, name: &str, json: &str, data: &[u8]) -> Operation {
        Operation(detach(py, || self.0.start(name, to_payload(json, data))))
    }

    fn acquire(&self, name: &str, json: &str, data: &[u8]) -> Operation {
        Operation(self.0.acquire(name, to_payload(json, data)))
    }

    fn lock(
        &self,
        name: &str,
        options: &Self,
        owner: Option<&str>,
        wait: Option<&str>,
        try_only: bool,
    ) -> Operation {
        let call = ffi::LockCall { name, options: Some(&options.0), owner, wait, try_only };
        Operation(self.0.lock(&call))
    }

    fn subscribe(&self, name: &str, json: &str) -> PyResult<Subscription> {
        self.0.subscribe(name, json).map(Subscription).map_err(raise)
    }

    fn join(&self, other: &Self) -> Self {
        Self(self.0.join(&other.0))
    }

    fn under(&self, enclosing: &Bound<'_, PyList>) -> PyResult<Self> {
        protect();
        let leases = enclosing.iter().map(|lease| Ok(lease.cast::<LeaseHandle>()?.get().0.clone()));
        Ok(Self(self.0.under(leases.collect::<PyResult<Vec<_>>>()?)))
    }

    fn traced(&self, tracer: &Self, traceparent: &str) -> PyResult<Self> {
        self.0.traced(&tracer.0, traceparent).map(Self).map_err(raise)
    }
}

#[pyclass(frozen, weakref, module = "leasehold._native")]
struct Operation(ffi::Operation);

impl Drop for Operation {
    fn drop(&mut self) {
        // pyo3 next runs the callbacks of the weak references.
        protect();
    }
}

#[pymethods]
impl Operation {
    /// Also runs pending signal handlers. Python 3.11 can miss a signal until the GIL is
    /// released, which never happens in a loop of operations that finish immediately.
    fn is_done(&self, py: Python<'_>) -> PyResult<bool> {
        protect();
        py.check_signals()?;
        Ok(self.0.is_done())
    }

    fn wait_timeout(&self, py: Python<'_>, millis: u64) -> bool {
        detach(py, || self.0.wait_timeout(Duration::from_millis(millis)))
    }

    /// Also runs pending signal handlers, like `is_done`.
    fn notify(&self, py: Python<'_>, queue: &CompletionQueue, id: i64) -> PyResult<bool> {
        Ok(!self.is_done(py)? && self.0.notify(&queue.0, id.cast_unsigned()))
    }

    fn take_response<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        from_payload(py, self.0.take().map_err(raise)?.into_response())
    }

    fn take_status(&self) -> PyResult<&'static str> {
        Ok(self.0.take().map_err(raise)?.into_status().code())
    }

    fn take_lease(&self) -> PyResult<Option<LeaseHandle>> {
        Ok(self.0.take().map_err(raise)?.into_lease().map(LeaseHandle))
    }

    fn cancel(&self) {
        self.0.cancel();
    }
}

#[pyclass(frozen, module = "leasehold._native")]
struct LeaseHandle(ffi::LeaseHandle);

#[pymethods]
impl LeaseHandle {
    fn handle(&self) -> Handle {
        Handle(self.0.handle())
    }

    fn parts(&self) -> Vec<Self> {
        protect();
        self.0.parts().into_iter().map(Self).collect()
    }

    fn name(&self) -> String {
        self.0.name()
    }

    fn fencing_token(&self) -> PyResult<u64> {
        self.0.fencing_token().map_err(raise)
    }

    fn is_held(&self) -> bool {
        self.0.is_held()
    }

    fn any_held(&self) -> bool {
        self.0.any_held()
    }

    fn set_scoped(&self) {
        self.0.set_scoped();
    }

    fn expire_at_exit(&self) {
        self.0.expire_at_exit();
    }

    fn remaining_seconds(&self) -> f64 {
        self.0.remaining().as_secs_f64()
    }

    fn lost_reason(&self) -> Option<&'static str> {
        self.0.lost_reason()
    }

    fn notify_lost(&self, queue: &CompletionQueue, id: i64) {
        self.0.notify_lost(&queue.0, id.cast_unsigned());
    }

    fn release(&self) -> Operation {
        Operation(self.0.release())
    }
}

#[pyclass(frozen, module = "leasehold._native")]
struct Subscription(ffi::Subscription);

#[pymethods]
impl Subscription {
    fn ready(&self) -> Operation {
        Operation(self.0.ready())
    }

    fn try_next<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyTuple>>> {
        self.0.try_next().map(|event| from_payload(py, event)).transpose()
    }
}

#[pyclass(frozen, module = "leasehold._native")]
struct CompletionQueue(ffi::CompletionQueue);

#[pymethods]
impl CompletionQueue {
    #[new]
    fn new() -> PyResult<Self> {
        ffi::CompletionQueue::new().map(Self).map_err(raise)
    }

    fn fileno(&self) -> i32 {
        self.0.descriptor().unwrap_or(-1)
    }

    fn wait_until_ready(&self, py: Python<'_>, millis: Option<u64>) -> bool {
        detach(py, || self.0.wait_until_ready(millis.map(Duration::from_millis)))
    }

    #[getter]
    fn is_inherited(&self) -> bool {
        self.0.is_inherited()
    }

    fn push(&self, id: i64) {
        self.0.push(id.cast_unsigned());
    }

    fn drain(&self) -> Vec<i64> {
        protect();
        self.0.drain().into_iter().map(u64::cast_signed).collect()
    }
}

/// Releases the process's leases now, for a process that exits without finalizing Python.
#[pyfunction]
fn release_all(py: Python<'_>) {
    detach(py, || exit::release_all());
}
