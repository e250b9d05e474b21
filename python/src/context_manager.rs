//! `__exit__` and `__aexit__` that a signal cannot skip.
//!
//! Python runs signal handlers at the start of every Python function. A `KeyboardInterrupt` between
//! the last line of a `with` body and the first line of a Python `__exit__` would leave the lock
//! held. A native method has no such gap: whatever happens to the Python code that it calls, the
//! lease is released.

use pyo3::exceptions::PyRuntimeError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString, PyTuple};

use crate::Operation;
use crate::daemon_threads::protect;

/// How often `_find_entry` is called before an exception from it is taken for a bug.
const MAX_TRIES: usize = 4;

/// The base class of everything that `with` can acquire. A subclass provides:
///
/// * `_entries`: a list with an entry for each open block. An entry compares by identity, and its
///   attribute `operation` is the acquisition.
/// * `_find_entry()`: returns the entry of the block that is ending, or `None`, without side effects.
/// * `_exit(entry, type, error, traceback)`: releases the lease.
/// * `_aexit(entry, type, error, traceback)`: starts the release, and returns an awaitable.
#[pyclass(frozen, subclass, module = "leasehold._native")]
pub(crate) struct ContextManager;

type Args<'a, 'py> = &'a Bound<'py, PyTuple>;

#[pymethods]
impl ContextManager {
    #[new]
    #[pyo3(signature = (*_args, **_kwargs))]
    fn new(_args: Args<'_, '_>, _kwargs: Option<&Bound<'_, PyDict>>) -> Self {
        protect();
        Self
    }

    #[pyo3(signature = (*args))]
    fn __exit__<'py>(slf: &Bound<'py, Self>, args: Args<'_, 'py>) -> PyResult<()> {
        protect();
        leave(slf, intern!(slf.py(), "_exit"), args).map(drop)
    }

    #[pyo3(signature = (*args))]
    fn __aexit__<'py>(slf: &Bound<'py, Self>, args: Args<'_, 'py>) -> PyResult<Bound<'py, PyAny>> {
        protect();
        leave(slf, intern!(slf.py(), "_aexit"), args)
    }
}

fn leave<'py>(
    manager: &Bound<'py, ContextManager>,
    method: &Bound<'py, PyString>,
    args: Args<'_, 'py>,
) -> PyResult<Bound<'py, PyAny>> {
    let py = manager.py();
    let mut interrupt = None;
    let entry = (0..MAX_TRIES).find_map(|_| {
        let found = manager.call_method0(intern!(py, "_find_entry"));
        let found = found.map_err(|error| _ = interrupt.get_or_insert(error)).ok()?;
        if found.is_none() {
            return Some(None);
        }
        // This fails if another thread has taken the same entry.
        let entries = manager.getattr(intern!(py, "_entries")).ok()?;
        entries.call_method1(intern!(py, "remove"), (&found,)).ok().map(|_| Some(found))
    });
    let Some(Some(entry)) = entry else {
        let not_entered = || PyRuntimeError::new_err("cannot exit a lock that was not entered");
        return Err(interrupt.unwrap_or_else(not_entered));
    };
    let result = match interrupt {
        Some(error) => Err(error),
        None => {
            let args: Vec<_> = std::iter::once(entry.clone()).chain(args).collect();
            manager.call_method1(method, PyTuple::new(py, args)?)
        }
    };
    if result.is_err() {
        entry.getattr(intern!(py, "operation"))?.cast::<Operation>()?.get().cancel();
    }
    result
}
