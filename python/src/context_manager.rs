//! `__exit__` and `__aexit__` that a signal cannot skip.
//!
//! Python runs signal handlers at the start of every Python function. A `KeyboardInterrupt` between
//! the last line of a `with` body and the first line of a Python `__exit__` would leave the lock
//! held. A native method has no such gap: whatever happens to the Python code that it calls, the
//! lease is released.

use pyo3::exceptions::PyRuntimeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString, PyTuple};

use crate::Operation;
use crate::daemon_threads::protect;

/// How often `_find_entry` is called before an exception from it is taken for a bug.
const MAX_TRIES: usize = 4;

/// The base class of everything that `with` can acquire. A subclass provides:
///
/// * `_entries`: a list with an entry for each open block. An entry compares by identity, and its
///   attribute `operation` is the acquisition.
/// * `_find_entry()`: returns the entry of the block that is ending, or `None`, without side effects.
///   It is not called if there is exactly one entry.
/// * `_exit(entry, type, error)`: releases the lease.
/// * `_aexit(entry, type, error)`: starts the release, and returns an awaitable.
#[pyclass(frozen, subclass, module = "leasehold._native")]
pub(crate) struct ContextManager;

#[pymethods]
impl ContextManager {
    #[new]
    #[pyo3(signature = (*_args, **_kwargs))]
    fn new(_args: &Bound<'_, PyTuple>, _kwargs: Option<&Bound<'_, PyDict>>) -> Self {
        protect();
        Self
    }

    #[pyo3(signature = (error_type, error, _traceback, /))]
    fn __exit__<'py>(
        slf: &Bound<'py, Self>,
        error_type: &Bound<'py, PyAny>,
        error: &Bound<'py, PyAny>,
        _traceback: &Bound<'py, PyAny>,
    ) -> PyResult<()> {
        protect();
        leave(slf, intern!(slf.py(), "_exit"), error_type, error).map(drop)
    }

    #[pyo3(signature = (error_type, error, _traceback, /))]
    fn __aexit__<'py>(
        slf: &Bound<'py, Self>,
        error_type: &Bound<'py, PyAny>,
        error: &Bound<'py, PyAny>,
        _traceback: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        protect();
        leave(slf, intern!(slf.py(), "_aexit"), error_type, error)
    }
}

fn leave<'py>(
    manager: &Bound<'py, ContextManager>,
    method: &Bound<'py, PyString>,
    error_type: &Bound<'py, PyAny>,
    error: &Bound<'py, PyAny>,
) -> PyResult<Bound<'py, PyAny>> {
    let py = manager.py();
    let entries = manager.getattr(intern!(py, "_entries"))?.cast_into::<PyList>()?;
    let mut interrupt = None;
    let entry = (0..MAX_TRIES).find_map(|_| {
        let found = match entries.len() {
            1 => entries.get_item(0),
            _ => manager.call_method0(intern!(py, "_find_entry")),
        };
        let found = found.map_err(|error| _ = interrupt.get_or_insert(error)).ok()?;
        if found.is_none() {
            return Some(None);
        }
        // This fails if another thread has taken the same entry.
        entries.call_method1(intern!(py, "remove"), (&found,)).ok().map(|_| Some(found))
    });
    let Some(Some(entry)) = entry else {
        let not_entered = || PyRuntimeError::new_err("cannot exit a lock that was not entered");
        return Err(interrupt.unwrap_or_else(not_entered));
    };
    let result = match interrupt {
        Some(interrupt) => Err(interrupt),
        None => manager.call_method1(method, (&entry, error_type, error)),
    };
    if result.is_err() {
        entry.getattr(intern!(py, "operation"))?.cast::<Operation>()?.get().cancel();
    }
    result
}
