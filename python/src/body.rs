//! The body of an `async with`. On loss its task is cancelled, in the way of `asyncio.timeout`: what the
//! task is told is counted, so that a cancellation by somebody else is not mistaken for ours.
//!
//! The trap is a circle that Python's collector can't see, for a task refers to its locals, they to the
//! lock, and that to its bodies: an abandoned task would never run its cleanup. So from here
//! neither the task nor the mailbox is kept alive.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyString, PyWeakrefMethods, PyWeakrefReference};

use crate::held::Held;
use crate::mailbox::{Directory, Told};
use crate::task::Here;

/// A body that runs, and what it runs under.
pub(crate) struct Body {
    pub(crate) lease: Py<PyAny>,
    /// The same for who must not call Python code.
    pub(crate) held: Option<Py<Held>>,
    /// None where no task runs it.
    watch: Option<Arc<Watch>>,
    /// Where its loss would be told, and by which number.
    told: Option<(Weak<Directory>, u64)>,
}

/// What a loss needs to know of a body.
pub(crate) struct Watch {
    task: Py<PyWeakrefReference>,
    held: Option<Py<Held>>,
    /// How often the task was to be cancelled before.
    cancelling: usize,
    fired: AtomicBool,
}

impl Body {
    /// The body of the task that runs `here`, which has `lease` from now on.
    pub(crate) fn new(
        py: Python<'_>,
        here: &Here,
        held: Option<&Bound<'_, Held>>,
        lease: Py<PyAny>,
    ) -> PyResult<Self> {
        let own = || held.map(|held| held.clone().unbind());
        let Some(task) = here.task(py)? else {
            return Ok(Self { lease, held: own(), watch: None, told: None });
        };
        let watch = Arc::new(Watch {
            task: PyWeakrefReference::new(&task)?.unbind(),
            held: own(),
            cancelling: count(&task, intern!(py, "cancelling"))?,
            fired: AtomicBool::new(false),
        });
        let told = held.map(|held| {
            let mailbox = here.mailbox.get();
            let key = mailbox.key();
            mailbox.told.add(key, Told::Body(Arc::clone(&watch)));
            held.get().on_lost(mailbox, key);
            (Arc::downgrade(&mailbox.told), key)
        });
        Ok(Self { lease, held: own(), watch: Some(watch), told })
    }

    /// Whether `task` runs it.
    pub(crate) fn is_of(&self, task: &Bound<'_, PyAny>) -> bool {
        self.watch.as_ref().is_some_and(|watch| watch.is_of(task))
    }

    /// From here on a loss cancels nothing. Whether the task was cancelled by us, and by nobody else.
    pub(crate) fn is_over(&self, py: Python<'_>) -> PyResult<bool> {
        if let Some((told, key)) = &self.told {
            drop(told.upgrade().and_then(|told| told.forget(*key)));
        }
        match &self.watch {
            Some(watch) if watch.fired.load(Ordering::Relaxed) => watch.uncancel(py),
            _ => Ok(false),
        }
    }
}

impl Watch {
    fn is_of(&self, task: &Bound<'_, PyAny>) -> bool {
        self.task.bind(task.py()).upgrade().is_some_and(|own| own.is(task))
    }

    /// The lease was lost while the body runs.
    pub(crate) fn lost(&self, py: Python<'_>) -> PyResult<()> {
        if let (Some(task), Some(held)) = (self.task.bind(py).upgrade(), &self.held) {
            let reason = held.get().lost_reason().unwrap_or_default();
            let why = format!("the lease was lost: {reason}");
            let fired = task.call_method1("cancel", (why,))?.is_truthy()?;
            self.fired.store(fired, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Takes our cancellation back; whether there was no other.
    fn uncancel(&self, py: Python<'_>) -> PyResult<bool> {
        match Here::running(py)?.task(py)? {
            Some(task) if self.is_of(&task) => {
                Ok(count(&task, intern!(py, "uncancel"))? <= self.cancelling)
            }
            _ => Ok(false),
        }
    }
}

/// How often a task is to be cancelled, by its method of this name.
fn count(task: &Bound<'_, PyAny>, method: &Bound<'_, PyString>) -> PyResult<usize> {
    task.call_method0(method)?.extract()
}
