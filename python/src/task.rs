//! The loop of asyncio that runs in this thread, and its mailbox, by which its tasks are told to go on.
//!
//! To ask asyncio for the loop is a system call in most versions of Python, and to ask `_loop.courier` for
//! the mailbox costs as much again. A task that goes on while the mailbox is emptied need ask for neither.

use std::cell::RefCell;
use std::sync::Weak;

use leasehold_bridge::Attempt;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use crate::mailbox::{Mailbox, Told};
use crate::wait::Wait;

/// Something that a task waits for.
pub(crate) trait Awaited {
    /// Has `key` put into `mailbox` when it is done; false where it is already, or is in a moment.
    fn settle(&self, mailbox: &Mailbox, key: u64) -> bool;

    /// What is to be given up where the loop is closed before.
    fn attempt(&self) -> Option<Weak<Attempt>> {
        None
    }
}

/// The loop that runs in this thread.
pub(crate) struct Here {
    of: Py<PyAny>,
    pub(crate) mailbox: Py<Mailbox>,
    /// Whether the mailbox is being emptied: then nothing runs here but the steps of tasks.
    in_turn: bool,
}

thread_local! {
    /// That whose mailbox is being emptied.
    static TURN: RefCell<Option<Here>> = const { RefCell::new(None) };
}

impl Here {
    /// The loop in whose turn `mailbox` is emptied.
    pub(crate) fn in_turn(of: Py<PyAny>, mailbox: Py<Mailbox>) -> Self {
        Self { of, mailbox, in_turn: true }
    }

    /// Raises `RuntimeError` where none runs.
    pub(crate) fn running(py: Python<'_>) -> PyResult<Self> {
        // A child that was forked in the turn has a loop no more.
        let of_turn = |turn: &Here| (!turn.mailbox.get().letters.forked()).then(|| turn.again(py));
        if let Some(here) = TURN.with_borrow(|turn| turn.as_ref().and_then(of_turn)) {
            return Ok(here);
        }
        static RUNNING: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        static COURIER: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        // Trio may run on top of an asyncio loop.
        py.import("leasehold._convert")?.call_method0("refuse_trios_tasks")?;
        let of = RUNNING.import(py, "asyncio", "get_running_loop")?.call0()?;
        let courier = COURIER.import(py, "leasehold._loop", "courier")?.call1((&of,))?;
        let mailbox = courier.getattr("mailbox")?.extract()?;
        Ok(Self { of: of.unbind(), mailbox, in_turn: false })
    }

    /// Whether a mailbox is being emptied in this thread.
    pub(crate) fn is_in_turn() -> bool {
        TURN.with_borrow(Option::is_some)
    }

    /// Calls `turn` in a callback of the loop. In there asyncio lets no other loop run in this thread.
    pub(crate) fn during<T>(self, turn: impl FnOnce() -> T) -> T {
        struct Before(Option<Here>);
        impl Drop for Before {
            fn drop(&mut self) {
                // Not dropped while it is borrowed: that may run Python code.
                drop(TURN.replace(self.0.take()));
            }
        }
        let _before = Before(TURN.replace(Some(self)));
        turn()
    }

    fn again(&self, py: Python<'_>) -> Self {
        Self::in_turn(self.of.clone_ref(py), self.mailbox.clone_ref(py))
    }

    /// What to wait on until `work` is done; none where it is done already, or in a moment.
    pub(crate) fn until(&self, py: Python<'_>, work: &impl Awaited) -> PyResult<Option<Py<Wait>>> {
        let mailbox = self.mailbox.get();
        let key = mailbox.key();
        if !work.settle(mailbox, key) {
            return Ok(None);
        }
        if !self.in_turn && self.task(py)?.is_none() {
            // Whoever else drives coroutines would not know what to do with a `Wait`, and ask at once again.
            return Err(PyRuntimeError::new_err(
                "leasehold waits in tasks of asyncio: wrap the coroutine in asyncio.ensure_future()",
            ));
        }
        // The number comes in a turn of this loop. The wait is taken out when the work is done, also if
        // nobody waits any more.
        let wait = Py::new(py, Wait::on(self.of.clone_ref(py)))?;
        mailbox.told.add(key, Told::Wait(wait.clone_ref(py), work.attempt()));
        Ok(Some(wait))
    }

    /// The task that runs, if one does.
    pub(crate) fn task<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        static CURRENT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let current = CURRENT.import(py, "asyncio", "current_task")?;
        let task = current.call1((&self.of,))?;
        Ok((!task.is_none()).then_some(task))
    }
}
