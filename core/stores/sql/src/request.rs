//! What the store asks of a [pool](super::pool), and what it gets back.

use std::time::Duration;

use leasehold_engine::Name;

use super::script::Script;

/// The first round trip of a transaction, or its only one. It must be safe to repeat.
pub(super) struct Request {
    pub(super) script: Script,
    pub(super) access: Access,
    pub(super) urgency: Urgency,
    pub(super) patience: Patience,
    /// The rows whose mutexes in the client it takes first, sorted.
    pub(super) rows: Vec<RowKey>,
}

impl Request {
    pub(super) fn new(script: impl Into<Script>) -> Self {
        Self {
            script: script.into(),
            access: Access::Write,
            urgency: Urgency::Normal,
            patience: Patience::Full,
            rows: Vec::new(),
        }
    }

    pub(super) fn acquire(script: Script) -> Self {
        Self { access: Access::Acquire, ..Self::new(script) }
    }

    pub(super) fn urgent(script: Script) -> Self {
        Self { urgency: Urgency::High, ..Self::new(script) }
    }

    /// Makes it wait for this client's other requests that lock the row of lock `name`.
    pub(super) fn on_lock(self, name: &Name) -> Self {
        Self { rows: vec![RowKey::Lock(name.clone())], ..self }
    }
}

/// Whether a request changes anything.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// It never creates the tables. They would belong to the reader, who may be an operator, and the
    /// application could then not use them.
    Read,
    Write,
    /// A write that adds a holder or a waiter in one round trip. The pool does not send it again, because
    /// the first copy may still arrive. The engine does, and then ends the attempt with a tombstone.
    Acquire,
}

/// Whether a request may use the reserved connection.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Urgency {
    Normal,
    /// Other clients wait for it, or a waiter could lose its place.
    High,
}

/// How long a request waits for a row that another session has locked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Patience {
    Full,
    /// For a request on behalf of several locks, which one of them must not delay.
    Brief,
}

impl Patience {
    pub(super) fn limit(self) -> Duration {
        match self {
            Self::Full => Duration::from_secs(2),
            Self::Brief => Duration::from_millis(50),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum RowKey {
    Lock(Name),
    Entry(Name),
}

/// The result of a request, and whether it was sent again after its connection was lost.
pub(super) struct Response<T> {
    pub(super) value: T,
    pub(super) resent: bool,
}
