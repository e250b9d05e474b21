//! How completions reach Python: as numbers, behind one file descriptor. In an event loop most of them
//! are of tasks that wait, which go on from here: nothing of that is Python code.

use std::collections::HashMap;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use leasehold_bridge::Attempt;
use pyo3::exceptions::PyOSError;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;

use crate::body::Watch;
use crate::task::Here;
use crate::wait::Wait;

/// A box of numbers with a file descriptor that is readable while there are any.
#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Mailbox {
    pub(crate) letters: Arc<leasehold_bridge::Mailbox>,
    last: AtomicU64,
    pub(crate) told: Arc<Directory>,
}

/// Who is told by which number, where Python need not see it.
#[derive(Default)]
pub(crate) struct Directory(Mutex<HashMap<u64, Told>>);

pub(crate) enum Told {
    /// A task that waits, and for which attempt: that is not kept, for dropping it cancels it.
    Wait(Py<Wait>, Option<Weak<Attempt>>),
    /// The body of an `async with`, of its lease's loss.
    Body(Arc<Watch>),
}

#[pymethods]
impl Mailbox {
    #[new]
    fn new() -> PyResult<Self> {
        let letters = leasehold_bridge::Mailbox::new();
        let letters = Arc::new(letters.map_err(|error| PyOSError::new_err(error.message))?);
        Ok(Self { letters, last: AtomicU64::new(0), told: Arc::default() })
    }

    /// The descriptor to wait for. It is the mailbox's own: not to be closed.
    fn fileno(&self) -> i32 {
        self.letters.descriptor().as_raw_fd()
    }

    /// Whether it is of a parent that was forked, whose threads are not here.
    fn is_inherited(&self) -> bool {
        self.letters.forked()
    }

    /// A number that nothing else has here.
    pub(crate) fn key(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed)
    }

    /// Has those tasks of the running `event_loop` go on that wait here, and takes the numbers of all
    /// others. Where it `nests`, the tasks go on
    /// in callbacks of their own.
    #[pyo3(signature = (event_loop = None, nests = false, /))]
    fn drain(
        slf: Py<Self>,
        py: Python<'_>,
        event_loop: Option<Py<PyAny>>,
        nests: bool,
    ) -> PyResult<Vec<u64>> {
        let this = slf.get();
        let keys = this.letters.drain();
        match event_loop {
            Some(of) if !keys.is_empty() => {
                Here::in_turn(of, slf.clone_ref(py)).during(|| this.tell(py, keys, nests))
            }
            _ => Ok(keys),
        }
    }

    /// Gives up the attempts that tasks wait for here: their loop is closed, and nobody would release
    /// what they obtain.
    fn give_up(&self, py: Python<'_>) {
        // A line of its own: the mutex is not held while the others run.
        let all = std::mem::take(&mut *self.told.all());
        for told in all.into_values() {
            if let Told::Wait(_, Some(attempt)) = told
                && let Some(attempt) = attempt.upgrade()
            {
                py.detach(|| attempt.cancel());
            }
        }
    }

    /// What a task waits on refers to it, and it to its loop, which may be forgotten with all that is in it.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        let Ok(all) = self.told.0.try_lock() else { return Ok(()) };
        all.values().try_for_each(|told| match told {
            Told::Wait(wait, _) => visit.call(wait),
            Told::Body(_) => Ok(()),
        })
    }

    fn __clear__(&self) {
        drop(std::mem::take(&mut *self.told.all()));
    }
}

impl Mailbox {
    fn tell(&self, py: Python<'_>, keys: Vec<u64>, nests: bool) -> PyResult<Vec<u64>> {
        let mut others = Vec::new();
        let mut keys = keys.into_iter();
        while let Some(key) = keys.next() {
            // Each in its turn: who goes on may have the next one forgotten.
            let done = match self.told.forget(key) {
                Some(Told::Wait(wait, _)) => Wait::finish(wait.bind(py), nests),
                Some(Told::Body(watch)) => watch.lost(py),
                None => {
                    others.push(key);
                    continue;
                }
            };
            if let Err(error) = done {
                // Such as a Ctrl-C, after which the program may run its loop again to clean up.
                others.into_iter().chain(keys).for_each(|key| self.letters.letter(key)());
                return Err(error);
            }
        }
        Ok(others)
    }
}

impl Directory {
    /// Has `told` be told by `key`.
    pub(crate) fn add(&self, key: u64, told: Told) {
        self.all().insert(key, told);
    }

    /// Has nobody told by `key` any more.
    pub(crate) fn forget(&self, key: u64) -> Option<Told> {
        self.all().remove(&key)
    }

    /// The mutex is never held while Python code runs.
    fn all(&self) -> MutexGuard<'_, HashMap<u64, Told>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
