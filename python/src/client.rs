//! The client: every call starts work and returns at once.

use leasehold_bridge::{Audit, Client as Bridge, ClientRequest, DeadlockStats, LockRequest, kind};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;

use crate::adaptive::AdaptiveTtl;
use crate::attempt::Attempt;
use crate::audit::Trail;
use crate::call::Call;
use crate::convert;
use crate::convert::{flag, number, rank, seconds, text};
use crate::latch::Latch;
use crate::observer::Observer;
use crate::plain::Failure;
use crate::store::Store;

/// What is asked of a lock. Its values are checked by the attempt, their types here.
#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Request(pub(crate) LockRequest);

#[pymethods]
impl Request {
    #[new]
    #[pyo3(signature = (name, ttl, wait, renew, max_hold, owner, priority, note, shared = false, permits = None, order = None, deadlock_priority = None))]
    #[allow(clippy::too_many_arguments, reason = "one per option")]
    fn new(
        name: &Bound<'_, PyAny>,
        ttl: &Bound<'_, PyAny>,
        wait: Option<&Bound<'_, PyAny>>,
        renew: &Bound<'_, PyAny>,
        max_hold: Option<&Bound<'_, PyAny>>,
        owner: Option<&Bound<'_, PyAny>>,
        priority: &Bound<'_, PyAny>,
        note: &Bound<'_, PyAny>,
        shared: bool,
        permits: Option<(u32, u32)>,
        order: Option<&Bound<'_, PyAny>>,
        deadlock_priority: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Self> {
        let capacity = permits.map_or(0, |(_, capacity)| capacity);
        Ok(Self(LockRequest {
            name: text("the lock name", name)?,
            kind: kind(shared, permits.map(|(count, _)| count), capacity),
            ttl: convert::ttl(ttl)?,
            wait: wait.map(|value| seconds("wait", value)).transpose()?,
            try_only: false,
            fixed_term: !flag("renew", renew)?,
            max_hold: max_hold.map(|value| seconds("max_hold", value)).transpose()?,
            owner: owner.map(number).transpose()?,
            priority: rank("priority", priority)?,
            deadlock_priority: deadlock_priority
                .map(|value| rank("deadlock_priority", value))
                .transpose()?,
            note: text("note", note)?,
            order: order.map(|value| text("order", value)).transpose()?,
        }))
    }

    /// Returns a copy that does not wait for a busy lock.
    fn non_blocking(&self) -> Self {
        Self(LockRequest { try_only: true, ..self.0.clone() })
    }
}

/// Access to one store.
#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Client(Bridge, Store);

#[pymethods]
impl Client {
    /// A client of the store at `url`, or of the default store, which follows so many owners in its search
    /// for deadlocks, and tells of interference in a file or by a trail.
    #[staticmethod]
    fn connect(
        py: Python<'_>,
        url: Option<String>,
        deadlock_depth: Option<u32>,
        audit_file: Option<String>,
        trail: Option<&Trail>,
    ) -> PyResult<Py<PyAny>> {
        let request = request(url, deadlock_depth, audit_file, trail);
        match py.detach(|| Bridge::connect(request)) {
            Ok(client) => {
                let store = if client.has_server() { Store::Server } else { Store::Any };
                Ok(Py::new(py, Self(client, store))?.into_any())
            }
            Err(error) => Ok(Py::new(py, Failure::from(error))?.into_any()),
        }
    }

    /// The store's URL, without secrets.
    #[getter]
    fn url(&self) -> String {
        self.0.url()
    }

    /// Starts one try to take a lock.
    fn attempt(&self, py: Python<'_>, request: &Request) -> Attempt {
        Attempt::at(self.1, self.1.start(py, || self.0.attempt(&request.0)))
    }

    /// Starts one try to take a lock with the ttl and the wait that `adaptive` chooses now.
    fn attempt_adaptive(
        &self,
        py: Python<'_>,
        request: &Request,
        adaptive: &AdaptiveTtl,
    ) -> Attempt {
        Attempt::of(py.detach(|| self.0.attempt_adaptive(&request.0, &adaptive.0)))
    }

    /// Starts one try to take several locks, all or none.
    #[pyo3(signature = (requests, wait, try_only))]
    fn attempt_all(
        &self,
        py: Python<'_>,
        requests: Vec<PyRef<'_, Request>>,
        wait: Option<f64>,
        try_only: bool,
    ) -> Attempt {
        let requests: Vec<_> = requests.iter().map(|request| request.0.clone()).collect();
        Attempt::of(py.detach(|| self.0.attempt_all(&requests, wait, try_only)))
    }

    /// Starts one try to take each of several locks alone.
    fn attempt_each(&self, py: Python<'_>, requests: Vec<PyRef<'_, Request>>) -> Attempt {
        let requests: Vec<_> = requests.iter().map(|request| request.0.clone()).collect();
        Attempt::of(py.detach(|| self.0.attempt_each(&requests)))
    }

    /// Starts one try to lead.
    fn campaign(&self, py: Python<'_>, request: &Request, value: Vec<u8>) -> Attempt {
        Attempt::of(py.detach(|| self.0.campaign(&request.0, value)))
    }

    /// Starts one try to enter a barrier.
    fn enter(&self, py: Python<'_>, request: &Request, parties: u32) -> Attempt {
        Attempt::of(py.detach(|| self.0.enter(&request.0, parties)))
    }

    /// Who leads an election now: `False` where nobody does.
    fn leader(&self, py: Python<'_>, name: &str) -> Call {
        Call::of(py.detach(|| self.0.leader(name)))
    }

    /// Watches who leads an election.
    fn observe(&self, name: &str) -> Observer {
        Observer::of(self.0.observe(name))
    }

    /// A latch of `count`, which is kept for `keep` seconds once it is open.
    #[pyo3(signature = (name, count, keep))]
    fn latch(&self, name: &str, count: u64, keep: Option<f64>) -> Latch {
        Latch::of(self.0.latch(name, count, keep))
    }

    /// What the searches for deadlocks came to, in the order of the core's `Deadlocks`.
    fn deadlocks(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match py.detach(|| self.0.deadlocks()) {
            Ok(DeadlockStats {
                checks: looks,
                cycles_found: found,
                victims,
                max_cycle_len: longest,
                max_blocked_waiters: severest,
                max_chain_len: deepest,
                truncated_checks: cut,
                ..
            }) => (looks, found, victims, longest, severest, deepest, cut).into_py_any(py),
            Err(error) => Ok(Py::new(py, Failure::from(error))?.into_any()),
        }
    }

    /// The number of a fresh identity.
    fn owner(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match py.detach(|| self.0.owner()) {
            Ok(number) => Ok(number.into_pyobject(py)?.into_any().unbind()),
            Err(error) => Ok(Py::new(py, Failure::from(error))?.into_any()),
        }
    }

    /// Proves that the store answers.
    fn ping(&self, py: Python<'_>) -> Call {
        Call::of(py.detach(|| self.0.ping()))
    }

    /// One lock, as people see it.
    fn inspect(&self, py: Python<'_>, name: String) -> Call {
        Call::of(py.detach(|| self.0.inspect(name)))
    }

    /// Locks that are held or waited for and start with `prefix`, after `after`.
    fn list(&self, py: Python<'_>, prefix: String, after: Option<String>, limit: u32) -> Call {
        Call::of(py.detach(|| self.0.list(prefix, after, limit)))
    }

    /// Ends a tenure from outside, any or that with `fence`; its fence, or 0 where there was none.
    fn evict(
        &self,
        py: Python<'_>,
        name: String,
        fence: Option<u64>,
        why: String,
        foreign: bool,
    ) -> Call {
        Call::of(py.detach(|| {
            self.0.evict(
                name,
                leasehold_bridge::ForceReleaseOptions {
                    reason: why,
                    fencing_token: fence,
                    foreign,
                },
            )
        }))
    }

    /// Asks whoever holds a lock, or who holds it with `fence`, to give it back within `grace` seconds.
    fn ask_back(
        &self,
        py: Python<'_>,
        name: String,
        why: String,
        grace: f64,
        fence: Option<u64>,
    ) -> Call {
        Call::of(py.detach(|| self.0.ask_back(name, why, grace, fence)))
    }

    /// Changes the number of permits of a semaphore that has `capacity`; the number of the change.
    fn resize(&self, py: Python<'_>, name: &str, capacity: u32, permits: u32) -> Call {
        Call::of(py.detach(|| self.0.resize(name, capacity, permits)))
    }

    /// Ends the client within `grace` seconds.
    fn shutdown(&self, py: Python<'_>, grace: f64) -> Call {
        Call::of(py.detach(|| self.0.shutdown(grace)))
    }
}

/// How a client is made, or those of a manager.
pub(crate) fn request(
    url: Option<String>,
    deadlock_depth: Option<u32>,
    audit_file: Option<String>,
    trail: Option<&Trail>,
) -> ClientRequest {
    let trail = || trail.map(|trail| Audit::Trail(trail.0.clone()));
    let audit = audit_file.map(Audit::File).or_else(trail);
    ClientRequest { url, language: "python", deadlock_depth, audit }
}
