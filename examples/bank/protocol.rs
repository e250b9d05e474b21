//! The messages between the driver and a worker, as JSON lines on the worker's stdin and stdout.

use serde::{Deserialize, Serialize};

/// An order to move `amount` between two accounts. A retry has the same `id`.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) id: u32,
    pub(crate) source: u32,
    pub(crate) target: u32,
    pub(crate) amount: i64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) transfer: Transfer,
    /// Makes the worker send [`Response::Holding`] between its read and its write, and wait for an
    /// empty line. That is the worst moment for a fault.
    pub(crate) breakpoint: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Response {
    /// The worker has started.
    Ready,
    /// The worker is at the breakpoint.
    Holding,
    /// The ledger has the transfer, approved or declined, from this attempt or an earlier one.
    Recorded { acquire_seconds: f64, release_seconds: f64 },
    /// The ledger rejected a fencing token, and nothing was written.
    Stale,
    /// The store or the ledger failed.
    Failed { error: String },
}
