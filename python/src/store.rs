//! What the first step of a call may have to wait for, which runs in the thread that calls.
//!
//! Other threads are to go on meanwhile. The trap is to let them where there is nothing to wait for: beside a thread
//! that computes, the interpreter's lock comes back only after its switch interval, 5 ms, and that for each of the
//! tasks that go on in one turn of a loop.

use pyo3::prelude::*;

use crate::task::Here;

/// Where a call goes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Store {
    /// To a server: the first step puts a request on its way.
    Server,
    /// To any: the first step may be a transaction of the embedded store.
    Any,
}

impl Store {
    /// Takes the first `step` of a call.
    pub(crate) fn start<T: Send>(self, py: Python<'_>, step: impl FnOnce() -> T + Send) -> T {
        if self == Self::Server && Here::is_in_turn() { step() } else { py.detach(step) }
    }
}
