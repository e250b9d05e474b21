//! The way into an `async with`: whatever ends it before the caller has the lease cancels the attempt.

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;

use crate::attempt::Attempt;
use crate::body::Body;
use crate::coroutine::{Step, Steps};
use crate::held::Held;
use crate::scope::Scope;
use crate::task::Here;

/// Takes what `scope` describes, by its `_start`, and yields what its `_got` makes of that.
pub(crate) struct Entering {
    scope: Py<Scope>,
    attempt: Option<Py<Attempt>>,
}

impl Entering {
    pub(crate) fn of(scope: Py<Scope>) -> Self {
        Self { scope, attempt: None }
    }

    fn go_on(&self, here: &Here, attempt: &Bound<'_, Attempt>) -> PyResult<Step> {
        let (py, scope) = (attempt.py(), self.scope.bind(attempt.py()));
        let mut result = attempt.get().poll(py)?;
        if result.is_none() {
            if let Some(wait) = here.until(py, attempt.get())? {
                return Ok(Step::Wait(wait));
            }
            result = attempt.get().poll(py)?;
        }
        let result = result.into_pyobject(py)?;
        let Ok(held) = result.cast::<Held>() else {
            return Err(PyErr::from_value(scope.call_method1("_error", (&result,))?));
        };
        let lease = scope.call_method1(intern!(py, "_got"), (held,))?.unbind();
        scope.get().entered(py, Body::new(py, here, Some(held), lease.clone_ref(py))?);
        Ok(Step::Done(Some(lease)))
    }
}

impl Steps for Entering {
    fn step(&mut self, py: Python<'_>) -> PyResult<Step> {
        let here = Here::running(py)?;
        let attempt = match &self.attempt {
            Some(attempt) => attempt.bind(py).clone(),
            None => self.scope.bind(py).call_method0(intern!(py, "_start"))?.cast_into()?,
        };
        let stepped = self.go_on(&here, &attempt);
        if stepped.is_err() {
            attempt.get().cancel(py);
        }
        self.attempt = Some(attempt.unbind());
        stepped
    }

    fn name(&self) -> &'static str {
        "Scope.__aenter__"
    }

    fn close(&mut self, py: Python<'_>) -> PyResult<()> {
        if let Some(attempt) = &self.attempt {
            attempt.get().cancel(py);
        }
        Ok(())
    }

    fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.scope)
    }
}
