//! What a client must know about the code that holds a lease.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use super::LeaseState;

/// No caller has the lease yet.
const UNDELIVERED: usize = 0;
/// The client was closed before a caller had the lease.
const WITHHELD: usize = 1;

/// What happens to a lease when its client begins to close. By default, the client only waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OnClose {
    /// The holder never finishes by itself, so it is told to stop. The lock stays held until it has.
    Stop,
    /// The lease protects no work, so it is released.
    Release,
}

/// A user's function that a recipe runs under a lease. The recipe releases the lease only after the
/// function has returned.
#[derive(Clone)]
pub(crate) struct Callback {
    /// What the user calls it, such as "job".
    pub(crate) role: &'static str,
    /// The URL of the lease's store, if other clients can share that store.
    pub(crate) store_url: Option<Arc<str>>,
}

/// The holder of a lease, as far as the client knows it.
#[derive(Default)]
pub(crate) struct Holder {
    /// The id of the client that delivered the lease, or one of the constants above.
    client: AtomicUsize,
    /// Whether the acquires of the holder cannot be told from those of other code.
    anonymous: AtomicBool,
    listens: AtomicBool,
    pub(crate) on_close: OnceLock<OnClose>,
    pub(crate) callback: OnceLock<Callback>,
    /// Keeps the lock after the holder was told of a loss; see [`Watchdog::lose_but_keep`].
    ///
    /// [`Watchdog::lose_but_keep`]: super::renew::Watchdog::lose_but_keep
    pub(crate) keeper: OnceLock<Arc<LeaseState>>,
    is_keeper: bool,
}

impl Holder {
    /// Returns the holder of this lease's keeper.
    pub(super) fn for_keeper(&self) -> Self {
        Self {
            client: AtomicUsize::new(self.client.load(Ordering::Acquire)),
            anonymous: AtomicBool::new(self.is_anonymous()),
            callback: self.callback.clone(),
            is_keeper: true,
            ..Self::default()
        }
    }

    pub(super) fn is_keeper(&self) -> bool {
        self.is_keeper
    }

    /// Records that a caller of `client` gets the lease. Returns false if it was withheld.
    pub(crate) fn deliver(&self, client: usize) -> bool {
        self.settle(client) != WITHHELD
    }

    /// Records that the lease passes to another caller, who does not have it yet.
    pub(super) fn hand_off(&self) {
        self.client.store(UNDELIVERED, Ordering::Release);
    }

    /// Keeps the lease from being delivered. Returns false if a caller has it already.
    pub(crate) fn withhold(&self) -> bool {
        self.settle(WITHHELD) == WITHHELD
    }

    /// Sets the client unless it is set already, and returns the value that holds.
    fn settle(&self, client: usize) -> usize {
        let previous =
            self.client.compare_exchange(UNDELIVERED, client, Ordering::AcqRel, Ordering::Acquire);
        previous.err().unwrap_or(client)
    }

    /// Returns whether a caller of one of `clients` has the lease.
    pub(crate) fn belongs_to(&self, clients: &[usize]) -> bool {
        clients.contains(&self.client.load(Ordering::Acquire))
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        self.anonymous.load(Ordering::Acquire)
    }

    pub(crate) fn set_anonymous(&self, anonymous: bool) {
        self.anonymous.store(anonymous, Ordering::Release);
    }

    /// Returns whether the holder listens for release requests.
    pub(crate) fn listens(&self) -> bool {
        self.listens.load(Ordering::Acquire)
    }

    pub(crate) fn set_listens(&self) {
        self.listens.store(true, Ordering::Release);
    }
}
