//! The way out of an `async with`: the lease is given back, and its loss raised if the body succeeded, or
//! failed of nothing else than our cancellation.
//!
//! Python looks for signals between the call of `__aexit__` and the first step of what it returned, and
//! in each function written in Python that is called on the way. Whatever is raised there drops this, and
//! the lock would be held for as long as anything refers to the lease. So the release begins in
//! `__aexit__` itself, and who is dropped before the end gives the lock back without Python.

use pyo3::exceptions::PyGeneratorExit;
use pyo3::exceptions::asyncio::CancelledError;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyString, PyType};

use crate::body::Body;
use crate::call::Call;
use crate::coroutine::{Step, Steps};
use crate::task::Here;

/// Gives back the lease of `body`.
pub(crate) struct Leaving {
    body: Body,
    failed: Option<Failed>,
    /// The call that does it, and whether the body was cancelled by us alone.
    begun: Option<(Py<Call>, bool)>,
    /// Whether nothing is left to be done.
    over: bool,
}

/// What the body raised.
pub(crate) struct Failed {
    pub(crate) kind: Py<PyType>,
    pub(crate) error: Option<Py<PyAny>>,
}

impl Leaving {
    /// Starts to give the lease back, before anybody awaits that.
    pub(crate) fn begin(py: Python<'_>, body: Body, failed: Option<Failed>) -> PyResult<Self> {
        let mut leaving = Self { body, failed, begun: None, over: false };
        leaving.begun = leaving.start(py)?;
        leaving.over = leaving.begun.is_none();
        Ok(leaving)
    }

    /// The call that gives the lease back; none where nothing is to be waited for.
    fn start(&self, py: Python<'_>) -> PyResult<Option<(Py<Call>, bool)>> {
        let ours = self.body.is_over(py)?;
        let lease = self.body.lease.bind(py);
        if self.failed_of::<PyGeneratorExit>(py)? {
            // The coroutine is being closed: it may not await any more.
            let loss = ours.then(|| lease.call_method0(intern!(py, "_loss"))).transpose()?;
            lease.call_method0(intern!(py, "_abandon"))?;
            // A generator that its own task closes: what cancelled that was the loss.
            return loss.map_or(Ok(None), |loss| Err(PyErr::from_value(loss)));
        }
        let call = lease.call_method1(intern!(py, "_start_end"), (self.failed.is_none(),))?;
        Ok(Some((call.cast_into()?.unbind(), ours)))
    }

    fn failed_of<T: pyo3::PyTypeInfo>(&self, py: Python<'_>) -> PyResult<bool> {
        let failed = self.failed.as_ref();
        failed.map_or(Ok(false), |failed| failed.kind.bind(py).is_subclass_of::<T>())
    }

    /// What is to be said of the end, which `call` came to with this `result`.
    fn ended(&self, call: &Bound<'_, Call>, result: Option<Py<PyAny>>, ours: bool) -> PyResult<()> {
        static VALUE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let py = call.py();
        let lease = self.body.lease.bind(py);
        let result = result.into_pyobject(py)?;
        let Ok(state) = result.cast::<PyString>() else {
            let name = lease.getattr("_held")?.getattr("name")?;
            let value = VALUE.import(py, "leasehold._calls", "value")?.call1((call, name));
            return if self.failed.is_some() { Ok(()) } else { value.map(drop) };
        };
        let told = self.failed.is_none() || (ours && self.failed_of::<CancelledError>(py)?);
        if !told || state.to_str()? != "lost" {
            return Ok(());
        }
        let loss = PyErr::from_value(lease.call_method0("_loss")?);
        let error = self.failed.as_ref().and_then(|failed| failed.error.as_ref());
        loss.set_cause(py, error.map(|error| PyErr::from_value(error.bind(py).clone())));
        Err(loss)
    }
}

impl Steps for Leaving {
    fn step(&mut self, py: Python<'_>) -> PyResult<Step> {
        let Some((call, ours)) = &self.begun else { return Ok(Step::Done(None)) };
        let call = call.bind(py);
        let mut result = call.get().poll(py)?;
        if result.is_none() {
            if let Some(wait) = Here::running(py)?.until(py, call.get())? {
                return Ok(Step::Wait(wait));
            }
            result = call.get().poll(py)?;
        }
        self.ended(call, result, *ours)?;
        self.over = true;
        Ok(Step::Done(None))
    }

    fn name(&self) -> &'static str {
        "Scope.__aexit__"
    }

    fn close(&mut self, py: Python<'_>) -> PyResult<()> {
        if let Some((call, _)) = &self.begun {
            // A wait for others ends here; a release goes on.
            call.get().cancel(py);
        }
        Ok(())
    }

    fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.body.lease)?;
        visit.call(self.failed.as_ref().and_then(|failed| failed.error.as_ref()))
    }
}

impl Drop for Leaving {
    fn drop(&mut self) {
        // Where a release is under way, this one finds it so.
        if !self.over
            && let Some(held) = &self.body.held
        {
            held.get().give_back();
        }
    }
}
